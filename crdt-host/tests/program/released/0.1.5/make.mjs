// Wrote the files in this folder, with `crdt-host` of release 0.1.5 (commit 61e64fb8):
//
//   node make.mjs CRDT_HOST
//
// Never replace the files with those of a later commit. Each store has the name of its host.
//
//   oslo.redb.gz   400 records, a small document that is stored only as its update, a lasting key, and a write that lima lacks
//   lima.redb.gz   its peer, which has joined later over a compressed link: a state transfer, and an update after it
//   export.jsonl   an export with all kinds, a deadline and a Yjs document

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";

const [program] = process.argv.slice(2);
const cwd = mkdtempSync(join(tmpdir(), "crdt-released-"));
const save = (name, bytes) => writeFileSync(new URL(name, import.meta.url), bytes);
const add = (at, amount) => [{ op: "add", at, amount }];
const lasting = (key) => ({ "idempotency-key": key, "crdt-key": "lasting" });

async function start(name, ...options) {
  const addresses = ["--http", "127.0.0.1:0", "--listen", "127.0.0.1:0"];
  const child = spawn(program, ["--name", name, "--data", name, "--certs", "certs", ...addresses, ...options], { cwd });
  process.on("exit", () => child.kill("SIGKILL"));
  const [, url, links] = /(http:\S+) and links on (\S+)/.exec(await once(createInterface(child.stdout), "line"));
  async function ask(method, path, value, headers) {
    const [type, body] = value instanceof Uint8Array ? ["octet-stream", value] : ["json", JSON.stringify(value)];
    const answer = await fetch(url + path, { method, body, headers: { "content-type": `application/${type}`, ...headers } });
    const json = await answer.json();
    assert.ok(answer.ok, JSON.stringify(json));
    return json;
  }
  async function stop() {
    child.kill();
    await once(child, "exit");
    save(`${name}.redb.gz`, gzipSync(readFileSync(join(cwd, name, "documents.redb")), { level: 9 }));
  }
  return { url, links, ask, stop };
}

execFileSync(program, ["certs", "--dir", "certs", "oslo", "lima"], { cwd });
const oslo = await start("oslo", "--yjs", "shop/pages/");

const event = { days: [{ seats: 3 }, { seats: 4 }], note: "wörld 🌱", pos: [52.5, 13.4], views: 7 };
const kinds = { "/days/0/seats": "stock", "/note": "text", "/pos": "whole", "/views": "counter" };
await oslo.ask("PUT", "/documents/shop/event?expires=2000000000", event, { "crdt-kinds": JSON.stringify(kinds) });
await oslo.ask("POST", "/yjs/shop/pages/a", Buffer.from("AQEBAAQBAXQCaGkA", "base64"));
save("export.jsonl", execFileSync(program, ["export", "--url", oslo.url, "--prefix", "shop/"]));

const records = Array.from({ length: 400 }, (_, number) => [`r${number}`, String(number).padStart(1000, ".")]);
await oslo.ask("PUT", "/documents/records", { ...Object.fromEntries(records), r0: "before the join" });
await oslo.ask("POST", "/documents/account", add("/points", 50), lasting("bonus"));
await oslo.stop();

// After a restart, the log lacks the large update.
const donor = await start("oslo");
const lima = await start("lima", "--peer", donor.links, "--must-join");
await sleep(10_000);
await donor.ask("PUT", "/documents/records?at=/r0&copies=1", records[0][1]);
await donor.ask("PUT", "/documents/small?copies=1", { note: "Buy milk" });
console.log((await (await fetch(`${lima.url}/metrics`)).text()).match(/^\w*(walk|transfer).*/gm));
await lima.stop();
await donor.ask("PUT", "/documents/missed", { by: "lima" });
await donor.stop();
rmSync(cwd, { recursive: true });
