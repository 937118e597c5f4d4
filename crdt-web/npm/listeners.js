// Calls the functions of the application.

/**
 * Calls a function. An error is reported as an uncaught one, and the caller continues.
 * @template T
 * @param {((argument: T) => void) | undefined} listener
 * @param {T} argument
 */
export function call(listener, argument) {
  try {
    listener?.(argument);
  } catch (error) {
    (globalThis.reportError ?? console.error)(error);
  }
}

/** @template T */
export class Listeners {
  /** @type {Set<{ listener: (value: T) => void }>} */
  #entries = new Set();

  get size() {
    return this.#entries.size;
  }

  /**
   * Returns the function that removes the listener.
   * @param {(value: T) => void} listener
   */
  add(listener) {
    const entry = { listener };
    this.#entries.add(entry);
    return () => void this.#entries.delete(entry);
  }

  /** @param {T} value */
  call(value) {
    for (const entry of [...this.#entries]) {
      if (this.#entries.has(entry)) {
        call(entry.listener, value);
      }
    }
  }
}
