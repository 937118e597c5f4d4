// Many people edit one document on three hosts, go offline and return. One host is killed and starts again.
//
//   bash crdt-web/tests/crowd.sh [PAGES] [SECONDS] [PAUSE]
//
// PAUSE is the mean time between two edits of a page, in milliseconds.
//
// Each page writes in its own ink: two characters that no other page uses. So the expected text of a page is known
// without any rule for merges. It must be in the document exactly as it was typed, whatever stands between its characters.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { setMaxListeners } from "node:events";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import WebSocket from "ws";
import { open } from "crdt-web";
import * as launcher from "../launcher.mjs";

const NAMES = ["tokyo", "oslo", "lima"];
/** The time in which all pages and hosts must agree after the last edit, in milliseconds. */
const LIMIT = 120_000;

// Node.js has no event for a restored network. Browsers send it to all pages.
const network = new EventTarget();
setMaxListeners(0, network);
globalThis.addEventListener ??= network.addEventListener.bind(network);
globalThis.removeEventListener ??= network.removeEventListener.bind(network);

const chance = (share) => Math.random() < share;
const below = (end) => Math.floor(Math.random() * end);

class Host extends launcher.Host {
  /** After a kill, the program gets its old address. */
  constructor(dir, name, address, peers) {
    const options = { "--data": join(dir, name), "--certs": join(dir, "certs"), "--name": name, "--http": address, "--listen": address };
    const links = peers.flatMap((peer) => ["--peer", peer.links]);
    super([process.env.CRDT_HOST, ...Object.entries(options).flat(), ...links], { stderr: process.env.VERBOSE ? "inherit" : "ignore" });
    this.name = name;
  }

  async value() {
    return (await fetch(`http://${this.address}/documents/crowd`)).json();
  }
}

/** A person with a page. */
class Page {
  static count = 0;
  isOnline = true;
  /** The characters that this person has typed and not removed. */
  text = "";
  clicks = 0;
  tasks = new Map();

  constructor(addresses) {
    this.id = Page.count++;
    this.ink = [0, 1].map((bit) => String.fromCodePoint(0x4e00 + 2 * this.id + bit));
    const page = this;
    /** A connection that exists only while the page is online. */
    this.Line = class {
      readyState = 3;

      constructor(url) {
        if (page.isOnline) {
          return (page.socket = new WebSocket(url));
        }
        setTimeout(() => this.onclose?.({ code: 1006, reason: "" }));
      }

      close() {}
    };
    // Each person begins with another host.
    this.addresses = addresses.map((_, index) => addresses[(index + this.id) % addresses.length]);
  }

  async open() {
    this.document = await open(this.addresses, { WebSocket: this.Line });
  }

  /** Returns the index behind the last character of this person. */
  caret() {
    const note = this.document.get("/note") ?? "";
    return 1 + Math.max(...this.ink.map((ink) => note.lastIndexOf(ink)));
  }

  edit() {
    const { document } = this;
    const choice = Math.random();
    if (choice < 0.7 || !this.text) {
      const character = this.ink[below(2)];
      document.splice("/note", this.caret(), 0, character);
      this.text += character;
    } else if (choice < 0.8) {
      document.splice("/note", this.caret() - 1, 1);
      this.text = this.text.slice(0, -1);
    } else if (choice < 0.85) {
      const clicks = 1 + below(9);
      document.add("/clicks", clicks);
      this.clicks += clicks;
    } else if (choice < 0.9) {
      document.set("/title", `by ${this.id}`);
    } else {
      this.editTasks();
    }
  }

  /** Adds a task, or finishes, moves or removes one of this person. */
  editTasks() {
    const { document, tasks } = this;
    const id = [...tasks.keys()][below(tasks.size)];
    if (!id || chance(0.4)) {
      const task = { id: `${this.id}-${tasks.size}-${below(1e9)}`, done: false };
      document.insert("/tasks", task, chance(0.5) ? 0 : undefined);
      tasks.set(task.id, false);
      return;
    }
    const all = document.get("/tasks");
    const index = all.findIndex((task) => task.id === id);
    if (chance(0.3)) {
      document.remove(`/tasks/${index}`);
      tasks.delete(id);
    } else if (chance(0.4)) {
      document.move("/tasks", index, below(all.length));
    } else {
      tasks.set(id, !tasks.get(id));
      document.set(`/tasks/${index}/done`, tasks.get(id));
    }
  }

  goOffline() {
    this.isOnline = false;
    this.socket?.terminate();
  }

  goOnline() {
    this.isOnline = true;
    network.dispatchEvent(new Event("online"));
  }

  isAcknowledged() {
    return this.document.status.unsent === 0;
  }
}

