import type { At, Found, Held, ItemAt, MergePatch, Path, Written } from "./paths.js";
import { Address, Options, Replica } from "./replica.js";

export type { At, Found, Item, MergePatch, Path } from "./paths.js";
export type { Address, Options, Other, Presence, Refusal, SavedOptions, Status } from "./replica.js";
export { bindText, type TextOptions } from "./text-field.js";

/** A JSON value. */
export type Json = null | boolean | number | string | Json[] | { [key: string]: Json };

/** The kinds of new values by their paths. A step `*` stands for each key and each list item. */
export type Kinds = { [path: string]: "whole" | "text" | "counter" | { id: string } };

/** Settings of `open` for a JSON document. */
export interface DocumentOptions<T = unknown> extends Options {
  /**
   * The kinds of the values that this page writes. A plain string that is declared as a text is converted only when a write
   * changes it.
   */
  kinds?: Kinds;
  /** The content of a document that never had any. If several pages write equal content, it counts once. */
  initial?: T;
}

/** Settings of `create` and `load`. */
export type LocalOptions = Pick<DocumentOptions, "kinds" | "module">;

/** The cause of a conflict. */
export type ConflictReason = "overwritten" | "removed" | "repeated" | "reused" | "unchecked";

/** A value that somebody wrote, and that lost against a concurrent change. */
export interface Conflict {
  /** The place. It ends with `/-` for an item that is no longer in its list. */
  at: string;
  value: Json;
  reason: ConflictReason;
}

/** One step from an earlier value to a later one. `at` begins at the observed place, in the result of the steps before. */
export type Patch =
  | { op: "set"; at: string; value: Json }
  | { op: "remove"; at: string }
  | { op: "insert"; at: string; value: Json }
  /** `at` is the list. The item has the index `to` afterwards. */
  | { op: "move"; at: string; from: number; to: number }
  /** The numbers count UTF-16 units, as the indices of strings do. */
  | { op: "text"; at: string; index: number; remove: number; insert: string };

/** A change of an observed place. */
export interface Change {
  readonly patches: readonly Patch[];
  /** Whether an edit or an undo of this `Document` object has made it. */
  readonly isLocal: boolean;
  /** The `origin` that was passed to `change`, or the `UndoManager` of an undo or redo. */
  readonly origin: unknown;
}

/**
 * The reads and edits of a document and of a handle.
 *
 * A path is a JSON Pointer such as `/tasks/0/title`. The empty path is the place itself. In a key, write `~1` for `/`
 * and `~0` for `~`. In a list, the step `id=7` selects the item with this field.
 *
 * Values are serialized as by `JSON.stringify`, so a `Date` becomes a string. A value that this would corrupt, such as a
 * `Map` or `NaN`, is a `TypeError`.
 *
 * TypeScript checks paths and values against `T`:
 *
 * - A variable in a path stands for one list index, or one key of a `Record`. As with `cards[index]`, the type of such a
 *   read excludes `undefined`, although the item can be missing.
 * - A path is not checked if it begins with a variable, has a type parameter, or has a `string` in place of a fixed field.
 *   If one variable holds several segments, write `as string` after the path.
 */
