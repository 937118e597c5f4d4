// The edits of closed documents and tabs, and a backlog on short links.
/* global crdt, url, net */

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { chromium } from "playwright-core";
import { startHost, until } from "../host.mjs";
import { signed, startSignedHost } from "../signed.mjs";

const checked = await startSignedHost({ after }, { users: { eve: "*=write", joe: "*=write" } });
const plain = await startHost({ after });
const [ann, dan] = [signed("ann"), signed("dan")];
const args = ["--disable-gpu", "--no-first-run", "--disable-background-networking"];
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
after(() => browser.close());

/** Gives a page `note`, `draft`, `tick`, and the settings `net` of its sockets. A socket breaks after `net.bytes`. */
function prepare(token) {
  window.net = { token, isOffline: false, bytes: Infinity };
  class Socket extends WebSocket {
    sent = 0;
    constructor(address) {
      super(address);
      if (net.isOffline) {
        this.close();
      }
    }
    send(message) {
      this.sent += message.length;
      net.isOffline ||= this.sent > net.bytes;
      return net.isOffline ? this.close() : super.send(message);
    }
  }
  window.note = (name, options) => crdt.open(name.includes(":") ? name : url(`shared/${name}`), { token: () => net.token, WebSocket: Socket, ...options });
  /** Edits and closes a document that has never had a link, and stays offline. */
  window.draft = async (name, options) => {
    net.isOffline = true;
    const doc = await window.note(name, { cluster: "crdt-host", ...options });
    doc.add("/ticks", 1);
    await doc.close();
  };
  /** Edits a document offline, and stays offline. */
  window.tick = async (name, options) => {
    net.isOffline = false;
    const doc = await window.note(name, options);
    doc.add("/ticks", 0);
    await doc.saved({ on: "server" });
    net.isOffline = true;
    doc.add("/ticks", 1);
    await doc.saved();
    return (window.doc = doc);
  };
}

/** Returns a function that opens a tab of one new browser. */
async function tabs(t, host) {
  const context = await browser.newContext();
  const errors = [];
  context.on("weberror", (error) => errors.push(error.error()));
  t.after(() => context.close().then(() => assert.deepEqual(errors, [])));
  return async (token) => {
    const page = await context.newPage();
    await page.goto(host.http);
    await page.waitForFunction(() => globalThis.crdt);
    await page.evaluate(prepare, token);
    return page;
  };
}

const run = (page, code) => page.evaluate(`(async () => { ${code} })()`);
const ticks = async (host, name) => (await host.read(`shared/${name}`, host === plain ? undefined : ann))?.ticks ?? 0;
const arrives = (host, name) => until(async () => (await ticks(host, name)) === 1, 120_000);
const unsent = async (page) => (await page.evaluate("crdt.unsentCopies()")).map(({ address, user }) => `${user} ${address.split("/").pop()}`);
const isSweeping = async (page) => JSON.stringify(await page.evaluate("navigator.locks.query()")).includes("#sweep");
/** Waits until the browser has this many unsent copies, and no sweep runs. */
const rests = (page, count) => until(async () => (await unsent(page)).length === count && !(await isSweeping(page)));

/** Runs code, and waits until a server has welcomed a sweep and that sweep has ended. */
async function sweepAfter(page, code) {
  let isWelcome = false;
  page.on("websocket", (socket) => socket.on("framereceived", ({ payload }) => (isWelcome ||= payload.includes('"cluster"'))));
  await run(page, code);
  await until(async () => isWelcome && !(await isSweeping(page)));
}

async function leaveTab(page, code) {
  await run(page, code);
  await page.close();
}

