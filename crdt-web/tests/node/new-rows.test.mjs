// Equal new rows of several pages.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, load } from "crdt-web";

/** @typedef {import("crdt-web").Document} Page */

/** @type {(value: object, edits: ((page: Page) => void)[]) => Promise<any>} */
async function atOnce(value, edits) {
  const all = await create(value);
  const start = all.save();
  for (const edit of edits) {
    const page = await load(start);
    edit(page);
    all.import(page.save());
  }
  return all.value;
}

test("random histories keep each row that a user has added and nobody has removed", async () => {
  let seed = 1;
  const below = (/** @type {number} */ end) => (seed = (seed * 48271) % 2147483647) % end;
  for (let history = 0; history < 40; history += 1) {
    const all = await create({ rows: [] });
    const pages = await Promise.all([0, 1, 2].map(() => load(all.save())));
    const expected = new Set();
    for (let step = 1; step <= 10; step += 1) {
      const page = pages[below(3)];
      if (below(3) === 0) {
        page.import(pages[below(3)].save());
      }
      const rows = [...page.value.rows];
      if (rows.length > 0 && below(4) === 0) {
        expected.delete(rows.splice(below(rows.length), 1)[0].euros);
        page.set("/rows", rows);
      }
      const at = below(rows.length + 1);
      rows.splice(at, 0, { what: "", euros: 0 });
      page.set("/rows", rows);
      page.merge(`/rows/${at}`, { what: `bill ${step}`, euros: step });
      expected.add(step);
    }
    pages.forEach((page) => all.import(page.save()));
    const sorted = [...all.value.rows].sort((one, other) => one.euros - other.euros);
    assert.deepEqual(sorted, [...expected].map((euros) => ({ what: `bill ${euros}`, euros })), `history ${history}`);
  }
});

test("an equal value replaces each cell once, by its path or in its whole row", async () => {
  const start = { row: [..."abc"].map((v) => ({ v })) };
  /** @type {((old: string) => (page: Page) => void)[]} */
  const ways = [
    (old) => (page) => page.set(`/row/${page.value.row.findIndex(({ v }) => v === old)}`, { v: "x" }),
    (old) => (page) => page.set("/row", page.value.row.map(({ v }) => ({ v: v === old ? "x" : v }))),
  ];
  for (const one of ways) {
    for (const other of ways) {
      const shifted = (/** @type {Page} */ page) => {
        page.remove("/row/0");
        other("b")(page);
      };
      for (const [second, expected] of [[other("a"), "xxc"], [other("b"), "axc"], [shifted, "xc"]]) {
        const { row } = await atOnce(start, [one("b"), second]);
        assert.equal(row.map(({ v }) => v).join(""), expected);
      }
    }
  }
});

test("equal rows count once, also after another edit by one of the pages", async () => {
  const start = { rows: [{ v: "a" }, { v: "b" }] };
  /** @type {[(page: Page) => void, (page: Page) => void, string][]} */
  const cases = [
    [(page) => page.remove("/rows/0"), (page) => page.set("/rows", [{ v: "x" }, { v: "y" }]), "xy"],
    [(page) => page.set("/rows/0", { v: "q" }), (page) => page.set("/rows/0", { v: "x" }), "xb"],
  ];
  for (const [first, same, expected] of cases) {
    const { rows } = await atOnce(start, [(page) => [first(page), same(page)], same]);
    assert.equal(rows.map(({ v }) => v).join(""), expected);
  }
});

test("a new row is the user's own even if the same write drops the oldest one", async () => {
  const edit = (/** @type {Page} */ page) => page.set("/rows", [["b"], [""]]);
  assert.deepEqual(await atOnce({ rows: [["a"], ["b"]] }, [edit, edit]), { rows: [["b"], [""], [""]] });
});

test("equal tags, ids, new lists and several default rows count once", async () => {
  const value = { tags: ["a"], cards: [{ id: 1 }], defaults: [{ v: 1 }, { v: 2 }], fresh: [{ v: 1 }] };
  const edit = (/** @type {Page} */ page) => page.set("", value);
  assert.deepEqual(await atOnce({ tags: [], cards: [], defaults: [] }, [edit, edit]), value);
});

test("an undo takes back only the own row", async () => {
  const ann = await create({ rows: [] });
  const bob = await load(ann.save());
  const history = ann.undoManager();
  ann.set("/rows", [{ what: "" }]);
  bob.set("/rows", [{ what: "" }]);
  bob.set("/rows/0/what", "hotel");
  ann.import(bob.save());
  history.undo();
  assert.deepEqual(ann.value.rows, [{ what: "hotel" }]);
  history.redo();
  assert.equal(ann.value.rows.length, 2);
});
