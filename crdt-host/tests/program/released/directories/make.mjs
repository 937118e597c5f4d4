// Wrote each folder here, with `crdt-host` of the release that the folder names:
//
//   node make.mjs VERSION CRDT_HOST
//
// The commits are dc80eda2 (0.1.2), 1a589324 (0.1.6), 47cf3c39 (0.1.8), 283c1174 (0.1.9) and 4c513ebd (0.2.0). Never replace the
// files with those of a later commit. The host is `oslo`, and its peer `lima` is away. The tokens are public, so use them only in tests.
//
//   backup.gz                   an online backup, before the last changes
//   documents.redb.gz           the store after a kill
//   documents.redb.journal.gz   its journal, which alone has the last changes
//   queries.sqlite.gz           the copy for queries at the time of the backup; 0.1.2 has none
//   revoked.txt                 the name `thief`
//   permissions.txt             the token file
//   users.json                  the token of each user
//   usage.json                  one document and about 7,000 bytes of the user `ann`

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { gzipSync } from "node:zlib";
import { Host, until } from "../../../../../crdt-web/tests/launcher.mjs";

const [version, program] = [process.argv[2], resolve(process.argv[3])];
const folder = new URL(`${version}/`, import.meta.url);
const work = mkdtempSync(join(tmpdir(), "crdt-released-"));
mkdirSync(folder);
process.chdir(work);

/** @type {(name: string, bytes: string | Uint8Array) => void} */
const save = (name, bytes) => writeFileSync(new URL(name, folder), name.endsWith(".gz") ? gzipSync(bytes, { level: 9 }) : bytes);
/** @type {(...args: string[]) => string} */
const run = (...args) => execFileSync(program, args).toString().trim();
/** @type {(at: string, amount: number) => object[]} */
const add = (at, amount) => [{ op: "add", at, amount }];

run("certs", "--dir", "certs", "oslo", "lima");
const users = {
  root: run("token", "--tokens", "permissions.txt", "root", "*=write", "admin"),
  ann: run("token", "--tokens", "permissions.txt", "ann", "users/{user}/=write", "boards/=read"),
};

/** @type {(name: string, ...options: string[]) => Promise<Host>} */
async function start(name, ...options) {
  const files = ["--name", name, "--data", name, "--certs", "certs", "--tokens", "permissions.txt"];
  const limits = ["--max-user-documents", "2", "--max-user-bytes", "10000"];
  const host = new Host([program, ...files, ...limits, "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0", ...options]);
  await host.start();
  return host;
}

/** @type {(host: Host, method: string, path: string, value?: unknown, headers?: object) => Promise<Buffer>} */
async function ask(host, method, path, value, headers) {
  const all = { "content-type": "application/json", authorization: `Bearer ${users.root}`, ...headers };
  const response = await fetch(`http://${host.address}${path}`, { method, body: JSON.stringify(value), headers: all });
  const body = Buffer.from(await response.arrayBuffer());
  assert.equal(response.status, 200, `${method} ${path}: ${body}`);
  return body;
}

let oslo = await start("oslo");
await ask(oslo, "PUT", "/documents/boards/42", { title: "Garden", cards: [{ id: 1, name: "dig" }, { id: 2, name: "sow" }], draft: true });
await ask(oslo, "POST", "/documents/boards/42", [
  { op: "add", at: "/visits", amount: 7 },
  { op: "text", at: "/note", insert: "Hello wörld 🌱" },
  { op: "move", at: "/cards", from: 0, to: 1 },
  { op: "remove", at: "/draft" },
]);
await ask(oslo, "PUT", "/documents/shelf", { pens: 10, size: { w: 1.5, h: 2 } }, { "crdt-kinds": '{"/pens": "stock", "/size": "whole"}' });
await ask(oslo, "POST", "/documents/shelf", add("/pens", -3), { "idempotency-key": "order-1" });
await ask(oslo, "PUT", "/documents/deleted", { secret: 1 });
await ask(oslo, "DELETE", "/documents/deleted");
await ask(oslo, "PUT", "/documents/users/ann/essay", { text: "x".repeat(7000) }, { authorization: `Bearer ${users.ann}` });
await ask(oslo, "POST", "/admin/revoke/thief");

// The value is the deadline, in seconds since 1970.
const lifetime = 50 * 365 * 86_400;
await ask(oslo, "PUT", `/documents/session?expires=${lifetime}`, Math.round(Date.now() / 1000) + lifetime);

const lima = await start("lima", "--peer", oslo.links);
await until(() => ask(lima, "GET", "/documents/boards/42").catch(() => false));
await ask(lima, "POST", "/documents/boards/42?copies=1", add("/visits", 10));
save("backup.gz", await ask(oslo, "GET", "/backup"));
const hasQueries = version !== "0.1.2";
if (hasQueries) {
  await ask(oslo, "POST", "/query", { prefix: "boards/", sum: ["visits"] });
}
await lima.stop("SIGTERM");
await oslo.stop("SIGTERM");
if (hasQueries) {
  save("queries.sqlite.gz", readFileSync("oslo/queries.sqlite"));
}

// Frequent commits begin the journal.
oslo = await start("oslo");
await oslo.waitFor(() => ask(oslo, "POST", "/documents/boards/42", add("/visits", 100)).catch(() => false));
for (let tick = 0; tick < 20; tick += 1) {
  await ask(oslo, "POST", "/documents/ticks", add("/n", 1));
}
await ask(oslo, "PUT", "/documents/late", { written: "before the kill" });
await oslo.stop("SIGKILL");
assert.ok(readFileSync("oslo/documents.redb.journal").includes("before the kill"), "the commits were too slow for the journal");
assert.ok(!readFileSync("oslo/documents.redb").includes("before the kill"), "a checkpoint came before the kill");

for (const name of ["documents.redb", "documents.redb.journal"]) {
  save(`${name}.gz`, readFileSync(`oslo/${name}`));
}
for (const name of ["revoked.txt", "usage.json"]) {
  save(name, readFileSync(`oslo/${name}`));
}
save("permissions.txt", readFileSync("permissions.txt"));
save("users.json", `${JSON.stringify(users)}\n`);
rmSync(work, { recursive: true });