for (const [kind, host, token] of [["checked", checked, ann], ["open", plain, ""]]) {
  test(`${kind}: a closed document sends its edit, although no other one is open`, async (t) => {
    const page = await (await tabs(t, host))(token);
    await run(page, `await (await tick("alone")).close()`);
    assert.equal((await unsent(page)).length, 1);
    await run(page, "net.isOffline = false");
    await arrives(host, "alone");
    await rests(page, 0);
  });

  test(`${kind}: a tab that stays online sends and shows the edits of closed tabs`, async (t) => {
    const tab = await tabs(t, host);
    const page = await tab(token);
    await run(page, `window.doc = await note("same")`);
    await leaveTab(await tab(token), `await tick("same")`);
    await leaveTab(await tab(token), `await tick("other")`);
    await arrives(host, "other");
    await until(() => page.evaluate(`doc.get("/ticks") === 1`));
    await rests(page, 0);
  });
}

test("the next visit sends all copies of its user, and none of another user or server", async (t) => {
  const elsewhere = await startSignedHost(t, { args: ["--origin", "*"] });
  const tab = await tabs(t, checked);
  const names = [..."mnopqr"];
  const offline = (names) => `net.isOffline = true; for (const name of ${JSON.stringify(names)}) {
    const doc = await note(name, { cluster: "crdt-host" }); doc.add("/ticks", 1); await doc.close() }`;
  await leaveTab(await tab(""), offline(["a-nobody"]));
  await leaveTab(await tab(dan), offline(["a-dan", "m"]));
  await leaveTab(await tab(ann), offline([elsewhere.url("shared/far"), ...names]));
  const page = await tab(ann);
  await run(page, `await note("list")`);
  await Promise.all(names.map((name) => arrives(checked, name)));
  await rests(page, 4);
  assert.deepEqual((await unsent(page)).sort(), ["ann far", "dan a-dan", "dan m", "undefined a-nobody"]);
  await run(await tab(dan), `await note("list")`);
  await rests(page, 2);
  assert.deepEqual([await ticks(checked, "a-dan"), await ticks(checked, "m")], [1, 2]);
});

test("a closed document sends nothing after another user has signed in", async (t) => {
  for (const [name, options] of [["function", "{}"], ["string", "{ token: net.token }"]]) {
    const page = await (await tabs(t, checked))(ann);
    await run(page, `await (await tick("${name}", ${options})).close(); net.token = "${dan}"; await note("list", { cluster: "crdt-host" })`);
    await rests(page, 1);
    await run(page, `await (await tick("after-${name}")).close(); net.isOffline = false`);
    await arrives(checked, `after-${name}`);
    await rests(page, 1);
    assert.deepEqual([await unsent(page), await ticks(checked, name)], [[`ann ${name}`], 0]);
  }
});

const { eve, joe } = checked.tokens;
/** Like a cookie, this names a user without a token of the page. */
const cookie = `const { send } = WebSocket.prototype;
  WebSocket.prototype.send = function (message) { send.call(this, message.replace?.('"token":""', '"token":"${joe}"') ?? message) }`;
for (const [name, token, signIn, expected] of [
  ["same-token", eve, "", [1, []]],
  ["other-token", eve, `net.token = "${joe}"`, [0, ["undefined other-token"]]],
  ["signed-token", eve, `net.token = "${dan}"`, [0, ["undefined signed-token"]]],
  ["cookie", "", cookie, [0, ["undefined cookie"]]],
]) {
  test(`a copy without an owner is sent only with the token of its writer: ${name}`, async (t) => {
    const page = await (await tabs(t, checked))(token);
    await sweepAfter(page, `await draft("${name}"); ${signIn}; net.isOffline = false`);
    assert.deepEqual([await ticks(checked, name), await unsent(page)], expected);
  });
}

