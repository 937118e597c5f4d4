// The local store and the tabs of one browser.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { chromium } from "playwright-core";
import { startHost, until } from "../host.mjs";

const host = await startHost({ after }, { users: { ann: "*=write", bob: "*=read" } });
const { ann, bob } = host.tokens;
const launch = { executablePath: process.env.CHROMIUM, args: ["--disable-gpu", "--no-first-run", "--disable-background-networking"] };
const browser = await chromium.launch(launch);
after(() => browser.close());

async function visitor(t) {
  const context = await browser.newContext();
  t.after(() => context.close());
  return context;
}

/** Loads the page, and opens a document as `doc`. With `isOffline`, neither the login nor the host answers. */
async function load(page, name, { token = ann, isOffline = false, at = host } = {}) {
  await page.goto(at.http);
  await page.waitForFunction(() => globalThis.crdt);
  const open = async ([name, secret, isOffline]) => {
    const token = isOffline ? () => Promise.reject(new Error("offline")) : secret;
    class Cut extends WebSocket {
      constructor(address) {
        super(address);
        this.close();
      }
    }
    const options = { token, WebSocket: isOffline ? Cut : undefined, signal: AbortSignal.timeout(60_000) };
    globalThis.doc = await globalThis.crdt.open(globalThis.url(name), options);
  };
  await page.evaluate(open, [name, token, isOffline]);
  return page;
}

/** Opens a new tab with a stored copy. */
async function tab(context, name, options) {
  const page = await load(await context.newPage(), name, options);
  await page.evaluate("doc.saved()");
  return page;
}

/** Returns the number of entries in the database, and their bytes. */
const size = (page) =>
  page.evaluate(async () => {
    const result = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
    const database = await result(indexedDB.open("crdt-web"));
    const all = await result(database.transaction("entries").objectStore("entries").getAll());
    database.close();
    return [all.length, all.reduce((sum, value) => sum + value.length, 0)];
  });

/** Lets the next `window.failures` writing transactions fail, as with a full disk. */
const failWrites = (page, failures) =>
  page.evaluate((failures) => {
    const { commit } = IDBTransaction.prototype;
    window.failures = failures;
    IDBTransaction.prototype.commit = function () {
      return this.mode === "readwrite" && window.failures-- > 0 ? this.abort() : commit.call(this);
    };
  }, failures);

test("offline edits survive if the page is left at once", async (t) => {
  const page = await tab(await visitor(t), "left");
  for (const [round, edits] of [1, 3, 15, 200].entries()) {
    await load(page, "left", { isOffline: true });
    const left = page.waitForURL(/\?left/);
    await page.evaluate(`(async () => {
      for (let edit = 0; edit < ${edits}; edit += 1) await doc.add("/${round}", 1);
      location.href = "/?left";
    })()`);
    await left;
  }
  await load(page, "left", { isOffline: true });
  assert.deepEqual(await page.evaluate("doc.value"), { 0: 1, 1: 3, 2: 15, 3: 200 });
});

test("an edit survives if the page is left while its transaction waits for another tab", async (t) => {
  const context = await visitor(t);
  const [page, busy] = [await load(await tab(context, "queued"), "queued", { isOffline: true }), await context.newPage()];
  await busy.goto(host.http);
  await busy.evaluate(async () => {
    const database = await new Promise((resolve) => (indexedDB.open("crdt-web").onsuccess = ({ target }) => resolve(target.result)));
    const store = database.transaction("entries", "readwrite").objectStore("entries");
    const spin = () => void (store.count().onsuccess = () => window.isDone || spin());
    await new Promise((resolve) => (store.count().onsuccess = () => resolve(spin())));
  });
  await page.evaluate(`doc.set("/a", 1)`);
  await page.goto("about:blank");
  await busy.evaluate("window.isDone = true");
  await load(page, "queued", { isOffline: true });
  assert.deepEqual(await page.evaluate("doc.saved().then(() => [doc.value, localStorage.length])"), [{ a: 1 }, 0]);
});

test("a copy with large entries opens from the disk", async (t) => {
  // Without a folder, the profile is a temporary one. Unlike a context, it is on the disk.
  const context = await chromium.launchPersistentContext("", launch);
  t.after(() => context.close());
  const page = await tab(context, "large");
  const large = await page.evaluate(`doc.set("/a", Array.from({ length: 40000 }, Math.random).join()), doc.get("/a")`);
  for (let round = 0; round < 3; round += 1) {
    await page.evaluate("doc.close()");
    await page.evaluate(`crdt.open(url("large"), { token: "wrong" }).then((opened) => void (window.doc = opened))`);
    assert.ok((await page.evaluate(`doc.get("/a")`)) === large);
  }
});

