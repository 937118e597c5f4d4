// The error for a change that a server has refused.

/** The code of the error for a refused change. */
export const REFUSED = 4422;

/** @param {string} reason */
export const refusalOf = (reason) => Object.assign(new Error(reason), { code: REFUSED });

/**
 * A route without an item is a pointer. The note of a Rust type of your own need not be JSON.
 * @param {string} note
 */
export function operationsOf(note) {
  /** @type {(operation: unknown[]) => unknown[]} */
  const plain = ([name, route, ...rest]) => [name, Array.isArray(route) && route.length === 1 ? route[0] : route, ...rest];
  try {
    return JSON.parse(note).map(plain);
  } catch {
    return undefined;
  }
}
