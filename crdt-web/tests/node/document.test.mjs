// Reads, edits, handles, undo and saved copies of documents without a server.

import assert from "node:assert/strict";
import { test } from "node:test";
import { counter, create, load, text } from "crdt-web";

const board = () =>
  create({
    todo: [
      { name: "a", note: text("first"), votes: counter(1) },
      { name: "b", note: text("second"), votes: counter(2) },
    ],
    done: [],
    note: text("Welcome"),
  });
const fork = (doc) => load(doc.save());
const exchange = (one, other) => [one.import(other.save()), other.import(one.save())];
const names = (doc, path) => doc.get(path).map(({ name }) => name);

function record(place, path = "") {
  const changes = [];
  place.observe(path, (change) => changes.push(change));
  return changes;
}

test("unchanged parts keep their identity, also after a change of another user", async () => {
  const ann = await board();
  const [bob, before] = [await fork(ann), ann.value];
  bob.set("/todo/1/name", "c");
  ann.import(bob.save());
  assert.equal(ann.value.todo[0], before.todo[0]);
  assert.equal(ann.value.done, before.done);
  assert.deepEqual([before.todo[1].name, ann.value.todo[1].name], ["b", "c"]);
  assert.equal(ann.get("/todo"), ann.value.todo);
  const same = ann.value;
  ann.set("/todo/1/name", "c");
  assert.equal(ann.value, same);
});

test("a program may change the result of get", async () => {
  const doc = await create({ list: [{ n: 2 }, { n: 1 }], point: [1, 2] }, { kinds: { "/point": "whole" } });
  doc.get("/list").sort((one, other) => one.n - other.n)[0].n = 7;
  doc.get("/point").push(3);
  assert.deepEqual(doc.value, { list: [{ n: 2 }, { n: 1 }], point: [1, 2] });
  const list = doc.get("/list");
  list.push({ n: 3 });
  doc.set("/list", list);
  assert.deepEqual(doc.get("/list"), [{ n: 2 }, { n: 1 }, { n: 3 }]);
  assert.deepEqual([doc.get("list"), doc.get("/point/1"), doc.get("/list/n=3/n"), doc.get("/list/01")], [undefined, 2, 3, undefined]);
});

test("a value that JSON would change is refused with its path", async () => {
  const doc = await create({});
  const cycle = {};
  cycle.self = cycle;
  const odd = [new Map(), new Set(), NaN, -Infinity, new Uint8Array(1), Buffer.from("x"), "😀"[0], 1n, () => {}, /x/, new Date(NaN)];
  for (const value of odd) {
    assert.throws(() => doc.set("/a", { b: [value] }), { name: "TypeError", message: /^"\/a\/b\/0" cannot hold/ });
  }
  assert.throws(() => doc.insert("/list", cycle), /contains itself/);
  assert.throws(() => doc.splice("/note", 0, 0, "😀"[1]), /"\/note" cannot hold an unpaired surrogate/);
  assert.throws(() => doc.set("a", 1), /"a" is not a valid path/);
  assert.throws(() => doc.remove(), /is not a valid path/);
  assert.deepEqual(doc.value, {});
  doc.set("", { date: new Date(0), gone: undefined, ["__proto__"]: { x: 1 }, "a/b~": 0.1 + 0.2 });
  assert.equal(JSON.stringify(doc.value), '{"__proto__":{"x":1},"a/b~":0.30000000000000004,"date":"1970-01-01T00:00:00.000Z"}');
  assert.equal(doc.get("/a~1b~0"), 0.1 + 0.2);
});

test("marked texts and counters merge as such, wherever they are written", async () => {
  const ann = await create({ list: [] });
  const item = () => ({ note: text("x"), likes: counter(5) });
  ann.insert("/list", item());
  ann.set("/list/-", item());
  ann.merge("", { map: item() });
  const bob = await fork(ann);
  for (const [doc, at, letter] of [[ann, 0, "a"], [bob, 1, "b"]]) {
    for (const path of ["/list/0", "/list/1", "/map"]) {
      doc.splice(`${path}/note`, at, 0, letter);
      doc.add(`${path}/likes`, 1);
    }
  }
  exchange(ann, bob);
  const merged = { note: "axb", likes: 7 };
  assert.deepEqual(ann.value, { list: [merged, merged], map: merged });
});