test("an edit of a subscriber is stored before close returns", async (t) => {
  const page = await load(await tab(await visitor(t), "subscriber"), "subscriber", { isOffline: true });
  await page.evaluate(`new Promise((resolve) => {
    doc.set("/first", 1);
    const stop = doc.subscribe(() => doc.status.stored && (stop(), doc.set("/second", 2), resolve(doc.close())));
  })`);
  await load(page, "subscriber", { isOffline: true });
  assert.deepEqual(await page.evaluate("doc.value"), { first: 1, second: 2 });
});

test("a failed write is reported and repeated, and a cleared database gets the whole document", async (t) => {
  const page = await tab(await visitor(t), "full");
  await failWrites(page, 1e9);
  await assert.rejects(page.evaluate(`doc.set("/a", 1), doc.saved()`), /aborted an IndexedDB transaction/);
  assert.deepEqual(await page.evaluate("[doc.status.stored, Boolean(doc.status.error)]"), [false, true]);
  await page.evaluate("failures = 0");
  await page.waitForFunction("doc.status.stored && !doc.status.error");

  const browserTools = await page.context().newCDPSession(page);
  await browserTools.send("Storage.clearDataForOrigin", { origin: host.http, storageTypes: "indexeddb" });
  await page.evaluate(`doc.set("/b", 2)`);
  await until(async () => (await page.evaluate("indexedDB.databases()")).length > 0 && page.evaluate("doc.status.stored"));
  await load(page, "full", { isOffline: true });
  assert.deepEqual(await page.evaluate("doc.value"), { a: 1, b: 2 });
});

test("a write that follows a failed one does not damage the copy", async (t) => {
  const page = await tab(await visitor(t), "gap");
  await page.evaluate(`doc.set("/a", 1), doc.saved().then(() => (doc.set("/a", 2), doc.saved()))`);
  await load(page, "gap", { isOffline: true });
  await failWrites(page, 1);
  await page.evaluate(`(async () => { await doc.set("/b", 1); await doc.set("/c", 1); failures = 1e9; await doc.close(); })()`);
  await load(page, "gap", { isOffline: true });
  assert.deepEqual(await page.evaluate("doc.value"), { a: 2 });
});

test("a page without a store works", async (t) => {
  const blocked = `IDBFactory.prototype.open = () => { throw new DOMException("denied", "SecurityError"); }`;
  for (const script of [blocked, "delete Navigator.prototype.locks"]) {
    const page = await (await visitor(t)).newPage();
    await page.addInitScript(script);
    await load(page, "blocked");
    await page.evaluate(`doc.add("/visits", 1), doc.saved()`);
    assert.deepEqual(await page.evaluate("[doc.status.stored, doc.status.error]"), [false, null]);
    await page.evaluate(`doc.close().then(() => crdt.forget(url("blocked")))`);
  }
  assert.deepEqual(await host.read("blocked", ann), { visits: 2 });
});

test("offline tabs see each other, and forget closes all of them", async (t) => {
  const context = await visitor(t);
  const tabs = [await load(await tab(context, "tabs"), "tabs", { isOffline: true })];
  tabs.push(await tab(context, "tabs", { isOffline: true }), await tab(context, "tabs", { isOffline: true }));
  await Promise.all(tabs.map((page, index) => page.evaluate(`doc.add("/sum", ${10 ** index})`)));
  await Promise.all(tabs.map((page) => page.waitForFunction(`doc.get("/sum") === 111`, null, { polling: 20 })));

  await tabs[0].evaluate(`crdt.forget(url("tabs"))`);
  for (const page of tabs) {
    assert.equal(await page.evaluate("doc.status.state"), "closed");
  }
  assert.deepEqual(await size(tabs[0]), [0, 0]);
});

test("an offline tab gets the last edits of a tab that leaves", async (t) => {
  const context = await visitor(t);
  const stays = await load(await tab(context, "leaves"), "leaves", { isOffline: true });
  const leaves = await tab(context, "leaves", { isOffline: true });
  await leaves.evaluate(`for (let edit = 0; edit < 15; edit += 1) doc.add("/sum", 100); location.href = "about:blank"`);
  await stays.waitForFunction(`doc.get("/sum") === 1500`, null, { polling: 20 });
});

