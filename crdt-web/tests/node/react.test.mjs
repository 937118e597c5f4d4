// The hooks of `crdt-web/react` on a server.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "crdt-web";
import { useDocument, useItems, usePresence, useStatus, useText, useUndo, useValue } from "crdt-web/react";
import { createElement as h } from "react";
import { renderToString } from "react-dom/server";

function Page({ document }) {
  const parts = [useValue(document, "/title"), useItems(document, "/cards").length, useStatus(document)?.state];
  parts.push(usePresence(document, { name: "Ann" }).length, useUndo(document).canUndo);
  return h("input", { ref: useText(document, "/title"), title: parts.join() });
}

test("a server renders the waiting page, and opens no connection", async (t) => {
  const WebSocket = t.mock.fn();
  const App = () => h(Page, useDocument("ws://localhost/replicas/board", { WebSocket }));
  assert.equal(renderToString(h(App)), '<input title=",0,,0,false"/>');
  await create({});
  assert.equal(WebSocket.mock.callCount(), 0);
});

test("a server renders a document that it has", async () => {
  const document = await create({ title: "Garden", cards: [1, 2] });
  assert.equal(renderToString(h(Page, { document })), '<input title="Garden,2,local,0,false"/>');
});
