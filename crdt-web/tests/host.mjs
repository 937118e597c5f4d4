// Starts the program `$CRDT_HOST` for a test.

import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { Host, reservePort } from "./launcher.mjs";

export { reservePort, until } from "./launcher.mjs";

const PAGE = `<!doctype html><meta charset="utf-8"><link rel="icon" href="data:,"><textarea></textarea><input>
<script type="module">
  import * as crdt from "./crdt-web/index.js";
  Object.assign(window, { crdt, url: (name) => "ws://" + location.host + "/replicas/" + name });
</script>`;

/**
 * Starts a host that ends with the test `t`. Pass `{ after }` from `node:test` for one that serves a whole file.
 * `users` is like `{ ann: "*=write" }`. The host serves the folder `site`: a page with the globals `crdt` and `url(name)`.
 */
export async function startHost(t, { users, args = [], program = process.env.CRDT_HOST } = {}) {
  const [folder, port] = [mkdtempSync(join(tmpdir(), "crdt-web-")), await reservePort()];
  const [site, data, tokenFile] = ["site", "data", "tokens.txt"].map((name) => join(folder, name));
  const address = `127.0.0.1:${port}`;
  mkdirSync(site);
  cpSync(dirname(fileURLToPath(import.meta.resolve("crdt-web"))), join(site, "crdt-web"), { recursive: true });
  writeFileSync(join(site, "index.html"), PAGE);
  const token = (name, right) => {
    const output = execFileSync(program, ["token", "--tokens", tokenFile, name, right], { stdio: "pipe" });
    return output.toString().trim().split(/\s+/).pop();
  };
  const options = ["--data", data, "--http", address, "--listen", address, "--pages", site];
  const server = new Host([program, ...options, ...(users ? ["--tokens", tokenFile] : []), ...args]);
  const host = {
    port,
    address,
    site,
    data,
    tokenFile,
    tokens: Object.fromEntries(Object.entries(users ?? {}).map(([name, right]) => [name, token(name, right)])),
    http: `http://${address}`,
    get log() {
      return server.log;
    },
    url: (name) => `ws://${address}/replicas/${name}`,
    start: (probe = "ready") => server.start(`/${probe}`),
    signal: (name) => server.child.kill(name),
    stop: (signal = "SIGTERM") => server.stop(signal),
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
