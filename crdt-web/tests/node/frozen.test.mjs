// A host that keeps its sockets open, but does not run. The timers of the page are virtual.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { open } from "crdt-web";
import WebSocket from "ws";
import { startHost } from "../host.mjs";

/** Returns a page that has just got the answer to its request for a message. It hears nothing while `link.isFrozen`. */
async function idlePage(t) {
  const host = await startHost(t);
  const link = { sockets: 0, sent: 0, asked: 0, answered: 0, isFrozen: false };
  class Socket extends WebSocket {
    number = (link.sockets += 1);
    send(data) {
      link.sent += 1;
      link.asked += Buffer.from(data).includes('"token":0');
      super.send(data);
    }
    emit(type, data, ...rest) {
      link.answered += type === "message" && Buffer.from(data).includes('"close":4400');
      return link.isFrozen || super.emit(type, data, ...rest);
    }
  }
  const pass = (seconds) => {
    for (let second = 0; second < seconds; second += 1) {
      t.mock.timers.tick(1000);
    }
  };
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const document = await open(host.url("frozen"), { WebSocket: Socket });
  t.after(() => document.close());
  while (link.asked < 5) {
    pass(1);
    while (link.answered < link.asked) {
      await setImmediate(undefined, { signal: t.signal });
    }
  }
  assert.deepEqual([link.sockets, document.status.state], [1, "online"]);
  return { document, link, pass };
}

test("a page keeps an idle host, and leaves a frozen one within 13 seconds", { timeout: 60_000 }, async (t) => {
  const { document, link, pass } = await idlePage(t);
  link.isFrozen = true;
  pass(13);
  link.isFrozen = false;
  assert.equal(document.status.error?.message, "the server does not answer");
});

test("a host has time to report a write that follows a pause", { timeout: 60_000 }, async (t) => {
  const { document, link, pass } = await idlePage(t);
  link.isFrozen = true;
  pass(2);
  const { sent, asked } = link;
  document.set("/name", "tea");
  while (link.sent === sent) {
    t.mock.timers.tick(0);
    await setImmediate(undefined, { signal: t.signal });
  }
  pass(2);
  assert.equal(link.asked, asked, "the report of the write takes two seconds");
  pass(1);
  assert.equal(link.asked, asked + 1);
  pass(5);
  link.isFrozen = false;
  assert.equal(document.status.error?.message, "the server does not answer");
});
