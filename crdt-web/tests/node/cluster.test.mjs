// Presence between the hosts of a cluster.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "crdt-web";
import WebSocket from "ws";
import { startHost, until } from "../host.mjs";

test("presence reaches other hosts, also around a cut link, and ends with its page, its host or its last link", async (t) => {
  const certs = mkdtempSync(join(tmpdir(), "crdt-web-"));
  t.after(() => rmSync(certs, { recursive: true }));
  const names = ["oslo", "lima", "pune"];
  execFileSync(process.env.CRDT_HOST, ["certs", "--dir", certs, ...names], { stdio: "pipe" });
  const hosts = [];
  for (const name of names) {
    const peers = hosts.flatMap(({ address }) => ["--peer", address]);
    hosts.push(await startHost(t, { args: ["--certs", certs, "--name", name, ...peers] }));
  }
  assert.ok((await fetch(`${hosts[0].http}/admin/cut/pune`, { method: "POST" })).ok);
  const pages = await Promise.all(hosts.map((host) => open(host.url("room"), { WebSocket })));
  t.after(() => Promise.all(pages.map((page) => page.close())));
  const seen = (page) => page.presence.others.map(({ value }) => value).sort().join();

  pages.forEach((page, index) => page.presence.set(names[index]));
  await until(() => pages.map(seen).join(" ") === "lima,pune oslo,pune lima,oslo");
  assert.deepEqual(await (await fetch(`${hosts[1].http}/documents`)).json(), []);

  assert.ok((await fetch(`${hosts[0].http}/admin/cut/lima`, { method: "POST" })).ok);
  await until(() => pages.map(seen).join(" ") === " pune lima");
  assert.ok((await fetch(`${hosts[0].http}/admin/heal`, { method: "POST" })).ok);
  assert.ok((await fetch(`${hosts[0].http}/admin/cut/pune`, { method: "POST" })).ok);
  await until(() => pages.map(seen).join(" ") === "lima,pune oslo,pune lima,oslo");

  await pages[1].close();
  await until(() => seen(pages[0]) === "pune" && seen(pages[2]) === "oslo");
  await hosts[2].stop("SIGKILL");
  await until(() => seen(pages[0]) === "");
});
