// Runs a server for yjs with a file, for `servers.mjs`: `node yjs-server.mjs Hocuspocus|y-websocket PORT FOLDER`.

import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import * as Y from "yjs";

/** The default of `crdt-host --commit-interval`, in milliseconds. */
const COMMIT_INTERVAL = 2000;

const [name, port, folder] = process.argv.slice(2);
const database = new DatabaseSync(join(folder, "updates.sqlite"));
database.exec(`
  PRAGMA journal_mode = WAL;
  PRAGMA synchronous = FULL;
  CREATE TABLE IF NOT EXISTS updates (document TEXT, bytes BLOB);
  CREATE INDEX IF NOT EXISTS by_document ON updates (document);
`);
const insert = database.prepare("INSERT INTO updates VALUES (?, ?)");
const select = database.prepare("SELECT bytes FROM updates WHERE document = ? ORDER BY rowid");
/** @type {[string, Uint8Array][]} */
const waiting = [];

function commit() {
  database.exec("BEGIN");
  for (const [document, update] of waiting.splice(0)) {
    insert.run(document, update);
  }
  database.exec("COMMIT");
}

/**
 * Loads a document, and stores its further updates. All documents share one commit.
 * @type {(document: string, doc: Y.Doc) => void}
 */
function keep(document, doc) {
  for (const { bytes } of select.all(document)) {
    Y.applyUpdate(doc, /** @type {Uint8Array} */ (bytes));
  }
  doc.on("update", (update) => {
    if (waiting.push([document, update]) === 1) {
      setTimeout(commit, COMMIT_INTERVAL);
    }
  });
}

const ready = () => console.log(`${name} serves ws://127.0.0.1:${port}`);
if (name === "Hocuspocus") {
  const { Server } = await import("@hocuspocus/server");
  const onLoadDocument = async (/** @type {{ documentName: string, document: Y.Doc }} */ { documentName, document }) => keep(documentName, document);
  await new Server({ address: "127.0.0.1", port: Number(port), quiet: true, onLoadDocument }).listen();
  ready();
} else {
  const { setPersistence, setupWSConnection } = await import("@y/websocket-server/utils");
  const { WebSocketServer } = await import("ws");
  setPersistence({ provider: null, bindState: keep, writeState: async () => {} });
  new WebSocketServer({ host: "127.0.0.1", port: Number(port) }, ready).on("connection", setupWSConnection);
}
