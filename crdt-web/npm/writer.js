// Collects the edits of a change, and writes them as one update.

import { Pin, find, locate, namesOf, routeOf } from "./pin.js";
import { steps } from "./values.js";

/** @typedef {import("./pin.js").Place} Place */
/** @typedef {import("./wasm/crdt_web.js").JsonReplica} Core */
/** @typedef {{ name: string, place: Place, path: string, json: unknown[] }} Operation */

/** The edits of a running `change`. */
class Transaction {
  /** @type {Operation[]} */
  operations = [];
  /**
   * Functions that restore pins if the change fails.
   * @type {(() => void)[]}
   */
  restores = [];
  /** The number of operations that the next two sets cover. */
  named = 0;
  /** The names of the places that the operations write, and of those above them. */
  written = new Set();
  above = new Set();
  /** Whether the change is no typing, although it may only set a string. */
  isCommand = false;
}

export class Writer {
  /** @type {(edit: (core: Core) => void) => void} */
  #edit;
  /** @type {{ core: Core }} */
  #replica;
  /** @type {import("./mirror.js").Mirror} */
  #mirror;
  /** @type {Transaction | undefined} */
  #transaction;
  /**
   * The declared kinds as JSON.
   * @type {string | undefined}
   */
  kinds;
  /**
   * The open undo managers. Without one, a change needs no step.
   * @type {Set<{ clear(): void }>}
   */
  managers = new Set();

  /**
   * @param {{ core: Core }} replica
   * @param {import("./mirror.js").Mirror} mirror
   * @param {(edit: (core: Core) => void) => void} edit Stores and sends a change, and tells no observer.
   */
  constructor(replica, mirror, edit) {
    [this.#replica, this.#mirror, this.#edit] = [replica, mirror, edit];
  }

  /**
   * Makes one edit at a path below a place.
   * @param {string} name
   * @param {Place} place
   * @param {string} path
   * @param {unknown[]} rest
   */
  run(name, place, path, rest) {
    // The pin can have gone to another item since the last read.
    if (place.pin) {
      void this.#mirror.root;
    }
    const route = routeOf(place, path);
    const operation = { name, place, path, json: [name, route, ...rest] };
    if (this.#transaction) {
      this.#transaction.operations.push(operation);
    } else if (name === "text" && route.length === 1 && !this.kinds && this.managers.size === 0) {
      const [at, removed, inserted] = /** @type {[number, number, string]} */ (rest);
      this.write((core) => core.splice(route[0], at, removed, inserted), { isLocal: true });
    } else {
      this.#commit([operation], undefined);
    }
  }

  /**
   * @template R
   * @param {() => R} edit
   * @param {unknown} [origin]
   */
  change(edit, origin) {
    const outer = this.#transaction;
    const transaction = (this.#transaction ??= new Transaction());
    const [operations, restores] = [transaction.operations.length, transaction.restores.length];
    try {
      const result = edit();
      if (typeof (/** @type {any} */ (result)?.then) === "function") {
        throw new TypeError(NOT_ASYNC);
      }
      this.#transaction = outer;
      if (!outer && transaction.operations.length > 0) {
        this.#commit(transaction.operations, origin, transaction.isCommand);
      }
      return result;
    } catch (error) {
      this.#transaction = outer;
      transaction.operations.length = operations;
      transaction.named = Math.min(transaction.named, operations);
      transaction.restores.splice(restores).reverse().forEach((restore) => restore());
      throw error;
    }
  }

  /** Keeps the running change out of the undo steps of typing. */
  markAsCommand() {
    if (this.#transaction) {
      this.#transaction.isCommand = true;
    }
  }

  /** @type {(operations: Operation[], origin: unknown, isCommand?: boolean) => void} */
  #commit(operations, origin, isCommand) {
    const json = JSON.stringify(operations.map(({ json }) => json));
    const run = (/** @type {Core} */ core) =>
      this.managers.size > 0 ? core.runAsStep(json, this.kinds) : core.runWithKinds(json, this.kinds);
    this.write(run, { isLocal: true, origin, isCommand });
  }

  /**
   * Changes the Rust object, and tells the observers.
   * @param {(core: Core) => import("./wasm/crdt_web.js").Step | undefined | void} edit
   * @param {import("./mirror.js").Cause} cause
   */
  write(edit, cause) {
    this.#edit((core) => (cause.step = edit(core) ?? undefined));
    this.#mirror.changed(cause);
    cause.step?.free();
    return cause.step !== undefined;
  }

  /**
   * Throws an error while a change is running.
   * @param {string} what
   */
  refuseInChange(what) {
    if (this.#transaction) {
      throw new Error(`${what} is not possible inside \`change\``);
    }
  }

  /**
   * Returns whether the running change may have altered a place.
   * @param {Place} place
   */
  affects(place) {
    const transaction = this.#transaction;
    if (!transaction?.operations.length) {
      return false;
    }
    const { root } = this.#mirror;
    const { written, above } = transaction;
    const isOpen = (/** @type {string} */ name) => above.has(name);
    for (const { name, place, path } of transaction.operations.slice(transaction.named)) {
      const { names, isItem } = namesOf(root, { pin: place.pin, keys: [...place.keys, ...steps(path)] }, isOpen);
      if (isItem && (name === "remove" || name === "place")) {
        names.pop();
      }
      names.forEach((name) => above.add(name));
      written.add(names.at(-1));
    }
    transaction.named = transaction.operations.length;
    const { names } = namesOf(root, place, isOpen);
    return above.has(names.at(-1)) || names.some((name) => written.has(name));
  }

  /**
   * Reads a place with the edits of the running change. Each call runs all of them on trial.
   * @param {Place} place
   * @returns {Place & { value: any, path: string | undefined }}
   */
  peek(place) {
    const operations = JSON.stringify(this.#transaction?.operations.map(({ json }) => json));
    const route = routeOf(place);
    const [path, ids, value] = JSON.parse(this.#replica.core.peek(operations, this.kinds, JSON.stringify(route)));
    const depth = route.slice(0, -1).reduce((sum, part, at) => sum + (at % 2 ? 1 : steps(part).length), 0);
    let [pin, from] = [place.pin, 0];
    place.keys.forEach((_, at) => {
      const id = ids[depth + at];
      if (id) {
        const list = { pin, keys: place.keys.slice(from, at) };
        const { root } = this.#mirror;
        const probe = new Pin(list, id);
        [pin, from] = [find(root, { pin: probe, keys: [] })?.pin ?? probe, at + 1];
        if (!find(root, { pin: probe, keys: [] })) {
          // If the change fails, the next new item gets this id.
          this.#transaction?.restores.push(() => (probe.id = ""));
        }
      }
    });
    return { pin, keys: place.keys.slice(from), value, path: path ?? undefined };
  }

  /**
   * Returns a place with a pin for each item on the way, and its part if the running change has not altered it.
   * @param {Place} place
   * @returns {Place & { part?: import("./part.js").Part }}
   */
  locate(place) {
    return this.affects(place) ? this.peek(place) : locate(this.#mirror.root, place);
  }

  /**
   * Lets a pin stand for another item, unless the running change fails.
   * @param {Pin} pin
   * @param {Pin} other
   */
  repin(pin, other) {
    // The operations so far mean the old item.
    this.affects({ pin, keys: [] });
    const { list, id } = pin;
    this.#transaction?.restores.push(() => Object.assign(pin, { list, id }));
    Object.assign(pin, { list: other.list, id: other.id });
  }
}

export const NOT_ASYNC = "the callback of `change` must be synchronous; await your data first, and then call `change`";
