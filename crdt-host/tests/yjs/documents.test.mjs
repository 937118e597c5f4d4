// A Yjs document among the other features of a host: HTTP, deletion, expiry, placement and snapshots.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as Y from "yjs";
import { PROTOCOLS, connect, join } from "./clients.mjs";
import { load, updateOf } from "./edits.mjs";
import { NAME, becomes, eventually, fileWith, startCluster, startHost, until } from "./hosts.mjs";

const joinBoth = (t, host, options) => Promise.all(PROTOCOLS.map((kind) => join(t, kind, host, options)));

describe("documents", { concurrency: true }, () => {
  test("HTTP takes updates, and refuses changes of the parts", async (t) => {
    const host = await startHost(t);
    const clients = await joinBoth(t, host);
    assert.equal(await host.status("GET", `/yjs/${NAME}`), 404);
    await host.post(updateOf("template"));
    await Promise.all(clients.map((client) => client.shows("template")));
    assert.equal((await host.ask("GET", `/yjs/${NAME}`)).headers.get("content-type"), "application/octet-stream");
    assert.deepEqual([await host.metric("rooms"), await host.metric("clients")], [1, 2]);

    const parts = await host.object();
    const path = `/${Object.keys(parts)[0].replaceAll("/", "~1")}`;
    const changes = [["PUT", "", "{}"], ["PATCH", "", '{"a":1}'], ["POST", "", JSON.stringify([{ op: "remove", at: path }])], ["DELETE", `?at=${encodeURIComponent(path)}`]];
    for (const [method, query, body] of changes) {
      assert.equal(await host.status(method, `/documents/${NAME}${query}`, { body }), 409, method);
    }
    await becomes(async () => JSON.parse(await host.must("GET", "/changes?values=true")).changes.map(({ value }) => value), [parts]);

    await host.must("PUT", "/documents/json/1", { body: '{"a":1}' });
    assert.equal(await host.status("GET", "/yjs/json/1"), 404);
    assert.equal(await host.status("POST", "/yjs/json/1", { body: updateOf("no") }), 404);
    await connect(t, "y-websocket", host, { name: "json/1" }).gets(4404);
  });

  test("If-None-Match: * creates a document once, also beside an open editor and after a deletion", async (t) => {
    const host = await startHost(t);
    await (await join(t, "hocuspocus", host)).confirmed();
    const create = (request, tag = "*") => host.status("POST", `/yjs/${NAME}`, { body: updateOf("title"), more: { "if-none-match": tag }, ...request });
    assert.deepEqual((await Promise.all([create(), create(), create()])).sort(), [200, 412, 412]);
    assert.deepEqual([await create({}, '"tag"'), await host.text()], [400, "title"]);
    await host.must("DELETE", `/documents/${NAME}`);
    const repeated = { key: "first", body: updateOf("new") };
    assert.deepEqual([await create(repeated), await create(repeated), await host.text()], [200, 200, "new"]);
  });

  test("the end of a room drops removed text, and writes no other document", async (t) => {
    const host = await startHost(t);
    await host.post(updateOf("one"), "pages/8");
    await host.post(updateOf("two"), "pages/8");
    await host.post(updateOf("public secret"));
    const doc = load([await host.download()]);
    doc.getText("text").delete(6, 7);
    await host.post(Y.encodeStateAsUpdate(doc));
    await becomes(() => host.metric("rooms"), 0);
    assert.ok(!Buffer.concat(await host.parts()).includes("secret"));
    assert.deepEqual([await host.text(), await host.metric("merges_total")], ["public", 1]);
  });

  test("an idempotency key counts once, also on another host and after a kill", async (t) => {
    const [oslo, lima] = await startCluster(t, ["oslo", "lima"]);
    const [path, body, key] = [`/yjs/${NAME}`, updateOf("template"), "first"];
    assert.ok(!JSON.parse(await oslo.must("POST", `${path}?copies=1`, { body, key })).repeated);
    await oslo.stop();
    await oslo.start();
    for (const host of [oslo, lima]) {
      await eventually(async () => assert.equal(JSON.parse(await host.must("POST", path, { body, key })).repeated, true));
      // A new Y.Doc has another client number, so its equal text would appear twice.
      assert.equal(await host.status("POST", path, { body: updateOf("template"), key }), 422);
      assert.deepEqual([await host.text(), (await host.parts()).length], ["template", 1]);
    }
    assert.equal(await oslo.status("POST", path, { body, key: "k".repeat(256) }), 400);
  });

  test("a host without the option keeps parts, and its invalid values are skipped and kept", async (t) => {
    const [oslo, plain] = await startCluster(t, ["oslo", "plain"], (name) => (name === "plain" ? { yjs: [] } : {}));
    await oslo.post(updateOf("valid"), `${NAME}?copies=1`);
    assert.deepEqual(await plain.object(), await oslo.object());
    assert.equal(await plain.status("GET", `/yjs/${NAME}`), 404);
    const invalid = { number: 7, words: "no base64!", short: "AQE=" };
    await plain.must("PATCH", `/documents/${NAME}?copies=1`, { body: JSON.stringify(invalid) });
    const ann = await join(t, "hocuspocus", oslo);
    ann.type("x".repeat(30_000));
    await ann.confirmed();
    ann.text.delete(5, 30_000);
    await until(() => oslo.metric("merges_total"));
    const { number, words, short } = await oslo.object();
    assert.deepEqual([{ number, words, short }, await oslo.text()], [invalid, "valid"]);
  });

  test("a deleted name is closed to old copies, also after a kill, until a POST", async (t) => {
    const [oslo, lima] = await startCluster(t, ["oslo", "lima"]);
    await oslo.post(updateOf("old"), `${NAME}?copies=1`);
    const clients = [...(await joinBoth(t, oslo)), ...(await joinBoth(t, lima))];
    await oslo.must("DELETE", `/documents/${NAME}?copies=1`);
    for (const client of clients) {
      await client.gets(4410);
      client.close();
    }
    await lima.stop();
    await lima.start();
    for (const kind of PROTOCOLS) {
      const copy = connect(t, kind, lima, { doc: clients[0].doc });
      await copy.gets(4410);
      copy.close();
    }
    assert.equal(await lima.status("GET", `/yjs/${NAME}`), 404);
    await oslo.post(updateOf("new"), `${NAME}?copies=1`);
    await Promise.all((await joinBoth(t, lima)).map((client) => client.shows("new")));
  });

  for (const [route, body] of [["yjs", updateOf("more")], ["documents", "[]"]]) {
    test(`a deadline from POST /${route} ends the document and its sockets`, async (t) => {
      const host = await startHost(t);
      await host.post(updateOf("brief"));
      const clients = await joinBoth(t, host);
      await host.must("POST", `/${route}/${NAME}?expires=1`, { body });
      await Promise.all(clients.map((client) => client.gets(4410)));
      assert.equal(await host.status("GET", `/yjs/${NAME}`), 404);
    });
  }

  test("an editor continues after a deadline that an absent host has ended", async (t) => {
    const [oslo, lima] = await startCluster(t, ["oslo", "lima"]);
    await eventually(() => oslo.post(updateOf("a"), `${NAME}?copies=1&expires=3600`));
    const deadlineAt = async (route) => Number((await oslo.ask("GET", `/${route}/${NAME}`)).headers.get("crdt-expires") ?? assert.fail(route));
    assert.equal(await deadlineAt("yjs"), await deadlineAt("documents"));
    const [ann, bob] = await joinBoth(t, oslo);
    await join(t, "hocuspocus", lima);
    await oslo.cut();
    await oslo.must("POST", `/documents/${NAME}?expires=1`, { body: "[]" });
    await lima.must("POST", `/documents/${NAME}?expires=never`, { body: "[]" });
    await becomes(() => oslo.status("GET", `/documents/${NAME}`), 404);

    // Each admission waits for the absent host. One after the other, they would delay the edit by minutes.
    const late = Array.from({ length: 150 }, () => connect(t, "hocuspocus", oslo, { beside: ann, sessionAwareness: true }));
    await late[0].gets(4404);
    ann.type("b");
    await bob.shows("ab");
    await Promise.all(late.map((client) => client.gets(4404)));
    await oslo.heal();
    await becomes(() => lima.text(), "ab");
    assert.deepEqual([ann.ends, bob.ends], [[], []]);
  });

  test("a host that does not hold a name gives the URL of the holder", async (t) => {
    const placed = (_, [oslo, lima]) => ({ placement: fileWith(`pages/ = oslo\nhost oslo http://${oslo}\nhost lima http://${lima}\n`) });
    const [oslo, lima] = await startCluster(t, ["oslo", "lima"], placed);
    const update = updateOf("north");
    await eventually(() => oslo.post(update));
    await becomes(async () => (await lima.ask("GET", `/yjs/${NAME}`)).headers.get("location"), `http://${oslo.address}/yjs/${NAME}`);
    assert.equal(await lima.status("POST", `/yjs/${NAME}`, { body: updateOf("south") }), 307);
    for (const kind of PROTOCOLS) {
      const stray = connect(t, kind, lima);
      await stray.gets(4421);
      assert.ok(stray.ends.join().includes(oslo.address), stray.ends.join());
      await (await join(t, kind, oslo)).shows("north");
    }
  });

  test("a merge drops removed text, except with --yjs-keep-removed, where a snapshot restores it", async (t) => {
    const host = await startHost(t, { "yjs-keep-removed": "exact:pages/kept" });
    const names = ["pages/kept", "pages/plain"];
    const doc = new Y.Doc({ gc: false });
    const updates = [];
    doc.on("update", (update) => updates.push(update));
    const draft = "first draft ".repeat(3000);
    doc.getText("text").insert(0, draft);
    const snapshot = Y.snapshot(doc);
    doc.getText("text").delete(0, draft.length);
    // With this much new text, the merge takes the part with the draft too.
    for (let part = 0; part < 40; part += 1) {
      doc.getText("text").insert(0, "x".repeat(700));
    }
    for (const update of updates) {
      await Promise.all(names.map((name) => host.post(update, name)));
    }
    await until(async () => (await host.parts("pages/kept")).length <= 32);
    await until(async () => !Buffer.concat(await host.parts("pages/plain")).includes("draft"));
    await host.stop("SIGTERM");
    await host.start();
    for (const [name, expected] of [[names[0], draft], [names[1], ""]]) {
      const { doc } = await join(t, "hocuspocus", host, { name, doc: load([], { gc: false }) });
      assert.equal(doc.getText("text").length, 40 * 700);
      assert.equal(Y.createDocFromSnapshot(doc, snapshot).getText("text").toString(), expected);
    }
  });
});
