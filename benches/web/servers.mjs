// Compares `crdt-host` with Hocuspocus and y-websocket, for 1,000 clients in 100 documents. `README.md` has the
// command, and the settings of each server.
//
// The servers take turns, and receive the same keystrokes with the same timing. The clients use the npm package,
// `@hocuspocus/provider` and `y-websocket`. They run in one process, without a local store.
//
// 1. A server starts with a file of 100 documents. Each has one text of ten paragraphs and 10,000 characters.
// 2. 1,000 clients connect within five seconds, ten per document. Each has its own socket, and shows a name and a
//    caret.
// 3. Each client moves its caret, and types ten keystrokes at the end of its own paragraph, five per second. One is a
//    backspace. Clients start at random times within 30 seconds, so the server receives about 350 keystrokes per
//    second, some of them concurrent.
// 4. The clients idle for three seconds.
//
// Each client's text must match the result of the same keystrokes on a plain string. The server is then killed and
// restarted, and new clients must receive the same texts. The run fails on a mismatch, or if a client had to reconnect.
//
// - processor time: user and system CPU time of all server threads in steps 2 to 4, excluding startup
// - memory: resident memory of the server, including program code and excluding kernel buffers
// - delay: latency from an edit in one client to the event in each other client, including both client libraries
// - traffic: TCP payload in both directions, including presence, acknowledgements and pings
//
// With `--quick`, 100 clients type in 10 documents within four seconds, and the ratios are unreliable.
//
// With `--yjs`, `crdt-host` runs twice with its own `--yjs` option: for `@hocuspocus/provider`, and for `y-websocket`.
// Each run is compared with both alternatives. The workload and checks are unchanged, and all clients periodically
// resend their presence.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import WebSocket from "ws";
import { Server, reservePort } from "../../crdt-web/tests/launcher.mjs";
import { products, yjsHosts } from "./products.mjs";
import { report } from "./report.mjs";

/**
 * @typedef {import("./products.mjs").Page} Page
 * @typedef {import("./products.mjs").Product} Product
 *
 * @typedef {object} Person The plan for one page. The person types at the end of an own paragraph.
 * @property {string} paragraph
 * @property {{ at: number, key: string }[]} keys The times are milliseconds. An empty key is a backspace.
 * @property {string} result The paragraph after the last key.
 */

const options = readOptions();
const [DOCUMENTS, TYPING_MS] = options.quick ? [10, 4000] : [100, 30_000];
const [PEOPLE, PARAGRAPH, KEYS, KEY_MS, JOIN_MS] = [10, 1000, 10, 200, 5];
/** Each server commits within two seconds. */
const COMMIT_MS = 3000;
const TICKS = Number(execFileSync("getconf", ["CLK_TCK"]));
const documents = plan();
const { "crdt-host": host, ...rivals } = products;
const hosts = options.yjs ? yjsHosts : { "crdt-host": host };
/** @type {Record<string, Product>} */
const servers = Object.assign({}, hosts, options.ours ? {} : rivals);

function readOptions() {
  try {
    const [string, boolean] = /** @type {const} */ ([{ type: "string" }, { type: "boolean" }]);
    const { values } = parseArgs({ options: { host: string, json: string, quick: boolean, ours: boolean, yjs: boolean } });
    assert.ok(values.host, "the option --host is missing");
    assert.ok(process.getBuiltinModule?.("node:sqlite"), "the rivals need Node.js 22.13 or newer");
    return { ...values, host: values.host };
  } catch (error) {
    console.error(`${/** @type {Error} */ (error).message}\nusage: node servers.mjs --host PROGRAM [--yjs] [--quick] [--ours] [--json FILE]`);
    process.exit(2);
  }
}

/** Returns the people of each document. Each run has the same ones. */
function plan() {
  let seed = 7;
  const roll = (/** @type {number} */ below) => (seed = (seed * 48271) % 2147483647) % below;
  const letter = () => "etaoinshrdlucmfwyp    "[roll(22)];
  /** @returns {Person} */
  function person() {
    const paragraph = Array.from({ length: PARAGRAPH - 1 }, letter).join("");
    const begin = roll(TYPING_MS - KEYS * KEY_MS);
    const typo = 1 + roll(KEYS - 2);
    const keys = Array.from({ length: KEYS }, (_, n) => ({ at: begin + n * KEY_MS + roll(KEY_MS / 2), key: n === typo ? "" : letter() }));
    return { paragraph, keys, result: keys.reduce((text, { key }) => (key ? text + key : text.slice(0, -1)), paragraph) };
  }
  return Array.from({ length: DOCUMENTS }, () => Array.from({ length: PEOPLE }, person));
}

