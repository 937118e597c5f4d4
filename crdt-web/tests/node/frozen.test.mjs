// A host that does not run, although no socket closes. The timers of an idle page are virtual.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { open } from "crdt-web";
import WebSocket from "ws";
import { reservePort, startHost } from "../host.mjs";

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
  return { document, host, link, pass };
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

test("a page that is never idle leaves its host as soon after a second freeze", { timeout: 60_000 }, async (t) => {
  const { document, host, link, pass } = await idlePage(t);
  const until = async (holds) => {
    while (!holds()) {
      await setImmediate(undefined, { signal: t.signal });
    }
  };
  link.isFrozen = true;
  pass(13);
  link.isFrozen = false;
  document.reconnect();
  await until(() => document.status.state === "online");
  const { asked } = link;
  for (let second = 1; second <= 10; second += 1) {
    pass(1);
    await host.ask("PUT", "frozen", { second });
    await until(() => document.get("/second") === second);
  }
  assert.deepEqual([link.asked, document.status.error], [asked, null]);
  link.isFrozen = true;
  pass(13);
  link.isFrozen = false;
  assert.equal(document.status.error?.message, "the server does not answer");
});

test("a page goes to its next host after an error without `close`", { timeout: 60_000 }, async (t) => {
  const [host, port] = [await startHost(t), await reservePort()];
  // The class of Node.js 22 does this for a refused connection.
  class Socket extends WebSocket {
    emit(type, ...rest) {
      return (type === "close" && this.url.includes(`:${port}/`)) || super.emit(type, ...rest);
    }
  }
  const errors = [];
  const onStatus = ({ error }) => error && errors.push(error.message);
  const document = await open([`ws://127.0.0.1:${port}/replicas/a`, host.url("a")], { WebSocket: Socket, onStatus });
  t.after(() => document.close());
  assert.deepEqual(errors, [], "the page has waited for the end of the handshake");
});
