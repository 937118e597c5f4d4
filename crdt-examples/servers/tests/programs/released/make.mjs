// Wrote the files in this folder, with `crdt-host` and the npm package of release 0.1.1 (commit ea8c2d6):
//
//   node make.mjs CRDT_HOST BUILT_NPM_PACKAGE CHROMIUM
//
// It needs the package `playwright-core` in NODE_PATH. Never replace the files with those of a later commit.
//
//   data/               the data directory after an orderly stop, without `certs`: a host makes new certificates
//   killed.redb         the store of a host that was killed
//   indexeddb.json      the keys and hexadecimal values of a page with two closed tabs

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

const { chromium } = createRequire(import.meta.url)("playwright-core");
const [program, pages, executablePath] = process.argv.slice(2);
const data = mkdtempSync(join(tmpdir(), "crdt-released-"));
const here = (name) => new URL(name, import.meta.url);
const saveStore = (name) => copyFileSync(join(data, "documents.redb"), here(name));

let host, address;
process.on("exit", () => {
  host?.kill("SIGKILL");
  rmSync(data, { recursive: true });
});

async function start() {
  host = spawn(program, ["--data", data, "--http", "127.0.0.1:0", "--pages", pages]);
  const [line] = await once(createInterface(host.stdout), "line");
  [address] = /http:\S+/.exec(line);
}

async function stop(signal) {
  host.kill(signal);
  await once(host, "exit");
}

async function write(method, name, value) {
  const request = { method, headers: { "content-type": "application/json" }, body: JSON.stringify(value) };
  assert.ok((await (await fetch(`${address}/documents/${name}`, request)).json()).stored);
}

await start();
await write("PUT", "boards/42", { title: "Garden", cards: [{ name: "dig" }, { name: "sow" }], draft: true });
await write("POST", "boards/42", [
  { op: "add", at: "/visits", amount: 7 },
  { op: "text", at: "/note", insert: "Hello wörld 🌱" },
  { op: "move", at: "/cards", from: 0, to: 1 },
  { op: "remove", at: "/draft" },
]);
await write("PUT", "städte/zürich", [1, -2.5, null, "three"]);
await write("PUT", "deleted", { secret: 1 });
await write("DELETE", "deleted");
await stop("SIGTERM");
assert.deepEqual(readdirSync(data).sort(), ["certs", "documents.redb"]);
mkdirSync(here("data"), { recursive: true });
saveStore("data/documents.redb");

// Both tabs get the document, and edit it after the host is gone.
await start();
const browser = await chromium.launch({ executablePath, args: ["--disable-background-networking"] });
const context = await browser.newContext();
const tabs = [await context.newPage(), await context.newPage()];
for (const tab of tabs) {
  await tab.goto(`${address}/package.json`);
  await tab.evaluate(async () => {
    const { open } = await import("/index.js");
    globalThis.board = await open(`ws://${location.host}/replicas/boards/42`);
  });
}
await write("PUT", "late", { written: "before the kill" });
await write("POST", "städte/zürich", [{ op: "remove", at: "/0" }]);
await stop("SIGKILL");
saveStore("killed.redb");

await tabs[0].evaluate(async () => {
  globalThis.board.add("/visits", 10);
  globalThis.board.splice("/note", 0, 5, "Bye");
  await globalThis.board.close();
});
await tabs[1].evaluate(async () => {
  globalThis.board.add("/visits", 100);
  globalThis.board.remove("/title");
  await globalThis.board.close();
});
const entries = await tabs[0].evaluate(async () => {
  const result = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
  const store = (await result(indexedDB.open("crdt-web"))).transaction("entries").objectStore("entries");
  const [keys, values] = await Promise.all([result(store.getAllKeys()), result(store.getAll())]);
  return keys.map((key, index) => [key, [...values[index]]]);
});
const lines = entries.map(([key, value]) => JSON.stringify([key, Buffer.from(value).toString("hex")]));
writeFileSync(here("indexeddb.json"), `[\n${lines.join(",\n")}\n]\n`);
await browser.close();
