// A slow token and a slow link. The server, the Rust object and the timers are fakes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Replica } from "crdt-web/replica";

/** Waits ten seconds for the greeting, and then sends a welcome and one message. */
class Socket {
  readyState = 1;
  #timer = setTimeout(() => this.onclose({ code: 1013, reason: "the first message did not arrive in time" }), 10_000);
  constructor() {
    queueMicrotask(() => this.onopen());
  }
  send() {
    this.close();
    this.onmessage({ data: '{"cluster":"shop","node":"tokyo","channels":true}' });
    this.onmessage({ data: new ArrayBuffer(1) });
  }
  close() {
    clearTimeout(this.#timer);
  }
}

/** Returns each status of a reader whose edits the server has not confirmed. */
async function visit(t, seconds, { token, hasArrived = true }) {
  class Core {
    connected() {}
    disconnected() {}
    receive() {}
    nextMessage() {}
    dueIn() {}
    isCurrent = () => true;
    mayWrite = () => false;
    unsent = () => 1;
    hasArrived = () => hasArrived;
  }
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const seen = [];
  const replica = new Replica(Core, "ws://127.0.0.1/replicas/a", { WebSocket: Socket, storage: false, token, onStatus: (status) => seen.push(status) });
  t.after(() => replica.close());
  for (let step = 0; step < 10 * seconds; step += 1) {
    t.mock.timers.tick(100);
    await setImmediate();
  }
  return seen;
}

test("a token may take longer than the server waits", async (t) => {
  const seen = await visit(t, 30, { token: () => new Promise((resolve) => setTimeout(resolve, 25_000, "ann")) });
  assert.equal(seen.at(-1).state, "online");
});

test("a token that never comes is reported", async (t) => {
  const seen = await visit(t, 65, { token: () => new Promise(() => {}) });
  assert.equal(seen.at(-1).error.code, 1013);
});

test("a reader gets no refusal while the report of the server's store is on its way", async (t) => {
  assert.equal((await visit(t, 5, {})).at(-1).error, null);
});

test("a reader gets a refusal for edits that the server lacks", async (t) => {
  assert.equal((await visit(t, 5, { hasArrived: false })).at(-1).error.code, 4403);
});
