// One value of a document as JavaScript holds it. Reads need no call of the WebAssembly module.

import { isUnchanged, snapshotOf } from "./snapshot.js";
import { isEqual, put } from "./values.js";

/** @typedef {"none" | "value" | "whole" | "counter" | "stock" | "text" | "map" | "list"} Kind */

/** @type {Map<string, Part>} */
const NO_CHILDREN = new Map();
/** @type {Part[]} */
const NO_ITEMS = [];

/**
 * Returns the kind of a node. `crdt-web/src/json/tree.rs` defines its form.
 * @type {(node: any) => Kind}
 */
export const kindOf = (node) => (Array.isArray(node) ? (node[0]?.toLowerCase() ?? "none") : "value");

export class Part {
  /** @type {Part | undefined} */
  parent;
  /** The key in a map, or the id in a list. */
  key = "";
  #children = NO_CHILDREN;
  #items = NO_ITEMS;
  /**
   * The whole node of a map or a list, until its children are needed. It takes far less memory than their parts.
   * @type {any[] | undefined}
   */
  #node;
  /**
   * The object that applications get, until the part changes. The part never reads it.
   * @type {any}
   */
  #view;
  /**
   * The content of the view, from its second `verify` on. It is `null` after the first one, because most views get no second.
   * @type {unknown[] | null | undefined}
   */
  #snapshot;
  /**
   * The values of the items of a list, and the items that have changed since.
   * @type {{ values: unknown[], changed: Set<Part> } | undefined}
   */
  #known;
  /**
   * A text as its parts before and after the last edit.
   * @type {[string, string] | undefined}
   */
  #halves;
  /** @type {import("./handle.js").Handle | undefined} */
  handle;
  /** @type {import("./handle.js").Handle[] | undefined} */
  handles;
  /** @type {import("./pin.js").Pin | undefined} */
  pin;
  /**
   * The last change of this part: the patches of its round, the range in them, and the length of the part's pointer.
   * @type {{ patches: import("./index.js").Patch[], from: number, to: number, prefix: number } | undefined}
   */
  changed;

  /**
   * @param {Kind} kind
   * @param {any} [data] The value, unless the part is a map or a list.
   */
  constructor(kind, data) {
    this.kind = kind;
    this.data = data;
  }

  /**
   * Returns the part of a whole node. The parts of its children are made at their first use.
   * @param {any} node
   */
  static of(node) {
    const kind = kindOf(node);
    if (kind !== "map" && kind !== "list") {
      return new Part(kind, kind === "value" ? node : node[1]);
    }
    const part = new Part(kind);
    part.#node = node;
    return part;
  }

  get children() {
    this.#expand();
    return this.#children;
  }

  get items() {
    this.#expand();
    return this.#items;
  }

