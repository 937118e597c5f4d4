// Concurrent first edits of a plain string, in pages and over HTTP.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { create, load, open, text } from "crdt-web";
import WebSocket from "ws";
import { startHost, until } from "../host.mjs";

/** @typedef {import("crdt-web").Document} Page */

const folder = mkdtempSync(join(tmpdir(), "crdt-web-"));
after(() => rmSync(folder, { recursive: true }));
const rules = join(folder, "rules.json");
const cards = { items: { properties: { size: { maximum: 9 } } } };
const schema = { properties: { title: { maxLength: 10 }, lines: { items: { type: "string" } }, cards } };
writeFileSync(rules, JSON.stringify({ documents: { "ruled/": { schema, write: [""], maxBytes: 6000 } } }));
const users = { ann: "*=write", bob: "*=write" };
const checked = await startHost({ after }, { users, args: ["--rules", rules, "--guest-quota", "20000"] });
const unchecked = await startHost({ after }, { users, args: ["--guests", "open"] });

/**
 * Creates a document over HTTP, and opens it for both users.
 * @param {import("node:test").TestContext} t
 * @param {typeof checked} host
 * @param {string} name
 * @param {object} value
 */
async function shared(t, host, name, value) {
  assert.ok((await host.ask("PUT", name, value, host.tokens.ann)).ok);
  const pages = await Promise.all(Object.values(host.tokens).map((token) => open(host.url(name), { WebSocket, token })));
  t.after(() => Promise.all(pages.map((page) => page.close())));
  return {
    pages,
    post: async (/** @type {object[]} */ operations) => (await host.ask("POST", name, operations, host.tokens.ann)).status,
    kinds: async () => (await host.read(`${name}?kinds=true`, host.tokens.ann)).kinds,
    async assertAllShow(/** @type {object} */ expected) {
      await Promise.all(pages.map((page) => page.saved({ on: "server" })));
      assert.deepEqual(await host.read(name, host.tokens.ann), expected);
      await until(() => pages.every((page) => isDeepStrictEqual(page.value, expected)));
      assert.deepEqual(pages.flatMap((page) => page.conflicts()), []);
    },
  };
}

/** @type {() => (end: number) => number} */
function random() {
  let seed = 1;
  return (end) => (seed = (seed * 48271) % 2147483647) % end;
}

for (const [label, host] of Object.entries({ checked, unchecked })) {
  test(`random first edits of two ${label} users agree with plain strings`, async (t) => {
    const below = random();
    const lines = Array.from({ length: 8 }, () => "a-b-c-d-");
    const { pages, assertAllShow } = await shared(t, host, "random", { lines });
    const histories = pages.map((page) => page.undoManager({ pause: 0 }));
    for (const line of lines.keys()) {
      // Each edit has a letter of its own, so the order does not matter.
      for (const letter of "abcd") {
        const user = below(2);
        const typed = ["", "🌱", "xy"][below(3)];
        pages[user].splice(`/lines/${line}`, pages[user].value.lines[line].indexOf(letter), 1, typed);
        if (below(4) === 0) {
          histories[user].undo();
        } else {
          lines[line] = lines[line].replace(letter, typed);
        }
      }
      if (line % 2 === 1) {
        await assertAllShow({ lines });
      }
    }
  });

  test(`a local document brings its first edits to a host with ${label} pages`, async (t) => {
    const page = await create({ note: "Buy milk", lines: [] });
    t.after(() => page.close());
    page.insert("/lines", "tea");
    page.splice("/note", 0, 3, "Get");
    page.splice("/lines/0", 0, 1, "");
    page.insert("/lines", "gone");
    page.splice("/lines/1", 0, 1, "G");
    page.remove("/lines/1");
    await page.connect(host.url("ruled/local"), { WebSocket, token: host.tokens.ann });
    await page.saved({ on: "server" });
    assert.deepEqual(await host.read("ruled/local", host.tokens.ann), { note: "Get milk", lines: ["ea"] });
  });
}

