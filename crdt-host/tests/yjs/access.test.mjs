// Tokens, readers, rules and the limits for each user.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { describe, test } from "node:test";
import { KINDS, PROTOCOLS, connect, join } from "./clients.mjs";
import { updateOf } from "./edits.mjs";
import { NAME, becomes, command, fileWith, sign, startHost, startSigned, until } from "./hosts.mjs";

const postAs = (host, token, words, name = NAME) => host.status("POST", `/yjs/${name}`, { token, body: updateOf(words) });

/** Checks that a client with this token waits for an absent document, follows it, and cannot change it. */
async function checkReader(t, kind, host, token) {
  const reader = await join(t, kind, host, { token });
  const writer = await join(t, kind, host);
  writer.type("draft");
  await reader.shows("draft");
  reader.text.delete(0, 1);
  reader.text.insert(0, "c");
  // The caret follows the edits on one socket, so the host has handled them when it shows.
  reader.announce("reader");
  await writer.sees(["reader"]);
  writer.type("s");
  await reader.shows("crafts");
  assert.equal(await postAs(host, token, "no"), 403);
  assert.deepEqual([await host.text(), writer.text.toString(), reader.ends], ["drafts", "drafts", []]);
  if (kind === "hocuspocus") {
    await writer.confirmed();
    assert.deepEqual([reader.provider.authorizedScope, reader.provider.unsyncedChanges], ["readonly", 2]);
  }
}

