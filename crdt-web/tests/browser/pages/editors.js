// The three kinds of editor behind one interface, and a second user.

import { history, historyKeymap, standardKeymap } from "@codemirror/commands";
import * as state from "@codemirror/state";
import * as views from "@codemirror/view";
import * as crdt from "crdt-web";
import { collaborate } from "crdt-web/codemirror";

const form = document.querySelector("form");

function field(kind, place, path, { attributes, ...options }) {
  const element = Object.assign(form.appendChild(document.createElement(kind)), attributes);
  const stop = crdt.bindText(place, path, element, options);
  return {
    element,
    stop,
    value: () => element.value,
    selection() {
      const range = [element.selectionStart, element.selectionEnd];
      return element.selectionDirection === "backward" ? range.reverse() : range;
    },
    select(anchor, head = anchor) {
      element.focus();
      element.setSelectionRange(Math.min(anchor, head), Math.max(anchor, head), head < anchor ? "backward" : "forward");
    },
    replace(from, to, insert) {
      element.setSelectionRange(from, to);
      element.dispatchEvent(new InputEvent("beforeinput"));
      element.setRangeText(insert, from, to, "end");
      element.dispatchEvent(new InputEvent("input"));
    },
  };
}

function codemirror(place, path, { doc, more = [], ...options }) {
  const extensions = [
    // Most applications have CodeMirror's own history, from `basicSetup`.
    history(),
    views.keymap.of([...standardKeymap, ...historyKeymap]),
    state.EditorState.allowMultipleSelections.of(true),
    more,
    collaborate(place, path, options),
  ];
  const view = new views.EditorView({ parent: form, doc, extensions });
  return {
    view,
    element: view.contentDOM,
    stop: () => view.destroy(),
    value: () => view.state.doc.toString(),
    selection: () => [view.state.selection.main.anchor, view.state.selection.main.head],
    select(anchor, head = anchor) {
      view.focus();
      view.dispatch({ selection: { anchor, head } });
    },
    replace: (from, to, insert) => view.dispatch({ changes: { from, to, insert }, selection: { anchor: from + insert.length } }),
  };
}

Object.assign(window, {
  crdt,
  cm: { ...state, ...views, collaborate },
  failures: [],
  url: (name) => `ws://${location.host}/replicas/${name}`,
  async bind(kind, place, path, options) {
    const all = { onError: (error) => window.failures.push(error.message), ...options };
    return kind === "codemirror" ? codemirror(place, path, all) : field(kind, place, path, all);
  },
  /** Makes `doc`, an `editor` with the caret at its end, and the replica `bob`. */
  async start(kind, initial, path = "/note", options = {}) {
    window.editor?.stop();
    form.replaceChildren();
    window.failures = [];
    window.doc = await crdt.create(typeof initial === "string" ? { note: crdt.text(initial) } : initial);
    window.bob = await crdt.load(window.doc.save());
    window.editor = await window.bind(kind, window.doc, path, options);
    window.editor.select(window.editor.value().length);
  },
  /** Bob gets all edits, calls a method of his replica, and sends the change. */
  remote(method, ...values) {
    window.bob.import(window.doc.save());
    window.bob[method](...values);
    window.doc.import(window.bob.save());
  },
});