/** Waits until a condition holds. */
async function until(what, condition) {
  const end = Date.now() + LIMIT;
  while (!(await condition())) {
    assert.ok(Date.now() < end, `in vain: ${what}`);
    await sleep(50);
  }
}

/** Edits until `isOver`. A person who closes a page after all its edits were acknowledged opens a new one. */
async function use(page, all, counts, pause, isOver) {
  while (!isOver()) {
    await sleep(2 * pause * Math.random());
    page.edit();
    counts.edits += 1;
    if (page.isOnline && counts.edits % 15 === 0) {
      page.goOffline();
      counts.offline += 1;
      setTimeout(() => page.goOnline(), 500 + below(5_000));
    } else if (page.isOnline && chance(0.02)) {
      await until("a page is acknowledged", () => page.isAcknowledged());
      await page.document.close();
      counts.closed += 1;
      page = new Page(page.addresses);
      all.push(page);
      await page.open();
    }
  }
  return page;
}

/** Returns the part of the document that does not depend on the order of concurrent edits. */
function expected(pages) {
  return {
    clicks: pages.reduce((sum, page) => sum + page.clicks, 0),
    tasks: Object.fromEntries(pages.flatMap((page) => [...page.tasks])),
    texts: pages.map((page) => page.text),
  };
}

function found(value, pages) {
  const texts = new Map(pages.flatMap((page) => page.ink.map((ink) => [ink, page.id])));
  const written = pages.map(() => "");
  for (const character of value.note) {
    written[texts.get(character)] += character;
  }
  const tasks = value.tasks ?? [];
  assert.equal(new Set(tasks.map(({ id }) => id)).size, tasks.length, "no task is there twice");
  return { clicks: value.clicks ?? 0, tasks: Object.fromEntries(tasks.map(({ id, done }) => [id, done])), texts: written };
}

/** Runs the scenario. It fails if an acknowledged edit is lost, or two replicas differ. */
export async function crowd({ pages: size, seconds, pause = 1_000, log = () => {} }) {
  const dir = mkdtempSync(join(tmpdir(), "crowd-"));
  const hosts = [];
  Page.count = 0;
  try {
    execFileSync(process.env.CRDT_HOST, ["certs", "--dir", join(dir, "certs"), ...NAMES]);
    for (const name of NAMES) {
      const host = new Host(dir, name, `127.0.0.1:${await launcher.reservePort()}`, hosts);
      await host.start();
      hosts.push(host);
    }
    const addresses = hosts.map(({ address }) => `ws://${address}/replicas/crowd`);
    const all = Array.from({ length: size }, () => new Page(addresses));
    await Promise.all(all.map((page) => page.open()));
    log(`${size} pages are open`);

    const counts = { edits: 0, offline: 0, closed: 0 };
    const end = Date.now() + 1_000 * seconds;
    const users = Promise.all(all.map((page) => use(page, all, counts, pause, () => Date.now() > end)));
    // An error counts when `users` is awaited. Before that, it would end the process and leave the hosts running.
    users.catch(() => {});
    await sleep((1_000 * seconds) / 3);
    // These people close their pages as soon as the host has their last words. The host has no time for more.
    const victim = hosts[below(hosts.length)];
    const last = Array.from({ length: 3 }, () => new Page([addresses[hosts.indexOf(victim)]]));
    all.push(...last);
    await Promise.all(last.map((page) => page.open()));
    last.forEach((page) => page.edit());
    await until("the last words are acknowledged", () => last.every((page) => page.isAcknowledged()));
    await victim.stop("SIGKILL");
    await Promise.all(last.map((page) => page.document.close()));
    log(`${victim.name} was killed after ${counts.edits} edits`);
    await sleep((1_000 * seconds) / 3);
    await victim.start();
    log(`${victim.name} runs again`);

    const open = await users;
    open.forEach((page) => (page.isOnline = true));
    network.dispatchEvent(new Event("online"));
    const over = Date.now();
    await until("all edits are acknowledged", () => open.every((page) => page.isAcknowledged()));
    const text = (page) => page.document.core.value("");
    await until("all pages show the same", () => open.every((page) => text(page) === text(open[0])));
    const { value } = open[0].document;
    for (const host of hosts) {
      await until(`${host.name} has the same`, async () => JSON.stringify(await host.value()) === JSON.stringify(value));
    }
    assert.deepEqual(found(value, all), expected(all));
    log(`all agree after ${Date.now() - over} ms: ${JSON.stringify({ ...counts, characters: value.note.length })}`);
    await Promise.all(open.map((page) => page.document.close()));
    return counts;
  } finally {
    await Promise.all(hosts.map((host) => host.stop("SIGKILL")));
    rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [pages = 200, seconds = 60, pause] = process.argv.slice(2).map(Number);
  await crowd({ pages, seconds, pause, log: console.log });
}
