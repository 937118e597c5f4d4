// Compressed messages from a server to a page.

import assert from "node:assert/strict";
import { test } from "node:test";
import { deflateSync } from "node:zlib";
import { open } from "crdt-web";
import WebSocket from "ws";
import { startHost } from "../host.mjs";

const { Channel } = await import(new URL("socket.js", import.meta.resolve("crdt-web")));

const last = (bytes) => Uint8Array.of(0, ...bytes);
const announce = (deflated) => Uint8Array.of(2, ...Buffer.from(JSON.stringify({ deflated })));

/** Returns the events of a channel whose server sends these messages at once, and closes the socket. */
function eventsOf(...messages) {
  class Socket {
    constructor() {
      queueMicrotask(() => this.onopen());
    }
    send() {
      this.onmessage({ data: '{"channels":true}' });
      messages.forEach(({ buffer }) => this.onmessage({ data: buffer }));
      this.onclose({ code: 1012 });
    }
    close() {}
  }
  const events = [];
  return new Promise((done) => {
    new Channel(Socket, new URL("ws://localhost/note"), undefined, {
      greeting: async () => ({}),
      welcome() {},
      control() {},
      receive: (message) => events.push(Buffer.from(message).toString()),
      closed: ({ code, error }) => done([...events, error ? "error" : code]),
    });
  });
}

test("plain messages and the end of the socket wait for a compressed message", async () => {
  const [one, two, three] = [deflateSync("one"), Buffer.from("two"), deflateSync("three")].map(last);
  assert.deepEqual(await eventsOf(announce(3), one, two, announce(5), three), ["one", "two", "three", 1012]);
});

test("a wrong length or damaged bytes end the socket", async () => {
  for (const length of [2, 4, -1, "3"]) {
    assert.deepEqual(await eventsOf(announce(length), last(deflateSync("one")), last([65])), ["error"]);
  }
  assert.deepEqual(await eventsOf(announce(5 << 20), last(deflateSync(Buffer.alloc(5 << 20)))), ["error"]);
  assert.deepEqual(await eventsOf(announce(3), last([1, 2, 3])), ["error"]);
});

test("a host compresses only for a page that asks for it", async (t) => {
  const host = await startHost(t);
  const value = { rows: Array.from({ length: 300 }, (_, id) => ({ id, mail: `customer-${id}@example.com` })) };
  await host.ask("PUT", "table", value);
  const download = async (asks) => {
    let bytes = 0;
    class Counting extends WebSocket {
      constructor(url) {
        super(url);
        this.addEventListener("message", ({ data }) => (bytes += data.byteLength ?? data.length));
      }
      send(data) {
        super.send(asks || typeof data !== "string" ? data : JSON.stringify({ ...JSON.parse(data), deflate: undefined }));
      }
    }
    const doc = await open(host.url("table"), { WebSocket: Counting });
    assert.deepEqual(doc.value, value);
    await doc.close();
    return bytes / JSON.stringify(value).length;
  };
  assert.ok((await download(true)) < 0.75);
  assert.ok((await download(false)) > 1);
});
