// Wrote the files in this folder, with `crdt-host` of release 0.2.0 (commit 4c513ebd):
//
//   node make.mjs CRDT_HOST
//
// Never replace the files with those of a later commit. During a partition, `oslo` and then `lima` have created the documents
// `permanent`, `pending` and `expiring`. The creations of `pending` on `oslo`, and both of `expiring`, have a TTL.
//
//   oslo.redb.gz, lima.redb.gz   the stores during the partition, so before any repair
//   backup.gz                    a backup of `oslo` after the repair
//   deadline.txt                 the header `crdt-expires` of `expiring` on `oslo`

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { Host, until } from "../../../../../crdt-web/tests/launcher.mjs";

const DECADE = 10 * 365 * 86_400;
const VALUES = { oslo: { password: "ann", emails: ["a"] }, lima: { password: "eve", phone: 1 } };
const QUERIES = {
  permanent: { oslo: "", lima: "" },
  pending: { oslo: `?expires=${5 * DECADE}`, lima: "" },
  expiring: { oslo: `?expires=${5 * DECADE}`, lima: `?expires=${6 * DECADE}` },
};

const program = resolve(process.argv[2]);
const work = mkdtempSync(join(tmpdir(), "crdt-released-"));
process.chdir(work);

/** @type {(name: string, bytes: string | Uint8Array) => void} */
const save = (name, bytes) => writeFileSync(new URL(name, import.meta.url), name.endsWith(".gz") ? gzipSync(bytes, { level: 9 }) : bytes);

/** @type {(name: string, ...options: string[]) => Promise<Host>} */
async function start(name, ...options) {
  const files = ["--name", name, "--data", name, "--certs", "certs"];
  const host = new Host([program, ...files, "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0", ...options]);
  await host.start("/ready");
  return host;
}

/** @type {(host: Host, method: string, path: string, value?: unknown, headers?: object) => Promise<Response>} */
async function ask(host, method, path, value, headers) {
  const all = { "content-type": "application/json", ...headers };
  const response = await fetch(`http://${host.address}${path}`, { method, body: JSON.stringify(value), headers: all });
  assert.equal(response.status, 200, `${method} ${path}: ${await response.clone().text()}`);
  return response;
}

execFileSync(program, ["certs", "--dir", "certs", "oslo", "lima"]);
const first = await start("oslo");
const hosts = { oslo: first, lima: await start("lima", "--peer", first.links) };
await ask(hosts.oslo, "PUT", "/documents/shared?copies=1", 1);
await ask(hosts.lima, "POST", "/admin/cut");
for (const [side, host] of Object.entries(hosts)) {
  for (const [name, queries] of Object.entries(QUERIES)) {
    await ask(host, "PUT", `/documents/${name}${queries[side]}`, VALUES[side], { "if-none-match": "*" });
  }
  await sleep(1_000);
}
save("deadline.txt", (await ask(hosts.oslo, "GET", "/documents/expiring")).headers.get("crdt-expires"));
for (const [side, host] of Object.entries(hosts)) {
  await host.stop("SIGTERM");
  save(`${side}.redb.gz`, readFileSync(`${side}/documents.redb`));
}

const oslo = await start("oslo");
const lima = await start("lima", "--peer", oslo.links);
for (const name of Object.keys(QUERIES)) {
  await until(async () => {
    const value = await (await ask(oslo, "GET", `/documents/${name}`)).json();
    const conflicts = await (await ask(oslo, "GET", `/documents/${name}?conflicts=true`)).json();
    return Object.keys(value).length === 2 && conflicts.some(({ at }) => at === "");
  });
}
save("backup.gz", Buffer.from(await (await ask(oslo, "GET", "/backup")).arrayBuffer()));
await lima.stop("SIGTERM");
await oslo.stop("SIGTERM");
rmSync(work, { recursive: true });