test("changes for a host that checks survive their tab, and a refusal leaves the copy", async (t) => {
  const rules = join(host.site, "..", "rules.json");
  writeFileSync(rules, JSON.stringify({ documents: { "*": { write: ["/sum"] } } }));
  const checking = await startHost(t, { users: { ann: "*=write" }, args: ["--rules", rules] });
  const [context, token] = [await visitor(t), checking.tokens.ann];
  const visit = async (isOffline) => load(await context.newPage(), "checked", { token, isOffline, at: checking });
  const first = await visit(false);
  await first.evaluate(`doc.add("/sum", 1); doc.saved({ on: "server" })`);
  await first.close();
  const offline = await visit(true);
  await offline.evaluate(`doc.add("/sum", 10); doc.set("/other", 1); doc.add("/sum", 100); doc.saved()`);
  await offline.close();

  const online = await visit(false);
  await online.waitForFunction("doc.status.error?.code === 4422 && doc.status.unsent === 0", null, { polling: 20 });
  assert.deepEqual(await online.evaluate("doc.status.error.operations"), [["set", "/other", 1]]);
  assert.deepEqual(await checking.read("checked", token), { sum: 111 });
  await online.evaluate("doc.close()");
  assert.deepEqual(await (await visit(true)).evaluate("doc.value"), { sum: 111 });
});

test("forget accepts another spelling of the address", async (t) => {
  const page = await tab(await visitor(t), "a@b");
  await page.evaluate(`crdt.open(url("a@c"), { token: ${JSON.stringify(ann)} }).then((other) => (globalThis.other = other).saved())`);
  await page.evaluate(`crdt.forget("/replicas/a%40b")`);
  assert.deepEqual(await page.evaluate("[doc.status.state, other.status.state]"), ["closed", "online"]);
  await page.evaluate(`crdt.forget("/replicas/a%40c")`);
  assert.deepEqual(await size(page), [0, 0]);
});

test("forget fails while a tab holds only the lock of its area", async (t) => {
  const page = await tab(await visitor(t), "kept");
  await page.evaluate(async () => {
    const { held } = await navigator.locks.query();
    await globalThis.doc.close();
    const { name } = held.find(({ mode }) => mode === "exclusive");
    await new Promise((resolve) => navigator.locks.request(name, () => new Promise(() => resolve())));
  });
  await assert.rejects(page.evaluate(`crdt.forget(url("kept"))`), /another tab keeps the document open/);
});

test("the edits of a reader are reported, and discard drops them in all tabs", async (t) => {
  await host.ask("PUT", "read", { title: "true" }, ann);
  const context = await visitor(t);
  const page = await load(await tab(context, "read", { token: bob }), "read", { isOffline: true });
  await page.evaluate(`doc.set("/title", "mine"), doc.saved()`);
  await load(page, "read", { token: bob });
  const other = await tab(context, "read", { token: bob });
  await assert.rejects(page.evaluate(`doc.saved({ on: "server" })`), /may only read/);
  assert.equal(await page.evaluate("doc.status.error.code"), 4403);

  await page.evaluate("doc.discard()");
  assert.deepEqual(await page.evaluate("[doc.value, doc.status.error]"), [{ title: "true" }, null]);
  await other.waitForFunction(`doc.get("/title") === "true" && doc.status.stored`);
  await host.ask("PATCH", "read", { news: 1 }, ann);
  await until(() => page.evaluate(`doc.get("/news") && doc.status.stored`));
  await load(page, "read", { isOffline: true });
  assert.deepEqual(await page.evaluate("doc.value"), { news: 1, title: "true" });
});

test("50,000 keys leave about one state in the database", async (t) => {
  const page = await tab(await visitor(t), "typed");
  await page.evaluate(`(async () => {
    for (let at = 0; at < 50000; at += 1) {
      doc.splice("/t", at, 0, "abcdefg "[at % 8]);
      if (at % 500 === 0) await doc.saved();
    }
    await doc.close();
  })()`);
  const [, bytes] = await size(page);
  assert.ok(bytes < 250_000, `${bytes} bytes`);
  await load(page, "typed", { isOffline: true });
  assert.ok((await page.evaluate(`doc.get("/t")`)) === "abcdefg ".repeat(6250));
});
