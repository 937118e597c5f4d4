// Pages with signed tokens that expire.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { open } from "crdt-web";
import WebSocket from "ws";
import { until } from "../host.mjs";
import { signed, startSignedHost } from "../signed.mjs";

const host = await startSignedHost({ after }, { args: ["--max-user-documents", "2"] });

async function opened(t, name, options) {
  const document = await open(host.url(name), { WebSocket, ...options });
  t.after(() => document.close());
  return document;
}

test("a page renews its token without an error or a lost edit, also if it gets the old one again", async (t) => {
  const first = signed("ann", 2);
  const tokens = [first, first];
  const errors = [];
  let calls = 0;
  const token = async () => tokens[calls++] ?? signed("ann", 600);
  const document = await opened(t, "users/ann/notes", { token, onStatus: ({ error }) => error && errors.push(error) });
  const expected = {};
  await until(() => {
    const number = Object.keys(expected).length;
    document.set(`/k${number}`, (expected[`k${number}`] = number));
    return calls >= 3 && document.status.state === "online";
  });
  await document.saved();
  assert.deepEqual(await host.read("users/ann/notes", signed("ann", 600)), expected);
  assert.deepEqual(errors, []);
});

test("a function can return a token beyond the leeway twice before the status shows the refusal", async (t) => {
  const stale = signed("joe", -600);
  const tokens = [signed("joe", 2), stale, stale, signed("joe", 600)];
  const errors = [];
  const token = () => tokens.shift() ?? stale;
  const document = await opened(t, "users/joe/notes", { token, onStatus: ({ error }) => error && errors.push(error) });
  await until(() => tokens.length === 0 && document.status.state === "online");
  assert.deepEqual(errors, []);
  await host.stop();
  await host.start();
  await until(() => document.status.error?.code === 4401);
});

test("the status of a page with a fixed token names its end, and the edits stay", async (t) => {
  const document = await opened(t, "users/bob/notes", { token: signed("bob", 1) });
  const { code, message } = await until(() => document.status.error);
  assert.deepEqual([code, message], [4401, "the token has expired"]);
  document.set("/late", 1);
  await assert.rejects(document.saved(), /expired/);
  assert.deepEqual(document.value, { late: 1 });
});

test("a page beyond the limit of documents gets the reason, and the others on its socket go on", async (t) => {
  const token = signed("eve", 600);
  const [one] = await Promise.all(["1", "2"].map((name) => opened(t, `users/eve/${name}`, { token })));
  await assert.rejects(opened(t, "users/eve/3", { token }), { code: 4429, message: /--max-user-documents/ });
  one.set("/a", 1);
  await one.saved();
  assert.deepEqual(await host.read("users/eve/1", token), { a: 1 });
});

test("open asks again after an expired first token, but not forever", async (t) => {
  const tokens = [signed("kim", -600), signed("kim")];
  await opened(t, "users/kim/notes", { token: () => tokens.shift() });
  const token = t.mock.fn(() => signed("kim", -600));
  await assert.rejects(opened(t, "users/kim/notes", { token }), { code: 4401 });
  assert.equal(token.mock.callCount(), 3);
});

test("a renewal changes no presence on either side", async (t) => {
  const watcher = await opened(t, "shared/room", { token: signed("lea") });
  const token = t.mock.fn(() => signed("max", 2));
  const renewing = await opened(t, "shared/room", { token });
  const [both, seen] = [[watcher, renewing], new Set()];
  both.forEach(({ presence }) => presence.set("here"));
  await until(() => both.every(({ presence }) => presence.others.length === 1));
  both.forEach(({ presence }) => presence.subscribe(() => seen.add(presence.others.length)));
  const calls = token.mock.callCount();
  await until(() => token.mock.callCount() > calls + 1);
  renewing.presence.set("still here");
  await until(() => watcher.presence.others[0]?.value === "still here");
  assert.deepEqual([...seen], [1]);
  await renewing.close();
  assert.deepEqual(renewing.presence.others, []);
  await until(() => watcher.presence.others.length === 0);
});

test("reconnect ends the pause after a refusal", async (t) => {
  let token = signed("ned");
  const document = await opened(t, "users/ned/notes", { token: () => token });
  token = signed("ned", -600);
  document.reconnect();
  await until(() => document.status.error?.code === 4401);
  document.set("/a", 1);
  token = signed("ned");
  assert.throws(() => document.reconnect({ token }), TypeError);
  document.reconnect();
  assert.equal(document.status.state, "connecting");
  await document.saved();
  assert.deepEqual(await host.read("users/ned/notes", token), { a: 1 });
  await document.close();
  assert.throws(() => document.reconnect(), /closed/);
});
