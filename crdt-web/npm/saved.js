// The calls of `saved` that wait for the local store or for the server.

/**
 * @typedef {object} Core the Rust object
 * @property {() => number | undefined} unsent
 * @property {() => void} checkpoint
 * @property {() => boolean} isCheckpointSaved
 *
 * @typedef {object} Situation
 * @property {string} state
 * @property {Core | undefined} core
 * @property {{ given: number, saved: number, isIntact: boolean, error: unknown } | undefined} storage
 * @property {boolean} isConfirmed whether the server had everything at the end of the last link, and there is no edit since
 * @property {unknown} refusal the reason why the server does not take the edits
 * @property {() => void} send sends the waiting messages of the Rust object
 *
 * @typedef {object} Waiter
 * @property {(situation: Situation, waiter: Waiter) => unknown} check returns true, an error, or a false value to wait
 * @property {(result: unknown) => void} settle
 * @property {number} given the number of changes that the store had got at the call
 * @property {unknown} error the error of the store at the call
 * @property {Core} [core] the object whose checkpoint covers the edits before the call
 */

export class Waiters {
  /** @type {Set<Waiter>} */
  #waiters = new Set();
  #look;

  /** @param {() => Situation} look */
  constructor(look) {
    this.#look = look;
  }

  /**
   * @param {{ on?: string, signal?: AbortSignal }} options
   * @returns {Promise<void>}
   */
  wait({ on, signal, ...unknown }) {
    const { storage } = this.#look();
    on ??= storage ? "device" : "server";
    if ((on !== "device" && on !== "server") || Object.keys(unknown).length > 0) {
      throw new TypeError('the options of `saved` are `on`, which is "device" or "server", and `signal`');
    }
    signal?.throwIfAborted();
    return new Promise((resolve, reject) => {
      const abort = () => waiter.settle(signal?.reason);
      /** @type {Waiter} */
      const waiter = {
        check: on === "device" ? onDevice : onServer,
        given: storage?.given ?? 0,
        error: storage?.error,
        settle: (result) => {
          this.#waiters.delete(waiter);
          signal?.removeEventListener("abort", abort);
          return result === true ? resolve() : reject(result);
        },
      };
      this.#waiters.add(waiter);
      signal?.addEventListener("abort", abort);
      this.answer();
    });
  }

  /** Settles the calls that have a result. */
  answer() {
    if (this.#waiters.size === 0) {
      return;
    }
    const situation = this.#look();
    for (const waiter of this.#waiters) {
      const result = waiter.check(situation, waiter);
      if (result) {
        waiter.settle(result);
      }
    }
    // The Rust object has one checkpoint. Later callers get the next one.
    const { core } = situation;
    const open = [...this.#waiters].filter(({ check }) => check === onServer);
    if (core && open.length > 0 && open.every((waiter) => waiter.core !== core)) {
      core.checkpoint();
      open.forEach((waiter) => (waiter.core = core));
      situation.send();
    }
  }

  /**
   * @param {Error} error
   * @param {"server"} [only]
   */
  reject(error, only) {
    this.#waiters.forEach(({ check, settle }) => (only && check !== onServer) || settle(error));
  }
}

/** @type {Waiter["check"]} */
function onDevice({ state, storage }, { given, error }) {
  if (!storage) {
    return new Error("this device keeps no copy of the document");
  }
  if (storage.saved >= given && storage.isIntact) {
    return true;
  }
  return state === "closed" ? (storage.error ?? new Error("the document is closed")) : storage.error !== error && storage.error;
}

/** @type {Waiter["check"]} */
function onServer({ state, core, isConfirmed, refusal }, waiter) {
  if (state === "local" || state === "deleted") {
    return new Error(state === "local" ? "the document has no server" : "the document was deleted");
  }
  if (state === "online" ? core?.unsent() === 0 || (waiter.core === core && core?.isCheckpointSaved()) : isConfirmed) {
    return true;
  }
  return state === "closed" ? new Error("the document was closed before the server had all edits") : refusal;
}
