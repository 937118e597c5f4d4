// Wrote the files in this folder, with `crdt-host` and the npm package of release 0.1.2 (commit dc80eda2):
//
//   node make.mjs CRDT_HOST BUILT_NPM_PACKAGE CHROMIUM
//
// It needs the package `playwright-core` in NODE_PATH. Never replace the files with those of a later commit.
//
//   documents.redb.gz, documents.redb.journal.gz   the store of a host that was killed; the last changes are only in the journal
//   indexeddb.json                                 the keys and hexadecimal values of a checked page with unsent changes

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { gzipSync } from "node:zlib";

const { chromium } = createRequire(import.meta.url)("playwright-core");
const [program, pages, executablePath] = process.argv.slice(2);
const data = mkdtempSync(join(tmpdir(), "crdt-released-"));
const here = (name) => new URL(name, import.meta.url);
const journal = join(data, "documents.redb.journal");

const host = spawn(program, ["--data", data, "--http", "127.0.0.1:0", "--pages", pages, "--guests", "checked"]);
process.on("exit", () => {
  host.kill("SIGKILL");
  rmSync(data, { recursive: true });
});
const [address] = /http:\S+/.exec(await once(createInterface(host.stdout), "line"));

async function write(method, name, value, headers) {
  const request = { method, headers: { "content-type": "application/json", ...headers }, body: JSON.stringify(value) };
  assert.ok((await (await fetch(`${address}/documents/${name}`, request)).json()).stored);
}

await write("PUT", "boards/42", { title: "Garden", cards: [{ id: 1, name: "dig" }, { id: 2, name: "sow" }], draft: true });
await write("POST", "boards/42", [
  { op: "add", at: "/visits", amount: 7 },
  { op: "text", at: "/note", insert: "Hello wörld 🌱" },
  { op: "move", at: "/cards", from: 0, to: 1 },
  { op: "remove", at: "/draft" },
]);
await write("PUT", "shelf", { pens: 10, size: { w: 1.5, h: 2 } }, { "crdt-kinds": '{"/pens": "stock", "/size": "whole"}' });
await write("POST", "shelf", [{ op: "add", at: "/pens", amount: -3 }], { "idempotency-key": "order-1" });
await write("PUT", "deleted", { secret: 1 });
await write("DELETE", "deleted");

// The host has one change of the page. The others stay in its outbox.
const browser = await chromium.launch({ executablePath, args: ["--disable-background-networking"] });
const tab = await browser.newPage();
await tab.goto(`${address}/package.json`);
await tab.evaluate(async () => {
  const { open } = await import("/index.js");
  globalThis.board = await open(`ws://${location.host}/replicas/boards/42`);
  globalThis.board.add("/visits", 10);
  await globalThis.board.saved({ on: "server" });
});

// Each of these documents has its deadline as its value, in seconds since 1970.
for (const [name, seconds] of Object.entries({ minute: 60, decades: 50 * 365 * 86_400 })) {
  await write("PUT", `sessions/${name}?expires=${seconds}`, Math.round(Date.now() / 1000) + seconds);
}

// Frequent commits begin the journal.
for (let tick = 0; tick < 20; tick += 1) {
  await write("POST", "ticks", [{ op: "add", at: "/n", amount: 1 }]);
}
await write("POST", "shelf", [{ op: "add", at: "/pens", amount: -2 }], { "idempotency-key": "order-2" });
await write("PUT", "late", { written: "before the kill" });
host.kill("SIGKILL");
await once(host, "exit");
assert.ok(existsSync(journal) && readFileSync(journal).includes("before the kill"), "the commits were too slow for the journal");
assert.ok(!readFileSync(join(data, "documents.redb")).includes("before the kill"), "a checkpoint came before the kill");
for (const name of ["documents.redb", "documents.redb.journal"]) {
  writeFileSync(here(`${name}.gz`), gzipSync(readFileSync(join(data, name)), { level: 9 }));
}

const entries = await tab.evaluate(async () => {
  globalThis.board.add("/visits", 100);
  globalThis.board.splice("/note", 0, 5, "Bye");
  globalThis.board.remove("/title");
  await globalThis.board.close();
  const result = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
  const store = (await result(indexedDB.open("crdt-web"))).transaction("entries").objectStore("entries");
  const [keys, values] = await Promise.all([result(store.getAllKeys()), result(store.getAll())]);
  const bytes = (value) => (typeof value === "string" ? new TextEncoder().encode(value) : value);
  return keys.map((key, index) => [key, [...bytes(values[index])]]);
});
const lines = entries.map(([key, value]) => JSON.stringify([key, Buffer.from(value).toString("hex")]));
writeFileSync(here("indexeddb.json"), `[\n${lines.join(",\n")}\n]\n`);
await browser.close();
