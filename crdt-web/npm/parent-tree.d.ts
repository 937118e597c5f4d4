import type { Document, Handle } from "./index.js";

/** A string or a safe integer. `1` and `"1"` are different ids. */
export type TreeId = string | number;

/**
 * A list item that is part of a tree. It can have any other fields. If a record gets two parents concurrently, the last
 * writer wins.
 */
export interface TreeRecord {
  id: TreeId;
  parent?: TreeId | null | undefined;
}

/** A record with its place in the tree. */
export interface TreeNode<R extends TreeRecord = TreeRecord> {
  readonly id: R["id"];
  readonly record: R;
  /** The index of the record in the list, so `list.items()[node.listIndex]` is its handle. */
  readonly listIndex: number;
  /** It is `null` at the top, also if the record names a missing parent or has the lowest id of a cycle. */
  readonly parent: TreeNode<R> | null;
  readonly children: readonly TreeNode<R>[];
  /** It is 0 at the top. */
  readonly depth: number;
}

/** A snapshot of a tree, with each id once. */
export interface Tree<R extends TreeRecord = TreeRecord> {
  /** The nodes at the top. */
  readonly roots: readonly TreeNode<R>[];
  /** All nodes in the order of an outline. */
  readonly nodes: readonly TreeNode<R>[];
  get(id: R["id"]): TreeNode<R> | undefined;
  /** Returns whether both ids exist, and `parent` is neither the node nor one of its descendants. */
  canMove(id: R["id"], parent: R["id"] | null): boolean;
}

/**
 * Returns the tree of a list. It never has a cycle, and equal lists give equal trees. The depth is unlimited.
 *
 * The result is a snapshot, so call the function again when the list changes. Like `moveNode` and `removeNode`, it scans the
 * whole list.
 *
 * - A record without a parent, or with a missing one, is a root.
 * - In a cycle, the node with the lowest id is a root. Integers sort before strings, which compare by code points.
 * - Children are in list order.
 * - Of several records with one id, only the first is used. An item without a valid id is skipped.
 */
export declare function treeOf<L extends readonly TreeRecord[] | undefined>(records: L): Tree<NonNullable<L>[number]>;

/**
 * Moves a node below a parent, or with `null` to the top, as one change and one undo step. The node has `index` among its
 * siblings afterwards, and by default it is the last one. An impossible move throws an error, and writes nothing.
 *
 * If a plain `set` or `remove` breaks a cycle, the node that was shown as its root jumps under its stored parent. This
 * function prevents that by also setting that node's `parent` to `null`. This write can override a concurrent move of that
 * node, and the server's validation rules must allow it.
 */
export declare function moveNode<L extends readonly TreeRecord[] | undefined>(
  list: Handle<L> | Document<L>,
  id: NonNullable<L>[number]["id"],
  parent: NonNullable<L>[number]["id"] | null,
  index?: number,
): void;

/**
 * Removes a node with its descendants, as one change and one undo step. A child that is added concurrently shows at the top.
 * An invalid removal throws an error, and writes nothing.
 */
export declare function removeNode<L extends readonly TreeRecord[] | undefined>(
  list: Handle<L> | Document<L>,
  id: NonNullable<L>[number]["id"],
): void;
