// Builds operations and queries, and keeps integers of 64 bits exact.

/** A value of a document. An integer beyond 2^53 is a `bigint`. */
export type Json = null | boolean | number | bigint | string | Json[] | { [key: string]: Json };
/** One key, or the keys and indexes that lead to a value. */
export type Path = string | readonly (string | number)[];
export type Operation = { op: string; at: string; amount?: number | bigint; [field: string]: unknown };
/** The value or the operators for each field. */
export type Where = Record<string, null | boolean | number | bigint | string | Mango> | Mango;

/** Operators of a query, such as `new Mango({ $gte: 5 })`. Unlike plain values, they reach the host unchanged. */
export class Mango {
  constructor(readonly selector: Record<string, unknown>) {}
}

export function pointer(path: Path): string {
  const steps = typeof path === "string" ? [path] : path;
  return steps.map((step) => `/${step.toString().replaceAll("~", "~0").replaceAll("/", "~1")}`).join("");
}

/** Adds an integer to a counter or a stock. The additions of all hosts count. */
export const add = (path: Path, amount: number | bigint = 1): Operation => ({ op: "add", at: pointer(path), amount });
/** Sets a value, and creates the missing objects above it. */
export const assign = (path: Path, value: unknown): Operation => ({ op: "set", at: pointer(path), value });
/** Appends an item to a list. The items of all hosts stay. */
export const append = (path: Path, value: unknown): Operation => ({ op: "insert", at: `${pointer(path)}/-`, value });
/** Removes a key or a list item. If it is missing, the call throws `Refused` with status 404. */
export const remove = (path: Path): Operation => ({ op: "remove", at: pointer(path) });

export function random(): string {
  return Array.from(crypto.getRandomValues(new Uint32Array(4)), (part) => part.toString(16).padStart(8, "0")).join("");
}

export function isObject(value: unknown): value is Record<string, Json> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

/** Throws for a value that JSON would change or drop. Only a document may have fields that are `undefined`. */
export function encode(value: unknown, isQuery = false): string {
  const mark = random();
  const text = JSON.stringify(value, (key, part: unknown) => {
    if (typeof part === "bigint") return `${mark}${part}`;
    const isLost =
      part === undefined ? isQuery || part === value : typeof part === "function" || typeof part === "symbol";
    if (isLost || part instanceof Map || part instanceof Set || (typeof part === "number" && !Number.isFinite(part))) {
      throw new TypeError(`the value of "${key}" is not valid JSON: ${String(part)}`);
    }
    // The digits of such a number would name another integer.
    return Number.isInteger(part) && !Number.isSafeInteger(part) ? `${mark}${Number(part).toExponential()}` : part;
  });
  const [first, ...numbers] = text.split(`"${mark}`);
  return first + numbers.map((rest) => rest.replace('"', "")).join("");
}

export function decode(text: string): Json {
  if (!/\d{16}/.test(text)) return JSON.parse(text);
  const mark = random();
  let isString = false;
  const marked = text.replace(/\\.|"|-?\d[\d.eE+-]*/g, (part) => {
    if (part === '"') isString = !isString;
    return !isString && /^-?\d+$/.test(part) && !Number.isSafeInteger(Number(part)) ? `"${mark}${part}"` : part;
  });
  const isMarked = (part: unknown): part is string => typeof part === "string" && part.startsWith(mark);
  return JSON.parse(marked, (_, part: unknown) => (isMarked(part) ? BigInt(part.slice(mark.length)) : part));
}

/** Returns the selector that needs all conditions. A plain value never becomes an operator. */
export function selector(where: unknown): Record<string, unknown> {
  if (where instanceof Mango) return where.selector;
  if (!isObject(where)) throw new TypeError(`conditions must be an object or Mango, not ${String(where)}`);
  const parts = Object.entries<unknown>(where).map(([field, value]) => {
    if (value === undefined) throw new TypeError(`the condition for "${field}" is undefined`);
    const test = value instanceof Mango ? value.selector : { $eq: value };
    return [field.startsWith("$") ? pointer(field.split(".")) : field, test] as const;
  });
  const merged = Object.fromEntries(parts);
  return Object.keys(merged).length === parts.length
    ? merged
    : { $and: parts.map(([field, test]) => ({ [field]: test })) };
}

/** Throws for an option that would have no effect. */
export function only<T extends object>(options: T, ...known: (keyof T)[]): T {
  if (!isObject(options)) throw new TypeError("the options must be an object");
  const unknown = Object.keys(options).find((name) => !known.includes(name as keyof T));
  if (unknown !== undefined) throw new TypeError(`this call has no option "${unknown}"`);
  return options;
}
