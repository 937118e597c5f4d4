/** The type at one step. `Missing` is added where a list item or a key of a record may be absent. */
type Step<T, Key extends string, Missing> = T extends null | undefined
  ? Missing
  : T extends readonly (infer Item)[]
    ? Key extends keyof T & `${number}`
      ? T[Key]
      : Key extends `${number}` | "-" | `${string}=${string}`
        ? Item | Missing
        : string extends Key
          ? Item | Missing
          : never
    : T extends object
      ? Key extends keyof T
        ? T[Key] | (string extends keyof T ? Missing : never)
        : Key extends `${infer Index extends number}`
          ? Index extends keyof T
            ? T[Index] | Missing
            : never
          : string extends Key
            ? T[keyof T] | Missing
            : never
      : never;

type Walk<T, P extends string, Missing> = 0 extends 1 & T
  ? // eslint-disable-next-line @typescript-eslint/no-explicit-any -- untyped documents
    any
  : unknown extends T
    ? unknown
    : P extends ""
      ? T
      : P extends `/${infer Key}/${infer Rest}`
        ? Walk<Step<T, Key, Missing>, `/${Rest}`, Missing>
        : P extends `/${infer Key}`
          ? Step<T, Key, Missing>
          : never;

/** A path that is computed, or has an escaped step, is not checked. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- see above
type Checked<T, P extends string, Missing> = string extends P ? any : P extends `${string}~${string}` ? any : Walk<T, P, Missing>;

/** The type of the values that can be written at a path of `T`. */
export type At<T, P extends string> = Checked<T, P, never>;

/** The type that a read at a path of `T` returns. */
export type Found<T, P extends string> = Checked<T, P, undefined>;

/** The path `P`, if `T` has it and its value can be a `Kind`. */
export type Path<T, P extends string, Kind = unknown> = P &
  (0 extends 1 & At<T, P>
    ? unknown
    : unknown extends At<T, P>
      ? unknown
      : [Extract<At<T, P>, Kind>] extends [never]
        ? "the document has no such value at this path"
        : unknown);

/** The type of the items of a list. */
export type Item<List> = 0 extends 1 & List ? List : unknown extends List ? unknown : List extends readonly (infer I)[] ? I : never;

/** A JSON Merge Patch for `T`. */
export type MergePatch<T> = T extends readonly unknown[] ? T : T extends object ? { [Key in keyof T]?: MergePatch<T[Key]> | null } : T;
