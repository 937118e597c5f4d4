// Wrote the files in this folder, with `crdt-host` of release 0.1.4 (commit ca875d75):
//
//   node make.mjs CRDT_HOST
//
// Never replace the files with those of a later commit. Each store has the name of its host.
//
//   oslo.redb.gz       a delivery of 10 pens, of which it has taken its share and sold 2; a lasting key whose ordinary claim is gone
//   lima.redb.gz       its peer, which has missed the delivery
//   export.jsonl       an export with all kinds, a deadline and a Yjs document
//   donor.redb.gz      another cluster, with a document of 400 records from one write
//   fragment.redb.gz   its peer, whose transfer of that document was cut

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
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

execFileSync(program, ["certs", "--dir", "certs", "oslo", "lima", "donor", "fragment"], { cwd });
const oslo = await start("oslo", "--yjs", "shop/pages/", "--keep-keys", "1");
const lima = await start("lima", "--peer", oslo.links);
await sleep(5000);
await oslo.ask("PUT", "/documents/shelf?copies=1", { pens: 0 }, { "crdt-kinds": '{"/pens": "stock"}' });

const event = { days: [{ seats: 3 }, { seats: 4 }], note: "wörld 🌱", pos: [52.5, 13.4], views: 7 };
const kinds = { "/days/0/seats": "stock", "/note": "text", "/pos": "whole", "/views": "counter" };
await oslo.ask("PUT", "/documents/shop/event?expires=2000000000", event, { "crdt-kinds": JSON.stringify(kinds) });
await oslo.ask("POST", "/yjs/shop/pages/a", Buffer.from("AQEBAAQBAXQCaGkA", "base64"));
save("export.jsonl", execFileSync(program, ["export", "--url", oslo.url, "--prefix", "shop/"]));

// Further keys displace both claims. The second run of the ordinary key shows that.
const runOrdinary = () => oslo.ask("POST", "/documents/account", add("/runs", 1), { "idempotency-key": "ordinary" });
await oslo.ask("POST", "/documents/account", add("/points", 50), lasting("bonus"));
await runOrdinary();
await sleep(2000);
for (let key = 0; (await runOrdinary()).repeated; key += 1) {
  await oslo.ask("PUT", "/documents/account?at=/open", true, { "idempotency-key": key });
}

await lima.stop();
await oslo.ask("POST", "/documents/shelf", add("/pens", 10), lasting("delivery"));
await oslo.ask("POST", "/documents/shelf", add("/pens", -2), lasting("order-1"));
await oslo.stop();

const donor = await start("donor", "--only-peers");
const records = Array.from({ length: 400 }, (_, number) => [`r${number}`, String(number).padStart(1000, ".")]);
await donor.ask("PUT", "/documents/records", Object.fromEntries(records));

// The relay passes about half of the document.
const ports = { donor: Number(donor.links.split(":")[1]), fragment: 0 };
let left = 220_000;
const relay = createSocket("udp4", (packet, { port }) => {
  if (port === ports.donor) {
    left -= packet.length;
  } else {
    ports.fragment = port;
  }
  if (left > 0) {
    relay.send(packet, port === ports.donor ? ports.fragment : ports.donor, "127.0.0.1");
  }
});
await once(relay.bind(0, "127.0.0.1"), "listening");
const fragment = await start("fragment", "--only-peers", "--peer", `127.0.0.1:${relay.address().port}`);
await sleep(5000);
const { partial, value } = await fragment.ask("GET", "/documents/records?kinds=true");
assert.ok(partial);
console.log(`The fragment has ${Object.keys(value).length} records.`);
await Promise.all([fragment.stop(), donor.stop()]);
relay.close();
rmSync(cwd, { recursive: true });
