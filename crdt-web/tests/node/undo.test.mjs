// The steps of an undo manager, and undos of two users.

import assert from "node:assert/strict";
import { test } from "node:test";
import { counter, create, load, text } from "crdt-web";
import { moveNode } from "crdt-web/tree";
import { EDITED, restoreCard } from "../restored-card.mjs";

/** Returns the value after each possible undo. */
function undoAll(doc, history) {
  const values = [];
  while (history.undo()) {
    values.push(doc.value);
  }
  return values;
}

test("a long gesture with edits of all kinds is one step, and keeps the older steps", async () => {
  const doc = await create({ title: "old", pos: { x: 0 }, list: [1, 2, 3], line: [], votes: counter(1), note: text("a") });
  const [first, history] = [doc.value, doc.undoManager({ steps: 2, pause: 0 })];
  doc.set("/title", "new");
  const before = doc.value;
  const edits = [
    (x) => doc.set("/pos", { x }),
    () => doc.move("/list", 0, 2),
    (x) => doc.insert("/line", { x }),
    () => doc.at("/list/1").moveTo("/line"),
    () => doc.at("/line/0").moveTo("/list"),
    () => doc.add("/votes", 2),
    (x) => doc.splice("/note", 0, 1, `${x}`),
    () => doc.remove("/title"),
    (x) => doc.merge("", { title: x }),
  ];
  history.endStep();
  for (let x = 0; x < 700; x += 1) {
    history.continueStep();
    edits[x % edits.length](x);
  }
  const after = doc.value;
  assert.deepEqual(undoAll(doc, history), [before, first]);
  assert.deepEqual(history.redo() && history.redo() && doc.value, after);
});

const keys = {
  text: (doc, path) => doc.splice(path, doc.get(path).length, 0, "k"),
  string: (doc, path) => doc.set(path, `${doc.get(path)}k`),
};
const times = { number: (ms) => ms, date: (ms) => new Date(ms).toISOString() };
const orders = {
  "in the same change": (doc, key, stamp) => doc.change(() => [key(), stamp()]),
  "after each key": (_, key, stamp) => [key(), stamp()],
  "before each key": (_, key, stamp) => [stamp(), key()],
};
for (const [name, order] of Object.entries(orders)) {
  test(`typing with a time ${name} is one step for each string`, async () => {
    for (const [key, time] of Object.values(keys).flatMap((key) => Object.values(times).map((time) => [key, time]))) {
      const doc = await create({ title: "", body: "" });
      const [history, values] = [doc.undoManager({ pause: Infinity }), []];
      let ms = 0;
      for (const path of ["/title", "/body"]) {
        values.unshift([doc.value.title, doc.value.body]);
        for (let count = 0; count < 120; count += 1) {
          order(doc, () => key(doc, path), () => doc.set("/edited", time((ms += 1))));
        }
      }
      assert.deepEqual(undoAll(doc, history).map(({ title, body }) => [title, body]), values);
      assert.equal(doc.value.edited, undefined);
    }
  });
}

test("quick edits that are no typing stay steps of their own", async () => {
  const doc = await create({ a: text(), b: text() });
  const history = doc.undoManager({ pause: Infinity });
  ["/a", "/b", "/a", "/b"].forEach((path) => keys.text(doc, path));
  doc.set("/x", 1);
  keys.text(doc, "/b");
  [1, 2].forEach((y) => doc.set("/y", y));
  [1, 2].forEach((z) => doc.merge("", { z, edited: times.date(z) }));
  assert.equal(undoAll(doc, history).length, 10);
});

test("an ignored origin makes no step, divides none, and keeps the redo", async () => {
  const doc = await create({ votes: counter(0) });
  const history = doc.undoManager({ ignoreOrigins: ["bot"] });
  const vote = () => doc.change(() => doc.add("/votes", 10), { origin: "bot" });
  doc.add("/votes", 1);
  history.continueStep();
  vote();
  doc.change(() => doc.add("/votes", 1), { origin: "user" });
  assert.deepEqual(undoAll(doc, history), [{ votes: 10 }]);
  vote();
  assert.deepEqual(history.redo() && doc.value, { votes: 22 });
  assert.throws(() => doc.undoManager({ ignoreOrigins: "bot" }), /must be an array/);
});

test("an undo takes back only the own change of a counter", async () => {
  const ann = await create({ stock: counter(20) });
  const [bob, history] = [await load(ann.save()), ann.undoManager()];
  ann.add("/stock", -1);
  bob.add("/stock", -2);
  ann.import(bob.save());
  assert.deepEqual([ann.value, ...undoAll(ann, history)], [{ stock: 17 }, { stock: 18 }]);
  bob.import(ann.save());
  assert.deepEqual(bob.value, { stock: 18 });
});

for (const path of ["/cards/0", "/cards/1", "/cards", "/byId/a", "/byId/a/title", "/byId/a/votes", "/cards/1/tags/1"]) {
  test(`two undos of the removal of ${path} restore it once`, async () => {
    const card = (title) => ({ title: text(title), votes: counter(2), done: false, tags: ["x"] });
    const ann = await create({ cards: [card("milk")], byId: { a: card("tea") } });
    ann.insert("/cards", card("rice"));
    ["/cards/0", "/cards/1", "/byId/a"].forEach((at) => [ann.insert(`${at}/tags`, "y"), ann.add(`${at}/votes`, 1)]);
    const [bob, before] = [await load(ann.save()), ann.value];
    const exchange = () => [ann.import(bob.save()), bob.import(ann.save())];
    const histories = [ann.undoManager(), bob.undoManager()];
    for (let round = 0; round < 3; round += 1) {
      [ann, bob].forEach((doc) => doc.remove(path));
      for (const history of histories.reverse()) {
        exchange();
        history.undo();
      }
      exchange();
      assert.deepEqual([ann.value, bob.value], [before, before], `round ${round}`);
    }
  });
}

test("each move of a tree node is a step, unless a gesture continues", async () => {
  for (const [around, parents] of [
    [(move) => move(), ["ab", "a", null]],
    [(move, doc) => doc.change(move), ["ab", "a", null]],
    [(move, _, history) => (history.continueStep(), move()), [null]],
  ]) {
    const doc = await create(["a", "ab", "b", "c"].map((id) => ({ id, parent: null })));
    const history = doc.undoManager({ pause: Infinity });
    ["a", "ab", "b"].forEach((parent) => around(() => moveNode(doc, "c", parent), doc, history));
    assert.deepEqual(undoAll(doc, history).map((nodes) => nodes[3].parent), parents);
  }
});

for (const isInserted of [true, false]) {
  test(`a restored card keeps the edits of another user, if it was ${isInserted ? "inserted" : "initial content"}`, async () => {
    assert.deepEqual(await restoreCard({ create, load, text, counter }, isInserted), [[EDITED], [EDITED], EDITED]);
  });
}
