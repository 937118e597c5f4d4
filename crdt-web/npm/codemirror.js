// Connects a CodeMirror 6 editor to a text of a document.

import { Annotation, ChangeSet, EditorState, Prec, StateField, Transaction } from "@codemirror/state";
import { EditorView, ViewPlugin, keymap } from "@codemirror/view";
import { remoteSelections, sharedSelection } from "./codemirror-carets.js";
import { EditedText } from "./edited-text.js";
import { difference } from "./edits.js";
import { known } from "./values.js";

/** @import { AnnotationType } from "@codemirror/state" */
/** @import { ViewUpdate } from "@codemirror/view" */
/** @import { CollaborateOptions } from "./codemirror.js" */
/** @import { Edit } from "./edits.js" */
/** @import { Handle, Place } from "./index.js" */

const COMPOSITION_POLL_MS = 30;

/**
 * Marks the transactions that show the document.
 * @type {AnnotationType<{ isLocked: boolean }>}
 */
const fromDocument = Annotation.define();

/** @type {typeof import("./codemirror.js").collaborate} */
export function collaborate(place, path, options = {}) {
  known(options, ["name", "color", "undo", "onError"]);
  const handle = /** @type {Place} */ (place).at(/** @type {string} */ (path));
  const locked = StateField.define({
    create: () => isLocked(handle),
    update: (value, transaction) => transaction.annotation(fromDocument)?.isLocked ?? value,
  });
  const plugin = ViewPlugin.define((view) => new EditorBinding(view, handle, locked, options));
  return [
    locked,
    plugin,
    Prec.highest(EditorState.readOnly.computeN([locked], (state) => (state.field(locked) ? [true] : []))),
    // A plugin must not dispatch during an update, and a listener may.
    EditorView.updateListener.of(({ view }) => view.plugin(plugin)?.synchronize()),
    remoteSelections((view) => view.plugin(plugin)),
    options.undo === false ? [] : undoKeys((view, direction) => view.plugin(plugin)?.travel(direction)),
  ];
}

/**
 * The keys have a higher precedence than those of CodeMirror's own history, which `basicSetup` contains.
 * @param {(view: EditorView, direction: "undo" | "redo") => void} travel
 */
function undoKeys(travel) {
  /** @type {(direction: "undo" | "redo") => (view: EditorView) => boolean} */
  const command = (direction) => (view) => {
    if (!view.state.readOnly) {
      travel(view, direction);
    }
    return true;
  };
  const [undo, redo] = [command("undo"), command("redo")];
  return Prec.highest([
    keymap.of([
      { key: "Mod-z", run: undo, shift: redo },
      { win: "Ctrl-y", linux: "Ctrl-y", key: "Mod-Shift-z", run: redo },
    ]),
    EditorView.domEventHandlers({
      beforeinput: ({ inputType }, view) =>
        (inputType === "historyUndo" && undo(view)) || (inputType === "historyRedo" && redo(view)),
    }),
  ]);
}

/** @param {Handle} handle */
function isLocked({ document, path, value }) {
  const { access, state } = document.status;
  const isOtherKind = value !== undefined && value !== null && typeof value !== "string";
  return access === "read" || state === "closed" || state === "deleted" || path === undefined || isOtherKind;
}

class EditorBinding {
  #text;
  #view;
  #locked;
  #options;
  /** The changes of the editor that the document lacks. They start from the same text as `#unshown`. */
  #unwritten;
  /** The changes of the document that the editor lacks. */
  #unshown;
  /** @type {"typing" | "step" | "continuation"} */
  #kind = "typing";
  /** Whether the running method synchronizes at its end. */
  #isBusy = false;
  #isClosed = false;
  #isSelectionNew;
  /**
   * The value that this editor has put into the presence field `selection`.
   * @type {string | undefined}
   */
  #published;
  #subscriptions;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #retry;

  /**
   * @param {EditorView} view
   * @param {Handle} handle
   * @param {StateField<boolean>} locked
   * @param {CollaborateOptions} options
   */
  constructor(view, handle, locked, options) {
    this.#view = view;
    this.#locked = locked;
    this.#options = options;
    this.#isSelectionNew = view.hasFocus;
    this.#text = new EditedText(handle, options, "\n", (edits) => this.#receive(edits));
    const { doc } = view.state;
    this.#unwritten = ChangeSet.empty(doc.length);
    this.#unshown = ChangeSet.of(difference(doc.toString(), this.#text.shown) ?? [], doc.length);

    const { document } = handle;
    let drawn = this.others;
    const redraw = () => {
      if (drawn !== this.others) {
        drawn = this.others;
        view.dispatch({});
      }
    };
    this.#subscriptions = [document.subscribe(() => this.synchronize()), document.presence.subscribe(redraw)];
    queueMicrotask(() => {
      this.synchronize();
      this.#introduce();
    });
  }

