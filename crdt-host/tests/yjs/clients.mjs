// The published clients behind one interface, and a plain socket for messages that no client sends.

import { once } from "node:events";
import * as hocuspocus4 from "@hocuspocus/provider";
import * as hocuspocus2 from "hocuspocus-2";
import * as hocuspocus3 from "hocuspocus-3";
import * as encoding from "lib0/encoding";
import WebSocket from "ws";
import * as websocket3 from "y-websocket";
import * as websocket2 from "y-websocket-2";
import * as Y from "yjs";
import { NAME, becomes, until } from "./hosts.mjs";

const LIBRARIES = { hocuspocus: hocuspocus4, "y-websocket": websocket3, hocuspocus3, websocket2, hocuspocus2 };
export const KINDS = Object.keys(LIBRARIES);
export const PROTOCOLS = KINDS.slice(0, 2);

// Each provider of y-websocket listens for the end of the process.
process.setMaxListeners(0);

/**
 * Starts a client. `ends` collects its close codes and refusals, as text that begins with the code. A client of
 * Hocuspocus can use the socket of the client `beside`. `params` go into the address of a new socket.
 */
export function connect(t, kind, host, { name = NAME, token = host.token, doc = new Y.Doc(), beside, params = {}, ...settings } = {}) {
  const { WebsocketProvider, HocuspocusProvider, HocuspocusProviderWebsocket } = LIBRARIES[kind];
  const sockets = [];
  const ends = [];
  class WebSocketPolyfill extends WebSocket {
    constructor(url) {
      super(url);
      sockets.push(this);
      this.on("error", () => {});
      this.on("close", (code, reason) => ends.push(`${code} ${reason}`));
    }
  }
  let provider;
  let link;
  if (WebsocketProvider) {
    // With a broadcast channel, clients of one process would exchange updates without the host.
    provider = new WebsocketProvider(`ws://${host.address}/yjs`, name, doc, { WebSocketPolyfill, disableBc: true, params: token ? { token, ...params } : params });
  } else {
    const url = new URL(`ws://${host.address}/hocuspocus`);
    url.search = new URLSearchParams(params);
    link = beside?.link ?? new HocuspocusProviderWebsocket({ url: url.href, WebSocketPolyfill, maxDelay: 2000, quiet: true });
    const onAuthenticationFailed = ({ reason }) => ends.push(reason);
    provider = new HocuspocusProvider({ websocketProvider: link, name, token, document: doc, broadcast: false, quiet: true, onAuthenticationFailed, ...settings });
    provider.attach?.();
  }
  const owned = link && !beside ? [provider, link] : [provider];
  const close = () => owned.splice(0).forEach((part) => part.destroy());
  t.after(close);
  const text = doc.getText("text");
  return {
    doc, text, provider, link, sockets, ends, close,
    type: (words) => text.insert(text.length, words),
    shows: (words) => becomes(() => text.toString(), words),
    /** Only Hocuspocus counts confirmations. */
    confirmed: () => becomes(() => provider.unsyncedChanges, 0),
    gets: (code) => becomes(() => ends.some((end) => end.startsWith(code)) || ends, true),
    announce: (user) => provider.awareness.setLocalState({ user }),
    sees: (users) => becomes(() => [...provider.awareness.getStates().values()].flatMap(({ user }) => user ?? []).sort(), users.toSorted()),
  };
}

/** Starts a client, and waits until it has the document. */
export async function join(...args) {
  const client = connect(...args);
  await becomes(() => client.provider.synced || client.ends, true);
  return client;
}

/** Lets the messages of `edit` reach the host together. */
export function inOnePacket(client, edit) {
  const connection = client.sockets.at(-1)._socket;
  connection.cork();
  edit();
  connection.uncork();
}

/** Opens a page of the package crdt-web. */
export async function openPage(t, host, name, options) {
  const { open } = await import(`${process.env.REPOSITORY}/crdt-web/npm/node.js`);
  const page = await open(`ws://${host.address}/replicas/${name}`, { WebSocket, storage: false, token: host.token, ...options });
  t.after(() => page.close());
  return page;
}

/** Encodes numbers, and strings or bytes with their lengths. */
export function encode(...fields) {
  const writers = { number: encoding.writeVarUint, string: encoding.writeVarString, object: encoding.writeVarUint8Array };
  return encoding.encode((encoder) => fields.forEach((field) => writers[typeof field](encoder, field)));
}

/** Opens a socket of y-websocket without a client. */
export async function plainSocket(t, host, name = NAME) {
  const socket = new WebSocket(`ws://${host.address}/yjs/${name}`);
  t.after(() => socket.terminate());
  const messages = [];
  let closeCode;
  socket.on("message", (message) => messages.push(message)).on("close", (code) => (closeCode = code)).on("error", () => {});
  await once(socket, "open");
  const ofType = (...type) => messages.filter((message) => type.every((byte, at) => message[at] === byte));
  return {
    ofType,
    send: (message) => socket.send(message),
    gets: (code) => becomes(() => closeCode, code),
    /** Sends an empty vector, and returns the message with the difference. */
    async sync() {
      const before = ofType(0, 1).length;
      socket.send(encode(0, 0, encode(0)));
      await until(() => ofType(0, 1).length > before);
      return ofType(0, 1).at(-1);
    },
  };
}
