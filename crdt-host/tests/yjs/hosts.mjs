// Starts the program `$CRDT_HOST` for a test. Everything ends with the test `t`.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHmac, randomBytes } from "node:crypto";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { load } from "./edits.mjs";

// `run.sh` runs a copy of this folder, so a relative path would not find the launcher.
const { Host, reservePort } = await import(`${process.env.REPOSITORY}/crdt-web/tests/launcher.mjs`);
export { reservePort };

export const NAME = "pages/7";
/** Only a failing test waits this long. */
export const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 180_000);

/** Repeats `check` until it throws no error. */
export async function eventually(check) {
  const end = performance.now() + PATIENCE_MS;
  for (let pause = 20; ; pause = Math.min(pause * 1.3, 500)) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > end) {
        throw error;
      }
    }
    await sleep(pause);
  }
}

export const until = (holds) => eventually(async () => assert.ok(await holds(), `this did not become true: ${holds}`));
export const becomes = (read, expected) => eventually(async () => assert.deepEqual(await read(), expected));
export const command = (...args) => execFileSync(process.env.CRDT_HOST, args, { stdio: "pipe", encoding: "utf8" }).trim();

/** `run.sh` removes these folders. */
export const newFolder = () => mkdtempSync(join(tmpdir(), "yjs-"));

export function fileWith(content) {
  const file = join(newFolder(), "file");
  writeFileSync(file, content);
  return file;
}

/** Starts a host whose names below `pages/` are Yjs documents. Each further key is an option of the program. */
export async function startHost(t, { program = process.env.CRDT_HOST, ...options } = {}, { port, probe = "/ready" } = {}) {
  const address = `127.0.0.1:${port ?? (await reservePort())}`;
  const all = { data: newFolder(), http: address, listen: address, yjs: "pages/", "commit-interval": 0.1, "max-rate": 100_000, ...options };
  const args = Object.entries(all).flatMap(([key, values]) => [values].flat().flatMap((value) => (value === true ? [`--${key}`] : [`--${key}`, `${value}`])));
  // Without this signal, a file at its size limit acts like a full disk.
  const server = new Host(["sh", "-c", 'trap "" XFSZ; exec "$@"', "sh", program, ...args], { patienceMs: PATIENCE_MS });
  const host = {
    address,
    data: all.data,
    start: (path = probe) => server.start(path),
    stop: (signal) => server.stop(signal),
    fillDisk: () => execFileSync("prlimit", [`--pid=${server.child.pid}`, "--fsize=0"]),
    freeze: () => server.child.kill("SIGSTOP"),
    thaw: () => server.child.kill("SIGCONT"),
    reload: () => server.child.kill("SIGHUP"),
    async ask(method, path, { body, key, token = host.token, more } = {}) {
      const type = body instanceof Uint8Array ? "application/octet-stream" : "application/json";
      // A kept connection could belong to a killed host.
      const headers = { connection: "close", "content-type": type, ...(key && { "idempotency-key": key }), ...(token && { authorization: `Bearer ${token}` }) };
      const answer = await fetch(`http://${address}${path}`, { method, body, headers: { ...headers, ...more }, redirect: "manual" });
      return { status: answer.status, headers: answer.headers, body: Buffer.from(await answer.arrayBuffer()) };
    },
    /** Returns the body of an answer that must succeed. */
    async must(...request) {
      const { status, body } = await host.ask(...request);
      assert.ok(status < 300, `${request[0]} ${request[1]} gave ${status}: ${body}`);
      return body;
    },
    status: async (...request) => (await host.ask(...request)).status,
    post: (body, name = NAME) => host.must("POST", `/yjs/${name}`, { body }),
    download: async (name = NAME) => new Uint8Array(await host.must("GET", `/yjs/${name}`)),
    text: async (name) => load([await host.download(name)]).getText("text").toString(),
    object: async (name = NAME) => JSON.parse(await host.must("GET", `/documents/${name}`)),
    parts: async (name) => Object.values(await host.object(name)).map((part) => new Uint8Array(Buffer.from(part, "base64"))),
    metric: async (name) => Number(`${await host.must("GET", "/metrics")}`.match(`\ncrdt_host_yjs_${name}\\b\\S* (\\S+)`)[1]),
    cut: () => host.must("POST", "/admin/cut"),
    heal: () => host.must("POST", "/admin/heal"),
  };
  t.after(async () => {
    await host.stop();
    assert.doesNotMatch(server.log, /panicked/);
  });
  await host.start();
  return host;
}

const SECRET = randomBytes(32).toString("hex");

export function sign(sub, rights = "pages/=write", { seconds = 3600, secret = SECRET } = {}) {
  const claims = { iss: "login", aud: "editor", sub, rights, exp: Math.floor(Date.now() / 1000) + seconds };
  const signed = [{ alg: "HS256" }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`;
}

/** Starts a host for signed tokens. Requests and clients without a token of their own have all rights. */
export async function startSigned(t, options) {
  const host = await startHost(t, { "jwt-secret-file": fileWith(SECRET), "jwt-issuer": "login", "jwt-audience": "editor", ...options });
  return Object.assign(host, { token: sign("backend", "*=write admin role:editor") });
}

/** Starts linked hosts. `optionsOf` gets the name of one host and the addresses of all. */
export async function startCluster(t, names, optionsOf = () => ({})) {
  const certs = newFolder();
  command("certs", "--dir", certs, ...names);
  const ports = await Promise.all(names.map(reservePort));
  const addresses = ports.map((port) => `127.0.0.1:${port}`);
  const start = (name, at) => startHost(t, { certs, name, peer: addresses.toSpliced(at, 1), ...optionsOf(name, addresses) }, { port: ports[at] });
  return Promise.all(names.map(start));
}