  /** @param {ViewUpdate} update */
  update({ transactions, view, docChanged, selectionSet, focusChanged }) {
    for (const transaction of transactions) {
      if (transaction.annotation(fromDocument)) {
        this.#unwritten = this.#unshown = ChangeSet.empty(transaction.newDoc.length);
      } else if (transaction.docChanged) {
        this.#unwritten = this.#unwritten.compose(transaction.changes);
        this.#kind = kindOf(transaction);
      }
    }
    this.#isSelectionNew ||= selectionSet || (view.hasFocus && (docChanged || focusChanged));
  }

  destroy() {
    this.#isClosed = true;
    clearTimeout(this.#retry);
    this.#subscriptions.forEach((stop) => stop());
    this.#text.close();
    const { presence } = this.#text.handle.document;
    if (this.#published && this.#published === JSON.stringify(presence.value?.selection)) {
      presence.update({ selection: [] });
    }
  }

  /** @param {"undo" | "redo"} direction */
  travel(direction) {
    this.#isBusy = true;
    this.#text.travel(direction);
    this.#isBusy = false;
    let caret;
    this.#unshown.iterChangedRanges((_fromBefore, _toBefore, _from, to) => (caret = to));
    this.synchronize(caret);
  }

  /**
   * Exchanges the changes of the editor and the document.
   * @param {number} [caret] Without it, the selection keeps its place in the text.
   */
  synchronize(caret) {
    if (this.#isBusy || this.#isClosed) {
      return;
    }
    while (!this.#unwritten.empty) {
      this.#write();
    }
    this.#show(caret);
    if (this.#isSelectionNew && !this.#isClosed) {
      this.#isSelectionNew = false;
      this.#publish();
    }
  }

  get others() {
    return this.#text.handle.document.presence.others;
  }

  /**
   * Returns the position of an anchor in the editor, or `undefined` if it is no anchor of this text.
   * @param {unknown} anchor
   */
  resolve(anchor) {
    const index = this.#text.resolve(anchor);
    return index === undefined || index > this.#unshown.newLength ? undefined : this.#unshown.invertedDesc.mapPos(index);
  }

  /** @param {number} [caret] */
  #show(caret) {
    const state = { isLocked: isLocked(this.#text.handle) };
    if (this.#isClosed || (this.#unshown.empty && state.isLocked === this.#view.state.field(this.#locked))) {
      return;
    }
    // A change near a composition would end it and leave its stage in the text. Its end has no event on all platforms.
    if (this.#view.composing) {
      clearTimeout(this.#retry);
      this.#retry = setTimeout(() => this.synchronize(), COMPOSITION_POLL_MS);
      return;
    }
    this.#view.dispatch({
      changes: this.#unshown,
      annotations: [fromDocument.of(state), Transaction.remote.of(true), Transaction.addToHistory.of(false)],
      filter: false,
      ...(caret !== undefined && { selection: { anchor: caret }, scrollIntoView: true }),
    });
  }

  /** @param {Edit[]} edits */
  #receive(edits) {
    for (const edit of edits) {
      this.#unshown = this.#unshown.compose(ChangeSet.of(edit, this.#unshown.newLength));
    }
    try {
      this.synchronize();
    } catch {
      // An editor refuses transactions during an update. Any other error comes again.
      queueMicrotask(() => this.synchronize());
    }
  }

  #write() {
    /** @type {Edit[]} */
    const edits = [];
    this.#unwritten.map(this.#unshown).iterChanges((from, to, _fromAfter, _toAfter, inserted) => {
      edits.push({ from, to, insert: inserted.toString() });
    });
    this.#unshown = this.#unshown.map(this.#unwritten, true);
    this.#unwritten = ChangeSet.empty(this.#unshown.length);
    this.#isBusy = true;
    this.#text.write(edits, this.#kind);
    this.#isBusy = false;
  }

  #introduce() {
    const { name, color } = this.#options;
    if (!this.#isClosed && (name !== undefined || color !== undefined)) {
      this.#text.handle.document.presence.update({ ...(name !== undefined && { name }), ...(color !== undefined && { color }) });
    }
  }

  #publish() {
    const { presence } = this.#text.handle.document;
    const selection = sharedSelection(this.#view.state.selection.map(this.#unshown), this.#text);
    this.#published = JSON.stringify(selection);
    if (this.#published !== JSON.stringify(presence.value?.selection)) {
      presence.update({ selection });
    }
  }
}

/**
 * CodeMirror reports each stage of a composition. An undo takes all of them back together.
 * @param {Transaction} transaction
 */
function kindOf(transaction) {
  if (transaction.isUserEvent("input.type.compose") && !transaction.isUserEvent("input.type.compose.start")) {
    return "continuation";
  }
  const steps = ["input.paste", "input.drop", "input.complete", "delete.cut", "move"];
  return steps.some((event) => transaction.isUserEvent(event)) ? "step" : "typing";
}