test("a copy that has never synced brings a deleted name back only at an `open`", async (t) => {
  const page = await (await tabs(t, checked))(ann);
  await checked.ask("PUT", "shared/deleted", { title: "old" }, ann);
  await run(page, `await draft("deleted")`);
  assert.equal((await checked.ask("DELETE", "shared/deleted", undefined, ann)).status, 200);
  await sweepAfter(page, "net.isOffline = false");
  assert.deepEqual([await checked.read("shared/deleted", ann), await unsent(page)], [undefined, ["ann deleted"]]);
  await run(page, `await (await tick("deleted")).close(); net.isOffline = false`);
  await until(async () => (await ticks(checked, "deleted")) === 2);
});

test("a copy of version 0.1.1 waits for an `open`", async (t) => {
  const tab = await tabs(t, plain);
  await leaveTab(await tab(""), `await draft("early"); await draft("late")`);
  const page = await tab("");
  await page.evaluate(async () => {
    const { visit } = await import("./crdt-web/database.js");
    const { below, notesName } = await import("./crdt-web/storage.js");
    await visit("readwrite", (store) => store.delete(below(notesName(url("shared/early")))));
  });
  await run(page, `await note("list")`);
  await arrives(plain, "late");
  await until(async () => !(await isSweeping(page)));
  assert.deepEqual([await ticks(plain, "early"), await unsent(page)], [0, ["undefined early"]]);
  await run(page, `await note("early")`);
  await arrives(plain, "early");
});

test("`forgetAll` waits for the edits of a document that has just closed", { timeout: 120_000 }, async (t) => {
  const page = await (await tabs(t, checked))(ann);
  // The clock of `forgetAll` stands still, so that a slow machine has enough time.
  await run(page, `const now = performance.now.bind(performance); performance.now = () => (new Error().stack.includes("forget.js") ? 0 : now())`);
  assert.equal(await run(page, `await (await tick("last")).close(); net.isOffline = false; return crdt.forgetAll()`), true);
  assert.equal(await ticks(checked, "last"), 1);
});

test("a copy stays until a token has the right", async (t) => {
  const tab = await tabs(t, checked);
  const special = signed("ann", 3600, { rights: ["special/=write"] });
  await leaveTab(await tab(special), `await tick(url("special/note"))`);
  const page = await tab(ann);
  const refusal = new Promise((resolve) => page.on("websocket", (socket) => socket.on("framereceived", ({ payload }) => payload.includes('"close":4404') && resolve())));
  await run(page, `await note("list")`);
  await refusal;
  await rests(page, 1);
  await run(page, `await note("further", { token: "${special}" })`);
  await until(async () => (await checked.read("special/note", special)).ticks === 1);
});

test("a refused change waits for the next `open`, and the others arrive", async (t) => {
  const host = await startSignedHost(t, { args: ["--max-update-bytes", "20000"] });
  const page = await (await tabs(t, host))(ann);
  await run(page, `await tick("refused"); doc.set("/large", "x".repeat(30_000)); await doc.close(); net.isOffline = false`);
  await arrives(host, "refused");
  await rests(page, 1);
  await run(page, `window.refused = []; (await note("refused")).onRefused(({ value }) => refused.push(value.large.length))`);
  await rests(page, 0);
  assert.deepEqual([await page.evaluate("refused"), await ticks(host, "refused")], [[30_000], 1]);
});

test("after a link that was too short for a backlog, each short visit delivers a part", async (t) => {
  const tab = await tabs(t, checked);
  await leaveTab(await tab(ann), `await tick("day"); for (let row = 0; row < 9; row++) { doc.set("/r" + row, "x".repeat(10_000)); await doc.saved() }`);
  const rows = async () => Object.keys(await checked.read("shared/day", ann)).filter((key) => key !== "ticks").length;
  for (let visit = 0, before = 0; before < 9; visit += 1, before = await rows()) {
    const page = await tab(ann);
    await run(page, `net.bytes = 40_000; window.doc = await note("day")`);
    await until(() => page.evaluate("net.isOffline || doc.status.unsent === 0"));
    await leaveTab(page, "await doc.saved()");
    assert.ok(visit === 0 || (await rows()) > before, `visit ${visit}`);
  }
});
