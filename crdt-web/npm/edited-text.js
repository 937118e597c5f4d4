// A text of a document as an editor shows it. Text fields and CodeMirror share this part.

import { applied, difference, rebased } from "./edits.js";
import { call } from "./listeners.js";

/** @import { Document, Handle, UndoManager } from "./index.js" */
/** @import { Edit } from "./edits.js" */
/** @import { TextOptions } from "./text-field.js" */

/**
 * The editors of one text share one history, unless the application passes its own.
 * @type {WeakMap<Document, Map<string, { manager: UndoManager, editors: number }>>}
 */
const histories = new WeakMap();

/**
 * Editors have one character for a line break, and a document can have LF, CR or CR LF. This class translates between the
 * two. The line breaks of the document stay as they are.
 */
export class EditedText {
  /** @type {Handle} */
  handle;
  /** The text in the document, as of the last change event. */
  #stored = "";
  #shown = "";
  /**
   * The successive own edits that `#shown` still lacks. Applying one copies the text, and a key rarely needs that.
   * @type {Edit[]}
   */
  #written = [];
  /** Whether the editor shows the stored text as it is. */
  #isVerbatim = true;
  /** Whether `shown` has an own edit whose change event has not arrived. */
  #isAhead = false;
  /**
   * The version of the document at which it agrees with `shown`, after an own edit.
   * @type {number | undefined}
   */
  #expected;
  #lineBreak;
  #options;
  #listener;
  #stopObserving;
  /** @type {{ manager: UndoManager, editors: number } | undefined} */
  #history;

  /**
   * @param {Handle} handle
   * @param {TextOptions} options
   * @param {"\n" | " "} lineBreak The character that the editor shows for a line break.
   * @param {(edits: Edit[]) => void} listener Gets the successive edits of `shown`, except those from `write`.
   */
  constructor(handle, options, lineBreak, listener) {
    this.handle = handle;
    this.#options = options;
    this.#lineBreak = lineBreak;
    this.#listener = listener;
    this.#read();
    this.#stopObserving = handle.observe((change) => this.#receive(change));
  }

  /** The content that the editor should have. It is empty if the place has no string. */
  get shown() {
    this.#shown = this.#written.splice(0).reduce(applied, this.#shown);
    return this.#shown;
  }

  /**
   * Writes edits that the editor shows already. If that fails, the listener gets the way back.
   * @param {Edit[]} edits In ascending order. All indices refer to `shown`.
   * @param {"typing" | "step" | "continuation"} kind A step is undone alone, and a continuation with the edit before it.
   */
  write(edits, kind) {
    const { document } = this.handle;
    let stored = stringOf(this.handle.value);
    // Inside a change or a listener, the document can be ahead of the last event.
    const isCurrent = stored === this.#stored && !this.#isAhead;
    const missed = isCurrent ? undefined : difference(this.shown, this.#normalized(stored));
    const backwards = edits.flatMap((edit) => (missed ? rebased(edit, [missed]) : edit)).reverse();
    const isVerbatim = isCurrent && this.#isVerbatim;
    this.#written = this.#written.concat([...edits].reverse());
    this.#isAhead = true;
    this.#expected = isCurrent && edits.every(({ insert }) => !insert.includes("\r")) ? document.version + 1 : undefined;
    const splice = () => {
      for (const shownEdit of backwards) {
        const edit = isVerbatim ? shownEdit : storedEdit(stored, shownEdit);
        this.handle.splice("", edit.from, edit.to - edit.from, edit.insert);
        stored = isVerbatim ? stored : applied(stored, edit);
      }
    };
    try {
      const history = this.#undoManager();
      if (kind === "step") {
        history?.endStep();
      } else if (kind === "continuation") {
        history?.continueStep();
      }
      document.change(splice, { origin: this });
      if (kind === "step") {
        history?.endStep();
      }
    } catch (error) {
      this.#settle();
      this.#report(error);
    }
    if (this.#isAhead) {
      // The edit had no effect, or it is part of a larger change that can still fail.
      queueMicrotask(() => this.#isAhead && this.#settle());
    }
  }

  /** @param {"undo" | "redo"} direction */
  travel(direction) {
    try {
      this.#undoManager()?.[direction]();
    } catch (error) {
      this.#report(error);
    }
  }

  /**
   * Returns an anchor for an index of `shown`.
   * @param {number} index
   * @param {"before" | "after"} side
   */
  anchor(index, side) {
    return this.handle.anchor("", this.#isVerbatim ? index : storedIndex(this.#stored, index), side);
  }

  /**
   * Returns the index of an anchor in `shown`, or `undefined` if it is no anchor of this text.
   * @param {unknown} anchor
   */
  resolve(anchor) {
    const place = typeof anchor === "string" ? this.handle.document.resolve(anchor) : undefined;
    if (!place || place.path !== this.handle.path) {
      return undefined;
    }
    return this.#isVerbatim ? place.index : shownIndex(this.#stored, place.index);
  }

  close() {
    this.#stopObserving();
    this.#isAhead = false;
    if (this.#history && --this.#history.editors === 0) {
      this.#history.manager.close();
      histories.get(this.handle.document)?.delete(this.handle.id);
    }
    this.#history = undefined;
  }

  /**
   * The patches give the exact places. The value decides, because a listener before this one can have edited it again.
   * @param {import("./index.js").Change} change
   */
  #receive({ patches, origin }) {
    const stored = stringOf(this.handle.value);
    if (origin === this && this.#expected === this.handle.document.version) {
      this.#shown = this.#isVerbatim ? stored : this.shown;
      this.#written = [];
      this.#stored = stored;
      this.#isAhead = false;
      return;
    }
    /** @type {Edit[]} */
    const edits = [];
    if (!this.#isAhead && stored !== this.#stored) {
      for (const patch of patches) {
        if (patch.op === "text" && patch.at === "" && patch.index + patch.remove <= this.#stored.length) {
          const edit = { from: patch.index, to: patch.index + patch.remove, insert: patch.insert };
          edits.push(this.#shownEdit(edit));
          this.#stored = applied(this.#stored, edit);
        }
      }
      this.#shown = this.#normalized(this.#stored);
    }
    this.#settle(edits);
  }

  /**
   * Makes `shown` agree with the document.
   * @param {Edit[]} edits The edits of `shown` that the listener has not got yet.
   */
  #settle(edits = []) {
    const before = this.shown;
    this.#read();
    const rest = difference(before, this.#shown);
    this.#listener(rest ? [...edits, rest] : edits);
  }

  #read() {
    this.#stored = stringOf(this.handle.value);
    this.#shown = this.#normalized(this.#stored);
    this.#isVerbatim = this.#shown === this.#stored;
    this.#isAhead = false;
  }

  /**
   * Translates an edit of the stored text. It can split or complete a CR LF at each of its ends.
   * @param {Edit} edit
   * @returns {Edit}
   */
  #shownEdit({ from, to, insert }) {
    const stored = this.#stored;
    const left = stored[from - 1] === "\r" ? "\r" : "";
    const right = stored[to] === "\n" ? "\n" : "";
    const before = this.#normalized(left + stored.slice(from, to) + right);
    const after = this.#normalized(left + insert + right);
    const kept = Math.min(right.length, before.length - left.length, after.length - left.length);
    const start = shownIndex(stored, from - left.length);
    return {
      from: start + left.length,
      to: start + before.length - kept,
      insert: after.slice(left.length, after.length - kept),
    };
  }

  /** @param {string} text */
  #normalized(text) {
    const lines = text.includes("\r") ? text.replace(/\r\n?/g, "\n") : text;
    return this.#lineBreak === "\n" ? lines : lines.replaceAll("\n", this.#lineBreak);
  }

