// The copy of a document in JavaScript, and the observers of its places.

import { call } from "./listeners.js";
import { Successors, find, locate } from "./pin.js";
import { Round } from "./tree.js";
import { isEqual } from "./values.js";

/** @typedef {import("./part.js").Part} Part */
/** @typedef {import("./index.js").Change} Change */
/** @typedef {import("./index.js").Patch} Patch */
/**
 * @typedef {object} Cause
 * @property {boolean} isLocal
 * @property {unknown} [origin]
 * @property {boolean} [isUndo]
 * @property {boolean} [isCommand]
 * @property {import("./wasm/crdt_web.js").Step} [step]
 */
/**
 * @typedef {object} Observer
 * @property {import("./pin.js").Place} place
 * @property {Part | undefined} part The part that the place had after the last change.
 * @property {(change: Change) => void} [listener]
 * @property {(cause: Cause, patches: Patch[]) => void} [recorder] It runs before all listeners, with the whole change.
 */

/** Removed data waits in the module until the copy is updated. Without a reader, that happens after this many changes. */
const UNREAD = 256;

export class Mirror {
  #replica;
  /**
   * There is no copy until the first read.
   * @type {Part | undefined}
   */
  #root;
  /** @type {import("./wasm/crdt_web.js").JsonReplica | undefined} */
  #core;
  #version = 0;
  #hidesFragments = false;
  #successors = new Successors();
  /** @type {Set<Observer>} */
  #observers = new Set();
  /** @type {[Observer, Change][]} */
  #events = [];
  /**
   * The parts whose values `get` has returned since the last read of a `value`.
   * @type {Set<Part>}
   */
  #lent = new Set();

  /** @param {{ core: import("./wasm/crdt_web.js").JsonReplica, version: number }} replica */
  constructor(replica) {
    this.#replica = replica;
  }

  get root() {
    if (!this.#root || this.#version !== this.#replica.version) {
      this.#update({ isLocal: false });
    }
    return /** @type {Part} */ (this.#root);
  }

  /**
   * Returns a value that the application must not change.
   * @param {import("./pin.js").Place} place
   */
  value(place) {
    const part = find(this.root, place);
    this.#lent.forEach((lent) => lent.verify());
    this.#lent.clear();
    return part?.value;
  }

  /**
   * Returns a value that an application may change, for example by sorting it, without an effect on later reads.
   * @param {import("./pin.js").Place} place
   */
  lend(place) {
    const part = find(this.root, place);
    let holder = part;
    while (holder?.parent?.kind === "whole") {
      holder = holder.parent;
    }
    if (!holder || (holder.kind !== "map" && holder.kind !== "list" && holder.kind !== "whole")) {
      return part?.value;
    }
    holder.verify();
    if (this.#lent.add(holder).size > UNREAD) {
      this.#lent.clear();
    }
    return find(this.root, place)?.value;
  }

  /**
   * Returns the function that ends the observation.
   * @param {import("./pin.js").Place} place
   * @param {Pick<Observer, "listener" | "recorder">} calls
   */
  observe(place, calls) {
    const observer = { ...calls, place, part: find(this.root, place) };
    this.#observers.add(observer);
    return () => void this.#observers.delete(observer);
  }

  /**
   * Tells the observers about the last change.
   * @param {Cause} cause
   */
  changed(cause) {
    if (this.#observers.size > 0 || (this.#root && this.#replica.version - this.#version > UNREAD)) {
      this.#update(cause);
    }
  }

  /** Ends the validity of the copy, because the replica has another Rust object. */
  outdate() {
    this.#version = -1;
  }

  /** @param {Cause} cause */
  #update(cause) {
    const { core, version } = this.#replica;
    const read = (/** @type {string} */ pointer) => JSON.parse(core.tree(pointer));
    const [round, hidesFragments] = [new Round(read), core.hidesFragments()];
    let node = JSON.parse(core.changes());
    if (core === this.#core && hidesFragments !== this.#hidesFragments) {
      node = read("");
    }
    [this.#core, this.#version, this.#hidesFragments] = [core, version, hidesFragments];
    if (!this.#root) {
      this.#root = round.buildRoot(node);
      return;
    }
    round.update(this.#root, node, "");
    this.#successors.find(this.#root, round, cause.isUndo ?? false);
    // A listener can edit the document. Its change then waits for the listeners that are still to hear of this one.
    const isTelling = this.#events.length > 0;
    for (const observer of this.#observers) {
      const patches = patchesFor(observer, this.#root, round.patches);
      if (patches.length > 0) {
        observer.recorder?.(cause, round.patches);
        this.#events.push([observer, { patches, isLocal: cause.isLocal, origin: cause.origin }]);
      }
    }
    if (!isTelling) {
      for (const [observer, change] of this.#events) {
        if (this.#observers.has(observer)) {
          call(observer.listener, change);
        }
      }
      this.#events = [];
    }
  }
}

/** @type {(observer: Observer, root: Part, all: Patch[]) => Patch[]} */
function patchesFor(observer, root, all) {
  const before = observer.part;
  const { part, ...place } = locate(root, observer.place);
  [observer.part, observer.place] = [part, place];
  if (!part) {
    return before ? [{ op: "remove", at: "" }] : [];
  }
  if (part !== before) {
    return isEqual(before?.value, part.value) ? [] : [{ op: "set", at: "", value: copied(part.value) }];
  }
  if (part.changed?.patches !== all) {
    return [];
  }
  const { from, to, prefix } = part.changed;
  return all.slice(from, to).map((patch) => ({
    ...patch,
    at: patch.at.slice(prefix),
    ...("value" in patch && observer.listener && { value: copied(patch.value) }),
  }));
}

/**
 * A listener may put the value of a patch into its own copy, and change it there.
 * @type {(value: any) => any}
 */
const copied = (value) => (typeof value === "object" && value ? JSON.parse(JSON.stringify(value)) : value);
