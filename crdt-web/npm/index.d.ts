import { Address, Options, Replica } from "./replica.js";

export type { Address, Options, Status } from "./replica.js";

/** A JSON value. */
export type Json = null | boolean | number | string | Json[] | { [key: string]: Json };

/** The kinds of new values by their paths. A step `*` stands for each key and each list item. */
export type Kinds = { [path: string]: "whole" | "text" | "counter" | { id: string } };

/** Settings of `open` for a JSON document. */
export interface DocumentOptions extends Options {
  /** The kinds of the values that this page writes. */
  kinds?: Kinds;
  /** The content of a document that never had any. If several pages write equal content, it counts once. */
  initial?: unknown;
}

/** A value that somebody wrote, and that lost against a concurrent change. */
export interface Conflict {
  /** The place. It ends with `/-` for an item that is no longer in its list. */
  at: string;
  value: Json;
  reason: "overwritten" | "removed" | "repeated";
}

/**
 * A shared JSON document. This page has all of it, so reads and changes need no network.
 *
 * A path is a JSON Pointer such as `/tasks/0/title`. The empty path is the whole document. In a key, write `~1` for `/`
 * and `~0` for `~`. In a list, the step `id=7` selects the item with this field.
 */
export declare class Document extends Replica {
  /** The whole document as plain JSON. It is `undefined` if the document is empty. Do not change the result. */
  readonly value: any;
  /** Returns the value at a path, or `undefined`. */
  get(path: string): any;
  /** Returns the values at or below a path that lost against concurrent changes. */
  conflicts(path?: string): Conflict[];
  /** Makes the value at a path equal to `value`. It writes only the differences, so others keep their changes. */
  set(path: string, value: unknown): void;
  /** Applies a JSON Merge Patch (RFC 7396): `null` removes a key. */
  merge(path: string, patch: unknown): void;
  /** Removes the value at a path: a key or a list item. */
  remove(path: string): void;
  /** Inserts an item into a list. Without an index, the item becomes the last one. */
  insert(path: string, value: unknown, index?: number): void;
  /** Moves an item of a list. It has the index `to` afterwards. */
  move(path: string, from: number, to: number): void;
  /** Adds to a counter. Additions of several users at the same time all count. */
  add(path: string, amount: number): void;
  /**
   * Replaces a part of a text that several users can edit at the same time. Creates the text if there is no value.
   * Indices count UTF-16 units, as those of JavaScript strings do.
   */
  splice(path: string, at: number, removed: number, inserted?: string): void;
  /**
   * Runs several changes as one. Others see all of them or none, and an error cancels all of them. Reads in between
   * return the document as it was before.
   */
  change<R>(edit: (document: this) => R): R;
}

/**
 * Opens a document. It has the local copy at once. Without one, this waits for the server.
 *
 * The promise is rejected if the server refuses the token or the document, or if the local copy is damaged.
 */
export declare function open(url: Address, options?: DocumentOptions): Promise<Document>;

/** Deletes the local copy of a document, for example when a user signs out. Close the document first. */
export declare function forget(url: Address): Promise<void>;

/**
 * Connects a text field to a text of the document. Carets and selections keep their places while others type. Returns a
 * function that ends this.
 */
export declare function bindText(
  document: Document,
  path: string,
  field: HTMLTextAreaElement | HTMLInputElement,
): () => void;