test("a refused local document leaves none of its texts", async (t) => {
  const page = await create();
  t.after(() => page.close());
  page.set("", { title: "Far too long", note: "Buy milk", lines: [] });
  page.insert("/lines", "tea");
  page.splice("/note", 0, 3, "Get");
  page.splice("/lines/0", 0, 1, "T");
  await assert.rejects(page.connect(checked.url("ruled/draft"), { WebSocket, token: checked.tokens.ann }), /\/title/);
  assert.equal(await checked.read("ruled/draft", checked.tokens.ann), undefined);
});

test("a host and a page share a conversion", async (t) => {
  const { pages, post, assertAllShow } = await shared(t, unchecked, "http", { note: "Buy milk" });
  const offline = await load(pages[0].save());
  offline.splice("/note", 4, 0, "oat ");
  assert.equal(await post([{ op: "text", at: "/note", insert: "!" }, { op: "add", at: "/edits", amount: 1 }]), 200);
  pages[0].import(offline.save());
  await assertAllShow({ note: "Buy oat milk!", edits: 1 });
});

test("a first edit with `crdt-seen` is not stale because of its own conversion", async (t) => {
  const { post, assertAllShow } = await shared(t, unchecked, "seen", { cards: [{ note: "tea" }] });
  const url = `${unchecked.http}/documents/seen?at=/cards/0`;
  const headers = { authorization: `Bearer ${unchecked.tokens.ann}`, "content-type": "application/json" };
  const seen = (await fetch(url, { headers })).headers.get("crdt-seen");
  await post([{ op: "set", at: "/cards/0/done", value: true }]);
  const body = JSON.stringify([{ op: "text", at: "/note", insert: "!" }]);
  assert.equal((await fetch(url, { method: "POST", headers: { ...headers, "crdt-seen": seen }, body })).status, 200);
  await assertAllShow({ cards: [{ note: "tea!", done: true }] });
});

test("a failed or refused first edit leaves the plain string, and is reported once", async (t) => {
  const value = { title: "Garden", note: "Buy milk" };
  const { pages, post, kinds, assertAllShow } = await shared(t, checked, "ruled/refused", value);
  assert.equal(await post([{ op: "text", at: "/title", insert: "!" }]), 422);
  assert.equal(await post([{ op: "text", at: "/note", insert: "!" }, { op: "set", at: "/title", value: "Far too long" }]), 422);
  assert.equal(await post([{ op: "text", at: "/note", index: 9, insert: "!" }]), 409);
  for (const [removed, typed] of [[0, "!"], [1, ""]]) {
    const refusals = [];
    pages[0].onRefused(({ operations }) => refusals.push(operations));
    pages[0].splice("/title", 0, removed, typed);
    await assert.rejects(pages[0].saved({ on: "server" }), { code: 4422, message: /\/title/ });
    await assertAllShow(value);
    assert.deepEqual(refusals, [[["text", "/title", 0, removed, typed]]]);
  }
  assert.deepEqual(await kinds(), {});
});

test("the refusal of one user's first edit keeps that of the other", async (t) => {
  const { pages: [ann, bob], assertAllShow } = await shared(t, checked, "ruled/one", { note: "Buy milk" });
  ann.splice("/note", 0, 3, "x".repeat(7000));
  bob.splice("/note", 4, 0, "oat ");
  await assert.rejects(ann.saved({ on: "server" }), { code: 4422 });
  await assertAllShow({ note: "Buy oat milk" });
});

test("`maxBytes` counts a converted string once", async (t) => {
  const note = "x".repeat(4000);
  const { pages, assertAllShow } = await shared(t, checked, "ruled/large", { note });
  pages[0].splice("/note", 0, 0, "!");
  await assertAllShow({ note: `!${note}` });
});

