// Each hook accepts `undefined` in place of a document or a handle, so a component can call it while the document opens.

import type { Address, Document, DocumentOptions, Found, Handle, Path } from "./index.js";
import type { Presence, Status, TextOptions, UndoManager, UndoOptions } from "./index.js";
import type { ItemAt } from "./paths.js";

/** The result of `useDocument`. Both fields are `undefined` while the document opens. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- untyped presence
export type Opened<T, Shown = any> =
  | { document: Document<T, Shown>; error: undefined }
  | { document: undefined; error: Error | undefined };

/** The result of `useUndo`. */
export interface Undo {
  undo(): boolean;
  redo(): boolean;
  readonly canUndo: boolean;
  readonly canRedo: boolean;
  /** Pass it to editors as the option `undo`. It is `undefined` until the first effect with a document has run. */
  readonly manager: UndoManager | undefined;
}

/**
 * Opens a document while the component is mounted. Each call has its own replica, so pass the result down or put it into a
 * context. On a server, and without an address, it opens nothing.
 *
 * Another address, or another string as `token`, closes the document and opens the next one. `onStatus` and a function as
 * `token` may be new in each render. The other options are read when the document opens.
 */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- untyped documents
export declare function useDocument<T = any, Shown = any>(
  address: Address | undefined,
  options?: DocumentOptions<NoInfer<T>>,
): Opened<T, Shown>;

/**
 * Returns the value at a path. The component renders again only when this value changes. An index in the path means the item
 * that is there now; pass a handle to follow an item.
 */
export declare function useValue<T, const P extends string = "">(
  place: Document<T> | Handle<T> | undefined,
  path?: Path<T, P>,
): Found<T, P, undefined>;

/** Returns handles for the items of a list. The component renders again only when items come, go or move. */
export declare function useItems<T, const P extends string = "">(
  place: Document<T> | Handle<T> | undefined,
  path?: Path<T, P, readonly unknown[]>,
): readonly Handle<ItemAt<T, P>>[];

/** Returns the status of a document. */
export declare function useStatus(document: Pick<Document, "status" | "subscribe"> | undefined): Status | undefined;

/** Returns the other pages that have a presence. `fields` are part of this page's presence while the component is mounted. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- untyped presence
export declare function usePresence<P extends object = any, Shown = any>(
  document: (Pick<Document, "presence"> & { readonly presence: Presence<Shown> }) | undefined,
  fields?: unknown extends Shown ? Partial<P> : Partial<NoInfer<Shown>>,
): Presence<unknown extends Shown ? P : Shown>["others"];

/** Records the changes of this page while the component is mounted. Other options begin a new history. */
export declare function useUndo(document: Pick<Document, "undoManager"> | undefined, options?: UndoOptions): Undo;

/** Returns a `ref` that connects a `<textarea>` or an `<input>` to a text, as `bindText` does. Give the field no `value`. */
export declare function useText<T, const P extends string = "">(
  place: Document<T> | Handle<T> | undefined,
  path?: Path<T, P, string>,
  options?: TextOptions,
): (field: HTMLTextAreaElement | HTMLInputElement | null) => void;