test("a change is atomic, reads its own edits, and refuses to wait", async () => {
  const doc = await board();
  const [changes, second] = [record(doc), doc.at("/todo/1")];
  doc.change(
    () => {
      doc.remove("/todo/0");
      second.add("/votes", 10);
      doc.insert("/todo", { name: `after ${doc.get("/todo").length}`, votes: second.get("/votes") });
      doc.at("/todo/1").set("/seen", doc.value.todo[0].name);
      assert.throws(() => doc.change(() => [doc.set("/note", "lost"), assert.fail()]));
    },
    { origin: "test" },
  );
  assert.deepEqual(doc.get("/todo/1"), { name: "after 1", votes: 12, seen: "b" });
  assert.deepEqual([changes.length, changes[0].origin, changes[0].isLocal, doc.value.note], [1, "test", true, "Welcome"]);

  const before = doc.value;
  assert.throws(() => doc.change(() => [doc.set("/note", "x"), doc.remove("/missing")]));
  assert.throws(() => doc.change(async () => doc.set("/note", "x")), /must be synchronous/);
  assert.throws(() => doc.change(() => Promise.resolve(doc.set("/note", "x"))), /must be synchronous/);
  assert.equal(doc.value, before);
});

test("events have the exact positions of concurrent edits", async () => {
  const ann = await create({ note: text("aaaa 😀 aaaa"), other: 1 });
  const [bob, changes] = [await fork(ann), record(ann, "/note")];
  bob.splice("/note", 1, 0, "a");
  bob.splice("/note", 6, 4);
  bob.set("/other", 2);
  ann.import(bob.save());
  ann.set("/other", 3);
  const patches = [
    { op: "text", at: "", index: 1, remove: 0, insert: "a" },
    { op: "text", at: "", index: 6, remove: 4, insert: "" },
  ];
  assert.deepEqual(changes, [{ patches, isLocal: false, origin: undefined }]);
});

test("a listener that edits or throws does not disturb the others", async (t) => {
  const doc = await create({ n: 0 });
  const reported = t.mock.method(console, "error", () => {});
  doc.observe("/n", () => {
    if (doc.value.n === 1) {
      doc.set("/n", 2);
      throw new Error("of the listener");
    }
  });
  const changes = record(doc, "/n");
  doc.set("/n", 1);
  assert.deepEqual(changes.map(({ patches }) => patches[0].value), [1, 2]);
  assert.equal(reported.mock.callCount(), 1);
});

test("a handle follows its item, and refuses edits while it is removed", async () => {
  const ann = await board();
  const [bob, undo, card] = [await fork(ann), ann.undoManager(), ann.at("/todo/1")];
  const [note, items] = [card.at("/note"), ann.items("/todo")];
  const changes = record(note);
  card.set("/name", "mine");
  assert.deepEqual([ann.items("/todo") === items, items[1] === card], [true, true]);
  bob.insert("/todo", { name: "new" }, 0);
  bob.move("/todo", 1, 2);
  ann.import(bob.save());
  assert.deepEqual([card.path, note.path, note.value, changes], ["/todo/1", "/todo/1/note", "second", []]);

  card.remove();
  assert.deepEqual([card.path, card.value, note.value], [undefined, undefined, undefined]);
  assert.throws(() => note.splice("", 0, 0, "x"), /was removed/);
  undo.undo();
  note.splice("", 0, 0, "my ");
  assert.deepEqual([names(ann, "/todo"), ann.get("/todo/1/note")], [["new", "mine", "a"], "my second"]);
  assert.deepEqual(changes.map(({ patches }) => patches[0].op), ["remove", "set", "text"]);
});

test("an item that moves to another list keeps its handles in all pages, and its kinds", async () => {
  const ann = await board();
  const [bob, undo] = [await fork(ann), ann.undoManager()];
  const [card, note] = [ann.at("/todo/0"), bob.at("/todo/0/note")];
  const [id, changes] = [card.id, record(note)];
  card.moveTo("/todo");
  assert.deepEqual(names(ann, "/todo"), ["b", "a"]);
  card.moveTo("/done");
  bob.import(ann.save());
  assert.deepEqual([card.path, card.id, ann.items("/done")[0] === card, note.path, changes], ["/done/0", id, true, "/done/0/note", []]);

  note.splice("", 5, 0, "!");
  card.splice("/note", 0, 0, "the ");
  bob.add("/done/0/votes", 1);
  card.add("/votes", 1);
  exchange(ann, bob);
  assert.deepEqual(card.value, { name: "a", note: "the first!", votes: 3 });

  assert.throws(() => ann.change(() => [card.moveTo("/todo", 0), assert.fail()]));
  ann.change(() => [card.moveTo("/todo", 0), card.set("/name", "back")]);
  assert.deepEqual([card.path, names(ann, "/todo"), ann.value.done], ["/todo/0", ["back", "b"], []]);
  assert.throws(() => card.moveTo(card.at("/inner")), /into itself/);
  card.moveTo("/later");
  assert.equal(card.path, "/later/0");
  undo.undo();
  assert.equal(card.path, "/todo/0");
});

