// Reads and edits at one place of a document. The document itself is the place at the root.

import { Pin, find, locate, pathOf, placeOf, routeOf } from "./pin.js";
import { characters, checked, counter, pointer, steps, text, written } from "./values.js";

/** @typedef {import("./pin.js").Place} Place */
/**
 * @typedef {object} Context
 * @property {import("./document.js").Document} document
 * @property {import("./mirror.js").Mirror} mirror
 * @property {import("./writer.js").Writer} writer
 */

export class Handle {
  #context;
  #fixed;
  /**
   * The id must not change when a missing item appears.
   * @type {string | undefined}
   */
  #id;

  /**
   * @param {Context} context
   * @param {Place} place
   */
  constructor(context, { pin, keys }) {
    this.#context = context;
    this.#fixed = { pin, keys };
  }

  /** An item that was missing when the handle was made is followed from its first use on. */
  get #place() {
    const { keys } = this.#fixed;
    if (keys.length > 0 && !this.#context.writer.affects(this.#fixed)) {
      const { pin, keys } = locate(this.#context.mirror.root, this.#fixed);
      this.#fixed = { pin, keys };
    }
    return this.#fixed;
  }

  /** @param {string} path */
  #below(path) {
    const { pin, keys } = this.#place;
    return { pin, keys: [...keys, ...steps(checked(path))] };
  }

  get document() {
    return this.#context.document;
  }

  get id() {
    return (this.#id ??= `${this.#fixed.pin?.name ?? ""}${pointer(this.#fixed.keys)}`);
  }

  get path() {
    const { mirror, writer } = this.#context;
    const place = this.#place;
    return place.pin && writer.affects(place) ? writer.peek(place).path : pathOf(mirror.root, place);
  }

  get value() {
    const { mirror, writer } = this.#context;
    const place = this.#place;
    return writer.affects(place) ? writer.peek(place).value : mirror.value(place);
  }

  get(path = "") {
    const { mirror, writer } = this.#context;
    // A read never throws: a malformed path has no value, like a missing one.
    if (typeof path === "string" && !/^(\/([^~/]|~[01])*)*$/.test(path)) {
      return undefined;
    }
    const place = this.#below(path);
    return writer.affects(place) ? writer.peek(place).value : mirror.lend(place);
  }

  /** @param {string} path */
  at(path) {
    const { part, ...place } = this.#context.writer.locate(this.#below(path));
    return part ? (part.handle ??= new Handle(this.#context, place)) : new Handle(this.#context, place);
  }

  /** @returns {readonly Handle[]} */
  items(path = "") {
    const { mirror, writer } = this.#context;
    const place = this.#below(path);
    const list = writer.affects(place) ? undefined : find(mirror.root, place);
    if (list?.kind === "list") {
      return (list.handles ??= list.items.map((item) => (item.handle ??= new Handle(this.#context, placeOf(item)))));
    }
    const value = this.get(path);
    return Array.isArray(value) ? value.map((_, index) => this.at(`${path}/${index}`)) : NO_ITEMS;
  }

  conflicts(path = "") {
    const at = pathOf(this.#context.mirror.root, this.#place);
    return at === undefined ? [] : JSON.parse(this.document.core.conflicts(at + checked(path)));
  }

  /**
   * @param {string | ((change: import("./index.js").Change) => void)} path
   * @param {(change: import("./index.js").Change) => void} [listener]
   * @returns {() => void}
   */
  observe(path, listener) {
    if (typeof path === "function") {
      return this.observe("", path);
    }
    if (typeof listener !== "function") {
      throw new TypeError("`observe` needs a function");
    }
    const { pin, keys } = this.#context.writer.locate(this.#below(path));
    return this.#context.mirror.observe({ pin, keys }, { listener });
  }

  /** @type {(name: string, path: string, rest: unknown[]) => void} */
  #run(name, path, rest) {
    this.#context.writer.run(name, this.#place, checked(path), rest);
  }

  /** @type {(path: string, value: unknown) => void} */
  set(path, value) {
    const rest = written(value, path);
    // The marks could not name the new item afterwards.
    if (rest.length > 1 && path.endsWith("/-") && Array.isArray(this.get(path.slice(0, -2)))) {
      this.#run("push", path.slice(0, -2), rest);
    } else {
      // `set` replaces a list item that has too little in common with the value. A handle means this very item.
      this.#run(path === "" && this.#place.pin && this.#place.keys.length === 0 ? "assign" : "set", path, rest);
    }
  }

  /** @type {(path: string, patch: unknown) => void} */
  merge(path, patch) {
    this.#run("merge", path, written(patch, path));
  }

  remove(path = "") {
    this.#run("remove", path, []);
  }

  /** @type {(path: string, value: unknown, index?: number) => void} */
  insert(path, value, index) {
    const rest = written(value, `${path}/${index ?? "-"}`);
    this.#run(index === undefined ? "push" : "insert", path, index === undefined ? rest : [whole(index), ...rest]);
  }

  /** @type {(path: string, from: number, to: number) => void} */
  move(path, from, to) {
    this.#run("move", path, [whole(from), whole(to)]);
  }

  /** @type {(path: string, amount: number) => void} */
  add(path, amount) {
    this.#run("add", path, [amount]);
  }

  /** @type {(path: string, at: number, removed: number, inserted?: string) => void} */
  splice(path, at, removed, inserted = "") {
    this.#run("text", path, [whole(at), whole(removed), characters(inserted, path)]);
  }

  /** @type {(list: string | Handle, index?: number) => void} */
  moveTo(list, index) {
    const { mirror, writer } = this.#context;
    const target = Handle.of(this.#context, list);
    const { pin, keys } = this.#place;
    if (!pin || keys.length > 0) {
      throw new Error("only an item of a list can be moved");
    }
    const [from, to] = [routeOf(pin.list), routeOf(target.#place)];
    if (JSON.stringify(from) === JSON.stringify(to)) {
      this.#run("place", "", index === undefined ? [] : [whole(index)]);
      return;
    }
    if (routeOf(this.#place).slice(0, -1).every((part, at) => part === to[at])) {
      throw new Error("an item cannot be moved into itself");
    }
    writer.change(() => {
      const part = find(mirror.root, this.#place);
      const base = this.path ?? "";
      const inner = pinsBelow(part).map((pin) => ({ pin, path: new Handle(this.#context, { pin, keys: [] }).path }));
      const [, ...marks] = written(withKinds(this.get(), part), base);
      target.#run("copy", "", [routeOf(this.#place), index === undefined ? null : whole(index), ...marks]);
      const at = `/${index ?? target.value.length - 1}`;
      const copies = [{ pin, path: base }, ...inner].flatMap(({ pin, path }) =>
        path?.startsWith(base) ? { pin, copy: writer.peek(target.#below(at + path.slice(base.length))).pin } : [],
      );
      this.remove();
      copies.forEach(({ pin, copy }) => copy && writer.repin(pin, copy));
    });
  }

  /** @type {(path: string, index: number, side?: "before" | "after") => string} */
  anchor(path, index, side = "after") {
    const { mirror, writer } = this.#context;
    if (side !== "before" && side !== "after") {
      throw new TypeError('the side of an anchor must be "before" or "after"');
    }
    if (writer.affects(this.#below(path))) {
      writer.refuseInChange("creating an anchor in a text that was just edited");
    }
    const place = locate(mirror.root, this.#below(path));
    const [at, value] = [pathOf(mirror.root, place), place.part ? place.part.data : ""];
    if (at === undefined || typeof value !== "string") {
      throw new Error(`there is no text at ${JSON.stringify(path)}`);
    }
    const stable = this.document.core.anchor(at, whole(index), side === "before");
    if (index > value.length || (place.part?.kind === "text" && !stable)) {
      throw new RangeError(`the index ${index} splits a surrogate pair, or is beyond the text`);
    }
    // A plain string has no stable places.
    return JSON.stringify([routeOf(place), stable ?? index]);
  }

  /**
   * Returns the present place of an anchor. Anchors come from other users, so they can be anything.
   * @param {Context} context
   * @param {unknown} anchor
   */
  static resolve({ document, mirror }, anchor) {
    /** @type {Place} */
    let place = { pin: undefined, keys: [] };
    /** @type {string | number} */
    let spot;
    try {
      const [route, rest] = JSON.parse(/** @type {string} */ (anchor));
      for (const [at, part] of route.slice(0, 2 * 64 + 1).entries()) {
        place = at % 2 ? { pin: new Pin(place, part), keys: [] } : { pin: place.pin, keys: steps(checked(part)) };
      }
      spot = typeof rest === "string" ? rest : whole(rest);
    } catch {
      return undefined;
    }
    const path = pathOf(mirror.root, place);
    const value = path === undefined ? undefined : (find(mirror.root, place) ?? { data: "" }).data;
    if (path === undefined || typeof value !== "string") {
      return undefined;
    }
    const index = typeof spot === "string" ? document.core.resolve(path, spot) : Math.min(spot, value.length);
    return index === undefined ? undefined : { path, index };
  }

  /**
   * Returns the handle that a path or a handle of the application stands for.
   * @param {Context} context
   * @param {string | Handle} place
   * @returns {Handle}
   */
  static of(context, place) {
    if (!(place instanceof Handle)) {
      return new Handle(context, { pin: undefined, keys: [] }).at(place);
    }
    if (place.#context !== context) {
      throw new Error("the handle belongs to another document");
    }
    return place;
  }

  /** @param {Handle} handle */
  static placeOf(handle) {
    return handle.#place;
  }

  /** @param {object} handle */
  static writerOf(handle) {
    return #context in handle ? handle.#context.writer : undefined;
  }
}

/** @type {readonly Handle[]} */
const NO_ITEMS = Object.freeze([]);

/** @param {number} index */
function whole(index) {
  if (!Number.isInteger(index) || index < 0 || index >= 2 ** 32) {
    throw new RangeError("an index must be a non-negative integer");
  }
  return index;
}

/** @type {(part: import("./part.js").Part | undefined) => Pin[]} */
const pinsBelow = (part) => [...(part?.children.values() ?? [])].flatMap((child) => [child.pin ?? [], pinsBelow(child)].flat());

/**
 * Marks the strings and numbers of a value that were texts and counters in its part.
 * @type {(value: any, part: import("./part.js").Part | undefined) => unknown}
 */
function withKinds(value, part) {
  if (part?.kind === "text" && typeof value === "string") {
    return text(value);
  }
  if (part?.kind === "counter" && Number.isSafeInteger(value)) {
    return counter(value);
  }
  if (part?.kind === "stock") {
    throw new Error("a browser client can only read stock (bounded counters); create and change it over HTTP");
  }
  if (typeof value !== "object" || !value) {
    return value;
  }
  const entries = Object.entries(value).map(([key, child]) => [key, withKinds(child, part?.step(key))]);
  return Array.isArray(value) ? entries.map(([, child]) => child) : Object.fromEntries(entries);
}
