// eslint-disable-next-line @typescript-eslint/no-explicit-any -- untyped documents, and paths that no type describes
type Unchecked = any;

/** Whether a string has a variable part, as `/cards/${string}` has. */
type IsPattern<S extends string> = Record<never, never> extends Record<S, 1> ? true : false;

/** The type at one step. `Missing` is added where a list item or a key of a record may be absent. */
type Step<T, Key extends string, Missing> = T extends null | undefined
  ? Missing
  : T extends readonly (infer Item)[]
    ? Key extends keyof T & `${number}`
      ? T[Key]
      : Key extends `${number}` | "-" | `${string}=${string}`
        ? Item | Missing
        : IsPattern<Key> extends true
          ? Item | Missing
          : never
    : T extends object
      ? Key extends keyof T
        ? T[Key] | (string extends keyof T ? Missing : never)
        : IsPattern<Key> extends true
          ? Field<T, Key>
          : Key extends `${infer Index extends number}`
            ? Index extends keyof T
              ? T[Index] | Missing
              : never
            : never
      : never;

/** A variable among fixed fields can name any of them, or hold several steps. */
type Field<T, Key extends string> = number extends keyof T ? (Key extends `${number}` ? T[number & keyof T] : Unchecked) : Unchecked;

type Walk<T, P extends string, Missing> = 0 extends 1 & T
  ? Unchecked
  : unknown extends T
    ? unknown
    : P extends ""
      ? T
      : P extends `/${infer Key}/${infer Rest}`
        ? Walk<Step<T, Key, Missing>, `/${Rest}`, Missing>
        : P extends `/${infer Key}`
          ? Step<T, Key, Missing>
          : never;

/**
 * A path is not checked if it has an escaped step, begins with a variable, or has two variables in a row. A variable step adds
 * no `Missing`, like an index in TypeScript.
 */
type Checked<T, P extends string, Missing> = P extends `${string}~${string}`
  ? Unchecked
  : IsPattern<P> extends false
    ? Walk<T, P, Missing>
    : IsSame<Rejoined<P>, P> extends true
      ? OrUnchecked<Walk<T, P, never>>
      : Unchecked;

/** The path after a division into steps. It differs if a variable may hold several steps, as in `/cards/${id}${rest}`. */
type Rejoined<P> = P extends `/${infer Key}/${infer Rest}`
  ? `/${Single<Key>}${Rejoined<`/${Rest}`> & string}`
  : P extends `/${infer Key}`
    ? `/${Single<Key>}`
    : false;

type IsSame<A, B> = (<X>() => X extends A ? 1 : 0) extends <X>() => X extends B ? 1 : 0 ? true : false;

type Single<Key extends string> = `${number}${string}` extends Key ? string : Key;

type OrUnchecked<T> = unknown extends T ? Unchecked : T;

/**
 * `Result`, or `Loose` while `T` or `P` has a type parameter: TypeScript cannot follow such a path, and would reject each use.
 *
 * A resolved condition is `any`, which selects the index signature. An unresolved one counts as its branch that is not `any`.
 */
type IfResolved<T, P extends string, Result, Loose> = { [resolved: number]: Result; generic: Loose }[
  [Checked<T, P, never>] extends [unknown] ? Unchecked : "generic"
];

/** `strict.d.ts` adds the field `strict`. */
// eslint-disable-next-line @typescript-eslint/no-empty-object-type -- see above
export interface Settings {}

export type IfStrict<Strict, Otherwise = Unchecked> = "strict" extends keyof Settings ? Strict : Otherwise;

type IsUnion<T, All = T> = T extends unknown ? ([All] extends [T] ? false : true) : never;

/**
 * Selects `Lenient` for a path with a variable, unless the checks are strict. Version 0.1.2 had `any` there.
 *
 * `Mode` is `any` for a handle from such a path, and `false` for other places. So each of these handles fits the other's type.
 */
export type IfLenient<P extends string, Mode, Lenient, Exact> = "strict" extends keyof Settings
  ? Exact
  : true extends Mode | IsPattern<P> | IsUnion<P>
    ? Lenient
    : Exact;

/** A type that allows most uses of `any`. With `any` itself, the callback in `tags.map((tag) => …)` would not compile. */
type Relaxed<T> = [T] extends [null | undefined]
  ? Unchecked
  : true extends Includes<T, string | number> | Includes<T, string | null> | Includes<T, number | null>
    ? Unchecked
    : Open<NonNullable<T>>;

