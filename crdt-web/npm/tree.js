// Keeps the parts of a document up to date, and describes each change by patches.
//
// `crdt-web/src/json/tree.rs` defines the form of a node.

import { Part, kindOf } from "./part.js";
import { changedPart, escape, isEqual } from "./values.js";

/** @typedef {import("./index.js").Patch} Patch */
/** @typedef {{ id: string, index: number, isPlaced: boolean, node: any }} Item */

/** @type {(node: any) => boolean} */
const isWhole = (node) => node[0] !== kindOf(node);

/** One update of the parts. */
export class Round {
  /** @type {Patch[]} */
  patches = [];
  /** @type {Part[]} */
  removed = [];
  /** @type {Part[]} */
  inserted = [];
  #read;

  /** @param {(pointer: string) => any} read Returns the whole node at a pointer. */
  constructor(read) {
    this.#read = read;
  }

  /**
   * Returns the first part of a document. No item can follow an earlier one, so the parts below it can wait.
   * @param {any} node
   */
  buildRoot(node) {
    return Array.isArray(node) && isWhole(node) ? Part.of(node) : this.build(node, "");
  }

  /**
   * Returns a new part. The changes of a new container are all of it, unless it has shown hidden content.
   * @param {any} node
   * @param {string} at
   * @returns {Part}
   */
  build(node, at) {
    const kind = kindOf(node);
    const part = new Part(kind, kind === "value" ? node : kind === "map" || kind === "list" ? undefined : node[1]);
    if (kind === "text" && !isWhole(node)) {
      part.data = node[4] ?? "";
    }
    if (kind === "map") {
      for (let next = isWhole(node) ? 1 : 2; next < node.length; next += 2) {
        if (kindOf(node[next + 1]) !== "none") {
          part.adopt(node[next], this.build(node[next + 1], `${at}/${escape(node[next])}`));
        }
      }
    } else if (kind === "list") {
      for (const { id, index, node: item } of items(node).filter(({ index }) => index >= 0)) {
        part.items.push(part.adopt(id, this.#buildItem(item, `${at}/${index}`)));
      }
    }
    const size = kind === "text" ? part.data.length : part.children.size;
    const lacks = ["text", "map", "list"].includes(kind) && !isWhole(node) && size !== node[1];
    return lacks ? this.build(this.#read(at), at) : part;
  }

  /** @type {(node: any, at: string) => Part} */
  #buildItem(node, at) {
    const item = this.build(node, at);
    this.inserted.push(item);
    return item;
  }

  /**
   * Notes the items that go with a part.
   * @param {Part} part
   */
  #drop(part) {
    part.children.forEach((child) => (part.kind === "list" ? this.removed.push(child) : this.#drop(child)));
  }

  /**
   * Brings a part up to date.
   * @param {Part} part
   * @param {any} node
   * @param {string} at
   */
  update(part, node, at) {
    const from = this.patches.length;
    const kind = kindOf(node) === part.kind && part.kind;
    const isDone =
      kind === "map"
        ? this.#updateMap(part, node, at)
        : kind === "list"
          ? this.#updateList(part, node, at)
          : kind === "text" && !isWhole(node)
            ? this.#updateText(part, node, at)
            : this.#replace(part, this.build(node, at), at);
    if (!isDone) {
      this.update(part, this.#read(at), at);
    } else if (this.patches.length > from) {
      part.changed = { patches: this.patches, from, to: this.patches.length, prefix: at.length };
      part.outdate();
    }
  }

  /** @type {(part: Part, other: Part, at: string) => true} */
  #replace(part, other, at) {
    const [before, after] = [part.kind === "whole" ? part.data : part.value, other.value];
    if (isEqual(before, after) && part.kind === other.kind) {
      return true;
    }
    if (other.kind === "text" && typeof before === "string") {
      this.#splice(at, ...changedPart(before, after));
    } else if (other.kind === "none") {
      this.patches.push({ op: "remove", at });
    } else if (!isEqual(before, after)) {
      this.patches.push({ op: "set", at, value: after });
    }
    this.#drop(part);
    part.become(other);
    return true;
  }

  /** @type {(at: string, index: number, remove: number, insert: string) => void} */
  #splice(at, index, remove, insert) {
    if (remove > 0 || insert) {
      this.patches.push({ op: "text", at, index, remove, insert });
    }
  }

  /**
   * This and the next two methods return false if the changes do not explain the new size.
   * @type {(part: Part, node: any[], at: string) => boolean}
   */
  #updateText(part, node, at) {
    let length = part.data.length;
    for (let next = 2; next < node.length; next += 3) {
      length += node[next + 2].length - node[next + 1];
    }
    if (length !== node[1]) {
      return false;
    }
    for (let next = 2; next < node.length; next += 3) {
      part.splice(node[next], node[next + 1], node[next + 2]);
      this.#splice(at, node[next], node[next + 1], node[next + 2]);
    }
    return true;
  }

  /** @type {(part: Part, node: any[], at: string) => boolean} */
  #updateMap(part, node, at) {
    const changes = new Map(isWhole(node) ? [...part.children.keys()].map((key) => [key, []]) : []);
    for (let next = isWhole(node) ? 1 : 2; next < node.length; next += 2) {
      changes.set(node[next], node[next + 1]);
    }
    let size = part.children.size;
    changes.forEach((child, key) => (size += Number(kindOf(child) !== "none") - Number(part.children.has(key))));
    if (!isWhole(node) && size !== node[1]) {
      return false;
    }
    for (const [key, change] of changes) {
      const [child, below] = [part.children.get(key), `${at}/${escape(key)}`];
      if (kindOf(change) === "none") {
        if (child) {
          part.children.delete(key);
          this.#drop(child);
          this.patches.push({ op: "remove", at: below });
        }
      } else if (child) {
        this.update(child, change, below);
      } else {
        const added = part.adopt(key, this.build(change, below));
        this.patches.push({ op: "set", at: below, value: added.value });
      }
    }
    return true;
  }

