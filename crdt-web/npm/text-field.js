// Connects a `<textarea>` or an `<input>` to a text of a document.

import { EditedText } from "./edited-text.js";
import { difference, mapped, rebased } from "./edits.js";
import { known } from "./values.js";

/** @import { Handle, Place } from "./index.js" */
/** @import { Edit } from "./edits.js" */
/** @import { TextOptions } from "./text-field.js" */

/** @type {typeof import("./text-field.js").bindText} */
export function bindText(place, path, field, options = {}) {
  if (typeof field?.value !== "string") {
    throw new TypeError(`bindText needs a <textarea> or an <input>, but got ${field}`);
  }
  const handle = /** @type {Place} */ (place).at(/** @type {string} */ (path));
  const binding = new FieldBinding(handle, field, known(options, ["undo", "onError"]));
  return () => binding.close();
}

class FieldBinding {
  #field;
  #text;
  /** The value of the field before the user's present edit. Only the difference to it is written. */
  #base = "";
  /**
   * The successive edits that lead from `#base` to the text of the document.
   * @type {Edit[]}
   */
  #unshown = [];
  /**
   * The selection before the user's present edit.
   * @type {[number, number] | undefined}
   */
  #selected;
  /** An input method loses its state if a script changes the field. */
  #isComposing = false;
  /** Whether the running method shows all edits at its end. */
  #isBusy = false;
  /** The number of `input` events so far. */
  #inputs = 0;
  #hasUndo;
  #closing = new AbortController();

