// Three servers with their client libraries, behind one interface for `servers.mjs`.

import { fileURLToPath } from "node:url";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";

/**
 * @typedef {object} Page One replica of a document with one text.
 * @property {(at: number, removed: number, inserted: string) => void} splice
 * @property {() => string} text
 * @property {(changed: (at: number, growth: number) => void) => void} observe Reports each own and each received edit.
 * @property {(presence: { name: string, caret: number }) => void} show
 * @property {() => number} others Counts the other pages that show a presence.
 * @property {() => unknown} close
 *
 * @typedef {object} Product
 * @property {(place: { program: string, port: number, folder: string }) => string[]} command The server prints a line when it is ready.
 * @property {(url: string, document: string, Socket: any) => Promise<Page>} open Ends when the page has the state of the server.
 */

/** @type {(name: string) => Product["command"]} */
const yjsServer = (name) => ({ port, folder }) => {
  const script = fileURLToPath(new URL("yjs-server.mjs", import.meta.url));
  return [process.execPath, script, name, String(port), folder];
};

/** @type {(doc: Y.Doc, awareness: import("y-protocols/awareness").Awareness, close: () => void) => Page} */
function yjsPage(doc, awareness, close) {
  const text = doc.getText("body");
  return {
    splice: (at, removed, inserted) => doc.transact(() => [text.delete(at, removed), text.insert(at, inserted)]),
    text: () => text.toString(),
    observe(changed) {
      text.observe(({ delta }) => {
        let at = 0;
        for (const { retain = 0, insert = "", delete: removed = 0 } of delta) {
          const inserted = String(insert).length;
          if (!retain) {
            changed(at, inserted - removed);
          }
          at += retain + inserted;
        }
      });
    },
    show: (presence) => awareness.setLocalState(presence),
    others: () => [...awareness.getStates()].filter(([id, { name }]) => id !== doc.clientID && name).length,
    close: () => [close(), doc.destroy()],
  };
}

/** @type {Record<string, Product>} */
export const products = {
  "crdt-host": {
    command: ({ program, port, folder }) => [program, "--data", folder, "--http", `127.0.0.1:${port}`],
    async open(url, document, Socket) {
      // The comparisons with Yjs clients run without a build of this package.
      const { open } = await import("crdt-web");
      const doc = await open(`${url}/replicas/${document}`, { WebSocket: Socket });
      return {
        splice: (at, removed, inserted) => doc.splice("/body", at, removed, inserted),
        text: () => doc.get("/body") ?? "",
        observe(changed) {
          doc.observe("/body", ({ patches }) => {
            for (const { index, remove, insert } of /** @type {any} */ (patches)) {
              changed(index, insert.length - remove);
            }
          });
        },
        show: (presence) => doc.presence.set(presence),
        others: () => doc.presence.others.length,
        close: () => doc.close(),
      };
    },
  },
  Hocuspocus: {
    command: yjsServer("Hocuspocus"),
    async open(url, name, Socket) {
      const document = new Y.Doc();
      const websocketProvider = new HocuspocusProviderWebsocket({ url, WebSocketPolyfill: Socket });
      const provider = new HocuspocusProvider({ websocketProvider, name, document });
      provider.attach();
      await new Promise((resolve) => provider.on("synced", resolve));
      return yjsPage(document, /** @type {any} */ (provider.awareness), () => [provider.destroy(), websocketProvider.destroy()]);
    },
  },
  "y-websocket": {
    command: yjsServer("y-websocket"),
    async open(url, name, Socket) {
      const doc = new Y.Doc();
      // Pages of one process would otherwise exchange their updates without the server.
      const provider = new WebsocketProvider(url, name, doc, { WebSocketPolyfill: Socket, disableBc: true });
      await new Promise((resolve) => provider.once("sync", resolve));
      return yjsPage(doc, provider.awareness, () => provider.destroy());
    },
  },
};

/** @type {(rival: string, route: string) => Product} */
const hostInPlaceOf = (rival, route) => ({
  command: (place) => [...products["crdt-host"].command(place), "--yjs", "*"],
  open: (url, document, Socket) => products[rival].open(url + route, document, Socket),
});

/** `crdt-host` with the clients of each rival. */
export const yjsHosts = {
  "Hocuspocus clients": hostInPlaceOf("Hocuspocus", "/hocuspocus"),
  "y-websocket clients": hostInPlaceOf("y-websocket", "/yjs"),
};