  /** @type {(part: Part, node: any[], at: string) => boolean} */
  #updateList(part, node, at) {
    const all = items(node);
    const present = all.filter(({ index }) => index >= 0);
    const gone = new Set(isWhole(node) ? part.items : all.flatMap(({ id }) => part.children.get(id) ?? []));
    const old = present.filter(({ id }) => gone.delete(/** @type {Part} */ (part.children.get(id))));
    if (!isWhole(node) && part.items.length - gone.size + present.length - old.length !== node[1]) {
      return false;
    }
    const from = this.patches.length;
    this.#removeItems(part, gone, at);
    const hasNewOrder = isWhole(node) && old.some(({ id }, index) => part.items[index].key !== id);
    const moved = new Set(old.filter(({ isPlaced }) => isPlaced || hasNewOrder).map(({ id }) => id));
    // `settled` items before `to` have their places. Items that still have to move do not count.
    let [to, settled] = [0, 0];
    for (const { id, index, node: item } of present) {
      const child = part.children.get(id);
      if (child && !moved.delete(id)) {
        continue;
      }
      const was = child ? part.items.indexOf(child) : -1;
      if (child) {
        part.items.splice(was, 1);
        to -= Number(was < to);
      }
      if (moved.size === 0) {
        to = settled = index;
      }
      for (; settled < index; to += 1) {
        settled += Number(!moved.has(part.items[to].key));
      }
      const placed = child ?? part.adopt(id, this.#buildItem(item, `${at}/${index}`));
      part.items.splice(to, 0, placed);
      if (!child) {
        this.patches.push({ op: "insert", at: `${at}/${to}`, value: placed.value });
      } else if (was !== to) {
        this.patches.push({ op: "move", at, from: was, to });
      }
    }
    if (this.patches.length > from) {
      part.reordered();
    }
    old.forEach(({ index, node: item }) => this.update(part.items[index], item, `${at}/${index}`));
    return true;
  }

  /** @type {(part: Part, gone: Set<Part>, at: string) => void} */
  #removeItems(part, gone, at) {
    for (let index = part.items.length - 1; gone.size > 0; index -= 1) {
      index = gone.size === 1 ? part.items.lastIndexOf([...gone][0]) : index;
      const item = part.items[index];
      if (gone.delete(item)) {
        part.items.splice(index, 1);
        part.children.delete(item.key);
        item.parent = undefined;
        this.removed.push(item);
        this.patches.push({ op: "remove", at: `${at}/${index}` });
      }
    }
  }
}

/**
 * Returns the items of a list node in their order. Removed ones come first.
 * @param {any[]} node
 * @returns {Item[]}
 */
function items(node) {
  const all = [];
  if (isWhole(node)) {
    for (let next = 1; next < node.length; next += 2) {
      all.push({ id: node[next], index: all.length, isPlaced: false, node: node[next + 1] });
    }
    return all;
  }
  for (let next = 2; next < node.length; next += 4) {
    all.push({ id: node[next], index: node[next + 1], isPlaced: node[next + 2], node: node[next + 3] });
  }
  return all.sort((one, other) => one.index - other.index);
}