describe("access", { concurrency: true }, () => {
  test("a client without a valid token or a right neither reads nor writes", async (t) => {
    const host = await startSigned(t);
    await host.post(updateOf("secret"));
    const invalid = ["", sign("eve", "*=write", { secret: "another" }), sign("eve", "*=write", { seconds: -3600 })];
    for (const [token, status] of [...invalid.map((token) => [token, 401]), [sign("eve", "pages/eve/=write"), 404]]) {
      for (const kind of KINDS) {
        const eve = connect(t, kind, host, { token });
        eve.type("mine");
        await eve.gets(token === invalid[2] && kind.includes("websocket") ? 1012 : 4000 + status);
        eve.close();
        assert.equal(eve.text.toString(), "mine");
      }
      assert.deepEqual([await host.status("GET", `/yjs/${NAME}`, { token }), await postAs(host, token, "no")], [status, status]);
    }
    assert.equal(await host.text(), "secret");
  });

  test("y-websocket continues when its expired token is renewed", async (t) => {
    const host = await startSigned(t);
    const ann = connect(t, "y-websocket", host, { token: sign("ann", "pages/=write", { seconds: -3600 }) });
    ann.type("morning");
    await until(() => ann.ends.length > 0);
    ann.provider.params.token = sign("ann");
    await becomes(() => host.text(), "morning");
  });

  test("each document of a socket has its own token", async (t) => {
    const host = await startSigned(t);
    const beside = await join(t, "hocuspocus", host);
    await connect(t, "hocuspocus", host, { beside, name: "pages/8", token: sign("eve", "*=none") }).gets(4404);
  });

  test("a new token keeps the caret, and its rights count", async (t) => {
    const host = await startSigned(t);
    let token = sign("ann");
    const [ann, bob] = [await join(t, "hocuspocus", host, { token: () => token }), await join(t, "hocuspocus", host)];
    ann.announce("ann");
    await bob.sees(["ann"]);
    const left = [];
    bob.provider.awareness.on("change", ({ removed }) => left.push(...removed));
    for (const right of ["write", "read"]) {
      token = sign("ann", `pages/=${right}`);
      await ann.provider.sendToken();
      ann.type(right);
    }
    ann.announce("done");
    await bob.sees(["done"]);
    assert.deepEqual([await host.text(), left, ann.ends], ["write", [], []]);
  });

  for (const right of ["read", "none"]) {
    test(`the edits from a time with the right "${right}" arrive after a new token`, async (t) => {
      const host = await startSigned(t);
      let token = sign("ann");
      const ann = await join(t, "hocuspocus", host, { token: () => token });
      token = sign("ann", `pages/=${right}`);
      await ann.provider.sendToken();
      ann.type("1");
      token = sign("ann");
      await ann.provider.sendToken();
      ann.type("2");
      await becomes(() => host.text(), "12");
      await ann.confirmed();
    });
  }

  test("a paste over a selection counts with its difference for the bytes of a user", async (t) => {
    const host = await startSigned(t, { "max-user-bytes": 10_000 });
    const ann = await join(t, "hocuspocus", host, { token: sign("ann") });
    const replace = (text) => ann.doc.transact(() => (ann.text.delete(0, ann.text.length), ann.type(text)));
    for (const text of ["w".repeat(6000), "x".repeat(3000), "y".repeat(6000)]) {
      replace(text);
      await until(async () => ann.ends.length > 0 || (await host.text()) === text);
      assert.deepEqual(ann.ends, []);
    }
    replace("z".repeat(9000));
    await ann.gets(4429);
    assert.equal(await host.text(), "y".repeat(6000));
  });

  test("the replaced text of another writer makes no room for the bytes of a user", async (t) => {
    const host = await startSigned(t, { "max-user-bytes": 10_000 });
    assert.equal(await postAs(host, sign("bob"), "b".repeat(6000)), 200);
    assert.equal(await postAs(host, sign("ann"), "a".repeat(6000), "pages/8"), 200);
    const ann = await join(t, "hocuspocus", host, { token: sign("ann") });
    await ann.shows("b".repeat(6000));
    ann.doc.transact(() => (ann.text.delete(0, 6000), ann.type("a".repeat(6000))));
    await until(async () => ann.ends.length > 0 || (await host.text()).includes("a"));
    assert.equal(await host.text(), "b".repeat(6000));
  });

  test("removed text and single keys do not fill the bytes of a user", async (t) => {
    const host = await startSigned(t, { "max-user-bytes": 10_000 });
    const ann = await join(t, "hocuspocus", host, { token: sign("ann") });
    ann.type("x".repeat(6000));
    ann.text.delete(0, 6000);
    ann.type("y".repeat(6000));
    [..."z".repeat(200)].forEach(ann.type);
    await becomes(() => host.text(), "y".repeat(6000) + "z".repeat(200));
    assert.deepEqual(ann.ends, []);
  });

  for (const kind of PROTOCOLS) {
    test(`${kind}: a socket ends with its token, and continues with a new one`, async (t) => {
      const host = await startSigned(t, { "jwt-leeway": 0 });
      let seconds = 5;
      // Each attempt gets a new token, so a slow machine cannot miss the first one.
      const token = () => sign("ann", "pages/=write", { seconds });
      const ann = connect(t, kind === "hocuspocus" ? kind : "websocket2", host, { token: kind === "hocuspocus" ? token : { toString: token } });
      ann.provider.on("authenticationFailed", () => ann.sockets.at(-1).terminate());
      await ann.gets(1012);
      seconds = 3600;
      ann.type("still here");
      await becomes(() => host.text(), "still here");
    });

    test(`${kind}: a socket ends when its user loses the right`, async (t) => {
      const tokens = fileWith("");
      const token = command("token", "--tokens", tokens, "ann", "pages/=write");
      const host = await startHost(t, { tokens });
      const ann = await join(t, kind, host, { token });
      writeFileSync(tokens, readFileSync(tokens, "utf8").replace("pages/=write", "other/=write"));
      host.reload();
      await ann.gets(1012);
      await ann.gets(4404);
    });

    test(`${kind}: a user with the right to read only reads`, async (t) => {
      await checkReader(t, kind, await startSigned(t), sign("bob", "pages/=read"));
    });

    test(`${kind}: a rule limits writers and size, but its schema does not apply`, async (t) => {
      const rule = { write: { everyone: ["/*"], "role:editor": [""] }, maxBytes: 2000, schema: { type: "object", additionalProperties: false } };
      const host = await startSigned(t, { rules: fileWith(JSON.stringify({ documents: { "pages/": rule } })) });
      await checkReader(t, kind, host, sign("bob"));
      const ann = await join(t, kind, host);
      ann.type("x".repeat(2000));
      await ann.gets(4413);
      assert.equal(await postAs(host, host.token, "x".repeat(2000)), 413);
      assert.equal(await host.text(), "drafts");
    });

    test(`${kind}: parts count for the bytes of a user`, async (t) => {
      const host = await startSigned(t, { "max-user-bytes": 10_000 });
      const token = sign("ann");
      const ann = await join(t, kind, host, { token });
      ann.type("x".repeat(6000));
      await until(() => host.text());
      assert.equal(await postAs(host, token, "x".repeat(6000), "pages/8"), 403);
      assert.equal(await postAs(host, sign("bob"), "x".repeat(6000), "pages/8"), 200);
      ann.type("x".repeat(6000));
      await ann.gets(4429);
      assert.equal((await host.text()).length, 6000);
    });

    for (const limit of ["max-user-documents", "max-user-sockets"]) {
      test(`${kind}: --${limit} refuses one user`, async (t) => {
        const host = await startSigned(t, { [limit]: 1 });
        (await join(t, kind, host, { token: sign("ann") })).type("first");
        await becomes(() => host.text(), "first");
        const second = connect(t, kind, host, { token: sign("ann"), name: "pages/8" });
        second.type("second");
        await second.gets(4429);
        second.close();
        (await join(t, kind, host, { token: sign("bob"), name: "pages/8" })).type("bob");
        await becomes(() => host.text("pages/8"), "bob");
      });
    }

    test(`${kind}: a writer above the rate of changes loses no key`, async (t) => {
      const host = await startSigned(t, { "max-user-changes": 2 });
      const ann = await join(t, kind, host, { token: sign("ann") });
      [..."abcdefghijklmnopqrstuvwxyz"].forEach(ann.type);
      await becomes(() => host.text(), "abcdefghijklmnopqrstuvwxyz");
      assert.deepEqual(ann.ends, []);
    });
  }
});
