// The local copies that earlier releases stored in a browser. `make.mjs` beside each file describes it.
/* global crdt, doc, url */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { chromium } from "playwright-core";
import { startHost } from "../host.mjs";
import { signed, startSignedHost } from "../signed.mjs";

/** The copies get older, and must not count as outdated: this is a century. */
const KEEP = ["--keep-tombstones", "3153600000"];
const args = ["--disable-gpu", "--no-first-run", "--disable-background-networking"];
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
after(() => browser.close());

/** @type {(t: import("node:test").TestContext, host: { http: string }) => Promise<import("playwright-core").Page>} */
async function firstTab(t, host) {
  const page = await browser.newPage();
  t.after(() => page.close());
  await page.goto(host.http);
  await page.waitForFunction(() => globalThis.crdt);
  return page;
}

/**
 * Returns the text of a file, with the address of this host.
 * @type {(path: string, host: { address: string }) => string}
 */
const read = (path, host) => readFileSync(`${process.env.REPOSITORY}/${path}`, "utf8").replaceAll(/127\.0\.0\.1:\d+/g, host.address);

/**
 * Closes `doc`, opens the next one, and returns its first value. The token `null` is a function that fails.
 * @type {(page: import("playwright-core").Page, name: string, options: { token?: string | null, isOffline?: boolean }) => Promise<unknown>}
 */
const visit = (page, name, options) =>
  page.evaluate(
    async ([name, { token: secret, isOffline }]) => {
      await window.doc?.close();
      class Offline extends WebSocket {
        constructor(address) {
          super(address);
          this.close();
        }
      }
      const token = secret === undefined ? undefined : async () => secret ?? Promise.reject(new Error("offline"));
      // With the cluster, a user without a copy gets an empty document.
      window.doc = await crdt.open(url(name), { token, ...(isOffline && { WebSocket: Offline, cluster: "crdt-host" }) });
      return doc.value;
    },
    [name, options],
  );

test("the copies that release 0.1.3 stored for two users stay apart, and each edit arrives once", async (t) => {
  const host = await startSignedHost(t, { args: KEEP });
  const [page, name] = [await firstTab(t, host), "shared/released"];
  const [ann, dan] = [signed("ann"), signed("dan")];
  const bytes = (_, value) => (value?.hex === undefined ? value : new Uint8Array(Buffer.from(value.hex, "hex")));
  await page.evaluate(async (rows) => {
    const request = indexedDB.open("crdt-web", 1);
    request.onupgradeneeded = () => {
      const store = request.result.createObjectStore("entries");
      rows.forEach(([key, value]) => store.put(value, key));
    };
    await new Promise((resolve) => (request.onsuccess = resolve));
    request.result.close();
  }, JSON.parse(read("crdt-host/tests/program/released/0.1.3/indexeddb.json", host), bytes));
  for (const [token, value] of [[null, { dan: 1 }], [ann, { ann: 1 }], [dan, { dan: 1 }], [signed("bob"), undefined]]) {
    assert.deepEqual(await visit(page, name, { token, isOffline: true }), value);
  }
  for (const [token, value] of [[ann, { ann: 1 }], [dan, { ann: 1, dan: 1 }], [ann, { ann: 1, dan: 1 }]]) {
    await visit(page, name, { token });
    await page.evaluate(() => doc.saved({ on: "server" }));
    assert.deepEqual(await host.read(name, token), value);
  }
});

test("the copy that release 0.1.2 left in localStorage moves to IndexedDB with its unsent edits", async (t) => {
  const host = await startHost(t, { args: KEEP });
  const page = await firstTab(t, host);
  const items = JSON.parse(read("crdt-web/tests/browser/released/local-storage.json", host));
  await page.evaluate((items) => Object.entries(items).forEach(([key, value]) => localStorage.setItem(key, value)), items);
  const board = { cards: [{ id: 2, name: "sow" }, { id: 1, name: "dig" }], visits: 117, note: "Bye wörld 🌱" };
  assert.deepEqual(await visit(page, "boards/42", { isOffline: true }), board);
  assert.equal(await page.evaluate(() => doc.saved().then(() => localStorage.length)), 0);
  assert.deepEqual(await visit(page, "boards/42", { isOffline: true }), board);
});
