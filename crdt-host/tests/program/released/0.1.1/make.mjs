// Wrote the files in this folder, with `crdt-host` of release 0.1.1 (commit ea8c2d6):
//
//   node make.mjs CRDT_HOST
//
// Never replace the files with those of a later commit. The tokens are public, so use them only in tests.
//
//   backup.gz         an online backup, which is a copy of the store
//   permissions.txt   the token file
//   users.json        the token of each user

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { Host } from "../../../../../crdt-web/tests/launcher.mjs";

const [program] = process.argv.slice(2);
const work = mkdtempSync(join(tmpdir(), "crdt-released-"));
const tokens = join(work, "permissions.txt");
/** @type {(name: string) => URL} */
const here = (name) => new URL(name, import.meta.url);
/** @type {(name: string, ...rights: string[]) => string} */
const addUser = (name, ...rights) => execFileSync(program, ["token", "--tokens", tokens, name, ...rights]).toString().trim();

const users = { root: addUser("root", "*=write", "operator"), ann: addUser("ann", "users/ann/=write", "boards/=read") };
const host = new Host([program, "--data", join(work, "data"), "--tokens", tokens, "--http", "127.0.0.1:0"]);
await host.start();

/** @type {(method: string, path: string, value?: unknown) => Promise<ArrayBuffer>} */
async function ask(method, path, value) {
  const headers = { "content-type": "application/json", authorization: `Bearer ${users.root}` };
  const response = await fetch(`http://${host.address}${path}`, { method, headers, body: JSON.stringify(value) });
  assert.equal(response.status, 200);
  return response.arrayBuffer();
}

await ask("PUT", "/documents/boards/42", { title: "Garden", cards: [{ id: 1, name: "dig" }, { id: 2, name: "sow" }], draft: true });
await ask("POST", "/documents/boards/42", [
  { op: "add", at: "/visits", amount: 17 },
  { op: "text", at: "/note", insert: "Hello wörld 🌱" },
  { op: "move", at: "/cards", from: 0, to: 1 },
  { op: "remove", at: "/draft" },
]);
await ask("PUT", "/documents/städte/zürich", [1, -2.5, null, "three"]);
writeFileSync(here("backup.gz"), gzipSync(await ask("GET", "/backup"), { level: 9 }));
copyFileSync(tokens, here("permissions.txt"));
writeFileSync(here("users.json"), `${JSON.stringify(users)}\n`);
await host.stop("SIGTERM");
rmSync(work, { recursive: true });
