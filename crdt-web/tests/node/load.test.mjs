// `load` fills an empty document directly, and the JavaScript copy makes its parts at their first use.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, load } from "crdt-web";

const records = (count) => Array.from({ length: count }, (_, id) => ({ id, name: `n${id}`, tags: ["a", "b"] }));

async function saved(value) {
  const doc = await create();
  doc.set("", value);
  return doc.save();
}

test("a read of one field makes no map for the other records", async () => {
  const doc = await load(await saved({ list: records(500) }));
  const Original = Map;
  let maps = 0;
  globalThis.Map = class extends Original {
    counted = (maps += 1);
  };
  try {
    assert.equal(doc.get("/list/5/name"), "n5");
    assert.deepEqual(doc.get("/list/6"), records(7)[6]);
  } finally {
    globalThis.Map = Original;
  }
  assert.ok(maps < 20, `${maps} maps`);
});

test("records that were never read follow changes, with the right patches", async () => {
  const list = records(4);
  const doc = await load(await saved({ list, other: { a: [1] } }));
  const patches = [];
  doc.observe("", (change) => patches.push(...change.patches));
  doc.insert("/list/2/tags", "c");
  doc.remove("/list/0");
  doc.set("/other", 1);
  assert.deepEqual(patches, [
    { op: "insert", at: "/list/2/tags/2", value: "c" },
    { op: "remove", at: "/list/0" },
    { op: "set", at: "/other", value: 1 },
  ]);
  list[2].tags.push("c");
  assert.deepEqual(doc.value, { list: list.slice(1), other: 1 });
});

test("a loaded copy keeps its removals and its bytes", async () => {
  const first = await load(await saved({ list: records(3) }));
  const before = first.save();
  first.remove("/list/1");
  const second = await load(first.save());
  second.import(before);
  assert.deepEqual(second.value, { list: records(3).filter(({ id }) => id !== 1) });
  assert.deepEqual(second.save(), first.save());
});

test("a cut copy is refused", async () => {
  const bytes = await saved({ list: records(50) });
  await assert.rejects(load(bytes.slice(0, -20)), /cannot load the saved document/);
});
