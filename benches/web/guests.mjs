// A key press at a host that checks pages, beside one at an open host. `benches/web/README.md` has the command.
//
// This script starts two linked hosts in each mode. One page types the first 100,000 edits of a trace, and another page
// of the same host reads. The first 1,000 edits come 20 ms apart, in turns of 100 for each mode, and give the times.
// The state is that of a new page at the second host, 30 seconds after the last key.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { open, text } from "crdt-web";
import WebSocket from "ws";
import { Host, reservePort } from "../../crdt-web/tests/launcher.mjs";

const { values: options } = parseArgs({ options: { host: { type: "string" }, trace: { type: "string" } } });
if (!options.host || !options.trace) {
  console.error("usage: node guests.mjs --host PROGRAM --trace FILE");
  process.exit(2);
}
const program = options.host;
/** @type {{ txns: { patches: [number, number, string][] }[] }} */
const trace = JSON.parse(readFileSync(options.trace, "utf8"));
const keys = trace.txns.flatMap(({ patches }) => patches).slice(0, 100_000);
const [ROUNDS, TIMED, PAUSE] = [10, 100, 20];
const TICK = 1e6 / Number(execFileSync("getconf", ["CLK_TCK"]));

/** Starts two linked hosts. One page types at the first one, and another one reads there. */
async function start(/** @type {string} */ mode) {
  const folder = mkdtempSync(join(tmpdir(), "crdt-guests-"));
  const addresses = [`127.0.0.1:${await reservePort()}`, `127.0.0.1:${await reservePort()}`];
  execFileSync(program, ["certs", "--dir", join(folder, "certs"), "a", "b"], { stdio: "ignore" });
  const hosts = ["a", "b"].map((name, at) => {
    const place = ["--data", join(folder, name), "--certs", join(folder, "certs"), "--name", name];
    const links = ["--http", addresses[at], "--listen", addresses[at], "--peer", addresses[1 - at]];
    return new Host([program, ...place, ...links, "--guests", mode, "--stop-notice", "0"], { stderr: "ignore" });
  });
  await Promise.all(hosts.map((host) => host.start()));
  const page = (at = 0) => open(`ws://${addresses[at]}/replicas/note`, { WebSocket, initial: { body: text() } });
  const writer = await page();
  await writer.saved({ on: "server" });
  return {
    writer,
    reader: await page(),
    page,
    latencies: /** @type {number[]} */ ([]),
    /** The processor time of the first host in microseconds. */
    used() {
      const fields = readFileSync(`/proc/${hosts[0].child.pid}/stat`, "utf8").split(" ");
      return (Number(fields[13]) + Number(fields[14])) * TICK;
    },
    async stop() {
      await Promise.all(hosts.map((host) => host.stop("SIGTERM")));
      rmSync(folder, { recursive: true });
    },
  };
}

const sides = [await start("open"), await start("checked")];
const before = sides.map((side) => side.used());
for (let round = 0; round < ROUNDS; round += 1) {
  for (const { writer, reader, latencies } of sides) {
    for (const key of keys.slice(round * TIMED, (round + 1) * TIMED)) {
      let end = () => {};
      const seen = new Promise((resolve) => (end = reader.observe("/body", resolve)));
      const begun = performance.now();
      writer.splice("/body", ...key);
      await seen;
      latencies.push(performance.now() - begun);
      end();
      await sleep(PAUSE);
    }
  }
}
const used = sides.map((side, at) => (side.used() - before[at]) / (ROUNDS * TIMED));

const states = [];
for (const { writer, reader, page, stop } of sides) {
  for (const [index, key] of keys.slice(ROUNDS * TIMED).entries()) {
    writer.splice("/body", ...key);
    await (index % 1000 === 0 && writer.saved({ on: "server" }));
  }
  await writer.saved({ on: "server" });
  // Two agreements cover the last key.
  await sleep(30_000);
  const last = await page(1);
  assert.equal(last.get("/body"), writer.get("/body"));
  states.push(last.save().length);
  await Promise.all([writer, reader, last].map((document) => document.close()));
  await stop();
}

const quantile = (/** @type {number} */ share) => sides.map(({ latencies }) => latencies.sort((a, b) => a - b)[share * latencies.length]);
const rows = {
  "a key is on another page, median, ms": quantile(0.5),
  "the same, 99th percentile, ms": quantile(0.99),
  "processor time of the host for a key, µs": used,
  [`the state after ${keys.length} keys, bytes`]: states,
};
console.log("| | open | checked | checked/open |\n|:---|---:|---:|---:|");
for (const [row, [open, checked]] of Object.entries(rows)) {
  console.log(`| ${row} | ${[open, checked, checked / open].map((number) => Number(number.toPrecision(3))).join(" | ")} |`);
}
