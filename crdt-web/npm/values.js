// The values and paths that an application passes, and their checks.

/** A string or a number that is to become a text or a counter. */
class Marked {
  /** @param {string | number} value */
  constructor(value) {
    this.value = value;
  }

  toString() {
    return String(this.value);
  }

  toJSON() {
    return this.value;
  }
}

/** Marks a string as a text that several users can edit at the same time. */
export function text(value = "") {
  if (typeof value !== "string") {
    throw new TypeError("the initial value of a text must be a string");
  }
  return new Marked(value);
}

/** Marks a number as a counter. */
export function counter(value = 0) {
  if (!Number.isSafeInteger(value)) {
    throw new TypeError("a counter takes only whole numbers");
  }
  return new Marked(value);
}

/** Half of a character, which UTF-8 cannot hold. */
const HALF = /\p{Surrogate}/u;
/** Documents nest up to 64 levels, and a whole value as many again. */
const DEEPEST = 128;

/**
 * Returns the arguments of a write: a copy of the value as JSON, and the pointers of its texts and counters if it has any.
 *
 * It follows `JSON.stringify`, but refuses what that would change without notice.
 * @param {unknown} value
 * @param {string} path The place of the value, for errors.
 * @returns {[unknown] | [unknown, string[]]}
 */
export function written(value, path) {
  /** @type {string[]} */
  const marks = [];
  /** @type {string[]} */
  const steps = [];
  /** @param {string} what */
  const refuse = (what) => new TypeError(`${JSON.stringify(path + pointer(steps))} cannot hold ${what}`);

  /** @type {(value: any, step: string) => unknown} */
  const below = (value, step) => {
    if (steps.push(step) > DEEPEST) {
      steps.length = 1;
      throw refuse("a value that contains itself, or is nested too deeply");
    }
    const copied = copy(value);
    steps.pop();
    return copied;
  };
  /** @type {(value: any) => unknown} */
  const copy = (value) => {
    if (value instanceof Marked) {
      marks.push(pointer(steps));
    }
    if (ArrayBuffer.isView(value)) {
      throw refuse("bytes; pass them as a string, for example in Base64");
    }
    if (value instanceof Date && Number.isNaN(value.getTime())) {
      throw refuse("an invalid date");
    }
    value = typeof value?.toJSON === "function" ? value.toJSON(steps.at(-1) ?? "") : value;
    if (value instanceof String || value instanceof Number || value instanceof Boolean) {
      value = value.valueOf();
    }
    if (typeof value === "string" && HALF.test(value)) {
      throw refuse("an unpaired surrogate");
    }
    if (typeof value === "number" && !Number.isFinite(value)) {
      throw refuse(String(value));
    }
    if (["bigint", "function", "symbol"].includes(typeof value)) {
      throw refuse(`a ${typeof value}`);
    }
    if (typeof value !== "object" || value === null) {
      return value ?? null;
    }
    if (Array.isArray(value)) {
      return Array.from(value, (item, index) => below(item, String(index)));
    }
    const type = Object.prototype.toString.call(value).slice(8, -1);
    if (type !== "Object") {
      throw refuse(`an object of the type ${type}; pass a plain object or an array`);
    }
    /** @type {Record<string, unknown>} */
    const object = {};
    for (const key of Object.keys(value)) {
      if (HALF.test(key)) {
        throw refuse("a key with an unpaired surrogate");
      }
      if (value[key] !== undefined) {
        put(object, key, below(value[key], key));
      }
    }
    return object;
  };
  const copied = copy(value);
  return marks.length > 0 ? [copied, marks] : [copied];
}

/**
 * Returns a string that is to be inserted into the text at a path.
 * @param {unknown} inserted
 * @param {string} path
 */
export function characters(inserted, path) {
  if (typeof inserted !== "string") {
    throw new TypeError("only a string can be inserted into a text");
  }
  if (HALF.test(inserted)) {
    throw new TypeError(`${JSON.stringify(path)} cannot hold an unpaired surrogate`);
  }
  return inserted;
}

/**
 * Adds a key to an object. An assignment to `__proto__` would change its prototype.
 * @param {Record<string, unknown>} object
 * @param {string} key
 * @param {unknown} value
 */
export function put(object, key, value) {
  if (key === "__proto__") {
    Object.defineProperty(object, key, { value, enumerable: true, writable: true, configurable: true });
  } else {
    object[key] = value;
  }
}

/**
 * Returns whether two JSON values are equal.
 * @type {(one: any, other: any) => boolean}
 */
export const isEqual = (one, other) => {
  if (one === other || !one || !other || typeof one !== "object" || typeof other !== "object") {
    return one === other;
  }
  const keys = Object.keys(one);
  const isAlike = Array.isArray(one) === Array.isArray(other) && keys.length === Object.keys(other).length;
  return isAlike && keys.every((key) => Object.hasOwn(other, key) && isEqual(one[key], other[key]));
};

/** @param {string} key */
export const escape = (key) => (/[~/]/.test(key) ? key.replaceAll("~", "~0").replaceAll("/", "~1") : key);

/** @param {readonly string[]} steps */
export const pointer = (steps) => steps.reduce((all, step) => `${all}/${escape(step)}`, "");

/**
 * Returns a JSON Pointer after a check of its form.
 * @param {unknown} path
 */
export function checked(path) {
  if (typeof path !== "string" || (path !== "" && path[0] !== "/") || /~(?![01])|\p{Surrogate}/u.test(path)) {
    throw new TypeError(`${JSON.stringify(path)} is not a valid path; write a JSON Pointer such as "/tasks/0/title"`);
  }
  return path;
}

/** @param {string} path A checked one. */
export function steps(path) {
  const all = path.split("/").slice(1);
  return path.includes("~") ? all.map((step) => step.replaceAll("~1", "/").replaceAll("~0", "~")) : all;
}

/**
 * Returns settings after a check of their names.
 * @template {object} T
 * @param {T} options
 * @param {readonly string[]} names
 */
export function known(options, names) {
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) {
    throw new TypeError(`there is no option ${JSON.stringify(unknown)}; the options are ${names.join(", ")}`);
  }
  return options;
}

/**
 * Returns the edit that turned one text into another, as `[at, removed, inserted]`. It divides no character.
 * @param {string} before
 * @param {string} after
 * @returns {[number, number, string]}
 */
export function changedPart(before, after) {
  const most = Math.min(before.length, after.length);
  let [start, end] = [0, 0];
  while (start < most && before[start] === after[start]) {
    start += 1;
  }
  start -= Number(/[\ud800-\udbff]/.test(before[start - 1] ?? ""));
  while (end < most - start && before[before.length - 1 - end] === after[after.length - 1 - end]) {
    end += 1;
  }
  end -= Number(/[\udc00-\udfff]/.test(before[before.length - end] ?? ""));
  return [start, before.length - end - start, after.slice(start, after.length - end)];
}

/**
 * Returns the operations that write initial content, as JSON.
 * @param {unknown} initial
 */
export const initialOperations = (initial) =>
  initial === undefined ? undefined : JSON.stringify([["set", "", ...written(initial, "")]]);

/**
 * Returns the bytes of a saved document without a copy.
 * @param {unknown} bytes
 */
export function savedBytes(bytes) {
  if (!ArrayBuffer.isView(bytes) && !(bytes instanceof ArrayBuffer)) {
    throw new TypeError("a saved document must be a Uint8Array or an ArrayBuffer");
  }
  return ArrayBuffer.isView(bytes) ? new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength) : new Uint8Array(bytes);
}
