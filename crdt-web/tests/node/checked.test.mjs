// Pages of a host that checks their changes.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { counter, create, load, open, text } from "crdt-web";
import WebSocket from "ws";
import { startHost, until } from "../host.mjs";

const folder = mkdtempSync(join(tmpdir(), "crdt-web-"));
after(() => rmSync(folder, { recursive: true }));
const rules = join(folder, "rules.json");
const boards = { schema: { properties: { title: { maxLength: 10 } } }, write: ["/title", "/cards/{user}"] };
writeFileSync(rules, JSON.stringify({ documents: { "boards/": boards } }));
const host = await startHost({ after }, { users: { ann: "*=write", bob: "*=write" }, args: ["--rules", rules, "--guest-quota", "20000"] });

async function opened(t, name, user, options) {
  const document = await open(host.url(name), { WebSocket, token: host.tokens[user], ...options });
  t.after(() => document.close());
  return document;
}

const read = (name) => host.read(name, host.tokens.ann);

test("a page learns the reason of a refusal, and goes on", async (t) => {
  const ann = await opened(t, "boards/1", "ann", { initial: { title: "Garden" } });
  const [refusals, titles] = [[], []];
  ann.onRefused((refusal) => refusals.push(refusal));
  ann.observe("/title", () => titles.push(ann.get("/title")));
  ann.set("/cards/ann", [{ name: "dig" }]);
  ann.set("/title", "Far too long for a title");
  ann.insert("/cards/ann", { name: "sow" });
  await assert.rejects(ann.saved({ on: "server" }), { code: 4422, message: /\/title/ });
  await ann.saved({ on: "server" });

  const expected = { title: "Garden", cards: { ann: [{ name: "dig" }, { name: "sow" }] } };
  assert.deepEqual([ann.value, await read("boards/1")], [expected, expected]);
  assert.deepEqual(titles, ["Far too long for a title", "Garden"]);
  assert.deepEqual(refusals.map(({ operations }) => operations), [[["set", "/title", "Far too long for a title"]]]);
  assert.equal(refusals[0].value.title, "Far too long for a title");
  assert.equal(ann.status.error, refusals[0]);
  ann.set("/title", "Yard");
  assert.equal(ann.status.error, null);
  await ann.saved({ on: "server" });
  assert.equal((await read("boards/1")).title, "Yard");
});

test("a user cannot remove the cards of another one", async (t) => {
  const [ann, bob] = [await opened(t, "boards/2", "ann"), await opened(t, "boards/2", "bob")];
  ann.set("/cards/ann", [{ name: "dig" }]);
  await until(() => bob.get("/cards/ann"));
  const card = bob.at("/cards/ann/0");
  bob.remove("/cards");
  await assert.rejects(bob.saved({ on: "server" }), { code: 4422 });
  assert.deepEqual([card.value, bob.value], [{ name: "dig" }, ann.value]);
});

test("a change beyond the quota waits, and discard drops it", async (t) => {
  const ann = await opened(t, "notes/1", "ann");
  ann.set("/large", "x".repeat(30_000));
  ann.set("/small", 1);
  assert.match(await until(() => ann.status.waiting), /quota is 20000/);
  await until(() => ann.status.unsent === 1);
  await ann.discard();
  assert.deepEqual([ann.value, ann.status.waiting, ann.status.error], [{ small: 1 }, undefined, null]);
  assert.deepEqual(await read("notes/1"), { small: 1 });
});

test("a document that began without a server arrives with its edits", async (t) => {
  const ann = await create({ note: text("Hello"), list: [1, 2], gone: true });
  t.after(() => ann.close());
  ann.splice("/note", 5, 0, " there");
  ann.remove("/gone");
  await ann.connect(host.url("notes/2"), { WebSocket, token: host.tokens.ann });
  await ann.saved({ on: "server" });
  assert.deepEqual(await read("notes/2"), { note: "Hello there", list: [1, 2] });

  const undo = ann.undoManager();
  ann.splice("/note", 0, 5, "Hi");
  undo.undo();
  await ann.saved({ on: "server" });
  assert.deepEqual([(await read("notes/2")).note, ann.status.error], ["Hello there", null]);
});

async function loaded(t, value, options) {
  const first = await create({}, options);
  first.set("", value);
  const document = await load(first.save());
  t.after(() => document.close());
  return document;
}

const connect = (document, name) => document.connect(host.url(name), { WebSocket, token: host.tokens.ann });