test("`maxBytes` counts a converted string once over HTTP", async (t) => {
  const note = "x".repeat(4000);
  const { post, kinds, assertAllShow } = await shared(t, checked, "ruled/posted", { note });
  assert.notEqual(await post([{ op: "text", at: "/note", insert: note }]), 200);
  assert.deepEqual(await kinds(), {});
  assert.equal(await post([{ op: "text", at: "/note", insert: "!" }]), 200);
  await assertAllShow({ note: `${note}!` });
});

test("no key overtakes a conversion that waits for the quota", async (t) => {
  const note = "x".repeat(15_000);
  const { pages: [ann, bob], assertAllShow } = await shared(t, checked, "quota", {});
  // The conversion of another guest's string counts for Ann.
  bob.set("/note", note);
  ann.set("/own", note);
  await assertAllShow({ note, own: note });
  ann.splice("/note", 0, 0, "a");
  ann.splice("/note", 1, 0, "b");
  ann.set("/other", 1);
  await until(async () => ann.status.waiting && (await checked.read("quota", checked.tokens.ann)).other);
  await ann.discard();
  await assertAllShow({ note, own: note, other: 1 });
});

test("a discarded first edit takes its conversion with it", async (t) => {
  const { pages: [ann], kinds, assertAllShow } = await shared(t, checked, "discarded", { note: "Buy milk" });
  ann.splice("/note", 0, 0, "x".repeat(30_000));
  await until(() => ann.status.waiting);
  await ann.discard();
  await assertAllShow({ note: "Buy milk" });
  assert.deepEqual(await kinds(), {});
});

test("a refused first edit wins against no concurrent write", async (t) => {
  const { pages: [ann, bob], assertAllShow } = await shared(t, checked, "ruled/race", { gone: "milk", set: "milk" });
  bob.remove("/gone");
  bob.set("/set", "tea");
  ann.splice("/gone", 0, 0, "x".repeat(7000));
  ann.splice("/set", 0, 0, "x".repeat(7000));
  await assert.rejects(ann.saved({ on: "server" }), { code: 4422 });
  await until(() => isDeepStrictEqual(ann.value, { set: "tea" }));
  await assertAllShow({ set: "tea" });
});

test("only the valid first edits of a backlog leave texts, however many strings each has", async (t) => {
  const below = random();
  const lines = Array(60).fill("ab");
  const { pages: [ann], kinds, assertAllShow } = await shared(t, checked, "ruled/backlog", { lines });
  const texts = {};
  ann.reconnect();
  for (let first = 0; first < lines.length; first += 6) {
    const isValid = below(2) === 0;
    ann.change(() => {
      for (let line = first + below(6); line >= first; line -= 1) {
        ann.splice(`/lines/${line}`, 1, 1, isValid || line > first ? "!" : "x".repeat(7000));
        if (isValid) {
          lines[line] = "a!";
          texts[`/lines/${line}`] = "text";
        }
      }
    });
  }
  await assert.rejects(ann.saved({ on: "server" }), { code: 4422 });
  await until(() => isDeepStrictEqual(ann.value, { lines }));
  await assertAllShow({ lines });
  assert.deepEqual(await kinds(), texts);
});

test("the conversions of a server's strings use no quota", async (t) => {
  const lines = Array(80).fill("ab");
  const { pages: [ann], assertAllShow } = await shared(t, checked, "free", { lines });
  for (const line of lines.keys()) {
    ann.splice(`/lines/${line}`, 0, 0, "!");
  }
  await until(async () => (await checked.read("free", checked.tokens.ann)).lines.at(-1) === "!ab");
  await assertAllShow({ lines: lines.fill("!ab") });
});

test("the quota bounds the replica ids that a user adds with its own strings", async (t) => {
  const { pages: [ann], assertAllShow } = await shared(t, checked, "bounded", {});
  const lines = Array(80).fill("ab");
  ann.set("/lines", lines);
  await assertAllShow({ lines });
  ann.change(() => lines.forEach((_, line) => ann.splice(`/lines/${line}`, 0, 0, "!")));
  await until(() => ann.status.waiting?.includes("quota"));
  await ann.discard();
  await assertAllShow({ lines });
});

