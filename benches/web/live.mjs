// The bytes of one live write with its sync messages, beside automerge.
//
// A writer sets a new key, with 43 bytes of key and value. The row has all messages on one link, in both directions,
// without the framing of the transport. It is the mean of eight writes after a first one.
//
// Our page writes to a host every three seconds, so each write has its own reports, and periodic messages count too.
// Two documents of `automerge` exchange sync messages until both have none. The program needs Node.js 22.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import * as Automerge from "@automerge/automerge";
import { open } from "crdt-web";
import { Host } from "../../crdt-web/tests/launcher.mjs";
import { report } from "./report.mjs";

const string = /** @type {const} */ ({ type: "string" });
const { values: options } = parseArgs({ options: { host: string, json: string, quick: { type: "boolean" } } });
if (!options.host) {
  console.error("usage: node live.mjs --host PROGRAM [--quick] [--json FILE]");
  process.exit(2);
}
const WRITES = options.quick ? 2 : 8;
/** The milliseconds after a write. They include the commit of the host, so no two writes share a report. */
const PAUSE = 3_000;
/** A key and a value of 43 bytes in all. The first write introduces the writer, and does not count. */
const pairs = Array.from({ length: WRITES + 1 }, (_, at) => [`key-${String(at).padStart(7, "0")}`, crypto.randomUUID().replaceAll("-", "")]);

/** @param {string} address */
async function ours(address) {
  let bytes = 0;
  /** @param {any} data */
  const count = (data) => (bytes += data.byteLength ?? Buffer.byteLength(data));
  class Counted extends WebSocket {
    /** @param {string} url */
    constructor(url) {
      super(url);
      this.addEventListener("message", ({ data }) => count(data));
    }

    /** @param {any} data */
    send(data) {
      count(data);
      super.send(data);
    }
  }
  const doc = await open(`ws://${address}/replicas/live`, { WebSocket: Counted, signal: AbortSignal.timeout(30_000) });
  for (const [at, [key, value]] of pairs.entries()) {
    doc.set(`/${key}`, value);
    await sleep(PAUSE);
    bytes = at === 0 ? 0 : bytes;
  }
  const total = bytes;
  assert.deepEqual(await (await fetch(`http://${address}/documents/live`)).json(), Object.fromEntries(pairs));
  await doc.close();
  return total / WRITES;
}

function automerge() {
  /** @type {Automerge.Doc<Record<string, unknown>>[]} */
  const docs = [Automerge.init(), Automerge.init()];
  const states = docs.map(() => Automerge.initSyncState());
  /** @param {number} from */
  const send = (from) => {
    const [state, message] = Automerge.generateSyncMessage(docs[from], states[from]);
    states[from] = state;
    if (message) {
      [docs[1 - from], states[1 - from]] = Automerge.receiveSyncMessage(docs[1 - from], states[1 - from], message);
    }
    return message?.length ?? 0;
  };
  let bytes = 0;
  for (const [at, [key, value]] of pairs.entries()) {
    docs[0] = Automerge.change(docs[0], (doc) => (doc[key] = new Automerge.ImmutableString(value)));
    for (let sent; (sent = send(0) + send(1)) > 0; ) {
      bytes += at === 0 ? 0 : sent;
    }
    assert.equal(String(docs[1][key]), value);
  }
  return bytes / WRITES;
}

const folder = mkdtempSync(join(tmpdir(), "crdt-live-"));
const host = new Host([options.host, "--data", folder, "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0"]);
try {
  await host.start();
  const figures = [await ours(host.address), automerge()];
  report(["crdt-web", "automerge"], [{ row: "one live write with its sync messages", unit: "B", aim: null, figures }], options.json);
} finally {
  await host.stop("SIGTERM");
  rmSync(folder, { recursive: true });
}
