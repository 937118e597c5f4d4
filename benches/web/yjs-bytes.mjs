// The bytes that a host stores while people type in a Yjs document of 1 MB, and a newcomer's download.
//
// A text has 1,000,000 characters. Three clients of y-websocket each type five keys a second for two minutes, or for
// ten seconds with `--quick`. Every tenth key is a backspace, and each person moves to another place after 50 keys. The
// program then waits until the host has merged its parts.
//
// - stored bytes for each received byte: the growth of `crdt_host_yjs_part_bytes_total` and
//   `crdt_host_yjs_merged_bytes_total`, over the bytes of the typed updates. For `yjs`: the updates that one `Y.Doc`
//   emits, as in a log that is never compacted
// - a newcomer's download: the body of `GET /yjs/NAME`. For `yjs`: `Y.encodeStateAsUpdate` of that `Y.Doc`, which both
//   rivals send
//
// The first row leaves out base64, the keys of the parts and the overhead of the store. It includes the purges of removed
// text, each of which rewrites the whole document.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import WebSocket from "ws";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { Host } from "../../crdt-web/tests/launcher.mjs";
import { report } from "./report.mjs";

const string = /** @type {const} */ ({ type: "string" });
const { values: options } = parseArgs({ options: { host: string, json: string, quick: { type: "boolean" } } });
if (!options.host) {
  console.error("usage: node yjs-bytes.mjs --host PROGRAM [--quick] [--json FILE]");
  process.exit(2);
}
const [LENGTH, PEOPLE, KEYS, KEY_MS] = [1_000_000, 3, options.quick ? 50 : 600, 200];
/** A host merges until a document has at most this many parts. */
const PARTS_AT_REST = 32;

const folder = mkdtempSync(join(tmpdir(), "crdt-yjs-bytes-"));
process.on("exit", () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
const host = new Host([options.host, "--data", folder, "--http", "127.0.0.1:0", "--yjs", "*"], { stderr: "inherit" });
await host.start();
const { address } = host;

/** @type {(path: string, request?: RequestInit) => Promise<Response>} */
async function ask(path, request) {
  const answer = await fetch(`http://${address}${path}`, request);
  assert.equal(answer.status, 200, path);
  return answer;
}

async function storedBytes() {
  const metrics = await (await ask("/metrics")).text();
  const counters = [...metrics.matchAll(/^crdt_host_yjs_(?:part|merged)_bytes_total\S* (\S+)/gm)];
  assert.equal(counters.length, 2, "the host has both counters");
  return counters.reduce((sum, [, bytes]) => sum + Number(bytes), 0);
}

/** @type {(claim: string, holds: () => boolean | Promise<boolean>) => Promise<void>} */
async function until(claim, holds) {
  const end = performance.now() + 60_000;
  while (!(await holds())) {
    assert.ok(performance.now() < end, `not true after a minute: ${claim}`);
    await sleep(500);
  }
}

/** The document of a Yjs server. It gets each update directly. */
const reference = new Y.Doc();
const isComplete = (/** @type {Y.Doc} */ doc) => doc.getText("body").toString() === reference.getText("body").toString();
const bytes = { received: 0, logged: 0 };

async function type(/** @type {number} */ person) {
  const doc = new Y.Doc();
  const provider = new WebsocketProvider(`ws://${address}/yjs`, "book", doc, { WebSocketPolyfill: /** @type {any} */ (WebSocket), disableBc: true });
  await until("the client has the document", () => provider.synced);
  doc.on("update", (update, origin) => {
    if (origin !== provider) {
      bytes.received += update.length;
      Y.applyUpdate(reference, update);
    }
  });
  const text = doc.getText("body");
  let caret = Y.createRelativePositionFromTypeIndex(text, 0);
  for (let key = 0; key < KEYS; key += 1) {
    if (key % 50 === 0) {
      caret = Y.createRelativePositionFromTypeIndex(text, ((person * KEYS + key) * 7919) % LENGTH);
    }
    const at = Number(Y.createAbsolutePositionFromRelativePosition(caret, doc)?.index);
    if (key % 10 === 9) {
      text.delete(at - 1, 1);
    } else {
      text.insert(at, "etaoin shrdlu"[key % 13]);
    }
    await sleep(KEY_MS);
  }
  return doc;
}

reference.getText("body").insert(0, "".padEnd(LENGTH, "Some words of a long book. "));
await ask("/yjs/book", { method: "POST", body: Buffer.from(Y.encodeStateAsUpdate(reference)), headers: { "content-type": "application/octet-stream" } });
reference.on("update", (update) => (bytes.logged += update.length));
const before = await storedBytes();
const docs = await Promise.all(Array.from({ length: PEOPLE }, (_, person) => type(person)));
await until("each client has all keys", () => docs.every(isComplete));
await until("the parts are merged", async () => Object.keys(await (await ask("/documents/book")).json()).length <= PARTS_AT_REST);
const stored = (await storedBytes()) - before;

const download = new Uint8Array(await (await ask("/yjs/book")).arrayBuffer());
const newcomer = new Y.Doc();
Y.applyUpdate(newcomer, download);
assert.ok(isComplete(newcomer), "the download has all keys");

const rows = [
  { row: "stored bytes for each received byte", unit: "B", aim: 1 / 4, figures: [stored / bytes.received, bytes.logged / bytes.received] },
  { row: "a newcomer's download", unit: "kB", aim: 1 / 1.05, figures: [download.length / 1000, Y.encodeStateAsUpdate(reference).length / 1000] },
];
report(["crdt-host", "yjs"], rows, options.json);
process.exit();