test("a loaded draft arrives once, with its kinds and the keys that were typed meanwhile", async (t) => {
  const content = { note: text("draft"), votes: counter(2), at: { x: 1, y: 1 }, list: [{ id: 7, name: text("a") }, 2] };
  const draft = () => loaded(t, content, { kinds: { "/at": "whole" } });
  const [one, two] = [await draft(), await draft()];
  await connect(one, "notes/draft");
  await connect(two, "notes/draft");
  [one, two].forEach((copy) => copy.add("/votes", 1));
  one.splice("/note", 0, 0, "my ");
  two.splice("/note", 5, 0, "!");
  one.set("/at/x", 5);
  two.set("/at/y", 5);
  await Promise.all([one, two].map((copy) => copy.saved({ on: "server" })));
  const { at, ...rest } = await read("notes/draft");
  assert.deepEqual([at.x + at.y, rest], [6, { note: "my draft!", votes: 4, list: [{ id: 7, name: "a" }, 2] }]);

  for (const [name, typist] of [["notes/loaded", await draft()], ["notes/created", await create(content)]]) {
    let typed = "draft";
    const typing = setInterval(() => typist.splice("/note", (typed += "k").length - 1, 0, "k"), 2);
    await connect(typist, name).finally(() => clearInterval(typing));
    await typist.saved({ on: "server" });
    assert.deepEqual([typist.get("/note"), (await read(name)).note], [typed, typed]);
    await typist.close();
  }
});

test("a refused draft stays local, and arrives after a correction", async (t) => {
  const long = { title: "Far too long for a title" };
  const edited = await create({ title: "Short" });
  edited.set("", long);
  for (const [number, draft] of [await loaded(t, long), await create(long), edited].entries()) {
    t.after(() => draft.close());
    await assert.rejects(connect(draft, `boards/draft${number}`), { code: 4422, message: /\/title/ });
    assert.deepEqual([draft.status.state, draft.value], ["local", long]);
    draft.set("/title", "Garden");
    await connect(draft, `boards/draft${number}`);
    assert.deepEqual([draft.value, await read(`boards/draft${number}`)], [{ title: "Garden" }, { title: "Garden" }]);
  }
});

test("a draft beyond the quota stays local, and arrives after a reload and a correction", async (t) => {
  const first = await create({ note: text() });
  first.splice("/note", 0, 0, "x".repeat(30_000));
  await assert.rejects(connect(first, "notes/large"), { code: 4422, message: /quota/ });
  const second = await load(first.save());
  t.after(() => second.close());
  second.splice("/note", 3, 29_997);
  await connect(second, "notes/large");
  assert.deepEqual([second.value, await read("notes/large")], [{ note: "xxx" }, { note: "xxx" }]);
});

test("a loaded copy joins its own document, and no other one", async (t) => {
  const ann = await opened(t, "notes/own", "ann");
  ann.set("/note", text("one"));
  await ann.saved({ on: "server" });
  const stranger = await loaded(t, { note: text("other") });
  await assert.rejects(connect(stranger, "notes/own"), { code: 4422, message: /other content/ });
  assert.deepEqual([stranger.status.state, stranger.value], ["local", { note: "other" }]);

  const copy = await load(ann.save());
  t.after(() => copy.close());
  copy.splice("/note", 3, 0, " two");
  await connect(copy, "notes/own");
  assert.deepEqual(await read("notes/own"), { note: "one two" });
});

test("a host with a copied store takes changes only when it has heard its peer", async (t) => {
  execFileSync(process.env.CRDT_HOST, ["certs", "--dir", join(folder, "certs"), "oslo", "lima"], { stdio: "pipe" });
  const args = (name) => ["--certs", join(folder, "certs"), "--name", name, "--guests", "checked", "--stop-notice", "0"];
  const oslo = await startHost(t, { args: args("oslo") });
  const lima = await startHost(t, { args: [...args("lima"), "--peer", oslo.address] });
  const page = await open(lima.url("list"), { WebSocket });
  t.after(() => page.close());
  page.add("/sum", 1);
  await until(async () => (await oslo.read("list"))?.sum === 1);
  await oslo.stop();
  await lima.stop();

  cpSync(lima.data, `${lima.data}.copy`, { recursive: true });
  renameSync(lima.data, `${lima.data}.original`);
  renameSync(`${lima.data}.copy`, lima.data);
  // It is not ready without its peer.
  await lima.start("live");
  page.add("/sum", 10);
  assert.match(await until(() => page.status.waiting), /was restored/);
  assert.equal((await lima.read("list")).sum, 1);
  assert.match(await (await fetch(`${lima.http}/status`)).text(), /guests_wait/);
  await oslo.start();
  await page.saved({ on: "server" });
  await until(async () => (await oslo.read("list")).sum === 11);
});
