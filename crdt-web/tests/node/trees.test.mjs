// Trees over lists of records.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { create, load } from "crdt-web";
import { moveNode, removeNode, treeOf } from "crdt-web/tree";

const read = (path) => readFileSync(join(process.env.REPOSITORY, path), "utf8");
const outline = (records) => treeOf(records).nodes.map(({ id, depth }) => [id, depth]);
const flat = (count) => Array.from({ length: count }, (_, id) => ({ id, parent: null }));

/** Returns the children of each id. It adds the links from the highest id down, except those that would close a cycle. */
function oracle(records) {
  const parents = new Map(records.map(({ id }) => [id, null]));
  const leadsTo = (from, id) => from !== null && (from === id || leadsTo(parents.get(from), id));
  for (const { id, parent } of [...records].sort((one, other) => other.id - one.id)) {
    if (parents.has(parent) && !leadsTo(parent, id)) {
      parents.set(id, parent);
    }
  }
  const ids = [...parents.keys()];
  return new Map([null, ...ids].map((above) => [above, ids.filter((id) => parents.get(id) === above)]));
}

const rows = (children, above = null, depth = 0) => children.get(above).flatMap((id) => [[id, depth], ...rows(children, id, depth + 1)]);

for (const { name, records, move, remove, error, after, tree } of JSON.parse(read("crdt-core/tests/json/trees.json"))) {
  test(name, async () => {
    for (const kinds of [{}, { "/nodes/*": "whole" }]) {
      const doc = await create({ nodes: records }, { kinds });
      const [list, history] = [doc.at("/nodes"), doc.undoManager()];
      const edit = () => (move ? moveNode(list, ...move) : remove && removeNode(list, remove));
      if (error) {
        assert.throws(edit, new RegExp(error));
      } else {
        edit();
      }
      assert.deepEqual([outline(list.value), list.value], [tree, after ?? records]);
      history.undo();
      assert.deepEqual(list.value, records);
    }
  });
}

test("all lists of five records give the tree of the oracle", () => {
  for (let number = 0; number < 6 ** 5; number += 1) {
    const records = [2, 4, 0, 3, 1].map((id) => ({ id, parent: Math.floor(number / 6 ** id) % 6 }));
    assert.deepEqual(outline(records), rows(oracle(records)));
  }
});

test("concurrent moves give one tree, and each move changes only its node", async () => {
  let seed = 1;
  const random = (count) => (seed = (seed * 48271) % (2 ** 31 - 1)) % count;
  const first = await create(flat(6));
  const docs = [first, await load(first.save()), await load(first.save())];
  for (let round = 0; round < 200; round += 1) {
    for (const doc of [...docs, ...docs]) {
      const [id, parent, children] = [random(6), [null, 0, 1, 2, 3, 4, 5][random(7)], oracle(doc.value)];
      const isPossible = id !== parent && rows(children, id).every(([below]) => below !== parent);
      assert.equal(treeOf(doc.value).canMove(id, parent), isPossible);
      if (isPossible) {
        children.forEach((ids, above) => children.set(above, ids.filter((other) => other !== id)));
        const index = random(children.get(parent).length + 1);
        children.get(parent).splice(index, 0, id);
        moveNode(doc, id, parent, index);
        assert.deepEqual(outline(doc.value), rows(children));
      }
    }
    docs.map((doc) => doc.save()).forEach((bytes) => docs.forEach((doc) => doc.import(bytes)));
    const expected = rows(oracle(first.value));
    assert.equal(expected.length, 6);
    docs.forEach((doc) => assert.deepEqual(outline(doc.value), expected));
  }
});

test("a new order keeps a concurrent new parent", async () => {
  const ann = await create(flat(3));
  const bob = await load(ann.save());
  moveNode(ann, 2, 1);
  moveNode(bob, 2, null, 0);
  ann.import(bob.save());
  assert.deepEqual([outline(ann.value), ann.conflicts()], [[[0, 0], [1, 0], [2, 1]], []]);
});

test("a move sees the earlier edits of its change", async () => {
  const doc = await create({ nodes: flat(2) });
  doc.change(() => {
    doc.insert("/nodes", { id: 2 });
    moveNode(doc.at("/nodes"), 2, null, 0);
    moveNode(doc.at("/nodes"), 1, 2);
  });
  assert.deepEqual(outline(doc.value.nodes), [[2, 0], [1, 1], [0, 0]]);
});

test("a very deep or wide tree does not overflow the stack", () => {
  const count = 200_000;
  assert.deepEqual(outline(flat(count).map(({ id }) => ({ id, parent: (id + 1) % count }))).at(-1), [1, count - 1]);
  assert.equal(treeOf(flat(count).map(({ id }) => ({ id, parent: 0 }))).get(0).children.length, count - 1);
});

test("a missing list is an empty tree, and wrong arguments are errors", async () => {
  const doc = await create({ nodes: flat(2) });
  assert.deepEqual(treeOf(doc.get("/other")).nodes, []);
  assert.throws(() => treeOf(doc.at("/nodes")), /list of records/);
  [doc, doc.value.nodes, undefined].forEach((list) => assert.throws(() => moveNode(list, 0, 1), /handle of its list/));
  [-1, 0.5, "0"].forEach((index) => assert.throws(() => moveNode(doc.at("/nodes"), 0, null, index), RangeError));
  assert.throws(() => moveNode(doc.at("/nodes"), 0), /no node with the id undefined/);
});

/** Passes a file with this code to Node.js, after the arguments. */
function run(t, name, code, args = []) {
  const folder = mkdtempSync(join(import.meta.dirname, "trees-"));
  t.after(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, name), code);
  const { status, stdout, stderr } = spawnSync(process.execPath, [...args, join(folder, name)]);
  assert.equal(status, 0, `${stdout}${stderr}`);
}

test("the example of the guide gives its stated results", (t) => {
  const [, code] = read("docs/browser/guide.md").match(/```js tree\.js\n([^]*?)```/);
  const checked = code.replace(/console\.log\((.*)\); \/\/ → (.*)/g, "assert.deepEqual($1, $2);");
  assert.doesNotMatch(checked, /console/);
  run(t, "example.js", `import assert from "node:assert/strict";${checked}`);
});

test("the types follow the records", (t) => {
  const code = `import type { Document } from "crdt-web";
    import { moveNode, removeNode, treeOf } from "crdt-web/tree";
    declare const doc: Document<{ nodes: { id: string; parent: string | null; title: string }[]; tags: string[] }>;
    declare const untyped: Document;
    export const title: string = treeOf(doc.get("/nodes")).roots[0].children[0].record.title;
    export const other: string = treeOf(untyped.value.nodes).nodes[0].record.title;
    moveNode(doc.at("/nodes"), "a", null, 0);
    moveNode(untyped.at("/nodes"), 1, 2);
    // @ts-expect-error
    moveNode(doc.at("/nodes"), 1, null);
    // @ts-expect-error
    removeNode(doc.at("/tags"), "a");`;
  const tsc = join(import.meta.dirname, "../node_modules/typescript/bin/tsc");
  run(t, "uses.ts", code, [tsc, "--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "preserve"]);
});
