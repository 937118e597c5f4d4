// The link of a document to its host: sockets, presence, errors and `saved`.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { create, open } from "crdt-web";
import { Replica } from "crdt-web/replica";
import WebSocket from "ws";
import { reservePort, startHost, until } from "../host.mjs";

const host = await startHost({ after }, { users: { ann: "*=write", bob: "*=read", eve: "own/=write" }, args: ["--max-request", "5000000"] });
const { ann, bob, eve } = host.tokens;

/** Opens a document that closes with the test. */
async function opened(t, url, options) {
  const document = await open(url, { WebSocket, token: ann, ...options });
  t.after(() => document.close());
  return document;
}

/** Returns a class of sockets with the list `all`. With `hidesChannels`, the host's welcome offers no channels. */
function sockets({ hidesChannels } = {}) {
  return class Socket extends WebSocket {
    static all = [];
    constructor(url) {
      super(url);
      Socket.all.push(this);
    }
    send(data) {
      super.send(hidesChannels && typeof data === "string" ? JSON.stringify({ ...JSON.parse(data), channels: undefined }) : data);
    }
  };
}

/** Starts a proxy for the host. It carries `rate.bytes` in each direction every 20 ms. */
async function slowProxy(t, rate) {
  const ends = [];
  const carry = async (from, to) => {
    ends.push(from.on("error", () => {}));
    for await (const data of from) {
      for (let at = 0, bytes; at < data.length; at += bytes) {
        ({ bytes } = rate);
        await sleep((20 * Math.min(bytes, data.length - at)) / bytes);
        to.write(data.subarray(at, at + bytes));
      }
    }
  };
  const server = createServer((near) => {
    const far = connect(host.port, "127.0.0.1");
    Promise.allSettled([carry(near, far), carry(far, near)]);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    ends.forEach((end) => end.destroy());
    server.close();
  });
  return (name) => `ws://127.0.0.1:${server.address().port}/replicas/${name}`;
}

const values = (document) => document.presence.others.map(({ user, value }) => [user, value]);

test("2,000 documents share one socket, which closes with the last one", async () => {
  const Socket = sockets();
  const names = Array.from({ length: 2000 }, (_, index) => `many/ü ${index}`);
  const first = await open(host.url("many/first"), { WebSocket: Socket, token: ann });
  const rest = await Promise.all(names.map((name) => open(host.url(name), { WebSocket: Socket, token: ann })));
  await first.close();
  rest[1999].set("/n", 1999);
  await rest[1999].saved();
  assert.deepEqual(await host.read(names[1999], ann), { n: 1999 });
  assert.equal(Socket.all.length, 1);
  await Promise.all(rest.map((document) => document.close()));
  await until(() => Socket.all[0].readyState === WebSocket.CLOSED);
});

test("each document of a socket has its own token, refusal and deletion", async (t) => {
  await host.ask("PUT", "shared", { a: 1 }, ann);
  const Socket = sockets();
  const asked = [["shared", "wrong"], ["shared", bob], ["shared", eve], ["own/1", eve], ["own/2", "wrong"], ["own/2", eve]];
  const results = await Promise.allSettled(asked.map(([name, token]) => opened(t, host.url(name), { WebSocket: Socket, token })));
  assert.deepEqual(results.map(({ value, reason }) => value?.status.access ?? reason.code), [4401, "read", 4404, "write", 4401, "write"]);
  const [one, two, count] = [results[3].value, results[5].value, Socket.all.length];
  one.set("/a", 1);
  await one.saved();
  await host.ask("DELETE", "own/1", undefined, ann);
  await until(() => one.status.state === "deleted");
  await assert.rejects(one.saved(), /deleted/);
  two.set("/b", 2);
  await two.saved();
  assert.equal(Socket.all.length, count);
  assert.equal(Socket.all.filter(({ readyState }) => readyState === WebSocket.OPEN).length, 1);
  await one.discard();
  assert.equal(one.value, undefined);
});

test("a server without channels is rejected with the upgrade step", async (t) => {
  const Socket = sockets({ hidesChannels: true });
  const openings = ["plain/1", "plain/2"].map((name) => opened(t, host.url(name), { WebSocket: Socket }));
  await Promise.all(openings.map((opening) => assert.rejects(opening, { code: 4400, message: /upgrade each node and page to 0\.2\.0 first/ })));
});

test("a small edit overtakes a large transfer on a slow link, in both directions", async (t) => {
  // At the slow rate, the large value needs at least 15 seconds, also compressed.
  const [slow, fast, rate] = [4000, 1_000_000, { bytes: 4000 }];
  const url = await slowProxy(t, rate);
  const large = randomBytes(3_000_000).toString("base64");
  const [big, small] = [await opened(t, url("big")), await opened(t, url("small"))];
  big.set("/up", large);
  await sleep(100);
  small.set("/up", 1);
  await small.saved();
  assert.equal(await host.read("big", ann), undefined);
  rate.bytes = fast;
  await big.saved();

  rate.bytes = slow;
  await host.ask("PATCH", "big", { down: large }, ann);
  await host.ask("PATCH", "small", { down: 1 }, ann);
  await until(() => small.get("/down"));
  assert.equal(big.get("/down"), undefined);
  rate.bytes = fast;
  await until(() => big.get("/down") === large);
});

