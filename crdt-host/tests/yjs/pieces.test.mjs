// A large document is one message. A client can ask for pieces, because it leaves after 30 seconds without a whole message.

import assert from "node:assert/strict";
import { test } from "node:test";
import WebSocket from "ws";
import * as Y from "yjs";
import { KINDS, connect, join, plainSocket } from "./clients.mjs";
import { contentOf, dice, editorOf, load } from "./edits.mjs";
import { NAME, startHost, until } from "./hosts.mjs";

/** Returns the states after each turn of three writers. Each turn has random edits around about 100 kB. */
function states(random) {
  const doc = new Y.Doc();
  const edit = editorOf(doc, random);
  return Array.from({ length: 9 }, () => {
    doc.clientID = 1 + random.below(3);
    doc.getText("long").insert(0, "😀ü🦀x".repeat(5000));
    Array.from({ length: 30 }, edit);
    doc.getArray("values").push(Array.from({ length: 50 }, (_, number) => `${number} `.repeat(400)));
    return Y.encodeStateAsUpdate(doc);
  });
}

const all = (doc) => [contentOf(doc), doc.getText("long").toString(), doc.getArray("values").toArray()];

for (const kind of KINDS) {
  test(`${kind}: a local copy that loads after the socket has opened shows no half of a change`, async (t) => {
    const host = await startHost(t);
    const source = new Y.Doc();
    source.getMap("files").set("picture", "A".repeat(400_000));
    source.getArray("block").push(["paragraph"]);
    const copy = Y.encodeStateAsUpdate(source);
    source.transact(() => {
      source.getArray("block").delete(0);
      source.getArray("block").push(["heading"]);
    });
    await host.post(Y.encodeStateAsUpdate(source));

    const doc = new Y.Doc();
    const seen = [];
    doc.getArray("block").observe(({ target }) => seen.push(target.toArray()));
    const { emit } = WebSocket.prototype;
    t.mock.method(WebSocket.prototype, "emit", function (type, ...rest) {
      if (type === "message" && Buffer.from(rest[0]).includes("heading")) {
        Y.applyUpdate(doc, copy);
      }
      return emit.call(this, type, ...rest);
    });
    await join(t, kind, host, { doc });
    assert.deepEqual(seen, [["paragraph"], ["heading"]]);
  });
}

test("only the parameter `pieces` divides a document, and a wrong value is refused", async (t) => {
  const host = await startHost(t, { "max-request": 4 << 20 });
  await host.post(states(dice(1)).at(-1));
  for (const [query, isDivided] of Object.entries({ "": false, "?pieces=false": false, "?piecesOfCake=3": false, "?a=b&pieces": true })) {
    const socket = await plainSocket(t, host, NAME + query);
    assert.equal((await socket.sync()).length < 300_000, isDivided, query);
  }
  await connect(t, "y-websocket", host, { params: { pieces: "many" } }).gets("4400 the parameter `pieces`");
});

test("with pieces, no message takes 30 seconds at 100 kbit/s, and the editor sees one change", async (t) => {
  const host = await startHost(t, { "max-request": 4 << 20 });
  for (let seed = 0; seed < Number(process.env.SEEDS ?? 8); seed += 1) {
    const [name, history] = [`pages/${seed}`, states(dice(seed))];
    await host.post(history.at(-1), name);
    const doc = load(seed % 2 ? [history[2]] : []);
    const seen = [];
    doc.on("beforeObserverCalls", ({ changed, local }) => changed.size > 0 && !local && seen.push(all(doc)));
    const counts = { longest: 0, pings: 0 };
    const { emit } = WebSocket.prototype;
    const spy = t.mock.method(WebSocket.prototype, "emit", function (type, ...rest) {
      counts.longest = Math.max(counts.longest, type === "message" ? rest[0].byteLength : 0);
      counts.pings += type === "ping";
      return emit.call(this, type, ...rest);
    });
    all(doc);
    (await join(t, KINDS[seed % KINDS.length], host, { name, doc, params: { pieces: "true" } })).close();
    spy.mock.restore();
    assert.ok(counts.longest < 300_000, `a message has ${counts.longest} bytes`);
    assert.ok(counts.pings >= 2, "pongs show the host that the download moves");
    assert.equal(seen.length, 1);
    assert.deepEqual(seen[0], all(load([history.at(-1)])));
  }
});

test("Yjs 14 joins the pieces too", async (t) => {
  const [{ Doc, encodeStateAsUpdate }, { WebsocketProvider }] = [await import("@y/y"), await import("@y/websocket")];
  const host = await startHost(t, { "max-request": 4 << 20 });
  const state = states(dice(1)).at(-1);
  await host.post(state);
  const options = { WebSocketPolyfill: WebSocket, disableBc: true, params: { pieces: "true" } };
  const provider = new WebsocketProvider(`ws://${host.address}/yjs`, NAME, new Doc(), options);
  t.after(() => provider.destroy());
  await until(() => provider.synced);
  assert.deepEqual(all(load([encodeStateAsUpdate(provider.doc)])), all(load([state])));
});
