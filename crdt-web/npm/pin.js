// Places that follow list items.

import { escape, isEqual, pointer } from "./values.js";

/** @typedef {import("./part.js").Part} Part */
/** @typedef {{ pin: Pin | undefined, keys: readonly string[] }} Place The steps below an item, or below the root. */

let pins = 0;

/** A list item that the application follows. */
export class Pin {
  /**
   * @param {Place} list
   * @param {string} id
   */
  constructor(list, id) {
    this.list = list;
    this.id = id;
    /** The name for applications. It stays when the item gets another id. */
    this.name = String((pins += 1));
  }
}

/**
 * Returns the part at a place, and the place with a pin for each item on the way.
 * @param {Part} root
 * @param {Place} place
 * @returns {Place & { part: Part | undefined }}
 */
export function locate(root, { pin, keys }) {
  let part = pin ? item(root, pin) : root;
  let from = 0;
  keys.forEach((key, depth) => {
    const isItem = part?.kind === "list";
    part = part?.step(key);
    if (part && isItem) {
      pin = part.pin ??= new Pin({ pin, keys: keys.slice(from, depth) }, part.key);
      from = depth + 1;
    }
  });
  return { pin, keys: from > 0 ? keys.slice(from) : keys, part: part?.kind === "none" ? undefined : part };
}

/**
 * Returns the part at a place.
 * @param {Part} root
 * @param {Place} place
 */
export function find(root, { pin, keys }) {
  const part = keys.reduce((part, key) => part?.step(key), pin ? item(root, pin) : root);
  return part?.kind === "none" ? undefined : part;
}

/** @type {(root: Part, pin: Pin) => Part | undefined} */
function item(root, pin) {
  const list = find(root, pin.list);
  const part = list?.kind === "list" ? list.children.get(pin.id) : undefined;
  if (part) {
    part.pin ??= pin;
  }
  return part;
}

/**
 * Returns the JSON Pointer that a place has now, or `undefined` if its item is gone.
 * @type {(root: Part, place: Place) => string | undefined}
 */
export function pathOf(root, { pin, keys }) {
  if (!pin) {
    return pointer(keys);
  }
  const part = item(root, pin);
  return part && `${pathOf(root, pin.list)}/${part.parent?.items.indexOf(part)}${pointer(keys)}`;
}

/**
 * Returns a place as pointers and ids in turn, the form of `crdt-web/src/json/operation.rs`.
 * @type {(place: Place, path?: string) => string[]}
 */
export const routeOf = ({ pin, keys }, path = "") => [...(pin ? [...routeOf(pin.list), pin.id] : []), pointer(keys) + path];

/**
 * Returns the names of a place and of those above it. The items have their ids in them, so a place has one name. The names
 * end early where the way depends on content that `isOpen` reports.
 * @type {(root: Part, place: Place, isOpen: (name: string) => boolean) => { names: string[], isItem: boolean }}
 */
export function namesOf(root, { pin, keys }, isOpen) {
  const names = pin ? namesOf(root, pin.list, isOpen).names : [""];
  let [part, isItem] = [pin ? item(root, pin) : root, Boolean(pin)];
  if (pin) {
    names.push(`${names.at(-1)}/${pin.id}`);
  }
  for (const key of keys) {
    const name = names[names.length - 1];
    const next = part?.step(key);
    const isKey = part && part.kind !== "none" ? part.kind === "map" : !/^(\d+|-)$|=/.test(key);
    if (!isKey && !(next && part?.kind === "list" && !(key.includes("=") && isOpen(name)))) {
      return { names, isItem: false };
    }
    names.push(`${name}/${isKey ? escape(key) : next?.key}`);
    [part, isItem] = [next, !isKey];
  }
  return { names, isItem };
}

/** The number of removed items that can get their pins back. */
const REMEMBERED = 100;

/** Hands the pins of removed items to their copies. An item gets a new id in another list, and can get one by an undo. */
export class Successors {
  /** @type {Part[]} */
  #removed = [];

  /**
   * @param {Part} root
   * @param {import("./tree.js").Round} round
   * @param {boolean} isUndo
   */
  find(root, { removed, inserted }, isUndo) {
    const recent = removed.filter((old) => old.pin && !reattach(root, old)).slice(-REMEMBERED);
    this.#removed.push(...recent);
    for (const part of this.#removed.length > 0 ? inserted : []) {
      // An equal item that somebody inserts later is another one, unless it has an id.
      const isCopy = (/** @type {Part} */ old) =>
        !part.pin && (isUndo || part.children.has("id") || recent.includes(old)) && isEqual(old.value, part.value);
      const index = this.#removed.findIndex(isCopy);
      if (index >= 0) {
        handOver(this.#removed.splice(index, 1)[0], part);
      }
    }
    this.#removed.splice(0, this.#removed.length - REMEMBERED);
  }
}

/**
 * Gives the handles at and below an old part to the items that their pins name now, as after `moveTo`. Returns whether the
 * part has such an item.
 * @type {(root: Part, old: Part) => boolean}
 */
function reattach(root, old) {
  const part = old.pin && item(root, old.pin);
  if (part) {
    part.handle ??= old.handle;
  }
  old.children.forEach((child) => reattach(root, child));
  return Boolean(part);
}

/** @type {(old: Part, part: Part | undefined) => void} */
function handOver(old, part) {
  if (!part?.parent) {
    return;
  }
  if (old.pin && part.parent.kind === "list") {
    Object.assign(old.pin, { list: placeOf(part.parent), id: part.key });
    part.pin = old.pin;
  }
  part.handle ??= old.handle;
  if (old.kind === "list") {
    old.items.forEach((child, index) => handOver(child, part.items[index]));
  } else {
    old.children.forEach((child, key) => handOver(child, part.children.get(key)));
  }
}

/** @type {(part: Part) => Place} */
export function placeOf(part) {
  if (!part.parent) {
    return { pin: undefined, keys: [] };
  }
  const above = placeOf(part.parent);
  if (part.parent.kind === "list") {
    return { pin: (part.pin ??= new Pin(above, part.key)), keys: [] };
  }
  return { pin: above.pin, keys: [...above.keys, part.key] };
}
