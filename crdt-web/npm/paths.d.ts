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

/** The type of the values at a path of `T`. */
export type At<T, P extends string> = IfResolved<T, P, Checked<T, P, never>, Unchecked>;

/** The type of the items of the list at a path. */
export type ItemAt<T, P extends string> = IfResolved<T, P, Item<At<T, P>>, Unchecked>;

/** The type that a read at a path of `T` returns. `Absent` is the result of a read without a document. */
export type Found<T, P extends string, Absent = never> = Returned<IfResolved<T, P, Checked<T, P, undefined> | Absent, Unchecked>>;

/** The type of a handle's value. */
export type Held<T, P extends string> = Returned<IfResolved<T, P, At<T, P>, Unchecked>>;

/** The type that a write accepts in place of `Value`. */
export type Written<T, P extends string, Value> = IfResolved<T, P, Value, Unchecked>;

/** The same type. If it is unresolved, it also fits a type such as `Card[Key]`. */
type Returned<T> = T extends infer Same ? Same : never;

/** The path `P`, if `T` has it and its value can be a `Kind`. The literal shows in errors, and keeps a template from becoming `string`. */
export type Path<T, P extends string, Kind = unknown> =
  | (P & IfResolved<T, P, Verdict<Checked<T, P, never>, Kind>, unknown>)
  | "the document has no such value at this path";

type Verdict<Value, Kind> = unknown extends Value ? unknown : [Extract<Value, Kind>] extends [never] ? never : unknown;

/** The type of the items of a list. */
export type Item<List> = 0 extends 1 & List ? List : unknown extends List ? unknown : List extends readonly (infer I)[] ? I : never;

/** A JSON Merge Patch for `T`. */
export type MergePatch<T> = T extends readonly unknown[] ? T : T extends object ? { [Key in keyof T]?: MergePatch<T[Key]> | null } : T;