test("several messages of megabytes pass one socket", async (t) => {
  const documents = await Promise.all([0, 1, 2, 3, 4, 5].map((index) => opened(t, host.url(`large/${index}`))));
  documents.forEach((document, index) => document.set("/a", String(index).repeat(3_500_000)));
  await Promise.all(documents.map((document) => document.saved()));
  assert.ok((await host.read("large/5", ann)).a === "5".repeat(3_500_000));
});

test("close sends the last edits", async () => {
  const document = await open(host.url("last"), { WebSocket: sockets(), token: ann });
  document.set("/a", "x".repeat(200_000));
  await document.close();
  await until(async () => (await host.read("last", ann))?.a.length === 200_000);
});

test("saved does not wait for later edits", async (t) => {
  const document = await opened(t, (await slowProxy(t, { bytes: 100 }))("typing"));
  document.set("/first", 1);
  const typing = setInterval(() => document.add("/keys", 1), 10);
  await document.saved({ on: "server", signal: AbortSignal.timeout(20_000) }).finally(() => clearInterval(typing));
  assert.equal((await host.read("typing", ann)).first, 1);
  await assert.rejects(document.saved({ on: "device" }), /keeps no copy/);
  await assert.rejects(document.saved({ on: "disk" }), TypeError);
});

test("presence reaches readers, is gathered, returns after a reconnect and ends with the page", async (t) => {
  await host.ask("PUT", "room", {}, ann);
  const Socket = sockets();
  const writer = await opened(t, host.url("room"), { WebSocket: Socket });
  const elsewhere = await opened(t, host.url("other room"));
  writer.presence.set({ name: "Ann", caret: 0 });
  const reader = await opened(t, host.url("room"), { token: bob });
  reader.presence.set("reads");
  await until(() => values(writer).length && values(reader).length);
  assert.deepEqual([values(writer), values(elsewhere)], [[["bob", "reads"]], []]);

  let calls = 0;
  reader.presence.subscribe(() => (calls += 1));
  for (let caret = 1; caret <= 1000; caret += 1) {
    writer.presence.update({ caret });
    await undefined;
  }
  await until(() => reader.presence.others[0].value.caret === 1000);
  assert.ok(calls <= 2, `${calls} calls`);
  assert.throws(() => writer.presence.set("x".repeat(16_000)), RangeError);
  assert.throws(() => writer.presence.set({ seen: new Set() }), /"seen" has a Set/);
  const { others } = reader.presence;
  assert.deepEqual(others[0].value, { name: "Ann", caret: 1000 });

  Socket.all[0].terminate();
  await until(() => Socket.all.length === 2 && values(writer).length && values(reader).length);
  assert.deepEqual(reader.presence.others, others);
  writer.presence.set('"'.repeat(7999));
  await until(() => reader.presence.others[0].value.length === 7999);
  await writer.close();
  await until(() => values(reader).length === 0);
  assert.deepEqual(await host.read("room", ann), {});
});

test("an outage has a status, a signal ends the wait, and the error goes with the recovery", async (t) => {
  const own = await startHost(t);
  const [Socket, states] = [sockets(), []];
  const documents = await Promise.all([0, 1, 2].map((name) => opened(t, own.url(name), { WebSocket: Socket })));
  await own.stop("SIGKILL");
  await until(() => documents.every(({ status }) => status.state === "offline"));
  await documents[0].saved();
  documents[0].set("/a", 1);
  await assert.rejects(documents[0].saved({ signal: AbortSignal.timeout(1) }), { name: "TimeoutError" });
  const saved = documents[0].saved();

  const stop = new AbortController();
  const onStatus = ({ state }) => states.push(state) && state === "offline" && stop.abort(new Error("enough"));
  await assert.rejects(open(own.url("new"), { WebSocket, onStatus, signal: stop.signal }), /enough/);
  assert.deepEqual(states.slice(0, 2), ["connecting", "offline"]);

  let isBroken = true;
  const token = () => (isBroken ? Promise.reject(new Error("no login")) : "");
  const late = await opened(t, own.url("late"), { WebSocket: Socket, token, cluster: documents[0].cluster });
  await own.start();
  await saved;
  await until(() => late.status.error?.message === "no login");
  isBroken = false;
  await until(() => [late, ...documents].every(({ status }) => status.state === "online"));
  assert.equal(late.status.error, null);
  assert.equal(Socket.all.filter(({ readyState }) => readyState === WebSocket.OPEN).length, 1);
});