test("inside a change, paths and handles follow a move into a sibling", async () => {
  const doc = await create({ k: [{ t: "A", k: [] }, { t: "B", k: [] }] });
  const moved = doc.at("/k/0");
  doc.change(() => {
    moved.moveTo("/k/1/k");
    assert.deepEqual([doc.get("/k/0/t"), doc.get("/k/0/k"), moved.path], ["B", [{ t: "A", k: [] }], "/k/0/k/0"]);
    doc.at("/k/0/k/0").set("/t", "moved");
  });
  assert.deepEqual([moved.path, moved.get("/t")], ["/k/0/k/0", "moved"]);
});

test("handles inside a moved item keep their items, also after edits of the same change", async () => {
  const doc = await create({ todo: [{ k: ["x", "y", "z"] }], done: [] });
  const inner = doc.items("/todo/0/k");
  doc.change(() => {
    doc.insert("/todo/0/k", "new", 0);
    inner[1].remove();
    doc.at("/todo/0").moveTo("/done");
  });
  assert.deepEqual(inner.map(({ value, path }) => [value, path]), [["x", "/done/0/k/1"], [undefined, undefined], ["z", "/done/0/k/2"]]);
  assert.equal(doc.items("/done/0/k")[1], inner[0]);
});

test("an undo leaves neither a fragment nor a second copy of an item that somebody has edited", async () => {
  const ann = await board();
  const undo = ann.undoManager();
  ann.insert("/todo", { name: "c", note: text("x"), tags: [] });
  ann.at("/todo/0").moveTo("/done");
  const bob = await fork(ann);
  ["/todo/1/note", "/done/0/note"].forEach((path) => bob.splice(path, 0, 0, "Bob: "));
  ann.import(bob.save());
  assert.equal(undo.undo(), false);
  assert.deepEqual(ann.value, bob.value);
});

test("a handle keeps its item through a write of all fields, and has none after a failed change", async () => {
  const doc = await board();
  const card = doc.at("/todo/0");
  card.set("", { all: 1, other: 2 });
  assert.deepEqual([card.path, card.value], ["/todo/0", { all: 1, other: 2 }]);
  let lost;
  assert.throws(() => doc.change(() => [doc.insert("/done", { a: 1 }), (lost = doc.at("/done/0")), assert.fail()]));
  doc.insert("/done", { b: 2 });
  assert.deepEqual([lost.path, lost.value], [undefined, undefined]);
});

test("a listener may change the values of its patches", async () => {
  const doc = await create({ list: [] });
  doc.observe(({ patches }) => patches[0].value.inner.push("of the listener"));
  doc.insert("/list", { inner: [] });
  assert.deepEqual(doc.value, { list: [{ inner: [] }] });
});

test("a page that writes back what it has read keeps integers of 64 bits", async () => {
  const doc = await create();
  const exact = '{"ids":[9007199254740993,9007199254740992,1234567890123456789]';
  doc.edit((core) => core.run(`[["set","",${exact}}]]`));
  doc.set("", { ...doc.value, more: 1 });
  assert.equal(doc.core.value(""), `${exact},"more":1}`);
});

