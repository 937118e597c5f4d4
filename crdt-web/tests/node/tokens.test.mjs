// Pages with signed tokens that expire.

import assert from "node:assert/strict";
import { createHmac, randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { open } from "crdt-web";
import WebSocket from "ws";
import { startHost, until } from "../host.mjs";

const [secret, folder] = [randomBytes(32).toString("hex"), mkdtempSync(join(tmpdir(), "crdt-web-"))];
writeFileSync(join(folder, "secret"), secret);
after(() => rmSync(folder, { recursive: true }));
const claims = ["--jwt-issuer", "login", "--jwt-audience", "notes", "--jwt-rights", "users/{user}/=write"];
const args = ["--jwt-secret-file", join(folder, "secret"), ...claims, "--max-user-documents", "2"];
const host = await startHost({ after }, { args });

/** Returns a token that expires after this many seconds. */
function signed(sub, seconds) {
  const parts = [{ alg: "HS256" }, { iss: "login", aud: "notes", sub, exp: Date.now() / 1000 + seconds }];
  const message = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${message}.${createHmac("sha256", secret).update(message).digest("base64url")}`;
}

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