export interface Place<T = any> {
  /**
   * Returns the value at a path, or `undefined`. It is the same object until it changes, so do not mutate it. Each call scans
   * its whole result for such mutations, so in a loop prefer `doc.value.rows[at]` to `doc.get("/rows")[at]`.
   */
  get<const P extends string = "">(path?: Path<T, P>): Found<T, P>;
  /** Returns a handle that follows the list items on a path. The place needs no value yet. */
  at<const P extends string>(path: Path<T, P>): Handle<Held<T, P>>;
  /** Returns handles for the items of a list. It is the same array until items come, go or move. */
  items<const P extends string = "">(path?: Path<T, P, readonly unknown[]>): readonly Handle<ItemAt<T, P>>[];
  /** Returns the values at or below a path that lost against concurrent changes. */
  conflicts(path?: string): Conflict[];
  /**
   * Calls `listener` directly after each change at or below a path. It follows list items as a handle does. Returns a
   * function that ends this.
   */
  observe<const P extends string>(path: Path<T, P>, listener: (change: Change) => void): () => void;
  observe(listener: (change: Change) => void): () => void;
  /**
   * Returns a position in a text that keeps its place while others type. It is a string that `resolve` reads in any page.
   * It stays `"after"` the character on its left, or `"before"` the one on its right. In a plain string, an anchor is only an
   * index.
   */
  anchor<const P extends string>(path: Path<T, P, string>, index: number, side?: "before" | "after"): string;
  /**
   * Makes the value at a path equal to `value`. It writes only the differences, so others keep their changes.
   *
   * Reads round integers above 2⁵³. A `set` or `merge` at a path that already contains such an integer preserves its exact
   * value, and so does `moveTo`. A copy to another path gets the rounded number. If two integers round to the same number, a
   * write matches them by key and by unchanged list item, and otherwise by order.
   */
  set<const P extends string>(path: Path<T, P>, value: Written<T, P, At<T, P>>): void;
  /** Applies a JSON Merge Patch (RFC 7396): `null` removes a key. */
  merge<const P extends string>(path: Path<T, P>, patch: Written<T, P, MergePatch<At<T, P>>>): void;
  /** Removes the value at a path: a key or a list item. It throws an error if the value is missing. */
  remove<const P extends string>(path: Path<T, P>): void;
  /** Inserts an item into a list. Without an index, the item becomes the last one. */
  insert<const P extends string>(path: Path<T, P, readonly unknown[]>, value: Written<T, P, ItemAt<T, P>>, index?: number): void;
  /** Moves an item of a list. It has the index `to` afterwards. Concurrent edits to the item are preserved. */
  move<const P extends string>(path: Path<T, P, readonly unknown[]>, from: number, to: number): void;
  /** Adds to a counter. Additions of several users at the same time all count. */
  add<const P extends string>(path: Path<T, P, number>, amount: number): void;
  /**
   * Replaces a part of a text that several users can edit at the same time. A plain string or a missing value becomes a
   * text. Indices count UTF-16 units, as those of JavaScript strings do.
   *
   * Undoing the first edit of a plain string does not revert the conversion. A rejected edit leaves the string plain, unless
   * the edit and the string together exceed the size limit of one update.
   */
  splice<const P extends string>(path: Path<T, P, string>, at: number, removed: number, inserted?: string): void;
}

/** A place that stays with its list item while items come, go and move. While the item is removed, edits throw an error. */
export interface Handle<T = any> extends Place<T> {
  readonly document: Document;
  /** A name that never changes, for example as a `key` in React. */
  readonly id: string;
  /** The present path in the document, or `undefined` while the item is removed. */
  readonly path: string | undefined;
  /** The value, or `undefined`. Unchanged parts stay the same objects. Do not change the result. */
  readonly value: T | undefined;
  /** Without a path, this removes the place itself. */
  remove<const P extends string = "">(path?: Path<T, P>): void;
  /**
   * Moves the item to an index of a list, or to its end. A path begins at the root of the document.
   *
   * Another list gets a copy. Concurrent edits of the item do not reach the copy, and two concurrent moves make two.
   */
  moveTo(list: string | Handle, index?: number): void;
}

/** Settings of an `UndoManager`. */
export interface UndoOptions {
  /** It records the changes at or below these places. Default: the whole document. */
  paths?: readonly (string | Handle)[];
  /**
   * Edits of one string with shorter pauses are one step, up to 500 edits. Default: 500 milliseconds.
   *
   * Typing remains one step even if each keystroke also sets fields, such as a last-modified time. Set them in the same
   * `change`, because a separate edit joins the step only when a second keystroke repeats it.
   */
  pause?: number;
  /** The number of steps that it keeps. Default: 100. */
  steps?: number;
  /** It does not record a `change` with one of these origins, and treats it like that of another user. */
  ignoreOrigins?: readonly unknown[];
}

