// Both protocols in ordinary use: edits, confirmations and carets.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import WebSocket from "ws";
import * as Y from "yjs";
import { KINDS, PROTOCOLS, connect, encode, join, plainSocket } from "./clients.mjs";
import { updateOf } from "./edits.mjs";
import { NAME, becomes, reservePort, startCluster, startHost, until } from "./hosts.mjs";

describe("editing", { concurrency: true }, () => {
  test("all clients share formats and carets across two hosts", async (t) => {
    const hosts = await startCluster(t, ["oslo", "lima"]);
    const clients = [];
    const expected = [];
    for (const [at, kind] of KINDS.entries()) {
      const client = await join(t, kind, hosts[at < 2 ? 0 : 1]);
      clients.push(client);
      await becomes(() => client.text.toDelta(), expected);
      client.text.insert(client.text.length, `${kind} 🦀`, { kind });
      client.announce(kind);
      expected.push({ insert: `${kind} 🦀`, attributes: { kind } });
    }
    for (const client of clients) {
      await becomes(() => client.text.toDelta(), expected);
      await client.sees(KINDS);
    }
  });

  for (const kind of PROTOCOLS) {
    test(`${kind}: the host removes the caret of a broken socket on another host`, async (t) => {
      const [oslo, lima] = await startCluster(t, ["oslo", "lima"]);
      const [ann, bob] = [await join(t, kind, oslo), await join(t, kind, lima)];
      ann.announce("ann");
      await bob.sees(["ann"]);
      const causes = [];
      bob.provider.awareness.on("change", ({ removed }, origin) => removed.length > 0 && causes.push(origin));
      ann.sockets[0].terminate();
      ann.close();
      await bob.sees([]);
      assert.ok(!causes.includes("timeout"));
    });

    test(`${kind}: a stop gives 1012, and offline edits arrive after the start`, async (t) => {
      const host = await startHost(t);
      await host.post(updateOf("middle"));
      const [ann, bob] = [await join(t, kind, host), await join(t, kind, host)];
      await host.stop("SIGTERM");
      await ann.gets(1012);
      ann.text.insert(0, "start ");
      bob.type(" end");
      await host.start();
      await ann.shows("start middle end");
      await bob.shows("start middle end");
    });
  }

  test("only the owner ends a caret, and a socket owns eight small ones", async (t) => {
    const host = await startHost(t);
    const [ann, bob, socket] = [await join(t, "hocuspocus", host), await join(t, "y-websocket", host), await plainSocket(t, host)];
    ann.announce("ann");
    await bob.sees(["ann"]);
    await socket.sync();
    const announce = (client, clock, state) => socket.send(encode(1, encode(1, client, clock, JSON.stringify(state))));
    announce(ann.doc.clientID, 1000, null);
    announce(100, 1, { user: "large", filler: "x".repeat(17_000) });
    [..."abcdefghij"].forEach((user, client) => announce(client, 1, { user }));
    announce(0, 2, { user: "last" });
    await bob.sees(["ann", "last", ..."bcdefgh"]);
  });

  test("documents on one socket stay apart, and end separately", async (t) => {
    const host = await startHost(t);
    const first = await join(t, "hocuspocus", host);
    const open = (name) => join(t, "hocuspocus", host, { name, beside: first, sessionAwareness: true });
    const [one, twin, other] = [await open("pages/ä b"), await open("pages/ä b"), await open("pages/other")];
    one.type("one");
    other.type("other");
    await twin.shows("one");
    one.close();
    await connect(t, "hocuspocus", host, { name: "json/1", beside: first }).gets(4404);
    twin.provider.sendStateless("ignored");
    twin.type(" more");
    await (await join(t, "y-websocket", host, { name: "pages/ä b" })).shows("one more");
    await becomes(() => host.text("pages/other"), "other");
    assert.deepEqual([first.text.length, first.ends], [0, []]);
  });

  test("a provider that replaces another one before the socket opens loses no edit", async (t) => {
    const host = await startHost(t);
    const beside = connect(t, "hocuspocus", host, { name: "pages/other" });
    // React does this in its strict mode.
    connect(t, "hocuspocus", host, { beside }).close();
    const ann = await join(t, "hocuspocus", host, { beside });
    ann.type("kept");
    await becomes(() => host.text(), "kept");
  });

  test("documents beyond the rate wait, and their socket stays", async (t) => {
    const host = await startHost(t, { "max-rate": 10 });
    const beside = await join(t, "hocuspocus", host);
    // The first round uses up the reserve of ten seconds.
    for (const round of [1, 2]) {
      await Promise.all(Array.from({ length: 120 }, (_, at) => join(t, "hocuspocus", host, { beside, name: `pages/${round}/${at}` })));
    }
    assert.deepEqual(beside.ends, []);
  });

  test("an idle caret returns after a reconnection", async (t) => {
    const host = await startHost(t);
    const [ann, bob] = [await join(t, "hocuspocus", host), await join(t, "hocuspocus", host)];
    ann.announce("ann");
    await bob.sees(["ann"]);
    // Otherwise the client would renew its caret after 15 seconds.
    t.mock.method(ann.provider.awareness, "setLocalState", () => {});
    const joined = [];
    bob.provider.awareness.on("change", ({ added, updated }) => joined.push(...added, ...updated));
    ann.sockets[0].terminate();
    await until(() => joined.includes(ann.doc.clientID));
    await bob.sees(["ann"]);
  });

  // A long interval between commits lets the kill find a confirmation that comes too early.
  test("keys that Hocuspocus has confirmed survive kills in a partition", async (t) => {
    const [oslo, lima] = await startCluster(t, ["oslo", "lima"], () => ({ "commit-interval": 2 }));
    let expected = "";
    for (const kind of ["hocuspocus", "hocuspocus3"]) {
      const ann = await join(t, kind, oslo);
      await ann.confirmed();
      await oslo.cut();
      [..."forty keys, and each in its own message."].forEach(ann.type);
      expected += "forty keys, and each in its own message.";
      await ann.confirmed();
      await oslo.stop();
      ann.close();
      await oslo.start();
      assert.equal(await oslo.text(), expected);
    }
    await becomes(() => lima.text(), expected);
  });

  test("the confirmation of a repeated update also waits for the store", async (t) => {
    const host = await startHost(t, { "commit-interval": 2 });
    const [ann, bob] = [await join(t, "y-websocket", host), await join(t, "y-websocket", host)];
    [..."twice"].forEach(ann.type);
    await bob.shows("twice");
    const socket = await plainSocket(t, host);
    await socket.sync();
    const message = encode(0, 2, Y.encodeStateAsUpdate(bob.doc));
    socket.send(message);
    await until(() => socket.ofType(...message).length > 0);
    await host.stop();
    [ann, bob].forEach((client) => client.close());
    await host.start();
    assert.equal(await host.text(), "twice");
  });

  test("text survives a kill when the status of y-websocket 4 is green", async (t) => {
    const [{ Doc }, { WebsocketProvider }] = [await import("@y/y"), await import("@y/websocket")];
    const host = await startHost(t, { "commit-interval": 2 });
    const provider = new WebsocketProvider(`ws://${host.address}/yjs`, NAME, new Doc(), { WebSocketPolyfill: WebSocket, disableBc: true });
    t.after(() => provider.destroy());
    await until(() => provider.synced);
    [..."Yjs 14"].forEach((key, at) => provider.doc.get("text").insert(at, key));
    await becomes(() => provider.syncStatus.status, "green");
    await host.stop();
    provider.disconnect();
    await host.start();
    assert.equal(await host.text(), "Yjs 14");
  });

  test("a client without news writes nothing", async (t) => {
    const host = await startHost(t);
    const ann = await join(t, "hocuspocus", host);
    await ann.confirmed();
    assert.equal(await host.status("GET", `/documents/${NAME}`), 404);
    ann.type("with a removal");
    ann.text.delete(4, 2);
    await ann.confirmed();
    ann.close();
    const before = await host.object();
    await (await join(t, "hocuspocus", host, { doc: ann.doc })).confirmed();
    await host.post(Y.encodeStateAsUpdate(ann.doc));
    assert.deepEqual(await host.object(), before);
  });

  test("a silent socket gets empty awareness messages", async (t) => {
    const socket = await plainSocket(t, await startHost(t));
    await socket.sync();
    // The answer to the vector can have the first one.
    await until(() => socket.ofType(1, 1, 0).length >= 2);
  });

  test("a host that has not joined its cluster shows no empty document", async (t) => {
    const host = await startHost(t, { "must-join": true, peer: `127.0.0.1:${await reservePort()}` }, { probe: "/metrics" });
    for (const kind of PROTOCOLS) {
      const client = connect(t, kind, host);
      const onSynced = t.mock.fn();
      client.provider.on("synced", onSynced);
      await client.gets(1013);
      assert.equal(onSynced.mock.callCount(), 0);
    }
  });
});
