// Starts the program `$CRDT_HOST` for a test.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const PAGE = `<!doctype html><meta charset="utf-8"><link rel="icon" href="data:,"><textarea></textarea><input>
<script type="module">
  import * as crdt from "./crdt-web/index.js";
  Object.assign(window, { crdt, url: (name) => "ws://" + location.host + "/replicas/" + name });
</script>`;

/** Waits until `check` returns a true value, and returns it. */
export async function until(check, milliseconds = 30_000) {
  for (const end = Date.now() + milliseconds; Date.now() < end; await sleep(20)) {
    const result = await check();
    if (result) {
      return result;
    }
  }
  throw new Error(`this did not become true: ${check}`);
}

export async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await new Promise((done) => server.close(done));
  return port;
}

/**
 * Starts a host that ends with the test `t`. Pass `{ after }` from `node:test` for one that serves a whole file.
 * `users` is like `{ ann: "*=write" }`. The host serves the folder `site`: a page with the globals `crdt` and `url(name)`.
 */
export async function startHost(t, { users, args = [], program = process.env.CRDT_HOST } = {}) {
  const [folder, port] = [mkdtempSync(join(tmpdir(), "crdt-web-")), await freePort()];
  const [site, data, tokenFile] = ["site", "data", "tokens.txt"].map((name) => join(folder, name));
  const address = `127.0.0.1:${port}`;
  mkdirSync(site);
  cpSync(dirname(fileURLToPath(import.meta.resolve("crdt-web"))), join(site, "crdt-web"), { recursive: true });
  writeFileSync(join(site, "index.html"), PAGE);
  const token = (name, right) => {
    const output = execFileSync(program, ["token", "--tokens", tokenFile, name, right], { stdio: "pipe" });
    return output.toString().trim().split(/\s+/).pop();
  };
  let child;
  const host = {
    port,
    address,
    site,
    data,
    tokenFile,
    tokens: Object.fromEntries(Object.entries(users ?? {}).map(([name, right]) => [name, token(name, right)])),
    http: `http://${address}`,
    log: "",
    url: (name) => `ws://${address}/replicas/${name}`,
    async start(probe = "ready") {
      const options = ["--data", data, "--http", address, "--listen", address, "--pages", site];
      child = spawn(program, [...options, ...(users ? ["--tokens", tokenFile] : []), ...args], {
        stdio: ["ignore", "ignore", "pipe"],
      });
      child.stderr.on("data", (text) => (host.log += text));
      await until(() => {
        if (child.exitCode !== null) {
          throw new Error(`the host has ended: ${host.log}`);
        }
        return fetch(`${host.http}/${probe}`).then(({ ok }) => ok, () => false);
      });
    },
    signal: (name) => child.kill(name),
    async stop(signal = "SIGTERM") {
      if (child.exitCode === null && child.signalCode === null) {
        child.kill(signal);
        await once(child, "exit");
      }
    },
    /** Sends a request for a document. */
    ask: (method, name, body, token) =>
      fetch(`${host.http}/documents/${name}`, {
        method,
        body: JSON.stringify(body),
        headers: { "content-type": "application/json", ...(token && { authorization: `Bearer ${token}` }) },
      }),
    /** Returns the value of a document, or `undefined`. */
    async read(name, token) {
      const answer = await host.ask("GET", name, undefined, token);
      return answer.ok ? answer.json() : undefined;
    },
  };
  t.after(async () => {
    await host.stop("SIGKILL");
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  });
  await host.start();
  return host;
}
