// Changes of many items at once, and repeated reads of a list.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, load } from "crdt-web";

test("the value and the patches follow a list whose items move, come and go in one change", async () => {
  let seed = 1;
  const below = (end) => (seed = (seed * 48271) % 2147483647) % end;
  const doc = await create([]);
  const peer = await load(doc.save());
  const copies = [doc, peer].map((each) => {
    const copy = [];
    const apply = ({ op, at, from, to, value }) =>
      op === "move" ? copy.splice(to, 0, ...copy.splice(from, 1)) : copy.splice(Number(at.slice(1)), ...(op === "insert" ? [0, value] : [1]));
    each.observe(({ patches }) => patches.forEach(apply));
    return copy;
  });
  let rows = [];
  for (let round = 0; round < 100; round += 1) {
    rows = rows.filter(() => below(8) > 0);
    for (let edit = below(30); edit > 0; edit -= 1) {
      const [row] = rows.length > 0 && below(3) ? rows.splice(below(rows.length), 1) : [{ id: `${round}-${edit}` }];
      rows.splice(below(rows.length + 1), 0, row);
    }
    doc.set("", below(5) ? rows : rows.reverse());
    peer.import(doc.save());
    assert.deepEqual([doc.value, peer.value, ...copies], [rows, rows, rows, rows]);
  }
});

test("a modified result of `get` has no effect, however often it was read before", async () => {
  const rows = [{ id: 1, tags: ["a", "b"], size: { x: [1] } }, { id: 2, tags: [] }];
  const doc = await create({ rows }, { kinds: { "/rows/*/size": "whole" } });
  for (const modify of [
    (list) => list.reverse(),
    (list) => list.pop(),
    (list) => list[1].tags.push(undefined),
    (list) => (list[0].tags[1] = "c"),
    (list) => (list[0].size.x[0] = 2),
    (list) => (list[1].more = 1),
    (list) => delete list[1].tags,
    (list) => delete Object.assign(list[1], { labels: list[1].tags }).tags,
    (list) => delete Object.assign(list[1], { labels: undefined }).tags,
  ]) {
    for (const reads of [1, 2, 3, 4]) {
      doc.set("/rows/0/id", (rows[0].id += 2));
      const results = new Set(Array.from({ length: reads }, () => doc.get("/rows")));
      assert.equal(results.size, 1);
      modify(...results);
      assert.deepEqual(reads % 2 ? doc.get("/rows") : doc.value.rows, rows);
    }
  }
});

test("a declaration can name an item by its index, by a field, or as the appended one", async () => {
  for (const step of ["0", "id=7", "-"]) {
    const doc = await create({ notes: [] }, { kinds: { [`/notes/${step}/body`]: "text" } });
    doc.insert("/notes", { id: 7, body: "green tea" });
    const peer = await load(doc.save());
    doc.set("/notes/0/body", "black tea");
    peer.set("/notes/0/body", "green tea, please");
    doc.import(peer.save());
    assert.equal(doc.get("/notes/id=7/body"), "black tea, please", step);
  }
});
