// Hosts and pages of the last release and of this commit edit one document. Then the released host is upgraded,
// and goes back.
//
//   node mixed.mjs VERSION RELEASED_HOST RELEASED_PACKAGE CURRENT_HOST CURRENT_PACKAGE
//
// A host is the program `crdt-host`, and a package is a built `crdt-web/npm`. `bash .ci/full hosts` builds all four.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { isDeepStrictEqual } from "node:util";
import { Host } from "../launcher.mjs";

// Unlike `import`, `require` searches NODE_PATH.
const WebSocket = createRequire(import.meta.url)("ws");

/** The time in which all replicas must have the expected value, in milliseconds. */
const LIMIT = 60_000;
const DOCUMENT = "boards/42";

const version = process.argv[2];
const [releasedHost, releasedPackage, currentHost, currentPackage] = process.argv.slice(3).map((path) => resolve(path));
const dir = mkdtempSync(join(tmpdir(), "crdt-mixed-"));
process.on("exit", () => rmSync(dir, { recursive: true, force: true }));
process.on("SIGTERM", () => process.exit(1));

async function startHost(program, name, options = []) {
  const files = ["--name", name, "--data", join(dir, name), "--certs", join(dir, "certs")];
  const addresses = ["--http", "127.0.0.1:0", "--listen", "127.0.0.1:0"];
  const server = new Host([program, ...files, ...addresses, ...options], { stderr: "inherit" });
  await server.start();
  const { address: http, links } = server;
  const url = `http://${http}/documents/${DOCUMENT}`;
  return {
    name,
    http,
    links,
    read: async () => (await fetch(url)).json(),
    async write(method, body) {
      const headers = { "content-type": "application/json" };
      const answer = await fetch(url, { method, headers, body: JSON.stringify(body) });
      assert.equal(answer.status, 200, await answer.text());
    },
    /** Sends a request for any document. Returns the status and the body of the answer. */
    async ask(method, path, body, headers) {
      const request = { method, headers: { "content-type": "application/json", ...headers }, body: JSON.stringify(body) };
      const answer = await fetch(`http://${http}/documents/${path}`, request);
      return [answer.status, await answer.json()];
    },
    async stop() {
      assert.deepEqual(await server.stop("SIGTERM"), [0, null]);
    },
  };
}

async function openPage(folder, host) {
  const { open } = await import(pathToFileURL(join(folder, "node.js")));
  const document = await open(`ws://${host.http}/replicas/${DOCUMENT}`, { WebSocket });
  return { name: `the page of ${folder} at ${host.name}`, document, read: () => document.value };
}

async function assertAllShow(replicas, expected) {
  const deadline = Date.now() + LIMIT;
  for (const { name, read } of replicas) {
    let value;
    while (!isDeepStrictEqual((value = await read()), expected)) {
      assert.ok(Date.now() < deadline, `${name} shows ${JSON.stringify(value)}, not ${JSON.stringify(expected)}`);
      await sleep(50);
    }
  }
}

/** Stock, an idempotency key, a deletion and a deadline begin on one host, and count on the other. */
async function assertShopWorks(one, other) {
  const [shelf, cart, session] = ["shelves", "carts", "sessions"].map((folder) => `${folder}/${one.name}`);
  const status = async (answer) => (await answer)[0];
  const sell = (host, key) => host.ask("POST", `${shelf}?copies=1`, [{ op: "add", at: "/pens", amount: -2 }], { "idempotency-key": key });
  const assertBothAnswer = (path, read, expected) =>
    assertAllShow([one, other].map(({ name, ask }) => ({ name: `${path} at ${name}`, read: async () => read(await ask("GET", path)) })), expected);

  assert.equal(await status(one.ask("PUT", `${shelf}?copies=1`, { pens: 5 }, { "crdt-kinds": '{"/pens": "stock"}' })), 200);
  assert.equal(await status(sell(one, "first")), 200);
  assert.equal((await sell(other, "first"))[1].repeated, true);
  assert.equal(await status(sell(other, "second")), 200);
  assert.equal(await status(sell(one, "third")), 409);
  await assertBothAnswer(shelf, ([, value]) => value, { pens: 1 });

  assert.equal(await status(other.ask("PUT", `${cart}?copies=1`, { tea: 1 })), 200);
  assert.equal(await status(one.ask("DELETE", `${cart}?copies=1`)), 200);
  assert.equal(await status(one.ask("PUT", `${session}?copies=1&expires=2`, { user: "ann" })), 200);
  for (const name of [cart, session]) {
    await assertBothAnswer(name, ([status]) => status, 404);
  }
}

/**
 * Two current pages make the first edits of a string and add equal rows. A released page then goes on.
 * @param {Awaited<ReturnType<typeof startHost>>} host
 */
