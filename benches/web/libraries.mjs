// The same operations in four libraries. Each edit makes an update, as it must in an application that sends it.

import * as Automerge from "@automerge/automerge";
import { bindText, create, load } from "crdt-web";
import { LoroDoc, LoroMap } from "loro-crdt";
import * as Y from "yjs";

/**
 * @typedef {object} Library A new document.
 * @property {(at: number, removed: number, inserted: string) => void} splice
 * @property {() => string} text
 * @property {(heard: () => void) => void} observe Listens to the text, with the positions of each change.
 * @property {() => (at: number, key: string) => void} [bind] Returns the way of a key through a binding.
 * @property {(items: Record<string, string | number | boolean>[]) => void} fill
 * @property {(index: number, title: string) => void} retitle
 * @property {() => { title: string }[]} list
 * @property {(value: number) => void} set
 * @property {() => Uint8Array} save
 * @property {(saved: Uint8Array) => void} merge
 * @property {(saved: Uint8Array) => string | Promise<string>} load Opens a copy, and reads all of it.
 */

/** A text field without a browser. */
class Field extends EventTarget {
  value = "";
  selectionStart = 0;
  selectionEnd = 0;

  /** @type {(start: number, end: number) => void} */
  setSelectionRange(start, end) {
    [this.selectionStart, this.selectionEnd] = [start, end];
  }
}

/** Documents of automerge need a common first change. */
const START = Automerge.save(Automerge.from({ text: "", list: [] }));

/** @type {Record<string, () => Library | Promise<Library>>} */
export const libraries = {
  async "crdt-web"() {
    const doc = await create();
    return {
      splice: (at, removed, inserted) => doc.splice("/text", at, removed, inserted),
      text: () => doc.get("/text"),
      observe: (heard) => doc.observe("/text", ({ patches }) => patches.length > 0 && heard()),
      bind() {
        const field = new Field();
        bindText(doc, "/text", /** @type {any} */ (field));
        return (at, key) => {
          field.setSelectionRange(at, at);
          field.dispatchEvent(Object.assign(new Event("beforeinput"), { inputType: "insertText" }));
          field.value = field.value.slice(0, at) + key + field.value.slice(at);
          field.setSelectionRange(at + 1, at + 1);
          field.dispatchEvent(Object.assign(new Event("input"), { inputType: "insertText" }));
        };
      },
      fill: (items) => doc.set("/list", items),
      retitle: (index, title) => doc.set(`/list/${index}/title`, title),
      list: () => doc.value.list,
      set: (value) => doc.set("/key", value),
      save: () => doc.save(),
      merge: (saved) => doc.import(saved),
      load: async (saved) => (await load(saved)).value.text,
    };
  },
  yjs() {
    const doc = new Y.Doc();
    const [text, list] = [doc.getText("text"), doc.getArray("list")];
    doc.on("update", () => {});
    return {
      splice: (at, removed, inserted) => doc.transact(() => [text.delete(at, removed), text.insert(at, inserted)]),
      text: () => text.toString(),
      observe: (heard) => text.observe(({ delta }) => delta.length > 0 && heard()),
      fill: (items) => list.push(items.map((item) => new Y.Map(Object.entries(item)))),
      retitle: (index, title) => list.get(index).set("title", title),
      list: () => list.toJSON(),
      set: (value) => doc.getMap("map").set("key", value),
      save: () => Y.encodeStateAsUpdate(doc),
      merge: (saved) => Y.applyUpdate(doc, saved),
      load(saved) {
        const copy = new Y.Doc();
        Y.applyUpdate(copy, saved);
        copy.getArray("list").toJSON();
        return copy.getText("text").toString();
      },
    };
  },
  loro() {
    const doc = new LoroDoc();
    const [text, list] = [doc.getText("text"), doc.getMovableList("list")];
    doc.subscribeLocalUpdates(() => {});
    return {
      splice: (at, removed, inserted) => [text.splice(at, removed, inserted), doc.commit()],
      text: () => text.toString(),
      observe: (heard) => text.subscribe(({ events }) => events.length > 0 && heard()),
      fill(items) {
        for (const item of items) {
          const map = list.pushContainer(new LoroMap());
          Object.entries(item).forEach(([key, value]) => map.set(key, value));
        }
        doc.commit();
      },
      retitle: (index, title) => [list.get(index).set("title", title), doc.commit()],
      list: () => doc.toJSON().list,
      set: (value) => [doc.getMap("map").set("key", value), doc.commit()],
      save: () => doc.export({ mode: "snapshot" }),
      merge: (saved) => doc.import(saved),
      load: (saved) => LoroDoc.fromSnapshot(saved).toJSON().text,
    };
  },
  automerge() {
    let [doc, options] = [Automerge.load(START), {}];
    /** @param {(doc: any) => void} edit */
    const change = (edit) => Automerge.getLastLocalChange((doc = Automerge.change(doc, options, edit)));
    /** @param {string} title */
    const plain = (title) => new Automerge.ImmutableString(title);
    return {
      splice: (at, removed, inserted) => change((doc) => Automerge.splice(doc, ["text"], at, removed, inserted)),
      text: () => doc.text,
      observe: (heard) => (options = { patchCallback: heard }),
      fill: (items) => change((doc) => (doc.list = items.map((item) => ({ ...item, title: plain(String(item.title)) })))),
      retitle: (index, title) => change((doc) => (doc.list[index].title = plain(title))),
      list: () => doc.list,
      set: (value) => change((doc) => (doc.key = value)),
      save: () => Automerge.save(doc),
      merge: (saved) => (doc = Automerge.loadIncremental(doc, saved)),
      load: (saved) => Automerge.load(saved).text,
    };
  },
};