  #expand() {
    if (this.#children !== NO_CHILDREN || (this.kind !== "map" && this.kind !== "list")) {
      return;
    }
    const node = this.#node ?? [];
    this.#node = undefined;
    this.#children = new Map();
    this.#items = this.kind === "list" ? [] : NO_ITEMS;
    for (let next = 1; next < node.length; next += 2) {
      const child = Part.of(node[next + 1]);
      if (this.kind === "list") {
        this.#items.push(this.adopt(node[next], child));
      } else if (child.kind !== "none") {
        this.adopt(node[next], child);
      }
    }
  }

  /** @returns {any} */
  get value() {
    if (this.kind === "list") {
      return (this.#view ??= this.#itemValues().slice());
    }
    if (this.kind === "map" && !this.#view) {
      this.#view = {};
      for (const key of [...this.children.keys()].sort()) {
        put(this.#view, key, this.children.get(key)?.value);
      }
    } else if (this.kind === "whole") {
      this.#view ??= JSON.parse(JSON.stringify(this.data));
    }
    return this.#view ?? this.data;
  }

  #itemValues() {
    const { values, changed } = this.#known ?? {};
    if (values && changed && changed.size <= 16) {
      changed.forEach((item) => (values[this.items.indexOf(item)] = item.value));
      changed.clear();
      return values;
    }
    this.#known = { values: this.items.map((item) => item.value), changed: new Set() };
    return this.#known.values;
  }

  /**
   * Edits a text. An edit behind the last one copies nothing, because JavaScript joins strings only when they are read.
   * @type {(index: number, removed: number, inserted: string) => void}
   */
  splice(index, removed, inserted) {
    const [head, tail] = this.#halves && this.#halves[0].length <= index ? this.#halves : ["", this.data];
    const kept = index - head.length;
    this.#halves = [head + tail.slice(0, kept) + inserted, tail.slice(kept + removed)];
    this.data = this.#halves[0] + this.#halves[1];
  }

  /** Notes that items have come, gone or moved. */
  reordered() {
    this.handles = this.#known = undefined;
  }

  /**
   * @param {string} key
   * @param {Part} child
   */
  adopt(key, child) {
    child.parent = this;
    child.key = key;
    this.children.set(key, child);
    return child;
  }

  /**
   * Takes the content of a new part, and keeps the place.
   * @param {Part} other
   */
  become(other) {
    ({ kind: this.kind, data: this.data, children: this.#children, items: this.#items } = other);
    this.children.forEach((child) => (child.parent = this));
    this.#halves = this.#node = undefined;
    this.reordered();
    this.outdate();
  }

  outdate() {
    for (let part = /** @type {Part | undefined} */ (this); part; part = part.parent) {
      part.#view = part.#snapshot = undefined;
      if (part.parent) {
        part.parent.#known?.changed.add(part);
      }
    }
  }

  /**
   * Drops the objects that an application has changed, such as a list that it has sorted.
   * @param {number} levels This many levels below get snapshots too. Those of unchanged items outlast an edit of their list.
   */
  verify(levels = 1) {
    if (this.#snapshot && isUnchanged(this.#snapshot)) {
      return;
    }
    let isIntact = this.kind !== "whole" || isEqual(this.#view, this.data);
    this.#children.forEach((child) => child.verify(levels - 1));
    const view = this.#view;
    if (view && this.kind === "list") {
      isIntact = view.length === this.items.length && this.items.every((item, at) => view[at] === item.value);
    } else if (view && this.kind === "map") {
      const keys = Object.keys(view);
      isIntact = keys.length === this.children.size && keys.every((key) => view[key] !== undefined && view[key] === this.children.get(key)?.value);
    }
    if (view && !isIntact) {
      this.outdate();
    } else if (view && levels >= 0) {
      this.#snapshot = this.#snapshot === undefined ? null : snapshotOf(view);
    }
  }

  /**
   * Returns the part at one step of a pointer. In a list, this is an index or `FIELD=VALUE`.
   * @param {string} step
   * @returns {Part | undefined}
   */
  step(step) {
    if (this.kind === "list") {
      return this.items[select(this.items, step, (item, field) => item.step(field)?.data)];
    }
    if (this.kind !== "whole") {
      return this.children.get(step);
    }
    const { data } = this;
    const key = Array.isArray(data) ? select(data, step, (item, field) => item?.[field]) : step;
    if (!Object.hasOwn(data, key)) {
      return undefined;
    }
    const inner = new Part(typeof data[key] === "object" && data[key] ? "whole" : "value", data[key]);
    inner.#view = inner.kind === "whole" ? this.value[key] : undefined;
    inner.parent = this;
    return inner;
  }
}

/**
 * Returns the index that a step stands for, or -1.
 * @template T
 * @param {T[]} items
 * @param {string} step
 * @param {(item: T, field: string) => unknown} read
 */
function select(items, step, read) {
  const sign = step.indexOf("=");
  if (sign < 0) {
    return /^(0|[1-9]\d*)$/.test(step) ? Number(step) : -1;
  }
  const [field, wanted] = [step.slice(0, sign), step.slice(sign + 1)];
  return items.findIndex((item) => {
    const value = read(item, field);
    return ["string", "number", "boolean"].includes(typeof value) && String(value) === wanted;
  });
}