type Includes<T, Members> = [Members] extends [T] ? true : false;

/** Allows undeclared fields, unless that would spoil the narrowing of a union or the result of `Object.values`. */
type Open<T> = true extends IsUnion<T>
  ? T
  : T extends readonly (infer I)[]
    ? IsSame<T, I[]> extends true
      ? Open<I>[]
      : T
    : T extends object
      ? true extends IsPattern<`${keyof T & (string | number)}`> | Includes<object | undefined, T[keyof T]>
        ? T
        : T & Record<string, Unchecked>
      : T;

type Known<T, P extends string, Mode, Value> = IfResolved<T, P, [Value] extends [never] ? IfLenient<P, Mode, Unchecked, never> : Value, Unchecked>;

/** The type of the values at a path of `T`. */
export type At<T, P extends string, Mode = false> = Known<T, P, Mode, Checked<T, P, never>>;

/** The type of the items of the list at a path. */
export type ItemAt<T, P extends string, Mode = false> = Known<T, P, Mode, Item<At<T, P>>>;

/** The type that a read at a path of `T` returns. Only an exact one can be `Absent`. */
export type Found<T, P extends string, Mode = false, Wanted = unknown, Absent = never> = Returned<
  IfResolved<T, P, IfLenient<P, Mode, Fitted<Relaxed<Checked<T, P, never>>, Wanted>, Checked<T, P, undefined> | Absent>, Unchecked>
>;

/** The type of a handle's value. */
export type Held<T, P extends string, Mode, Wanted> = Returned<
  IfResolved<T, P, IfLenient<P, Mode, Fitted<Exclude<At<T, P, Mode>, undefined>, ValueOf<Wanted>>, At<T, P>>, Unchecked>
>;

type ValueOf<Wanted> = Wanted extends { value: infer Value } ? Value : never;

/** It is `unknown`. In a result, it lets TypeScript infer `Wanted` from the variable or parameter that receives the result. */
export type Infers<P, Wanted> = [P] extends [never] ? Wanted : unknown;

/** `Value`, or `any` if the receiver wants another type. */
type Fitted<Value, Wanted> = unknown extends Wanted
  ? Value
  : true extends Includes<Wanted, Value> | Includes<null | undefined, Wanted> | IsPending<Wanted>
    ? Value
    : Unchecked;

/** Whether a parameter still waits for inference, like that of `useState`. Its type parameters then show as `never`. */
type IsPending<Wanted> = Wanted extends CallableFunction
  ? true
  : { [Key in keyof Wanted]: [Wanted[Key], 0] extends [readonly never[] | undefined, 0] ? true : false }[keyof Wanted];

/** The type that a write accepts in place of `Value`. */
export type Written<T, P extends string, Mode, Value> = IfResolved<T, P, IfLenient<P, Mode, Value | Anything, Value>, Unchecked>;

/** In a union, `unknown` would hide the other members from completion and inference. */
type Anything = NonNullable<unknown> | null | undefined;

/** The `Mode` of a handle at a path. */
export type ModeAt<P extends string, Mode> = IfResolved<object, P, IfLenient<P, Mode, Unchecked, false>, Unchecked>;

/** The same type. If it is unresolved, it also fits a type such as `Card[Key]`. */
type Returned<T> = T extends infer Same ? Same : never;

/** The path `P`, if `T` has it and its value can be a `Kind`. The literal shows in errors, and keeps a template from becoming `string`. */
export type Path<T, P extends string, Kind = unknown, Mode = false> =
  | (P & IfResolved<T, P, IfLenient<P, Mode, unknown, Verdict<Checked<T, P, never>, Kind>>, unknown>)
  | "the document has no such value at this path";

type Verdict<Value, Kind> = unknown extends Value ? unknown : [Extract<Value, Kind>] extends [never] ? never : unknown;

/** The type of the items of a list. */
export type Item<List> = 0 extends 1 & List ? List : unknown extends List ? unknown : List extends readonly (infer I)[] ? I : never;

/** A JSON Merge Patch for `T`. */
export type MergePatch<T> = T extends readonly unknown[] ? T : T extends object ? { [Key in keyof T]?: MergePatch<T[Key]> | null } : T;