  /**
   * @param {Handle} handle
   * @param {HTMLTextAreaElement | HTMLInputElement} field
   * @param {TextOptions} options
   */
  constructor(handle, field, options) {
    this.#field = field;
    this.#hasUndo = options.undo !== false;
    this.#text = new EditedText(handle, options, field.localName === "input" ? " " : "\n", (edits) => {
      this.#unshown = this.#unshown.concat(edits);
      this.#show();
    });
    field.value = this.#text.shown;
    this.#show();

    const { signal } = this.#closing;
    const element = /** @type {HTMLElement} */ (field);
    element.addEventListener("keydown", (event) => this.#offerUndo(event, directionOfKey(event)), { signal });
    element.addEventListener("beforeinput", (event) => this.#beforeInput(event), { signal });
    element.addEventListener("input", (event) => this.#input(/** @type {InputEvent} */ (event)), { signal });
    element.addEventListener("compositionstart", () => this.#startComposition(), { signal });
    element.addEventListener("compositionend", () => this.#endComposition(), { signal });
    // A field that leaves the page gets no `compositionend`.
    element.addEventListener("focus", () => this.#endComposition(), { signal });
    (field.form ?? field.ownerDocument)?.addEventListener("reset", () => this.#afterReset(), { signal, capture: true });
  }

  close() {
    if (!this.#closing.signal.aborted) {
      this.#endComposition();
      this.#closing.abort();
      this.#text.close();
    }
  }

  /** @param {InputEvent} event */
  #beforeInput(event) {
    if (!this.#isComposing) {
      this.#beginEdit();
      this.#offerUndo(event, directionOfInput(event));
    }
  }

  /** @param {InputEvent} event */
  #input(event) {
    this.#inputs += 1;
    // Some ways to end a composition send no `compositionend`.
    if (this.#isComposing && event.isTrusted && !event.isComposing && !/Composition/.test(event.inputType)) {
      this.#isComposing = false;
    }
    if (this.#isComposing) {
      return;
    }
    const direction = directionOfInput(event);
    if (direction && this.#hasUndo) {
      // The browser has used its own history without asking.
      this.#show();
      this.#travel(direction);
    } else {
      this.#write(/Paste|Cut|Replacement/.test(event.inputType) ? "step" : "typing");
    }
  }

  #startComposition() {
    if (!this.#isComposing) {
      this.#beginEdit();
      this.#isComposing = true;
    }
  }

  #endComposition() {
    if (this.#isComposing) {
      this.#isComposing = false;
      this.#write("typing");
    }
  }

  /** A form changes its fields after the event. The microtask is early enough only if a script has started the reset. */
  #afterReset() {
    queueMicrotask(() => this.#show());
    setTimeout(() => this.#show());
  }

  /** A script can have changed the field without an event. That difference is no edit of the user. */
  #beginEdit() {
    if (this.#field.value !== this.#base) {
      this.#show();
    }
    const { selectionStart, selectionEnd } = this.#field;
    this.#selected = [selectionStart ?? 0, selectionEnd ?? 0];
  }

  /** @param {"typing" | "step"} kind */
  #write(kind) {
    const { value, selectionEnd } = this.#field;
    const caret = selectionEnd ?? value.length;
    const edit = editAtSelection(this.#base, value, caret, this.#selected) ?? difference(this.#base, value, caret);
    if (!edit) {
      this.#show();
      return;
    }
    const edits = rebased(edit, this.#unshown);
    const end = this.#unshown.length > 0 ? edits[0].from + edit.insert.length : undefined;
    this.#unshown = [];
    this.#isBusy = true;
    this.#text.write(edits, kind);
    this.#isBusy = false;
    if (end === undefined && this.#unshown.length === 0) {
      // The field has the text already, and a comparison would copy it.
      this.#base = value;
      this.#selected = undefined;
    } else {
      this.#show(end === undefined ? undefined : mapped(end, this.#unshown, "left"));
    }
  }

  /**
   * @param {Event} event
   * @param {"undo" | "redo" | undefined} direction
   */
  #offerUndo(event, direction) {
    const isOurs = this.#hasUndo && !this.#isComposing && !this.#field.readOnly;
    if (direction && isOurs && event.cancelable && !event.defaultPrevented) {
      event.preventDefault();
      this.#travel(direction);
    }
  }

  /** @param {"undo" | "redo"} direction */
  #travel(direction) {
    this.#unshown = [];
    this.#isBusy = true;
    this.#text.travel(direction);
    this.#isBusy = false;
    const last = this.#unshown.at(-1);
    this.#show(last && last.from + last.insert.length);
  }

  /**
   * Gives the field the text of the document.
   * @param {number} [caret] Without it, the selection keeps its place in the text.
   */
  #show(caret) {
    if (this.#isComposing || this.#isBusy || this.#closing.signal.aborted) {
      return;
    }
    const { shown } = this.#text;
    if (this.#field.value !== shown || this.#unshown.length > 0) {
      this.#replaceValue(shown, caret);
    }
    this.#base = this.#field.value;
    this.#unshown = hidden(this.#base, shown);
    this.#selected = undefined;
  }

  /**
   * @param {string} text
   * @param {number} [caret]
   */
  #replaceValue(text, caret) {
    const field = this.#field;
    const { selectionStart, selectionEnd, selectionDirection, scrollTop, scrollLeft } = field;
    // Some types of `<input>` have no selection.
    if (selectionStart === null || selectionEnd === null) {
      field.value = text;
      return;
    }
    const edit = difference(field.value, text);
    if (edit) {
      field.setRangeText(edit.insert, edit.from, edit.to, "preserve");
    }
    const end = caret ?? mapped(selectionEnd, this.#unshown, "left");
    const start = caret ?? Math.min(end, mapped(selectionStart, this.#unshown, "right"));
    const hasTurned = start < end && field.selectionDirection !== selectionDirection;
    const scrollBack = () => {
      if (field.scrollTop !== scrollTop || field.scrollLeft !== scrollLeft) {
        Object.assign(field, { scrollTop, scrollLeft });
      }
    };
    if (field.selectionStart !== start || field.selectionEnd !== end || hasTurned) {
      field.setSelectionRange(start, end, selectionDirection ?? undefined);
      // Firefox scrolls to a new selection before the next frame. That is right only after an edit of the user.
      const inputs = this.#inputs;
      globalThis.requestAnimationFrame?.(() => caret === undefined && inputs === this.#inputs && scrollBack());
    }
    scrollBack();
  }
}

/**
 * Returns the edit at the selection, if that explains the new value. A comparison would keep the equal characters of a
 * replaced word, and a concurrent removal of the old word would then take them from the new one.
 * @param {string} before
 * @param {string} after
 * @param {number} caret
 * @param {[number, number] | undefined} selected
 * @returns {Edit | undefined}
 */
function editAtSelection(before, after, caret, selected) {
  if (!selected || before === after) {
    return undefined;
  }
  const [from, to] = [Math.min(selected[0], caret), selected[1]];
  const fits = before.slice(to) === after.slice(caret) && before.slice(0, from) === after.slice(0, from);
  return fits ? { from, to, insert: after.slice(from, caret) } : undefined;
}

/**
 * Returns the edits from the value of a field to the text that it was given. Types such as `url` drop surrounding spaces.
 * @param {string} value
 * @param {string} text
 * @returns {Edit[]}
 */
function hidden(value, text) {
  if (value === text) {
    return [];
  }
  const start = text.indexOf(value);
  if (start < 0) {
    return [{ from: 0, to: value.length, insert: text }];
  }
  const end = start + value.length;
  return [
    { from: 0, to: 0, insert: text.slice(0, start) },
    { from: end, to: end, insert: text.slice(end) },
  ];
}

/** @param {InputEvent} event */
function directionOfInput({ inputType }) {
  if (inputType === "historyUndo") {
    return "undo";
  }
  return inputType === "historyRedo" ? "redo" : undefined;
}

/** @param {KeyboardEvent} event */
function directionOfKey({ key, code, ctrlKey, metaKey, altKey, shiftKey }) {
  if (altKey || !(ctrlKey || metaKey)) {
    return undefined;
  }
  const isApple = /Mac|iP/.test(globalThis.navigator?.platform);
  if (isApple ? !metaKey : !ctrlKey) {
    return undefined;
  }
  // Layouts without Latin letters use the position of the key.
  const letter = (/^[ -~]$/.test(key) ? key : code.replace("Key", "")).toLowerCase();
  if (letter === "z") {
    return shiftKey ? "redo" : "undo";
  }
  return letter === "y" && !shiftKey && !isApple ? "redo" : undefined;
}