test("integers of 64 bits stay with their items, also if they look equal", async () => {
  const [a, b, c] = ["a", "b", "c"].map((name, at) => `{"name":"${name}","user":{"ref":123456789012345678${at}}}`);
  const [x, y] = ['"x":1234567890123456780', '"y":1234567890123456781'];
  const moveFirst = (doc, index) => doc.at("/todo/0").moveTo("/done", index);
  for (const [edit, path, expected] of [
    [(doc) => doc.set("/todo", doc.value.todo.slice(1)), "/todo", `[${b},${c}]`],
    [(doc) => doc.set("/todo", [...doc.value.todo].reverse()), "/todo", `[${c},${b},${a}]`],
    [(doc) => doc.set("/todo", doc.value.todo.with(0, { ...doc.value.todo[0], name: "z" }).reverse()), "/todo/2", a.replace('"a"', '"z"')],
    [(doc) => doc.set("/keys", { y: doc.value.keys.y }), "/keys", `{${y}}`],
    [(doc) => doc.merge("", { todo: [...doc.value.todo, 1] }), "/todo", `[${a},${b},${c},1]`],
    [(doc) => [moveFirst(doc), moveFirst(doc, 0)], "/done", `[${b},${a}]`],
    [(doc) => doc.change(() => [doc.set("/todo/0/name", "z"), moveFirst(doc)]), "/done/0", a.replace('"a"', '"z"')],
  ]) {
    const doc = await create();
    doc.edit((core) => core.run(`[["set","",{"todo":[${a},${b},${c}],"done":[],"keys":{${x},${y}}}]]`));
    edit(doc);
    assert.equal(doc.core.value(path), expected, String(edit));
  }
});

test("undo takes back own changes below its paths, and joins typing", async () => {
  const ann = await board();
  const [bob, undo] = [await fork(ann), ann.undoManager({ paths: ["/note"], pause: Infinity })];
  [..." all"].forEach((key, at) => ann.splice("/note", 7 + at, 0, key));
  undo.endStep();
  ann.splice("/note", 11, 0, "!");
  ann.remove("/todo/0");
  bob.splice("/note", 0, 0, "Hi. ");
  ann.import(bob.save());
  const notes = () => [undo.undo() && ann.value.note, undo.undo() && ann.value.note, undo.undo()];
  assert.deepEqual(notes(), ["Hi. Welcome all", "Hi. Welcome", false]);
  assert.deepEqual([undo.canUndo, undo.canRedo, names(ann, "/todo")], [false, true, ["b"]]);
  undo.redo();
  assert.equal(ann.value.note, "Hi. Welcome all");
  undo.close();
  assert.equal(undo.undo(), false);
  assert.throws(() => ann.undoManager({ path: "/note" }), /no option "path"/);
});

test("the first word of an empty document is one step", async () => {
  const doc = await create();
  const undo = doc.undoManager({ pause: Infinity });
  [..."word"].forEach((key, at) => doc.splice("/notes/first", at, 0, key));
  assert.deepEqual([undo.undo(), doc.get("/notes/first"), undo.canUndo], [true, undefined, false]);
});

test("two undo managers of one text do not bring a removal back twice", async () => {
  const doc = await create({ note: text("abc") });
  const [field, page] = [doc.undoManager({ paths: ["/note"] }), doc.undoManager()];
  doc.splice("/note", 1, 1);
  field.undo();
  assert.deepEqual([page.undo() && doc.value.note, page.undo() && doc.value.note], ["ac", "abc"]);
});

test("an anchor keeps its place in another page, and bad anchors have none", async () => {
  const ann = await board();
  const [bob, anchor] = [await fork(ann), ann.anchor("/todo/1/note", 3)];
  bob.splice("/todo/1/note", 0, 0, "😀");
  bob.remove("/todo/0");
  assert.deepEqual(bob.resolve(anchor), { path: "/todo/0/note", index: 5 });
  assert.deepEqual(bob.resolve(bob.anchor("/todo/0/name", 1)), { path: "/todo/0/name", index: 1 });
  assert.throws(() => bob.anchor("/todo/0/note", 1), RangeError);
  assert.throws(() => bob.anchor("/todo/0/votes", 0), /no text/);
  bob.remove("/todo/0");
  for (const bad of [anchor, undefined, 7, "{", "[]", '[["/note"],"x"]', '[["/note"],-1]', '[["/todo",{},""],0]']) {
    assert.equal(bob.resolve(bad), undefined, bad);
  }
});

test("saved bytes merge once, and other bytes change nothing", async () => {
  const doc = await board();
  const [copy, changes, before] = [await fork(doc), record(doc), doc.value];
  assert.deepEqual(copy.value, before);
  doc.import(copy.save().buffer);
  for (const bad of [new Uint8Array(), Uint8Array.of(9, 9), doc.save().slice(0, -3)]) {
    assert.throws(() => doc.import(bad), /cannot load the saved document/);
  }
  await assert.rejects(load("text"), TypeError);
  assert.deepEqual([doc.value === before, changes], [true, []]);
});