test("a host judges an offline card by its last value, also after a first edit in it", async (t) => {
  const { pages: [ann], assertAllShow } = await shared(t, checked, "ruled/offline", { cards: [] });
  // The new link opens after these edits.
  ann.reconnect();
  ann.insert("/cards", { name: "dig", size: 10 });
  ann.splice("/cards/0/name", 3, 0, "!");
  ann.set("/cards/0/size", 9);
  await assertAllShow({ cards: [{ name: "dig!", size: 9 }] });
});

test("a cancelled change converts nothing", async () => {
  const page = await create({ note: "Buy milk" });
  const before = page.save();
  for (const fail of [() => assert.fail(page.get("/note")), () => page.remove("/missing")]) {
    assert.throws(() => page.change(() => {
      page.splice("/note", 0, 0, "!");
      fail();
    }));
  }
  assert.throws(() => page.splice("/note", 9, 0, "!"));
  assert.deepEqual(page.save(), before);
});

test("each kind of first edit is shared, and keeps the handles of later new items", async () => {
  /** @type {[object, (page: Page) => void, string][]} */
  const ways = [
    [{}, (page) => page.splice("/note", 8, 0, "!"), "Buy oat milk!"],
    [{}, (page) => page.set("/note", text("Buy milk")), "Buy oat milk"],
    [{ kinds: { "/note": "text" } }, (page) => page.set("/note", "Buy milk!"), "Buy oat milk!"],
  ];
  for (const [options, edit, note] of ways) {
    const bob = await create({ note: "Buy milk", cards: [] });
    const ann = await load(bob.save(), options);
    const card = ann.change(() => {
      edit(ann);
      ann.insert("/cards", {});
      const card = ann.at("/cards/0");
      card.set("/name", "dig");
      return card;
    });
    bob.splice("/note", 4, 0, "oat ");
    ann.import(bob.save());
    assert.deepEqual([ann.value.note, card.value], [note, { name: "dig" }]);
  }
});

test("a conversion causes no event of its own", async (t) => {
  const { pages, assertAllShow } = await shared(t, checked, "events", { note: "Buy milk" });
  const events = [];
  pages.forEach((page) => page.observe("", () => events.push(page.value.note)));
  pages[0].splice("/note", 8, 0, "!");
  await assertAllShow({ note: "Buy milk!" });
  assert.deepEqual(events, ["Buy milk!", "Buy milk!"]);
});

test("undo and redo pass all earlier values, also if a step has written the converted string", async () => {
  const below = random();
  for (let round = 0; round < 30; round += 1) {
    const page = await create({ note: "start", cards: [{ name: "first" }], lines: ["one"] });
    const history = page.undoManager({ pause: 0 });
    const anyPath = () => ["/note", "/cards/0/name", "/lines/0"][below(3)];
    /** @type {((word: string) => void)[]} */
    const edits = [
      (word) => page.set(anyPath(), word),
      (word) => page.insert("/cards", { name: word, done: false }, 0),
      (word) => page.set("/lines", [word, ...page.value.lines]),
      (word) => page.change(() => [page.remove("/note"), page.set("/note", word)]),
      (word) => page.splice(anyPath(), 1, 0, word),
      (word) => page.splice(anyPath(), 0, 2, word),
    ];
    const values = [page.value];
    for (let step = 0; step < 6; step += 1) {
      history.endStep();
      for (let left = below(3); left >= 0; left -= 1) {
        history.continueStep();
        edits[below(edits.length)](`w${step}${left}`);
      }
      values.push(page.value);
    }
    for (let pass = 0; pass < 2; pass += 1) {
      for (const value of values.slice(0, -1).reverse()) {
        assert.deepEqual(history.undo() && page.value, value, `undo in round ${round}`);
      }
      for (const value of values.slice(1)) {
        assert.deepEqual(history.redo() && page.value, value, `redo in round ${round}`);
      }
    }
  }
});
