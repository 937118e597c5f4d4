// A node and a host of release 0.1.6 are rejected with the upgrade step, and leave no member entry.
//
//   node rejected.mjs OLD_PROGRAMS CURRENT_PROGRAMS
//
// Each folder has `gossip-node` and `crdt-host`.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Server, reservePort } from "../crdt-web/tests/launcher.mjs";

const STEP = "upgrade each node and page to 0.1.9 first";
const [oldPrograms, currentPrograms] = process.argv.slice(2);

/** @type {Record<string, (dir: string, name: string) => string[]>} */
const CERTIFICATE_OPTIONS = {
  "gossip-node": (dir, name) => ["--ca", join(dir, "ca.pem"), "--cert", join(dir, `${name}.pem`), "--key", join(dir, `${name}.key`)],
  "crdt-host": (dir) => ["--certs", dir],
};

/** A program with a store. It is killed at the end of the test. */
class Member extends Server {
  /**
   * @param {import("node:test").TestContext} t
   * @param {{ folder: string, program: string, dir: string, name: string, port: number }} settings
   */
  constructor(t, { folder, program, dir, name, port }) {
    const address = `127.0.0.1:${port}`;
    const options = ["--name", name, "--data", join(dir, name), "--listen", address, "--http", address];
    super([join(folder, program), ...options, ...CERTIFICATE_OPTIONS[program](dir, name)]);
    this.address = address;
    t.after(() => this.stop());
  }

  /** Returns the status, which is empty until the program serves it. */
  async status() {
    const response = await fetch(`http://${this.address}/status`, { headers: { connection: "close" } }).catch(() => undefined);
    return response?.json() ?? {};
  }

  /** Waits until the log or the status names the upgrade step. */
  showsStep() {
    return this.waitFor(async () => (this.log + JSON.stringify(await this.status())).includes(STEP));
  }

  async assertHasNoMembers() {
    await this.waitFor(async () => (await this.status()).members);
    const { members, blockers } = await this.status();
    assert.deepEqual({ members, blockers }, { members: [], blockers: [] });
  }
}

for (const program of Object.keys(CERTIFICATE_OPTIONS)) {
  for (const dialler of ["old", "current"]) {
    test(`an old ${program} is rejected if the ${dialler} one dials`, async (t) => {
      const dir = mkdtempSync(join(tmpdir(), "crdt-rejected-"));
      execFileSync(join(oldPrograms, program), ["certs", "--dir", dir, "old", "current"]);
      const old = new Member(t, { folder: oldPrograms, program, dir, name: "old", port: await reservePort() });
      const current = new Member(t, { folder: currentPrograms, program, dir, name: "current", port: await reservePort() });
      t.after(() => rmSync(dir, { recursive: true }));
      const withoutPeer = [...current.command];
      const [first, second] = dialler === "old" ? [current, old] : [old, current];
      second.command.push("--peer", first.address);
      await first.start();
      await second.start();

      await current.showsStep();
      await old.showsStep();
      await current.assertHasNoMembers();

      await old.stop();
      await current.stop("SIGTERM");
      current.command = withoutPeer;
      await current.start();
      await current.assertHasNoMembers();
    });
  }
}