  /** The shared history begins with the first edit, so that an undo leaves the content that the application has loaded. */
  #undoManager() {
    const { undo } = this.#options;
    if (undo !== undefined) {
      return undo || undefined;
    }
    if (!this.#history) {
      const { document, id } = this.handle;
      const texts = histories.get(document) ?? new Map();
      /** @type {{ manager: UndoManager, editors: number }} */
      const history = texts.get(id) ?? { manager: document.undoManager({ paths: [this.handle] }), editors: 0 };
      history.editors += 1;
      histories.set(document, texts.set(id, history));
      this.#history = history;
    }
    return this.#history.manager;
  }

  /** @param {unknown} error */
  #report(error) {
    const { onError = raise } = this.#options;
    call(onError, error instanceof Error ? error : new Error(String(error)));
  }
}

/**
 * `call` reports the error of a listener as an uncaught one.
 * @param {Error} error
 */
export function raise(error) {
  throw error;
}

/** @param {unknown} value */
const stringOf = (value) => (typeof value === "string" ? value : "");

/**
 * Translates an edit of the shown text.
 * @param {string} stored
 * @param {Edit} edit
 * @returns {Edit}
 */
function storedEdit(stored, edit) {
  const from = storedIndex(stored, edit.from);
  const to = from + storedIndex(stored.slice(from, from + 2 * (edit.to - edit.from)), edit.to - edit.from);
  // A CR and a following LF would become one line break, and the editor shows two.
  const joins = stored[from - 1] === "\r" && (edit.insert[0] ?? stored[to]) === "\n";
  return { from, to, insert: joins ? `\n${edit.insert}` : edit.insert };
}

/**
 * @param {string} stored
 * @param {number} index An index of the shown text.
 */
function storedIndex(stored, index) {
  for (let at = stored.indexOf("\r\n"); at >= 0 && at < index; at = stored.indexOf("\r\n", at + 2)) {
    index += 1;
  }
  return index;
}

/**
 * @param {string} stored
 * @param {number} index An index of the stored text.
 */
function shownIndex(stored, index) {
  let pairs = 0;
  for (let at = stored.indexOf("\r\n"); at >= 0 && at < index; at = stored.indexOf("\r\n", at + 2)) {
    pairs += 1;
  }
  return index - pairs;
}