/** @type {(people: Person[], moment: "paragraph" | "result") => string} */
const textOf = (people, moment) => people.map((person) => `${person[moment]}\n`).join("");

/** @type {(pages: Page[], document: number, moment: "paragraph" | "result") => boolean} */
const show = (pages, document, moment) => pages.every((page) => page.text() === textOf(documents[document], moment));

/** Starts a server, and waits until it is ready. */
async function start(/** @type {Product} */ product, /** @type {string} */ folder) {
  const port = await reservePort();
  const server = new Server(product.command({ program: options.host, port, folder }));
  await server.start();
  const { child } = server;
  const ended = server.ended.then(() => assert.ok(child.killed, `the server has ended: ${server.log.slice(-2000)}`));
  /** @type {import("node:net").Socket[]} */
  const sockets = [];
  return {
    sockets,
    /** Opens a page. Pages with different classes share no socket. */
    open(/** @type {number} */ document) {
      class Socket extends WebSocket {
        constructor(/** @type {string} */ url) {
          super(url, { perMessageDeflate: false });
          this.on("upgrade", ({ socket }) => sockets.push(socket));
          // A library can close its socket without a listener while it connects again.
          this.on("error", () => {});
        }
      }
      return product.open(`ws://127.0.0.1:${port}`, `note-${document}`, Socket);
    },
    /** Returns the figures of the process so far. */
    usage() {
      const times = readFileSync(`/proc/${child.pid}/stat`, "utf8").split(") ")[1].split(" ");
      const status = readFileSync(`/proc/${child.pid}/status`, "utf8");
      const megabytes = (/** @type {string} */ field) => (Number(status.match(`${field}:\\s*(\\d+)`)?.[1]) * 1024) / 1e6;
      const bytes = sockets.reduce((sum, socket) => sum + socket.bytesRead + socket.bytesWritten, 0);
      return { seconds: (Number(times[11]) + Number(times[12])) / TICKS, resident: megabytes("VmRSS"), peak: megabytes("VmHWM"), bytes };
    },
    /** Kills the server before it can see the end of its pages, which could cause a commit. */
    async kill(/** @type {Page[]} */ pages) {
      child.kill("SIGKILL");
      await Promise.all([ended, ...pages.map((page) => page.close())]);
    },
  };
}

/** @type {(claim: string, holds: () => boolean) => Promise<void>} */
async function until(claim, holds) {
  const end = performance.now() + 20_000;
  while (!holds()) {
    assert.ok(performance.now() < end, `not true after 20 seconds: ${claim}`);
    await sleep(50);
  }
}

/**
 * Lets the people of one document type. Adds the milliseconds from each letter to each other page to `delays`.
 * @type {(people: Person[], pages: Page[], delays: number[]) => Promise<unknown>}
 */
function type(people, pages, delays) {
  const begun = performance.now();
  /** The moments at which each paragraph had each greater length for the first time. */
  const typed = people.map(() => /** @type {number[]} */ ([]));
  const work = pages.map(async (page, own) => {
    const growths = people.map(() => 0);
    const seen = people.map(() => 0);
    const endOf = (/** @type {number} */ writer) => growths.slice(0, writer + 1).reduce((sum, growth) => sum + PARAGRAPH + growth, -1);
    page.observe((at, growth) => {
      const writer = people.findIndex((_, writer) => at <= endOf(writer));
      growths[writer] += growth;
      for (; writer !== own && seen[writer] < growths[writer]; seen[writer] += 1) {
        delays.push(performance.now() - typed[writer][seen[writer]]);
      }
    });
    for (const [n, { at, key }] of people[own].keys.entries()) {
      await sleep(Math.max(0, begun + at - performance.now()));
      if (n === 0) {
        page.show({ name: `person ${own}`, caret: endOf(own) });
      }
      if (key) {
        typed[own][growths[own]] ??= performance.now();
        page.splice(endOf(own), 0, key);
      } else {
        page.splice(endOf(own) - 1, 1, "");
      }
    }
  });
  return Promise.all(work);
}

/** Stores the first texts through a server, and returns its folder. */
async function prepare(/** @type {string} */ name) {
  const folder = mkdtempSync(join(tmpdir(), "crdt-servers-"));
  process.on("exit", () => rmSync(folder, { recursive: true, force: true }));
  const server = await start(servers[name], folder);
  const authors = await Promise.all(documents.map((_, document) => server.open(document)));
  authors.forEach((page, document) => page.splice(0, 0, textOf(documents[document], "paragraph")));
  const readers = await Promise.all(documents.map((_, document) => server.open(document)));
  await until("the server has the first text", () => readers.every((page, document) => show([page], document, "paragraph")));
  await sleep(COMMIT_MS);
  await server.kill([...authors, ...readers]);
  return folder;
}

