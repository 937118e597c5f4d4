// A host that keeps its sockets open, but does not run. The timers of the page are virtual.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { open } from "crdt-web";
import WebSocket from "ws";
import { startHost } from "../host.mjs";

test("a page keeps an idle host, and leaves a frozen one within 13 seconds", { timeout: 60_000 }, async (t) => {
  const host = await startHost(t);
  const counts = { sockets: 0, asked: 0, answered: 0 };
  let isFrozen = false;
  class Socket extends WebSocket {
    number = (counts.sockets += 1);
    send(data) {
      counts.asked += Buffer.from(data).includes('"token":0');
      super.send(data);
    }
    emit(type, data, ...rest) {
      counts.answered += type === "message" && Buffer.from(data).includes('"close":4400');
      return isFrozen || super.emit(type, data, ...rest);
    }
  }
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const document = await open(host.url("frozen"), { WebSocket: Socket });
  t.after(() => document.close());
  for (let second = 0; second < 40; second += 1) {
    t.mock.timers.tick(1000);
    while (counts.answered < counts.asked) {
      await setImmediate(undefined, { signal: t.signal });
    }
  }
  assert.deepEqual([counts.sockets, document.status.state], [1, "online"]);
  isFrozen = true;
  for (let second = 0; second < 13; second += 1) {
    t.mock.timers.tick(1000);
  }
  isFrozen = false;
  assert.equal(document.status.error?.message, "the server does not answer");
});
