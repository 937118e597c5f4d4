// Random edits of Yjs documents, and the oracle for them. Nothing here knows the host.

import * as Y from "yjs";

const WORDS = ["a", "tea ", "ü", "日本", "😀", "x🦀y🦀", "\n", "\uFEFF", "a longer piece of text "];
const FORMATS = [{ bold: true }, { bold: null }, { italic: true }, { link: { href: "/ä" } }, { link: null }];
const VALUES = [0, -7, 2 ** 31 - 1, 2 ** 40, 1.5, 0.1, true, false, null, "", "🦀", { deep: [1, { n: 2n }, undefined] }, Uint8Array.of(0, 255)];

/** Returns a source of random choices. Equal seeds give equal choices. */
export function dice(seed) {
  let state = 1 + seed * 7919;
  const below = (end) => (state = (state * 48271) % 2147483647) % end;
  return { below, pick: (list) => list[below(list.length)] };
}

const rootsOf = (doc) => [doc.getText("text"), doc.getMap("map"), doc.getArray("array"), doc.getXmlFragment("xml")];

function editText(text, { below, pick }) {
  // Yjs alone diverges if an edit splits a surrogate pair, so places are between code points.
  const points = text.toDelta().flatMap(({ insert }) => (typeof insert === "string" ? [...insert] : ["?"]));
  const first = pick([points.length, below(points.length + 1)]);
  const at = points.slice(0, first).join("").length;
  const length = points.slice(first, first + 1 + below(8)).join("").length;
  pick([
    () => text.insert(at, pick(WORDS)),
    () => text.insert(at, pick(WORDS)),
    () => text.insert(at, pick(WORDS), { ...pick(FORMATS) }),
    () => text.insertEmbed(at, { image: pick(WORDS) }),
    () => text.format(at, length, { ...pick(FORMATS) }),
    () => text.delete(at, length),
  ])();
}

function editType(type, random) {
  const { below, pick } = random;
  if (type instanceof Y.Text) {
    return editText(type, random);
  }
  const children = (type instanceof Y.Map ? [...type.values()] : type.toArray()).filter((child) => child instanceof Y.AbstractType);
  if (children.length > 0 && below(3) > 0) {
    return editType(pick(children), random);
  }
  const container = () => pick([new Y.Map(), new Y.Array(), new Y.Text("new"), new Y.Doc({ guid: `sub-${below(1e6)}` })]);
  const value = () => (below(2) ? pick(VALUES) : container());
  if (type instanceof Y.Map) {
    return below(4) ? type.set(pick("abcé"), value()) : type.delete(pick("abcé"));
  }
  if (type instanceof Y.XmlElement && below(3) === 0) {
    return type.setAttribute(pick("ab"), pick(WORDS));
  }
  const at = below(type.length + 1);
  if (below(3) === 0) {
    return type.delete(at, Math.min(1 + below(2), type.length - at));
  }
  type.insert(at, type instanceof Y.Array ? [value(), pick(VALUES), pick(VALUES)] : [pick([new Y.XmlElement("p"), new Y.XmlText("new")])]);
}

/** Returns a function that makes one random edit, undo or redo. */
export function editorOf(doc, random) {
  const roots = rootsOf(doc);
  const manager = new Y.UndoManager(roots, { captureTimeout: 0, trackedOrigins: new Set(["edit"]) });
  const edit = () => doc.transact(() => editType(random.pick(roots), random), "edit");
  return () => random.pick([...Array(10).fill(edit), () => manager.undo(), () => manager.undo(), () => manager.redo()])();
}

/** Returns the updates of three writers who sometimes exchange their states. The exchanges are in the list too, so updates overlap. */
export function history(random, steps) {
  const updates = [];
  const writers = [1, 300, 2 ** 32 - 1].map((clientID) => {
    const doc = Object.assign(new Y.Doc(), { clientID });
    doc.on("update", (update) => updates.push(update));
    return { doc, edit: editorOf(doc, random) };
  });
  for (let step = 0; step < steps; step += 1) {
    const { doc, edit } = random.pick(writers);
    edit();
    if (random.below(5) === 0) {
      Y.applyUpdate(doc, Y.encodeStateAsUpdate(random.pick(writers).doc, Y.encodeStateVector(doc)));
    }
  }
  return updates;
}

export const shuffled = (list, { below }) => list.map((item) => [below(1e9), item]).sort(([a], [b]) => a - b).map(([, item]) => item);

/** Returns a document with exactly these updates. */
export function load(updates, options) {
  const doc = new Y.Doc(options);
  doc.transact((transaction) => {
    for (const update of updates) {
      Y.applyUpdate(doc, update);
    }
    // After a remote transaction, Yjs would tidy formats, which is a further edit.
    transaction.local = true;
  });
  return doc;
}

function plain(value) {
  if (value instanceof Y.Text) {
    return value.toDelta();
  }
  if (value instanceof Y.Map) {
    return Object.fromEntries([...value].map(([key, child]) => [key, plain(child)]));
  }
  if (value instanceof Y.AbstractType) {
    return { name: value.nodeName, attributes: value.getAttributes?.(), children: value.toArray().map(plain) };
  }
  return value instanceof Y.Doc ? { guid: value.guid } : value;
}

/** Returns the content and the clocks of a document, for a comparison. */
export const contentOf = (doc) => ({ roots: rootsOf(doc).map(plain), clocks: Y.decodeStateVector(Y.encodeStateVector(doc)) });

/** Returns the update of a new client that writes these words. */
export function updateOf(words) {
  const doc = new Y.Doc();
  doc.getText("text").insert(0, words);
  return Y.encodeStateAsUpdate(doc);
}
