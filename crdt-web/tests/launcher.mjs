// Starts hosts and other servers for the tests and benchmarks in JavaScript. It needs no package.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

/** The running programs. They end with this process. */
const children = new Set();
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));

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

/**
 * Returns a port that stays free through a restart. It is below the ports of outgoing sockets, and a listener on the
 * next port keeps other tests away.
 */
export async function reservePort() {
  const listen = (port) => {
    const server = createServer().unref().listen(port, "127.0.0.1");
    return once(server, "listening").then(() => server, () => null);
  };
  for (;;) {
    const port = 12_000 + 2 * Math.floor(Math.random() * 4000);
    const probe = (await listen(port + 1)) && (await listen(port));
    if (probe) {
      await once(probe.close(), "close");
      return port;
    }
  }
}

/** A program that prints a line when it listens. It can start again after a stop. */
export class Server {
  /** The error output of all starts, unless `stderr` sends it elsewhere. */
  log = "";
  /** The process of the last start. */
  child;
  /** Resolves with the exit code and the signal of that process. */
  ended;

  /**
   * @param {string[]} command
   * @param {{ env?: NodeJS.ProcessEnv, stderr?: "pipe" | "inherit" | "ignore", patienceMs?: number }} [settings]
   */
  constructor(command, { env, stderr = "pipe", patienceMs = 120_000 } = {}) {
    Object.assign(this, { command, env, stderr, patienceMs });
  }

  /** Starts the program, and returns its first line. */
  async start() {
    const [program, ...args] = this.command;
    const child = spawn(program, args, { env: this.env, stdio: ["ignore", "pipe", this.stderr] });
    children.add(child);
    this.child = child;
    this.ended = once(child, "exit").finally(() => children.delete(child));
    let output = "";
    child.stdout.on("data", (text) => (output += text));
    child.stderr?.on("data", (text) => (this.log += text));
    await this.waitFor(() => output.includes("\n"));
    return output.split("\n")[0];
  }

  /** Waits like `until`, but fails at once if the program has ended. */
  waitFor(check) {
    return until(() => {
      if (!children.has(this.child)) {
        throw new Error(`${this.command.join(" ")} has ended: ${this.log}`);
      }
      return check();
    }, this.patienceMs);
  }

  /** Sends the signal if the program runs. Returns its exit code and its signal. */
  async stop(signal = "SIGKILL") {
    this.child?.kill(signal);
    return this.ended;
  }
}

/** The program `crdt-host`. */
export class Host extends Server {
  /** The address for HTTP, after the start. */
  address;
  /** The address for other hosts, after the start. */
  links;

  /** Starts the host. With a `probe` such as `/ready`, it also waits until that path has the status 200. */
  async start(probe) {
    const line = await super.start();
    [, this.address, this.links] = /http:\/\/(\S+) and links on (\S+)/.exec(line);
    if (probe) {
      await this.waitFor(() => this.#answers(probe));
    }
    return line;
  }

  async #answers(path) {
    try {
      // A kept connection could belong to a killed host.
      const answer = await fetch(`http://${this.address}${path}`, { headers: { connection: "close" } });
      await answer.arrayBuffer();
      return answer.status === 200;
    } catch {
      return false;
    }
  }
}
