// A JSON document, and its connection to text fields.

import { Replica } from "./replica.js";

export class Document extends Replica {
  #value;
  #version;
  /** The operations of the current `change`. */
  #operations;
  /** The declared kinds as JSON. */
  #kinds;

  constructor(Core, url, options) {
    super(Core, url, options);
    this.#kinds = JSON.stringify(options?.kinds);
  }

  /** The whole document as plain JSON. It is `undefined` if the document is empty. Do not change the result. */
  get value() {
    if (this.#version !== this.version) {
      [this.#value, this.#version] = [this.get(""), this.version];
    }
    return this.#value;
  }

  /** Returns the value at a path such as `/tasks/0/title`, or `undefined`. */
  get(path) {
    const json = this.core.value(path);
    return json === undefined ? undefined : JSON.parse(json);
  }

  /** Returns the values at or below a path that lost against concurrent changes. */
  conflicts(path = "") {
    return JSON.parse(this.core.conflicts(path));
  }

  /** Makes the value at a path equal to `value`. It writes only the differences, so others keep their changes. */
  set(path, value) {
    this.#run("set", path, plain(value));
  }

  /** Applies a JSON Merge Patch: `null` removes a key. */
  merge(path, patch) {
    this.#run("merge", path, plain(patch));
  }

  /** Removes the value at a path: a key or a list item. */
  remove(path) {
    this.#run("remove", path);
  }

  /** Inserts an item into a list. Without an index, the item becomes the last one. */
  insert(path, value, index) {
    this.#run(...(index === undefined ? ["push", path] : ["insert", path, index]), plain(value));
  }

  /** Moves an item of a list. It has the index `to` afterwards. */
  move(path, from, to) {
    this.#run("move", path, from, to);
  }

  /** Adds to a counter. Additions of several users at the same time all count. */
  add(path, amount) {
    this.#run("add", path, amount);
  }

  /** Replaces a part of a text that several users can edit at the same time. Creates the text if there is no value. */
  splice(path, at, removed, inserted = "") {
    this.#run("text", path, at, removed, inserted);
  }

  /**
   * Runs several changes as one. Others see all of them or none, and an error cancels all of them. Reads in between
   * return the document as it was before.
   */
  change(edit) {
    if (this.#operations) {
      return edit(this);
    }
    this.#operations = [];
    try {
      const result = edit(this);
      const operations = JSON.stringify(this.#operations);
      this.edit((core) => core.runWithKinds(operations, this.#kinds));
      return result;
    } finally {
      this.#operations = undefined;
    }
  }

  #run(...operation) {
    this.change(() => this.#operations.push(operation));
  }
}

/** `undefined` has no JSON. */
const plain = (value) => (value === undefined ? null : value);

/** Connects a text field to a text of the document. Returns a function that ends this. */
export function bindText(document, path, field) {
  // The field would show nothing for a plain string.
  if (document.status.access !== "read" && document.get(path) && !document.core.text(path).value()) {
    document.splice(path, 0, 0);
  }
  let shown = document.core.text(path);
  let isComposing = false;
  field.value = shown.value();

  const show = () => {
    // An input method loses its state if the field changes.
    if (!isComposing) {
      for (const [at, removed, inserted] of JSON.parse(shown.update(document.core.text(path)))) {
        field.setRangeText(inserted, at, at + removed, "preserve");
      }
    }
  };
  const send = () => {
    if (!isComposing) {
      const before = shown.value();
      const [at, removed, inserted] = difference(before, field.value, field.selectionEnd);
      if (removed > 0 || inserted) {
        document.splice(path, at, removed, inserted);
        shown = document.core.text(path);
      }
    }
  };
  const compose = ({ type }) => {
    isComposing = type === "compositionstart";
    send();
    show();
  };
  const listeners = { input: send, compositionstart: compose, compositionend: compose };
  Object.entries(listeners).forEach(([type, listener]) => field.addEventListener(type, listener));
  const unsubscribe = document.subscribe(show);
  return () => {
    unsubscribe();
    Object.entries(listeners).forEach(([type, listener]) => field.removeEventListener(type, listener));
  };
}

/** Returns the edit that turned one text into another, as `[at, removed, inserted]`. The caret is at its end. */
export function difference(before, after, caret) {
  let end = after.length - caret;
  if (!before.endsWith(after.slice(caret))) {
    end = 0;
    while (end < Math.min(before.length, after.length) && before.at(-1 - end) === after.at(-1 - end)) {
      end += 1;
    }
  }
  const most = Math.min(before.length, after.length) - end;
  let start = 0;
  while (start < most && before[start] === after[start]) {
    start += 1;
  }
  // Both ends must lie between whole characters.
  if (isHalf(before, start) || isHalf(after, start)) {
    start -= 1;
  }
  if (isHalf(before, before.length - end) || isHalf(after, after.length - end)) {
    end -= 1;
  }
  return [start, before.length - end - start, after.slice(start, after.length - end)];
}

/** Whether this index lies between the two units of one character. */
const isHalf = (text, at) => /[\ud800-\udbff]/.test(text[at - 1] ?? "") && /[\udc00-\udfff]/.test(text[at] ?? "");