test("bad arguments and a foreign site get an error with the cause", async (t) => {
  const local = await startHost(t);
  const url = `ws://127.0.0.1:${await reservePort()}/replicas/d`;
  await assert.rejects(open(url, { WebSocket, tokn: "" }), { name: "TypeError", message: /"tokn"/ });
  await assert.rejects(open(url, { WebSocket, storage: "no" }), { name: "TypeError", message: /"storage"/ });
  await assert.rejects(open("localhost:8080", { WebSocket }), { name: "TypeError", message: /ws:\/\// });
  const from = (origin) =>
    class extends WebSocket {
      constructor(url) {
        super(url, { origin });
      }
    };
  await assert.rejects(open(local.url("d"), { WebSocket: from("https://example.org") }), /--origin/);
  await until(() => local.log.includes("https://example.org"));
  await assert.rejects(open(host.url("d?tokn=1"), { WebSocket: from(host.http), token: ann }), /tokn/);
});

test("the status is stable, and a subscriber that throws silences no other", async (t) => {
  const document = await opened(t, host.url("stable"));
  const reported = t.mock.method(console, "error", () => {});
  assert.equal(document.status, document.status);
  document.subscribe(() => assert.fail("first"));
  await new Promise((resolve) => {
    document.subscribe(resolve);
    document.set("/a", 1);
  });
  assert.equal(reported.mock.calls[0].arguments[0].message, "first");
  await document.close();
});

test("a local replica keeps its content after a refusal, and brings it to a server", async (t) => {
  await host.ask("PUT", "draft", { theirs: 1 }, ann);
  const watcher = await opened(t, host.url("draft"));
  const draft = new Replica(watcher.core.constructor, undefined, { cluster: watcher.cluster });
  t.after(() => draft.close());
  draft.edit((core) => core.run(JSON.stringify([["set", "/mine", 2]])));
  await assert.rejects(draft.saved(), /no server/);
  await assert.rejects(draft.connect(host.url("draft"), { WebSocket, token: "wrong" }), { code: 4401 });
  assert.equal(draft.status.state, "local");
  await draft.connect(host.url("draft"), { WebSocket, token: ann });
  await draft.saved();
  assert.deepEqual(await host.read("draft", ann), { mine: 2, theirs: 1 });

  const created = await create({ created: 3 });
  t.after(() => created.close());
  await created.connect(host.url("draft"), { WebSocket, token: ann });
  assert.deepEqual(created.value, { created: 3, mine: 2, theirs: 1 });
  await until(() => watcher.get("/created") === 3);
});

test("a closed document can be collected while its socket stays", async (t) => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc");
  const closed = async () => {
    const document = await open(host.url("collected"), { WebSocket, token: ann });
    await opened(t, host.url("stays"));
    document.presence.set(1);
    document.set("/a", 1);
    await document.close();
    assert.deepEqual(document.value, { a: 1 });
    return new WeakRef(document);
  };
  const reference = await closed();
  await until(() => collect() ?? !reference.deref());
});

test("a wrong address of a running host names the right one", async (t) => {
  for (const path of ["", "/documents/x", "/replicas/"]) {
    await assert.rejects(opened(t, host.http + path), { code: 4400, message: /\/replicas\/NAME/ });
  }
});

test("a draft stays local if its token may only read", async (t) => {
  await host.ask("PUT", "shown", { a: 1 }, ann);
  const draft = await create({ b: 2 });
  t.after(() => draft.close());
  await assert.rejects(draft.connect(host.url("shown"), { WebSocket, token: bob }), { code: 4403 });
  draft.set("/c", 3);
  assert.deepEqual([draft.status.state, draft.value], ["local", { b: 2, c: 3 }]);
});

test("a page that knows the cluster writes no initial content into a document of the server", async (t) => {
  await host.ask("PUT", "older", { list: ["real"] }, ann);
  const { cluster } = await opened(t, host.url("older"));
  const document = await opened(t, host.url("older"), { cluster, initial: { list: ["sample"] } });
  await document.saved();
  assert.deepEqual(await host.read("older", ann), { list: ["real"] });
});

test("after a deletion, discard begins the next document with the initial content", async (t) => {
  const document = await opened(t, host.url("again"), { initial: { list: [] } });
  document.insert("/list", 1);
  await document.saved();
  await host.ask("DELETE", "again", undefined, ann);
  await until(() => document.status.state === "deleted");
  await document.discard();
  await document.saved();
  assert.deepEqual([document.value, await host.read("again", ann)], [{ list: [] }, { list: [] }]);
});

test("a host gathers the edits of a page, until the page waits for them or connects again", async (t) => {
  const patient = await startHost(t, { args: ["--commit-interval", "600"] });
  // An edit that arrives at the end of a commit joins the next one at once. After a restart, no commit runs.
  await patient.ask("PUT", "gathered", { keys: 0 });
  await patient.stop();
  await patient.start();
  const Socket = sockets();
  const page = await opened(t, patient.url("gathered"), { WebSocket: Socket, token: undefined });
  const saved = () => page.saved({ on: "server", signal: AbortSignal.timeout(30_000) });
  page.set("/keys", 1);
  await until(async () => (await patient.read("gathered")).keys === 1);
  await sleep(500);
  assert.equal(page.status.unsent, 1);
  await saved();

  Socket.all[0].terminate();
  page.set("/keys", 2);
  await until(() => Socket.all.length > 1 && page.status.unsent === 0);
  await page.close();
  await patient.stop("SIGKILL");
  await patient.start();
  assert.deepEqual(await patient.read("gathered"), { keys: 2 });
});
