// Three hosts on loopback, and the resources that they use. It reads /proc, so it needs Linux.

import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, readdirSync, rmSync, statSync } from "node:fs";
import { Agent, request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as launcher from "../../../crdt-web/tests/launcher.mjs";

const NAMES = ["tokyo", "oslo", "lima"];
const TICK_MICROS = 1e6 / Number(execFileSync("getconf", ["CLK_TCK"]));
const agent = new Agent({ keepAlive: true });

export class Host {
  isUp = false;
  #server;
  /** The totals of earlier starts. */
  #before = { cpu: 0, written: 0 };

  /**
   * @param {string[]} command
   * @param {number} port
   * @param {string} data
   */
  constructor(command, port, data) {
    const place = ["--data", data, "--http", `127.0.0.1:${port}`, "--listen", `127.0.0.1:${port}`];
    const env = { RUST_LOG: "error", ...process.env };
    this.#server = new launcher.Host([...command, ...place], { env, stderr: "inherit" });
    this.port = port;
    this.data = data;
  }

  async start() {
    await this.#server.start("/ready");
    this.isUp = true;
  }

  /** @param {NodeJS.Signals} signal */
  async stop(signal) {
    this.#before = this.totals();
    this.isUp = false;
    await this.#server.stop(signal);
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
    if (!this.#server.child || this.#server.child.killed) {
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
    return readFileSync(`/proc/${this.#server.child.pid}/${file}`, "utf8");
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
  process.on("SIGINT", () => process.exit(130));
  process.on("exit", () => rmSync(folder, { recursive: true, maxRetries: 5 }));
  await Promise.all(hosts.map((host) => host.start()));
  return hosts;
}
