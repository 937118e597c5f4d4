import type { Extension } from "@codemirror/state";
import type { Document, Handle, Path } from "./index.js";
import type { TextOptions } from "./text-field.js";

/** Settings of `collaborate`. */
export interface CollaborateOptions extends TextOptions {
  /** The label of this user's caret on other pages. It sets the presence field `name`. Default: the user of the token. */
  name?: string | undefined;
  /** A CSS colour for this user's caret. It sets the presence field `color`. Default: a colour for each page. */
  color?: string | undefined;
}

/**
 * Returns an extension that connects a CodeMirror 6 editor to a text of the document.
 *
 * The document's text replaces the content of the editor. The extension follows its list item, and has the keys for undo
 * and redo of own edits. Edits of others appear after a composition of an input method has ended. The editor is read-only
 * while the document takes no edits, or the place has another kind of value. The selection keeps its place while others type.
 *
 * The presence field `selection` carries this user's selection. Those of others have the CSS classes `cm-remoteCaret`,
 * `cm-remoteName` and `cm-remoteSelection`. Transactions from the document have the annotation `Transaction.remote`.
 */
export declare function collaborate<T, const P extends string>(
  place: Document<T> | Handle<T>,
  path: Path<T, P, string>,
  options?: CollaborateOptions,
): Extension;
