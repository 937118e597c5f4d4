// The processor time of the npm package beside yjs, loro and automerge. `benches/web/README.md` has the command.
//
// This script runs each package in one Node.js process without a server, and measures processor time. A short step
// repeats for at least half a second, and the best round counts. Each value is compared with the expected one.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { libraries } from "./libraries.mjs";
import { report } from "./report.mjs";

/** @typedef {import("./libraries.mjs").Library} Library */

const string = /** @type {const} */ ({ type: "string" });
const { values: options } = parseArgs({ options: { trace: string, only: string, json: string, ours: { type: "boolean" } } });
if (!options.trace) {
  console.error("usage: node bench.mjs --trace FILE [--only WORKLOAD] [--ours] [--json FILE]");
  process.exit(2);
}
/** @type {{ endContent: string, txns: { patches: [number, number, string][] }[] }} */
const trace = JSON.parse(readFileSync(options.trace, "utf8"));
const prose = trace.endContent.repeat(Math.ceil(100_000 / trace.endContent.length)).slice(0, 100_000);

/** @type {(seed: number) => (below: number) => number} */
const dice = (seed) => (below) => (seed = (seed * 48271) % 2147483647) % below;

/**
 * Returns the milliseconds of one of `count` steps. The work that a library has put off until the end of the task counts.
 * @type {(count: number, step: (index: number) => unknown) => Promise<number>}
 */
async function time(count, step) {
  const start = process.cpuUsage();
  let last;
  for (let index = 0; index < count; index += 1) {
    last = step(index);
  }
  await last;
  await new Promise(setImmediate);
  const { user, system } = process.cpuUsage(start);
  return (user + system) / 1000 / count;
}

/**
 * Returns the best of at least five rounds. They take at least half a second, so that the compiler has done its work.
 * @type {(count: number, step: (index: number) => unknown) => Promise<number>}
 */
async function best(count, step) {
  const times = [];
  while (times.length < 5 || times.reduce((sum, time) => sum + time * count, 0) < 500) {
    times.push(await time(count, step));
  }
  return Math.min(...times);
}

/** @type {Record<string, (library: Library, name: string) => Promise<Record<string, number>>>} */
const workloads = {
  async key(library) {
    const roll = dice(3);
    library.splice(0, 0, prose);
    await time(1000, () => library.splice(roll(prose.length), 1, "x"));
    let [at, events] = [prose.length / 2, 0];
    library.observe(() => (events += 1));
    const plain = await best(1000, () => library.splice(at++, 0, "k"));
    const type = library.bind?.() ?? ((at, key) => library.splice(at, 0, key));
    const bound = await best(1000, () => type(at++, "k"));
    const keys = at - prose.length / 2;
    assert.deepEqual([events, library.text().slice(at - keys, at)], [keys, "k".repeat(keys)]);
    return { "a key in 100,000 characters with its event, µs": plain * 1000, "the same, ours through `bindText` with undo, µs": bound * 1000 };
  },
  async field(library) {
    const roll = dice(5);
    library.fill(Array.from({ length: 10_000 }, (_, id) => ({ id, title: `item ${id}`, done: false })));
    const edit = await best(50, () => {
      const [index, title] = [roll(10_000), `title ${roll(1e6)}`];
      library.retitle(index, title);
      assert.equal(String(library.list()[index].title), title);
    });
    const saved = library.save();
    return {
      "one field in 10,000 items, then the value, ms": edit,
      "10,000 items: saved, kB": saved.length / 1000,
      "10,000 items: load, ms": await best(1, () => library.load(saved)),
    };
  },
  async trace(library, name) {
    // The whole trace takes automerge minutes.
    if (name === "automerge") {
      return {};
    }
    const edits = trace.txns.flatMap(({ patches }) => patches);
    const edit = await time(edits.length, (index) => library.splice(...edits[index]));
    const saved = library.save();
    assert.equal(await library.load(saved), trace.endContent);
    return { "trace: one edit, µs": edit * 1000, "trace: saved, kB": saved.length / 1000, "trace: load, ms": await best(1, () => library.load(saved)) };
  },
  async merge(library, name) {
    const all = [];
    for (let user = 0; user < 300; user += 1) {
      const other = await libraries[name]();
      other.set(user);
      all.push(other.save());
    }
    return { "merge of 300 users, ms": 300 * (await time(300, (user) => library.merge(all[user]))) };
  },
  async paste(library) {
    return { "paste of 100 kB, ms": await time(10, () => library.splice(0, 0, prose)) };
  },
};

/** @type {Record<string, number | undefined>} the least wanted factor by which ours is better than the best rival */
const AIMS = {
  "the same, ours through `bindText` with undo": 1,
  "one field in 10,000 items, then the value": 10,
  "trace: one edit": 1,
  "trace: saved": 1,
  "merge of 300 users": 1,
};

const names = Object.keys(libraries).slice(0, options.ours ? 1 : undefined);
const chosen = options.only ? [options.only] : Object.keys(workloads);
assert.ok(chosen.every((name) => name in workloads), `the workloads are ${Object.keys(workloads).join(", ")}`);
/** @type {import("./report.mjs").Row[]} */
const rows = [];
for (const workload of chosen) {
  console.error(`measuring ${workload}`);
  const results = [];
  for (const name of names) {
    results.push(await workloads[workload](await libraries[name](), name));
  }
  for (const label of Object.keys(results[0])) {
    const [row, unit] = label.split(/, (?=\S+$)/);
    rows.push({ row, unit, aim: AIMS[row] ?? null, figures: results.map((result) => result[label]) });
  }
}
report(names, rows, options.json);
