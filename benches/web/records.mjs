// The time and memory of a load of many records, beside yjs.
//
// A record has five fields, one of them a list of two tags, and about 90 bytes of JSON. A new process loads the saved
// document and reads one field. The time is processor time. The memory is the growth of the JavaScript heap, the
// buffers and the WebAssembly memory. With `--quick`, there are 10,000 records.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { create, load } from "crdt-web";
import * as Y from "yjs";
import { report } from "./report.mjs";

const string = /** @type {const} */ ({ type: "string" });
const { values: options } = parseArgs({ options: { json: string, load: string, file: string, quick: { type: "boolean" } } });
const COUNT = options.quick ? 10_000 : 100_000;

/** @param {number} id */
function record(id) {
  const name = (36 ** 7 + id * 2654435).toString(36);
  return { id, name, email: `${name}@example.com`, done: id % 2 === 0, tags: ["a", "b"] };
}

/** @typedef {(index: number) => unknown} ReadName */
/** @type {Record<string, { save(list: ReturnType<typeof record>[]): Promise<Uint8Array>, load(saved: Uint8Array): Promise<ReadName> }>} */
const libraries = {
  "crdt-web": {
    async save(list) {
      const doc = await create();
      doc.set("/list", list);
      return doc.save();
    },
    async load(saved) {
      const doc = await load(saved);
      return (index) => doc.get(`/list/${index}/name`);
    },
  },
  yjs: {
    async save(list) {
      const doc = new Y.Doc();
      doc.getArray("list").push(list.map((item) => new Y.Map(Object.entries({ ...item, tags: Y.Array.from(item.tags) }))));
      return Y.encodeStateAsUpdate(doc);
    },
    async load(saved) {
      const doc = new Y.Doc();
      Y.applyUpdate(doc, saved);
      return (index) => doc.getArray("list").get(index).get("name");
    },
  },
};

/**
 * Returns the milliseconds and the bytes of a load with one read. It needs a new process, because a module never returns memory.
 * @type {(name: string, file: string) => Promise<[number, number]>}
 */
async function measureLoad(name, file) {
  await create();
  const saved = readFileSync(file);
  const used = () => {
    globalThis.gc?.();
    const { heapUsed, external } = process.memoryUsage();
    return heapUsed + external;
  };
  const before = used();
  const start = process.cpuUsage();
  const read = await libraries[name].load(saved);
  assert.equal(read(5), record(5).name);
  const { user, system } = process.cpuUsage(start);
  const bytes = used() - before;
  assert.equal(read(COUNT - 1), record(COUNT - 1).name);
  return [(user + system) / 1000, bytes];
}

async function compareLoads() {
  const list = Array.from({ length: COUNT }, (_, id) => record(id));
  const folder = mkdtempSync(join(tmpdir(), "crdt-records-"));
  /** @type {[number, number][]} */
  const results = [];
  try {
    for (const [name, library] of Object.entries(libraries)) {
      const file = join(folder, name);
      writeFileSync(file, await library.save(list));
      const words = ["--expose-gc", fileURLToPath(import.meta.url), "--load", name, "--file", file, ...(options.quick ? ["--quick"] : [])];
      results.push(JSON.parse(execFileSync(process.execPath, words, { encoding: "utf8" })));
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
  const size = JSON.stringify({ list }).length;
  return [
    { row: `load ${COUNT.toLocaleString("en")} records`, unit: "ms", aim: 0.5, figures: results.map(([time]) => time) },
    { row: "memory after that load", unit: "× the JSON", aim: 1, figures: results.map(([, bytes]) => bytes / size) },
  ];
}

if (options.load && options.file) {
  console.log(JSON.stringify(await measureLoad(options.load, options.file)));
} else {
  report(Object.keys(libraries), await compareLoads(), options.json);
}
