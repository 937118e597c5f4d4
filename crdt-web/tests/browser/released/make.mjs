// Wrote `local-storage.json`, with `crdt-web/npm/rescue.js` of release 0.1.2 (commit dc80eda2):
//
//   node make.mjs RESCUE_JS
//
// The copy has the entries and notes that a page of that release stored, with its unsent changes.
// `crdt-host/tests/program/released/make.mjs` describes them. Never replace the file with that of a later commit.

import { readFileSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";

/** @type {[[string, string, string], string][]} */
const rows = JSON.parse(readFileSync(new URL("../../../../crdt-host/tests/program/released/indexeddb.json", import.meta.url), "utf8"));
const [[[address]]] = rows;
const copy = { entries: [], notes: {} };
for (const [[name, , key], hex] of rows) {
  const bytes = Buffer.from(hex, "hex");
  if (name === address || key.startsWith("outbox/")) {
    copy.entries.push([key, bytes]);
  } else {
    copy.notes[key] = bytes.toString();
  }
}

const items = {};
globalThis.localStorage = { setItem: (key, value) => (items[key] = value) };
const { rescue } = await import(pathToFileURL(process.argv[2]));
rescue(address, copy);
writeFileSync(new URL("local-storage.json", import.meta.url), `${JSON.stringify(items)}\n`);
