// Pages at a host that does not hold their documents.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "crdt-web";
import WebSocket from "ws";
import { startHost, until } from "../host.mjs";

test("a page finds the holder of each document, and follows a move", async (t) => {
  const certs = mkdtempSync(join(tmpdir(), "crdt-web-"));
  t.after(() => rmSync(certs, { recursive: true }));
  const [names, file, hosts] = [["oslo", "lima", "pune"], join(certs, "placement"), []];
  execFileSync(process.env.CRDT_HOST, ["certs", "--dir", certs, ...names], { stdio: "pipe" });
  const write = (rules) => {
    const urls = names.map((name, index) => `host ${name} ${hosts[index]?.http ?? "https://example.org"}\n`);
    writeFileSync(file, urls.join("") + rules);
  };
  const place = (rules) => {
    write(rules);
    hosts.forEach((host) => host.signal("SIGHUP"));
  };
  write("* = oslo lima");
  for (const name of names) {
    const peers = hosts.flatMap(({ address }) => ["--peer", address]);
    hosts.push(await startHost(t, { args: ["--certs", certs, "--name", name, "--placement", file, "--guests", "checked", ...peers] }));
  }
  const [oslo, lima, pune] = hosts;
  const get = (host, name) => fetch(`${host.http}/documents/${name}`, { redirect: "manual" });
  place("eu/ = oslo\nam/ = lima");
  await until(async () => (await get(lima, "eu/1")).status === 307 && (await get(oslo, "am/1")).status === 307);

  const documents = ["eu/1", "am/1", "eu/a%20b"];
  const pages = await Promise.all(documents.map((name) => open(lima.url(name), { WebSocket })));
  t.after(() => Promise.all(pages.map((page) => page.close())));
  const edit = (value) => Promise.all(pages.map((page) => (page.set("/n", value), page.saved({ on: "server" }))));
  const values = (...holders) => Promise.all(documents.map(async (name, index) => (await (await get(holders[index], name)).json()).n));
  await edit(1);
  assert.deepEqual(await values(oslo, lima, oslo), [1, 1, 1]);

  // A new holder checks changes only after it has the data of all members.
  await pune.stop();
  place("eu/ = lima\nam/ = oslo");
  await until(async () => (await (await fetch(`${oslo.http}/documents`)).json()).join() === "am/1");
  const saved = edit(2);
  await until(() => pages.every((page) => page.status.waiting?.includes("waits for the data")));
  assert.deepEqual(await values(lima, oslo, lima), [1, 1, 1]);
  await pune.start();
  await saved;
  assert.deepEqual(await values(lima, oslo, lima), [2, 2, 2]);
});