/** Takes back the changes of this page, and leaves those of all others. */
export interface UndoManager {
  /**
   * Takes back the last step that still has an effect. Returns whether there was one.
   *
   * It skips a step that other users' changes depend on, such as a new or moved item that they have edited. If two users
   * remove the same content, the second undo skips the part that is already restored.
   */
  undo(): boolean;
  redo(): boolean;
  readonly canUndo: boolean;
  readonly canRedo: boolean;
  /** Makes the next edit a step of its own. */
  endStep(): void;
  /** Adds the next edit of any kind to the last step, however long the pause is. After `endStep` or an undo, it has no effect. */
  continueStep(): void;
  /** Forgets all steps. */
  clear(): void;
  /** Calls `listener` when `canUndo` or `canRedo` changes. Returns a function that ends this. */
  subscribe(listener: () => void): () => void;
  /** Ends the recording, and frees the steps. */
  close(): void;
}

export interface Document<T = any, Shown = any> extends Place<T> {}

/** A shared JSON document. This page has all of it, so reads and changes need no network. `Shown` is the type of its presence. */
export declare class Document<T = any, Shown = any> extends Replica<any, Shown> {
  /**
   * The whole document as plain JSON. It is `undefined` if the document is empty, so pass `initial` to `open`. Unchanged
   * parts stay the same objects. Do not change the result.
   */
  readonly value: T;
  /**
   * Runs several edits as one change. Others see all of them or none, and an error cancels all of them. `get`, `value`,
   * `at` and `items` include the edits so far. The function must not be `async`, call `save`, `import` or `undo`, or create
   * an anchor in a text that it has edited.
   */
  change<R>(edit: (document: this) => R, options?: { origin?: unknown }): R;
  /** Returns the present position of an anchor, or `undefined` if its text is gone. */
  resolve(anchor: string): { path: string; index: number } | undefined;
  /** Begins to record the changes of this page. */
  undoManager(options?: UndoOptions): UndoManager;
  /** Returns the document as bytes for `load` and `import`. */
  save(): Uint8Array<ArrayBuffer>;
  /** Merges a saved copy of this document. Other pages and the server get its changes. */
  import(bytes: Uint8Array | ArrayBuffer): void;
}

/**
 * Opens a document. It has the local copy at once. Without one, this waits for the server.
 *
 * The promise is rejected if the server refuses the token or the document, or if the local copy is damaged.
 */
export declare function open<T = any, Shown = any>(url: Address, options?: DocumentOptions<Given<T>>): Promise<Document<T, Shown>>;

/** Makes a document without a server and without a local copy. `connect` adds both. */
export declare function create<T = any, Shown = any>(initial?: Given<T>, options?: LocalOptions): Promise<Document<T, Shown>>;

/** Does the same with the bytes of `save`. */
export declare function load<T = any, Shown = any>(bytes: Uint8Array | ArrayBuffer, options?: LocalOptions): Promise<Document<T, Shown>>;

/** Marks a string in a written value as a text that several users can edit. The result is only for writes. */
export declare function text(value?: string): string;

/** Marks a number in a written value as a counter. The result is only for writes. */
export declare function counter(value?: number): number;

/**
 * Closes a document in all tabs, and deletes its local copies, including unsent edits. It fails if a tab does not release its
 * copy within five seconds.
 */
export declare function forget(url: Address): Promise<void>;

/** A local copy with edits that no server has confirmed. */
export interface Unsent {
  readonly address: string;
  readonly user: string | undefined;
}

/**
 * Returns the local copies of all users that have unsent edits, open ones too.
 *
 * Background sync skips a copy for which the token lacks permission. If each document needs its own token, call this at
 * startup. Open each `address` of the current `user`, await `saved({ on: "server" })`, and close it.
 */
export declare function unsentCopies(): Promise<Unsent[]>;

/**
 * Closes the stored documents in all tabs, and deletes the copies of all users. Returns false if `confirm` declines.
 * With unsent edits and no `confirm`, it deletes nothing, and rejects with an error that has `unsent`.
 */
export declare function forgetAll(options?: { confirm?: (unsent: Unsent[]) => boolean | Promise<boolean> }): Promise<boolean>;

/** Initial content such as `{ tasks: [] }` says too little to infer a type from it. */
type Given<T> = [T][T extends unknown ? 0 : never];
