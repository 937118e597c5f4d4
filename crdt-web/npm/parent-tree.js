// A tree without cycles, read from a list of records with `id` and `parent`.
//
// `crdt-core/src/tree.rs` has the same rule for Rust.

import * as handles from "./handle.js";

/** @import { Document, Handle } from "./index.js" */
/** @import { TreeId, TreeRecord } from "./parent-tree.js" */
/** @typedef {{ id: TreeId, record: TreeRecord, listIndex: number, parent: Node | null, children: Node[], depth: number }} Node */

/** @param {readonly TreeRecord[]} records */
export function treeOf(records = []) {
  if (!Array.isArray(records)) {
    throw new TypeError('a tree needs a list of records, such as `doc.get("/nodes")`');
  }
  /** @type {Map<unknown, Node>} */
  const byId = new Map();
  for (const [listIndex, record] of records.entries()) {
    const id = record?.id;
    if ((typeof id === "string" || Number.isSafeInteger(id)) && !byId.has(id)) {
      byId.set(id, { id, record, listIndex, parent: null, children: [], depth: 0 });
    }
  }
  /** @param {unknown} id */
  const get = (id) => byId.get(id);
  byId.forEach((node) => (node.parent = get(node.record.parent) ?? null));
  breakCycles(byId.values());
  /** @type {Node[]} */
  const roots = [];
  byId.forEach((node) => (node.parent?.children ?? roots).push(node));
  const nodes = outline(roots);
  nodes.forEach((node) => (node.depth = node.parent ? node.parent.depth + 1 : 0));
  /** @type {(id: TreeId, parent: TreeId | null) => boolean} */
  const canMove = (id, parent) => byId.has(id) && (parent === null || byId.has(parent)) && !isWithin(get(parent), id);
  return { roots, nodes, get, canMove };
}

/** @type {(list: Handle | Document, id: TreeId, parent: TreeId | null, index?: number) => void} */
export function moveNode(list, id, parent, index) {
  const { document, records, tree, find } = read(list);
  const node = find(id);
  const siblings = (parent === null ? tree.roots : find(parent).children).filter((other) => other !== node);
  if (!tree.canMove(id, parent)) {
    throw new Error("a node cannot move below itself or one of its descendants");
  }
  index ??= siblings.length;
  if (!Number.isInteger(index) || index < 0 || index > siblings.length) {
    throw new RangeError(`the index among these siblings must be an integer from 0 to ${siblings.length}`);
  }
  const from = node.listIndex;
  const least = siblings[index - 1]?.listIndex ?? from;
  const most = siblings[index]?.listIndex ?? from;
  document.change(() => {
    if ((node.record.parent ?? null) !== parent) {
      handles.Handle.writerOf(list.at(""))?.markAsCommand();
      // If the move ends a cycle, its top would jump below the parent in its record.
      const top = upward(node).at(-1) ?? node;
      if (top !== node && isWithin(tree.get(top.record.parent), id)) {
        list.set(`/${top.listIndex}/parent`, null);
      }
      list.set(`/${from}/parent`, parent);
    }
    if (most < from) {
      list.move("", from, most);
    }
    // Hidden records with this id move too, because the first one counts.
    for (let at = least - 1, to = least; at >= from; at -= 1) {
      if (records[at]?.id === id) {
        list.move("", at, to--);
      }
    }
  });
}

/** @type {(list: Handle | Document, id: TreeId) => void} */
export function removeNode(list, id) {
  const { document, records, find } = read(list);
  const removed = new Set(outline([find(id)]).map((node) => node.id));
  document.change(() => {
    for (let at = records.length - 1; at >= 0; at -= 1) {
      if (removed.has(records[at]?.id)) {
        list.remove(`/${at}`);
      }
    }
  });
}

/** @param {Handle | Document} list */
function read(list) {
  if (typeof list?.items !== "function" || !Array.isArray(list.value ?? [])) {
    throw new TypeError('a change of a tree needs the handle of its list, such as `doc.at("/nodes")`');
  }
  const records = list.value;
  const tree = treeOf(records);
  /** @param {TreeId} id */
  const find = (id) => {
    const node = tree.get(id);
    if (!node) {
      throw new Error(`the tree has no node with the id ${JSON.stringify(id)}`);
    }
    return node;
  };
  return { document: "change" in list ? list : list.document, records, tree, find };
}

/** @param {Iterable<Node>} nodes */
function breakCycles(nodes) {
  const reachedFrom = new Map();
  for (const start of nodes) {
    let node = /** @type {Node | null} */ (start);
    for (; node && !reachedFrom.has(node); node = node.parent) {
      reachedFrom.set(node, start);
    }
    if (node && reachedFrom.get(node) === start) {
      upward(node).reduce((lowest, other) => (isLower(other.id, lowest.id) ? other : lowest)).parent = null;
    }
  }
}

/**
 * Returns a node with its ancestors, or with the rest of its cycle.
 * @param {Node} start
 */
function upward(start) {
  const nodes = [start];
  for (let node = start.parent; node && node !== start; node = node.parent) {
    nodes.push(node);
  }
  return nodes;
}

/** @type {(node: Node | undefined, id: TreeId) => boolean} */
const isWithin = (node, id) => node !== undefined && upward(node).some((above) => above.id === id);

/** @param {Node[]} roots */
function outline(roots) {
  const nodes = [];
  const stack = [...roots].reverse();
  for (let node = stack.pop(); node; node = stack.pop()) {
    nodes.push(node);
    [...node.children].reverse().forEach((child) => stack.push(child));
  }
  return nodes;
}

/**
 * Compares as Rust does: integers first, then strings by code points. `<` would compare UTF-16 units.
 * @type {(one: TreeId, other: TreeId) => boolean}
 */
function isLower(one, other) {
  if (typeof one === "number" || typeof other === "number") {
    return typeof one === typeof other ? one < other : typeof one === "number";
  }
  let at = 0;
  while (at < one.length && one[at] === other[at]) {
    at += 1;
  }
  return (one.codePointAt(at) ?? -1) < (other.codePointAt(at) ?? -1);
}