async function assertFirstEditsMerge(host) {
  const before = await host.read();
  await host.write("PATCH", { first: "Buy milk", rows: [] });
  const all = [await openPage(currentPackage, host), await openPage(currentPackage, host), await openPage(releasedPackage, host)];
  const [ann, bob, old] = all.map(({ document }) => document);
  await assertAllShow(all, { ...before, first: "Buy milk", rows: [] });
  ann.splice("/first", 8, 0, "!");
  bob.splice("/first", 4, 0, "oat ");
  const row = { what: "" };
  [ann, bob].forEach((page) => page.set("/rows", [row]));
  await assertAllShow([host, ...all], { ...before, first: "Buy oat milk!", rows: [row, row] });
  old.splice("/first", 0, 3, "Get");
  await assertAllShow([host, ...all], { ...before, first: "Get oat milk!", rows: [row, row] });
  assert.deepEqual(ann.conflicts("/first"), []);
  await Promise.all(all.map(({ document }) => document.close()));
  await host.write("PATCH", { first: null, rows: null });
}

execFileSync(releasedHost, ["certs", "--dir", join(dir, "certs"), "tokyo", "oslo"]);
const tokyo = await startHost(releasedHost, "tokyo");
await tokyo.write("PUT", { title: "Garden", cards: ["dig", "sow"], drafts: { 0: "a", 1: "b", 2: "c", 3: "d" } });
await tokyo.write("POST", [
  { op: "add", at: "/visits", amount: 1 },
  { op: "text", at: "/note", insert: "abcd" },
]);
const oslo = await startHost(currentHost, "oslo", ["--peer", tokyo.links]);
const expected = { title: "Garden", cards: ["dig", "sow"], drafts: { 0: "a", 1: "b", 2: "c", 3: "d" }, visits: 1, note: "abcd" };
await assertAllShow([tokyo, oslo], expected);

const pages = [];
for (const folder of [releasedPackage, currentPackage]) {
  pages.push(await openPage(folder, tokyo), await openPage(folder, oslo));
}
await assertAllShow(pages, expected);

// No message arrives during this loop, so the edits are concurrent.
for (const [index, { document }] of pages.entries()) {
  document.add("/visits", 10 ** (index + 1));
  document.splice("/note", index + 1, 0, ["ö", "🌱", "3", "4"][index]);
  document.remove(`/drafts/${index}`);
  document.set(`/page${index}`, { index });
  expected[`page${index}`] = { index };
}
pages[0].document.move("/cards", 0, 1);
pages[3].document.set("/cards/0", "dig deep");
await oslo.write("PATCH", { title: null, open: true });
delete expected.title;
Object.assign(expected, { cards: ["sow", "dig deep"], drafts: {}, visits: 11_111, note: "aöb🌱c3d4", open: true });
await assertAllShow([tokyo, oslo, ...pages], expected);

// An old page and an old host show a counter that was set, one that was a plain integer, and named items.
await oslo.write("PATCH", { visits: 11_110, plain: 5, named: [{ id: 1, tags: ["a", "a"] }] });
await oslo.write("POST", ["/visits", "/plain"].map((at) => ({ op: "add", at, amount: 1 })));
Object.assign(expected, { plain: 6, named: [{ id: 1, tags: ["a", "a"] }] });
await assertAllShow([tokyo, oslo, ...pages], expected);

await assertShopWorks(tokyo, oslo);
await assertShopWorks(oslo, tokyo);

for (const host of [tokyo, oslo]) {
  await assertFirstEditsMerge(host);
  await assertAllShow([tokyo, oslo, ...pages], expected);
}

// Hosts compress long frames.
for (const host of [tokyo, oslo]) {
  expected.long = host.name.repeat(2000);
  await host.write("PATCH", { long: expected.long });
  await assertAllShow([tokyo, oslo, ...pages], expected);
}

// An edit inside a concurrently removed object stays hidden everywhere, also after the upgrade.
pages[0].document.remove("/page0");
pages[3].document.set("/page0/done", true);
delete expected.page0;
await assertAllShow([tokyo, oslo, ...pages], expected);

// The upgraded host has no peer at first, so its value comes from its data directory.
await Promise.all(pages.map(({ document }) => document.close()));
await tokyo.stop();
await oslo.stop();
const upgraded = await startHost(currentHost, "tokyo");
assert.deepEqual(await upgraded.read(), expected);
const page = await openPage(releasedPackage, upgraded);
page.document.add("/visits", -11_000);
await assertAllShow([upgraded, page], { ...expected, visits: 111 });
await page.document.close();
await upgraded.stop();

const back = await startHost(releasedHost, "tokyo");
assert.deepEqual(await back.read(), { ...expected, visits: 111 });

// Pages of both releases write at a host that checks. A released host keeps the receipts, and its pages get the changes.
const checking = await startHost(currentHost, "oslo", ["--guests", "checked", "--peer", back.links]);
const last = [await openPage(releasedPackage, checking), await openPage(currentPackage, checking), await openPage(releasedPackage, back)];
last[1].document.add("/visits", 1);
last[1].document.splice("/note", 0, 1, "A");
last[2].document.add("/visits", 10);
await assertAllShow([back, checking, ...last], { ...expected, visits: 122, note: expected.note.replace("a", "A") });
assert.deepEqual(last.map(({ document }) => document.status.access), ["write", "write", "write"]);
await Promise.all(last.map(({ document }) => document.close()));
await back.stop();
const oldChecking = await startHost(releasedHost, "tokyo", ["--guests", "checked", "--peer", checking.links]);
await assertFirstEditsMerge(oldChecking);
await oldChecking.stop();
await checking.stop();
console.log(`hosts and pages of ${version} and of this commit showed the expected values`);
