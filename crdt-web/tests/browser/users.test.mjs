// Several users of one browser, the sign-out, and the back/forward cache.
/* global crdt, doc, url */

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { chromium } from "playwright-core";
import { until } from "../host.mjs";
import { EDITED, restoreCard } from "../restored-card.mjs";
import { signed, startSignedHost } from "../signed.mjs";

const host = await startSignedHost({ after }, { users: { eve: "*=write", joe: "shared/=write" } });
const byMail = await startSignedHost({ after }, { args: ["--jwt-user-claim", "email"] });
const unchecked = await startSignedHost({ after }, { args: ["--guests", "open"] });
const [ann, dan] = [signed("ann"), signed("dan")];
const args = ["--disable-gpu", "--no-first-run", "--disable-background-networking"];
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args, ignoreDefaultArgs: ["--disable-back-forward-cache"] });
after(() => browser.close());

async function newTab(context, at = host) {
  const page = await context.newPage();
  await page.goto(at.http);
  await page.waitForFunction(() => globalThis.crdt);
  return page;
}

async function firstTab(t, at) {
  const context = await browser.newContext();
  t.after(() => context.close());
  return newTab(context, at);
}

/** Closes `doc`, opens the next one, and returns its first value. The token `null` is a function that fails. */
const visit = (page, name, token, { isOffline = false, ...options } = {}) =>
  page.evaluate(
    async ([name, secret, isOffline, options]) => {
      await window.doc?.close();
      Object.assign(window, { secret, isOffline });
      class Socket extends WebSocket {
        constructor(address) {
          super(address);
          if (window.isOffline) {
            this.close();
          }
        }
      }
      const token = async () => window.secret ?? Promise.reject(new Error("offline"));
      window.doc = await crdt.open(url(name), { token, WebSocket: Socket, ...options });
      return doc.value;
    },
    [name, token, isOffline, options],
  );
/** With the cluster, a user without a copy gets an empty document. */
const OFFLINE = { isOffline: true, cluster: "crdt-host" };
const send = (page, edit = "") => page.evaluate(`${edit}; doc.saved({ on: "server" })`);
const becomes = (page, condition) => until(() => page.evaluate(condition));

/** Leaves `{ sent: 1 }` on the host, and `unsent` in the copy. */
async function leaveUnsent(page, name, token) {
  await visit(page, name, token);
  await send(page, `doc.set("/sent", 1)`);
  await visit(page, name, token, OFFLINE);
  await page.evaluate(`doc.set("/unsent", 1), doc.saved()`);
}

/** Returns the keys of the database. With `makesOld`, it first deletes all that version 0.1.2 does not write. */
const keys = (page, makesOld) =>
  page.evaluate(async (makesOld) => {
    await window.doc?.close();
    const result = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
    const database = await result(indexedDB.open("crdt-web"));
    const store = database.transaction("entries", "readwrite").objectStore("entries");
    const isNew = ([name, , key]) => name === "#users" || key === "user" || key === "unsent";
    (await result(store.getAllKeys())).filter((key) => makesOld && isNew(key)).forEach((key) => store.delete(key));
    return result(store.getAllKeys()).finally(() => database.close());
  }, makesOld);

const mail = (sub, email) => () => signed(sub, 3600, { email });
for (const [index, [kind, at, first, second, isOld]] of [
  ["signed tokens", host, () => signed("änn"), () => signed("dan")],
  ["signed tokens without checks", unchecked, () => signed(1), () => signed(2)],
  ["a token file", host, () => host.tokens.eve, () => host.tokens.joe],
  ["tokens without `sub`", byMail, mail(undefined, "ann@x"), mail(undefined, "dan@x")],
  ["a copy of version 0.1.2", host, () => signed("ann"), () => signed("dan"), true],
  ["a copy of version 0.1.2 and another claim", byMail, mail("1", "ann@x"), mail("2", "dan@x"), true],
].entries()) {
  test(`each user sees and sends only the own edits, with ${kind}`, async (t) => {
    const [page, name] = [await firstTab(t, at), `shared/each-${index}`];
    await leaveUnsent(page, name, first());
    await keys(page, isOld);
    assert.deepEqual(await visit(page, name, second()), { sent: 1 });
    await send(page, `doc.set("/second", 1)`);
    assert.deepEqual(await at.read(name, first()), { sent: 1, second: 1 });
    assert.deepEqual(await visit(page, name, second(), OFFLINE), { sent: 1, second: 1 });
    assert.deepEqual(await visit(page, name, first()), { sent: 1, unsent: 1 });
    await send(page);
    assert.deepEqual(await at.read(name, first()), { sent: 1, unsent: 1, second: 1 });
  });
}

