// Wrote the files in this folder, with `crdt-host` and the npm package of release 0.1.3 (commit 518b137b):
//
//   node make.mjs CRDT_HOST BUILT_NPM_PACKAGE CHROMIUM
//
// It needs the packages `playwright-core` and `yjs` in NODE_PATH. Never replace the files with those of a later commit.
//
//   documents.redb.gz   the store of the host `host`, whose peer `lima` is away: posts, Yjs documents, and a stock with held units
//   queries.sqlite.gz   its copy for queries, with an index
//   indexeddb.json      the database of a browser in which two users have unsent changes; bytes are hexadecimal

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";

const [{ chromium }, Y] = ["playwright-core", "yjs"].map((name) => createRequire(import.meta.url)(name));
const [program, pages, executablePath] = process.argv.slice(2);
const cwd = mkdtempSync(join(tmpdir(), "crdt-released-"));
const here = (name) => new URL(name, import.meta.url);
const secret = "0123456789abcdef".repeat(4);

async function start(name, ...options) {
  const addresses = ["--http", "127.0.0.1:0", "--listen", "127.0.0.1:0"];
  const child = spawn(program, ["--name", name, "--data", name, "--certs", "certs", ...addresses, ...options], { cwd });
  process.on("exit", () => child.kill("SIGKILL"));
  const [, url, links] = /(http:\S+) and links on (\S+)/.exec(await once(createInterface(child.stdout), "line"));
  while (!(await fetch(`${url}/ready`)).ok) {
    await sleep(50);
  }
  return { url, links, stop: () => child.kill() && once(child, "exit") };
}

function signed(sub) {
  const parts = [{ alg: "HS256" }, { iss: "login", aud: "notes", sub, exp: Date.now() / 1000 + 3600 }];
  const message = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${message}.${createHmac("sha256", secret).update(message).digest("base64url")}`;
}

async function ask(method, path, value, headers) {
  const [type, body] = value instanceof Uint8Array ? ["octet-stream", value] : ["json", JSON.stringify(value)];
  const answer = await fetch(host.url + path, { method, body, headers: { "content-type": `application/${type}`, ...headers } });
  assert.ok(answer.ok, await answer.text());
}

execFileSync(program, ["certs", "--dir", "certs", "host", "lima", "login"], { cwd });
const host = await start("host", "--yjs", "pages/");
const lima = await start("lima", "--peer", host.links);
await ask("PUT", "/documents/shelf?copies=1", { pens: 0 }, { "crdt-kinds": '{"/pens": "stock"}' });
await lima.stop();
await ask("POST", "/documents/shelf", [{ op: "add", at: "/pens", amount: 5 }], { "idempotency-key": "delivery" });

// The host merges the many parts of the first document.
for (const [name, words] of Object.entries({ merged: "Each of these keys is one part, until a merge joins them.", short: "wörld 🌱" })) {
  const [doc, updates] = [new Y.Doc(), []];
  const text = doc.getText("text");
  doc.on("update", (update) => updates.push(update));
  [..."x", ...words].forEach((key) => text.insert(text.length, key));
  text.delete(0, 1);
  text.format(0, 4, { bold: true });
  for (const update of updates) {
    await ask("POST", `/yjs/pages/${name}`, update);
  }
}
while (Object.keys(await (await fetch(`${host.url}/documents/pages/merged`)).json()).length > 32) {
  await sleep(50);
}

for (const [index, author] of ["ann", "dan", "ann"].entries()) {
  await ask("PUT", `/documents/posts/${index}`, { author, views: 10 ** index });
}
// Only a search through more than 1,000 documents gets an index.
for (let batch = 0; batch < 10; batch += 1) {
  await ask("POST", "/batch", Array.from({ length: 100 }, (_, index) => ({ method: "PUT", name: `posts/${batch}-${index}`, body: {} })));
}
await ask("POST", "/query", { prefix: "posts/", selector: { author: "ann" }, sum: ["views"] });
await host.stop();
for (const name of ["documents.redb", "queries.sqlite"]) {
  writeFileSync(here(`${name}.gz`), gzipSync(readFileSync(join(cwd, "host", name)), { level: 9 }));
}

// Each user connects once, and edits after the host has stopped.
writeFileSync(join(cwd, "secret"), secret);
const claims = ["--jwt-secret-file", "secret", "--jwt-issuer", "login", "--jwt-audience", "notes", "--jwt-rights", "shared/=write"];
const login = await start("login", "--pages", pages, ...claims);
const browser = await chromium.launch({ executablePath, args: ["--disable-background-networking"] });
const tab = await browser.newPage();
await tab.goto(`${login.url}/package.json`);
for (const edits of [false, true]) {
  for (const user of ["ann", "dan"]) {
    await tab.evaluate(async ([user, token, edits]) => {
      const { open } = await import("/index.js");
      const doc = await open(`ws://${location.host}/replicas/shared/released`, { token });
      if (edits) {
        doc.add(`/${user}`, 1);
      }
      await doc.close();
    }, [user, signed(user), edits]);
  }
  await login.stop();
}
const rows = await tab.evaluate(async () => {
  const result = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
  const store = (await result(indexedDB.open("crdt-web"))).transaction("entries").objectStore("entries");
  const [keys, values] = await Promise.all([result(store.getAllKeys()), result(store.getAll())]);
  return keys.map((key, index) => [key, values[index] instanceof Uint8Array ? { hex: values[index].toHex() } : values[index]]);
});
writeFileSync(here("indexeddb.json"), `[\n${rows.map((row) => JSON.stringify(row)).join(",\n")}\n]\n`);
await browser.close();
rmSync(cwd, { recursive: true });
