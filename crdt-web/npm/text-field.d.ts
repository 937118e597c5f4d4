import type { Document, Handle, Path, UndoManager } from "./index.js";

/** Settings of an editor for a shared text. */
export interface TextOptions {
  /**
   * The history for Ctrl+Z, Ctrl+Shift+Z and Ctrl+Y. By default, the editors of a text share a history of that text. With
   * `false`, the binding does not handle these keys.
   */
  undo?: UndoManager | false | undefined;
  /** Gets the error of a failed write. The editor then shows the document again. Default: `reportError`. */
  onError?: ((error: Error) => void) | undefined;
}

/**
 * Connects a text field to a text of the document. Returns a function that ends this.
 *
 * The binding follows its list item. The field is empty while the place has no string, and a plain string becomes a text at
 * the first edit. The selection keeps its place while others type. Their edits appear after a composition of an input method
 * has ended. An `<input>` shows line breaks as spaces.
 *
 * A script that changes `field.value` must dispatch an `input` event. Otherwise the field returns to the document's text.
 */
export declare function bindText<T, const P extends string>(
  place: Document<T> | Handle<T>,
  path: Path<T, P, string>,
  field: HTMLTextAreaElement | HTMLInputElement,
  options?: TextOptions,
): () => void;