test("a private copy opens only for its user, and without any token only while that user is the last one", async (t) => {
  const [page, name, value] = [await firstTab(t), "users/ann/diary", { sent: 1, unsent: 1 }];
  await leaveUnsent(page, name, ann);
  assert.deepEqual(await visit(page, name, null, OFFLINE), value);
  await assert.rejects(visit(page, name, ""), /token/);
  await assert.rejects(visit(page, name, dan), /no such document/);
  assert.equal(await visit(page, name, null, OFFLINE), undefined);
  assert.deepEqual(await visit(page, name, signed("ann", -600), OFFLINE), value);
});

for (const [failure, body, isOld] of [
  ["throws", `throw new Error("login required")`],
  ["rejects", `return Promise.reject(new Error("login required"))`],
  ["rejects beside a copy of version 0.1.2", `return Promise.reject(new Error("login required"))`, true],
  ["returns nothing", "return null"],
  ["returns nothing beside a copy of version 0.1.2", "return", true],
  ["hangs", "return new Promise(() => {})"],
]) {
  test(`if the login ${failure}, the last user's copy opens only offline`, async (t) => {
    const [page, name] = [await firstTab(t), `users/ann/${failure.replaceAll(/\W/g, "-")}`];
    await leaveUnsent(page, name, ann);
    await keys(page, isOld);
    const shown = `crdt.open(url("${name}"), { cluster: "crdt-host", token() { ${body} } }).then((doc) => doc.close().then(() => doc.value))`;
    assert.equal(await page.evaluate(shown), undefined);
    await page.context().setOffline(true);
    assert.deepEqual(await page.evaluate(shown), { sent: 1, unsent: 1 });
  });
}

test("`open` waits for a failed login, and then shows and sends the edits of the user who has signed in", async (t) => {
  const [page, name] = [await firstTab(t), "shared/recovered"];
  await leaveUnsent(page, name, ann);
  for (const [secret, value] of [[dan, { sent: 1 }], [ann, { sent: 1, unsent: 1 }]]) {
    const open = async ([name, secret]) => {
      await doc.close();
      let calls = 0;
      window.doc = await crdt.open(url(name), { token: () => (calls++ < 2 ? Promise.reject(new Error("busy")) : secret) });
      return doc.value;
    };
    assert.deepEqual(await page.evaluate(open, [name, secret]), value);
    await send(page);
    assert.deepEqual(await host.read(name, ann), value);
  }
});

test("a draft keeps its undo history at a host that checks pages, unless it was loaded", async (t) => {
  const page = await firstTab(t);
  const connect = async ([name, token, isLoaded]) => {
    window.doc = await crdt.create({ note: crdt.text("plan"), cards: [{ id: 1 }] });
    if (isLoaded) {
      doc.set("/old", true);
      window.doc = await crdt.load(doc.save());
    }
    window.steps = doc.undoManager();
    doc.splice("/note", 0, 0, "Our ");
    doc.remove("/cards/0");
    doc.set("/done", true);
    window.steps.undo();
    await doc.connect(url(name), { token });
    return window.steps.canUndo;
  };
  assert.equal(await page.evaluate(connect, ["shared/loaded", ann, true]), false);
  assert.equal(await page.evaluate(connect, ["shared/draft", ann, false]), true);
  await send(page, "steps.redo()");
  assert.deepEqual(await host.read("shared/draft", ann), { note: "Our plan", cards: [], done: true });
  await send(page, "while (steps.undo())");
  assert.deepEqual(await host.read("shared/draft", ann), { note: "plan", cards: [{ id: 1 }] });
});

test("a copy of version 0.1.2 opens offline for its user", async (t) => {
  const page = await firstTab(t);
  await leaveUnsent(page, "shared/old", ann);
  for (const token of [null, ann, dan]) {
    await keys(page, true);
    assert.deepEqual(await visit(page, "shared/old", token, OFFLINE), token === dan ? undefined : { sent: 1, unsent: 1 });
  }
});

