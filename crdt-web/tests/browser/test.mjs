// Real pages in Chromium, and a client in Node.js, against `crdt-host`: first visits, deletions, errors and a crowd.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";
import WebSocket from "ws";
import { open, text } from "crdt-web";
import { startHost, until } from "../host.mjs";
import { crowd } from "./crowd.mjs";

const LIMIT = 15_000;

let browser;
before(async () => {
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"],
  });
});
after(() => browser?.close());

/** Opens the page of a host in a tab, and a document in it. The tab keeps it as `board`. */
async function openTab(context, { url, isOffline = false }) {
  const tab = await context.newPage();
  if (isOffline) {
    await tab.routeWebSocket(/./, (socket) => socket.close());
  }
  await tab.goto(`http://${new URL(url).host}`);
  await tab.evaluate(async (url) => {
    const { open } = await import("/crdt-web/index.js");
    window.board = await open(url);
  }, url);
  return tab;
}

const stored = (tab) => tab.waitForFunction(() => board.status.stored, null, { timeout: LIMIT });

test("two first visitors get one board, and a removed task stays removed", async (t) => {
  const { address } = await startHost(t);
  const url = `ws://${address}/replicas/board`;
  const initial = { tasks: [{ id: 1, title: "milk" }], note: "Welcome.", views: 10 };
  const probe = await open(url, { WebSocket });
  await probe.close();
  // With the name of the cluster, a page opens before it has a link.
  const options = { WebSocket, initial, kinds: { "/note": "text" }, cluster: probe.cluster };
  const [ann, bob] = await Promise.all([open(url, options), open(url, options)]);
  t.after(() => Promise.all([ann.close(), bob.close()]));
  // No message arrives between these edits.
  ann.remove("/tasks/id=1");
  bob.set("/tasks/id=1/done", true);
  for (const board of [ann, bob]) {
    board.add("/views", 1);
    board.splice("/note", 8, 0, "!");
  }
  await until(() => [ann, bob].every(({ value }) => value.note.endsWith("!!")));
  assert.deepEqual(ann.value, { tasks: [], note: "Welcome.!!", views: 12 });
  assert.deepEqual(ann.conflicts(), [{ at: "/tasks/-", value: { done: true }, reason: "removed" }]);

  const headers = { "content-type": "application/json", "crdt-kinds": '{"/tea": "stock"}' };
  const answer = await fetch(`http://${address}/documents/board`, { method: "PATCH", headers, body: '{"tea": 5}' });
  const late = await open(url, { ...options, after: answer.headers.get("crdt-session") });
  t.after(() => late.close());
  assert.equal(late.get("/tea"), 5);
  assert.throws(() => late.add("/tea", 1), /a browser client can only read stock/);
});

test("no tab brings a deleted document back, or mixes it into the next one", async (t) => {
  const { address } = await startHost(t);
  const [url, headers] = [`ws://${address}/replicas/cart`, { "content-type": "application/json" }];
  const ask = async (method, body) => (await fetch(`http://${address}/documents/cart`, { method, headers, body })).json();
  const isDeleted = (tab) => tab.waitForFunction(() => board.status.state === "deleted", null, { timeout: LIMIT });
  const [here, away] = await Promise.all([0, 1].map(() => browser.newContext()));

  await ask("PUT", '{"old": 1}');
  const online = await openTab(here, { url });
  let tab = await openTab(away, { url });
  await stored(tab);
  await tab.close();
  tab = await openTab(away, { url, isOffline: true });
  await tab.evaluate(() => board.set("/late", 1));
  await stored(tab);
  await tab.close();

  await ask("DELETE");
  await ask("PUT", '{"new": 1}');
  await isDeleted(online);
  await assert.rejects(online.evaluate(() => board.set("/more", 1)), /the document was deleted/);
  // The copy of the open tab stays out of a new one.
  assert.deepEqual(await (await openTab(here, { url })).evaluate(() => board.value), { new: 1 });

  tab = await openTab(away, { url });
  await isDeleted(tab);
  await tab.evaluate(() => board.close());
  tab = await openTab(away, { url, isOffline: true });
  await isDeleted(tab);
  assert.deepEqual(await tab.evaluate(() => board.value), { late: 1, old: 1 });
  await tab.evaluate(async (url) => board.close().then(async () => (await import("/crdt-web/index.js")).forget(url)), url);
  assert.deepEqual(await (await openTab(away, { url })).evaluate(() => board.value), { new: 1 });
  assert.deepEqual(await ask("GET"), { new: 1 });
  await Promise.all([here.close(), away.close()]);
});

test("a refused token is an error with a reason", async (t) => {
  const host = await startHost(t, { users: { ann: "*=write" } });
  await assert.rejects(open(host.url("board"), { token: "wrong", WebSocket }), { code: 4401, message: /the token is not valid/ });
});

test("a change with an error changes nothing", async (t) => {
  const host = await startHost(t);
  const board = await open(host.url("board"), { WebSocket, initial: { note: text("Welcome.") } });
  t.after(() => board.close());
  const before = board.value;
  const edit = () =>
    board.change(() => {
      board.set("/title", "Garden");
      board.add("/note", 1);
    });
  assert.throws(edit, /the value is a text, but this change needs a counter/);
  assert.deepEqual(board.value, before);
  await board.close();
  assert.throws(() => board.set("/title", "Garden"), /the document is closed/);
});

test("no acknowledged edit is lost when pages go offline and a host is killed", async () => {
  const { edits, offline } = await crowd({ pages: 12, seconds: 6 });
  assert.ok(edits > 20 && offline > 0, `${edits} edits`);
});
