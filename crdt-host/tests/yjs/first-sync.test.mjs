// The first sync of a socket. Each test also runs against the server of its client's own project.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import { describe, test } from "node:test";
import { Server } from "@hocuspocus/server";
import { WebSocketServer } from "ws";
import * as Y from "yjs";
import { KINDS, connect, join } from "./clients.mjs";
import { reservePort, startHost, until } from "./hosts.mjs";

const { setupWSConnection } = createRequire(import.meta.url)("y-websocket-2/bin/utils");

async function startStock(t, kind) {
  const port = await reservePort();
  if (kind.startsWith("hocuspocus")) {
    const server = new Server({ address: "127.0.0.1", port, quiet: true, stopOnSignals: false });
    await server.listen();
    t.after(() => void server.destroy());
  } else {
    const server = new WebSocketServer({ host: "127.0.0.1", port });
    // All these servers share one table of documents.
    server.on("connection", (socket, request) => setupWSConnection(socket, request, { docName: `${port}` }));
    await once(server, "listening");
    t.after(() => server.close());
  }
  return { address: `127.0.0.1:${port}` };
}

for (const [title, start] of [["stock server", startStock], ["host", (t) => startHost(t)]]) {
  describe(`first sync with the ${title}`, { concurrency: true }, () => {
    for (const kind of KINDS) {
      test(`${kind}: a client that leaves at "synced" has the document, and has delivered its own`, async (t) => {
        const server = await start(t, kind);
        const bob = await join(t, kind, server, { token: "any" });
        for (const size of [1, 400_000, 1]) {
          const doc = new Y.Doc();
          const expected = bob.text.length + size;
          doc.getText("text").insert(0, "x".repeat(size));
          const ann = connect(t, kind, server, { doc, token: "any" });
          await new Promise((resolve) => ann.provider.on("synced", () => resolve(ann.close())));
          assert.equal(ann.text.length, expected);
          await until(() => bob.text.length === expected);
        }
      });
    }

    for (const [change, edit] of [["an insertion", (ann) => ann.type("d")], ["a removal", (ann) => ann.text.delete(0, 1)]]) {
      test(`Hocuspocus reaches "saved" if a delayed batch and ${change} overtake its queue`, async (t) => {
        const ann = await join(t, "hocuspocus", await start(t, "hocuspocus"), { flushDelay: 3_600_000 });
        const { provider } = ann;
        await ann.confirmed();
        ann.sockets[0].terminate();
        await once(ann.sockets[0], "close");
        ann.type("queued");
        provider.flushPendingUpdates();
        ann.type("delayed");
        const startSync = provider.startSync.bind(provider);
        const { mock } = t.mock.method(provider, "startSync", () => {
          startSync();
          provider.flushPendingUpdates();
          edit(ann);
          provider.flushPendingUpdates();
        });
        await until(() => mock.callCount() > 0);
        await ann.confirmed();
      });
    }
  });
}