/** Runs the work on one server, and checks the result. */
async function measure(/** @type {string} */ name, /** @type {string} */ folder) {
  console.error(`${name}: opening ${DOCUMENTS * PEOPLE} pages`);
  const server = await start(servers[name], folder);
  const ready = server.usage();
  const enter = async (/** @type {number} */ document, /** @type {number} */ person) => {
    await sleep((person * DOCUMENTS + document) * JOIN_MS);
    const page = await server.open(document);
    page.show({ name: `person ${person}`, caret: 0 });
    return page;
  };
  const rooms = await Promise.all(documents.map((people, document) => Promise.all(people.map((_, person) => enter(document, person)))));
  await until("each page has the stored text", () => rooms.every((pages, document) => show(pages, document, "paragraph")));
  await until("each page shows all others", () => rooms.flat().every((page) => page.others() === PEOPLE - 1));
  const joined = server.usage();

  console.error(`${name}: typing for ${TYPING_MS / 1000} seconds`);
  /** @type {number[]} */
  const delays = [];
  const before = performance.eventLoopUtilization();
  await Promise.all(documents.map((people, document) => type(people, rooms[document], delays)));
  console.error(`${name}: the pages were busy for ${Math.round(100 * performance.eventLoopUtilization(before).utilization)} % of that time`);
  await until("each page has the typed text", () => rooms.every((pages, document) => show(pages, document, "result")));
  await sleep(COMMIT_MS);
  const end = server.usage();
  assert.equal(server.sockets.length, DOCUMENTS * PEOPLE, "each page has had one socket");
  await server.kill(rooms.flat());

  console.error(`${name}: reading after a kill`);
  const last = await start(servers[name], folder);
  const readers = await Promise.all(documents.map((_, document) => last.open(document)));
  await until("the file has the typed text", () => readers.every((page, document) => show([page], document, "result")));
  await last.kill(readers);
  assert.ok(delays.every(Number.isFinite), "each received letter was typed");
  return { ready, joined, end, delays: Float64Array.from(delays).sort() };
}

// Each provider of y-websocket listens for the end of the process.
process.setMaxListeners(0);
const names = Object.keys(servers);
/** @type {Awaited<ReturnType<typeof measure>>[]} */
const results = [];
console.error(`storing ${DOCUMENTS} texts`);
const folders = await Promise.all(names.map(prepare));
for (const [at, name] of names.entries()) {
  results.push(await measure(name, folders[at]));
}

/** @type {(row: string, unit: string, aim: number | null, figure: (result: (typeof results)[0]) => number) => import("./report.mjs").Row} */
const row = (row, unit, aim, figure) => ({ row, unit, aim, figures: results.map(figure) });
const aim = options.yjs ? 1 : 5;
const rows = [
  row("processor time of the server", "s", aim, ({ ready, end }) => end.seconds - ready.seconds),
  row("processor time while the pages open", "s", null, ({ ready, joined }) => joined.seconds - ready.seconds),
  row("processor time while people type", "s", null, ({ joined, end }) => end.seconds - joined.seconds),
  row("peak memory of the server", "MB", aim, ({ end }) => end.peak),
  row("memory at the end", "MB", aim, ({ end }) => end.resident),
  row("memory before the first page", "MB", null, ({ ready }) => ready.resident),
  row("median delay of a key", "ms", null, ({ delays }) => delays[Math.floor(delays.length * 0.5)]),
  row("99th percentile of that delay", "ms", null, ({ delays }) => delays[Math.floor(delays.length * 0.99)]),
  row("traffic to open a page", "kB", null, ({ joined }) => joined.bytes / (DOCUMENTS * PEOPLE) / 1000),
  row("traffic for a key, on all sockets", "B", null, ({ joined, end }) => (end.bytes - joined.bytes) / (DOCUMENTS * PEOPLE * KEYS)),
];
// Each of our protocols gets its own rows, beside both rivals.
const ours = Object.keys(hosts);
const table = ours.flatMap((name, at) =>
  rows.map(({ row, figures, ...rest }) => ({ ...rest, row: options.yjs ? `${name}: ${row}` : row, figures: [figures[at], ...figures.slice(ours.length)] })),
);
report(["crdt-host", ...names.slice(ours.length)], table, options.json);
