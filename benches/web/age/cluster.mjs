// Three hosts on loopback, and the resources that they use. It reads /proc, so it needs Linux.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, readdirSync, rmSync, statSync } from "node:fs";
import { Agent, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const NAMES = ["tokyo", "oslo", "lima"];
const TICK_MICROS = 1e6 / Number(execFileSync("getconf", ["CLK_TCK"]));
const agent = new Agent({ keepAlive: true });

export class Host {
  isUp = false;
  /** @type {import("node:child_process").ChildProcess | undefined} */
  #child;
  /** The totals of earlier starts. */
  #before = { cpu: 0, written: 0 };

  /**
   * @param {string[]} command
   * @param {number} port
   * @param {string} data
   */
  constructor(command, port, data) {
    this.command = [...command, "--data", data, "--http", `127.0.0.1:${port}`, "--listen", `127.0.0.1:${port}`];
    this.port = port;
    this.data = data;
  }

  async start() {
    const env = { RUST_LOG: "error", ...process.env };
    this.#child = spawn(this.command[0], this.command.slice(1), { env, stdio: ["ignore", "ignore", "inherit"] });
    for (let attempts = 0; (await this.send("GET", "/ready")).status !== 200; attempts++) {
      if (this.#child.exitCode !== null || attempts > 1200) {
        throw new Error(`the host on port ${this.port} does not become ready`);
      }
      await sleep(100);
    }
    this.isUp = true;
  }

  /** @param {NodeJS.Signals} signal */
  async stop(signal) {
    const child = this.#child;
    [this.#before, this.#child, this.isUp] = [this.totals(), undefined, false];
    if (child?.kill(signal)) {
      await once(child, "exit");
    }
  }

  kill() {
    this.#child?.kill("SIGKILL");
  }

  /**
   * A lost connection has the status 0.
   * @param {string} method
   * @param {string} path
   * @param {unknown} [value]
   * @param {Record<string, string>} [more]
   * @returns {Promise<{ status: number, body: string }>}
   */
  send(method, path, value, more) {
    return new Promise((resolve) => {
      const headers = { "content-type": "application/json", ...more };
      const fail = (/** @type {Error} */ error) => resolve({ status: 0, body: error.message });
      const sent = request({ agent, host: "127.0.0.1", port: this.port, method, path, headers }, (answer) => {
        let body = "";
        answer.on("data", (part) => (body += part)).on("error", fail);
        answer.on("end", () => resolve({ status: answer.statusCode ?? 0, body }));
      });
      sent.on("error", fail).end(JSON.stringify(value));
    });
  }

  /** Returns the processor time in microseconds and the bytes written to the disk, of all starts. */
  totals() {
    if (!this.#child) {
      return this.#before;
    }
    const fields = this.#proc("stat").split(" ");
    return {
      cpu: this.#before.cpu + (Number(fields[13]) + Number(fields[14])) * TICK_MICROS,
      written: this.#before.written + Number(/^write_bytes: (\d+)/m.exec(this.#proc("io"))?.[1]),
    };
  }

  residentBytes() {
    return 1024 * Number(/VmRSS:\s*(\d+)/.exec(this.#proc("status"))?.[1]);
  }

  fileBytes() {
    const sizes = readdirSync(this.data).map((file) => statSync(join(this.data, file), { throwIfNoEntry: false })?.size ?? 0);
    return sizes.reduce((sum, size) => sum + size);
  }

  /** @param {string} file */
  #proc(file) {
    return readFileSync(`/proc/${this.#child?.pid}/${file}`, "utf8");
  }
}

/**
 * Starts the hosts on three consecutive ports. They and their files end with this process.
 * @type {(program: string, firstPort: number, options: string[]) => Promise<Host[]>}
 */
export async function startCluster(program, firstPort, options) {
  const folder = mkdtempSync(join(tmpdir(), "crdt-age-"));
  const certs = join(folder, "certs");
  execFileSync(program, ["certs", "--dir", certs, ...NAMES], { stdio: "ignore" });
  const hosts = NAMES.map((name, at) => {
    const peers = [1, 2].flatMap((step) => ["--peer", `127.0.0.1:${firstPort + ((at + step) % 3)}`]);
    return new Host([program, "--name", name, "--certs", certs, ...peers, ...options], firstPort + at, join(folder, name));
  });
  process.on("SIGINT", () => process.exit(130)).on("exit", () => {
    hosts.forEach((host) => host.kill());
    rmSync(folder, { recursive: true, maxRetries: 5 });
  });
  await Promise.all(hosts.map((host) => host.start()));
  return hosts;
}