test("offline tabs exchange edits only with those of their user", async (t) => {
  const one = await firstTab(t);
  const [two, other] = [await newTab(one.context()), await newTab(one.context())];
  await Promise.all([one, two, other].map((page) => visit(page, "shared/tabs", page === other ? dan : ann, OFFLINE)));
  await other.evaluate(`doc.set("/dan", 1), doc.saved()`);
  await two.evaluate(`doc.set("/ann", 1)`);
  await becomes(one, `doc.get("/ann")`);
  assert.deepEqual(await one.evaluate("doc.value"), { ann: 1 });
});

test("a document closes without sending if its function returns the token of another user", async (t) => {
  for (const [name, first, second] of [["shared/signed", ann, dan], ["shared/file", host.tokens.eve, host.tokens.joe]]) {
    const page = await firstTab(t);
    await leaveUnsent(page, name, first);
    await page.evaluate((secret) => Object.assign(window, { secret, isOffline: false }).doc.reconnect(), second);
    await becomes(page, `doc.status.state === "closed" && doc.status.error.name === "UserChangedError"`);
    assert.deepEqual(await visit(page, name, second), { sent: 1 });
    assert.deepEqual(await visit(page, name, first), { sent: 1, unsent: 1 });
  }
});

test("forgetAll reports unsent edits first, and then leaves nothing", async (t) => {
  for (const [at, isOld] of [[host], [unchecked], [host, true]]) {
    const page = await firstTab(t, at);
    await leaveUnsent(page, "shared/left", ann);
    await visit(page, "shared/read", dan);
    await send(page);
    await visit(page, "shared/read", dan, OFFLINE);
    await keys(page, isOld);
    const other = await newTab(page.context(), at);
    await visit(other, "shared/open", dan);
    const unsent = [{ address: at.url("shared/left"), user: "ann" }];
    assert.deepEqual(await page.evaluate("crdt.forgetAll().catch(({ unsent }) => unsent)"), unsent);
    assert.equal(await page.evaluate("crdt.forgetAll({ confirm: async () => false })"), false);
    assert.equal(await other.evaluate("doc.status.state"), "online");
    assert.equal(await page.evaluate("window.asked = [], crdt.forgetAll({ confirm: (unsent) => asked.push(unsent) })"), true);
    assert.deepEqual(await page.evaluate("asked"), [unsent]);
    assert.deepEqual([await other.evaluate("doc.status.state"), await keys(page)], ["closed", []]);
  }
});

test("forgetAll counts an edit of the same moment, and none that the server has", async (t) => {
  const [page, initial] = [await firstTab(t), { a: 0 }];
  await visit(page, "shared/last", ann, { initial });
  await send(page);
  await visit(page, "shared/last", ann, OFFLINE);
  await assert.rejects(page.evaluate(`doc.set("/a", 1), crdt.forgetAll()`), /has deleted nothing/);
  await send(page, "isOffline = false");
  await visit(page, "shared/last", ann, { ...OFFLINE, initial });
  await assert.rejects(page.evaluate("crdt.forgetAll({ force: true })"), /no option "force"/);
  await assert.rejects(page.evaluate("crdt.forgetAll({ confirm: true })"), /function/);
  assert.equal(await page.evaluate("crdt.forgetAll()"), true);
});

test("a page in the back/forward cache is absent, continues after its return, and blocks no sign-out", async (t) => {
  const [watcher, page] = [await firstTab(t), await firstTab(t)];
  await Promise.all([visit(watcher, "shared/cached", ann), visit(page, "shared/cached", dan)]);
  // Playwright does not follow a page out of the cache.
  const session = await page.context().newCDPSession(page);
  const run = (expression) => session.send("Runtime.evaluate", { expression });
  await run(`doc.presence.set(1); onpageshow = () => doc.set("/back", 1); onpagehide = () => doc.set("/left", 1)`);
  await becomes(watcher, "doc.presence.others.length === 1");
  await run(`location.href = "/?elsewhere"`);
  await becomes(watcher, `doc.presence.others.length === 0 && doc.get("/left")`);
  await run("history.back()");
  await becomes(watcher, `doc.presence.others.length === 1 && doc.get("/back")`);
  await run(`location.href = "/?sign-out"`);
  await becomes(watcher, "doc.presence.others.length === 0");
  const other = await newTab(page.context());
  await other.evaluate("crdt.forgetAll({ confirm: () => true })");
  assert.deepEqual(await keys(other), []);
});

test("a restored card keeps the edits of another user", async (t) => {
  const page = await firstTab(t);
  for (const isInserted of [true, false]) {
    assert.deepEqual(await page.evaluate(`(${restoreCard})(crdt, ${isInserted})`), [[EDITED], [EDITED], EDITED]);
  }
});
