// Damaged and oversized input gets its code, writes nothing, and harms no other client.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as encoding from "lib0/encoding";
import * as Y from "yjs";
import { PROTOCOLS, encode, inOnePacket, join, plainSocket } from "./clients.mjs";
import { dice, history, load, updateOf } from "./edits.mjs";
import { NAME, becomes, startCluster, startHost, until } from "./hosts.mjs";

const [TEXT, EMBED, FORMAT, CONTAINER, VALUES, SUBDOCUMENT] = [4, 5, 6, 7, 8, 9];
/** Returns an update with one run of client 3 at the root `x`. */
const runOf = (kind, ...body) => encode(1, 1, 3, 0, kind, 1, "x", ...body, 0);
const nested = (levels) => runOf(VALUES, 1, ...Array(levels).fill([117, 1]).flat(), 126);

const BAD_UPDATES = {
  "no bytes": encode(),
  "a missing end": runOf(TEXT, "abc").slice(0, -1),
  "a byte after the end": runOf(TEXT, "abc", 0),
  "a count above the remaining bytes": runOf(VALUES, 2 ** 40),
  "a surrogate in UTF-8": runOf(TEXT, Uint8Array.of(0xed, 0xa0, 0x80)),
  "an embed without JSON": runOf(EMBED, "[1,]"),
  "a format without JSON": runOf(FORMAT, "bold", "yes"),
  "an unknown kind": runOf(11),
  "an unknown tag": runOf(VALUES, 1, 115),
  "an unknown container": runOf(CONTAINER, 7),
  "a subdocument without options": runOf(SUBDOCUMENT, "id", 126),
  "130 levels": nested(130),
  "10,000 levels": nested(10_000),
  "a client twice": encode(2, 1, 3, 0, TEXT, 1, "x", "a", 1, 3, 1, TEXT, 1, "x", "b", 0),
  "a run without clocks": runOf(VALUES, 0),
  "a large integer": runOf(VALUES, 1, 125, 2 ** 54),
  "a large clock": encode(1, 1, 3, 2 ** 49, TEXT, 1, "x", "a", 0),
  "a large removal": encode(0, 1, 3, 1, 0, 2 ** 49),
  "a large number": encode(1, 1, 2 ** 53, 0, TEXT, 1, "x", "a", 0),
  "a neighbour after the run": encode(1, 1, 3, 0, TEXT + 64, 3, 1, "a", 0),
  "a run that is its own parent": encode(1, 1, 3, 0, CONTAINER, 0, 3, 0, 1, 0),
};
const BAD_MESSAGES = {
  ...Object.fromEntries(Object.entries(BAD_UPDATES).map(([fault, update]) => [fault, encode(0, 2, update)])),
  "a message that is cut short": encode(0, 2, 50, 0),
  "a vector that is cut short": encode(0, 0, encode(2, 3, 1)),
  "awareness without JSON": encode(1, encode(1, 3, 1, "{user}")),
};

function mutated(update, { below, pick }) {
  const bytes = [...update];
  for (let count = 1 + below(2); count > 0; count -= 1) {
    const at = below(bytes.length);
    bytes.splice(at, 1, ...pick([[bytes[at] ^ (1 << below(8))], [bytes[at] + 1], [bytes[at] - 1], [below(11)], [], [bytes[at], below(256)]]));
  }
  return Uint8Array.from(bytes);
}

describe("input", { concurrency: true }, () => {
  test("damaged input is refused on all three routes", { concurrency: false }, async (t) => {
    const host = await startHost(t);
    await host.post(nested(100));
    await host.post(runOf(TEXT, "valid"), "pages/8");
    const before = await host.object();
    const bystander = await join(t, "hocuspocus", host);
    for (const [fault, message] of Object.entries(BAD_MESSAGES)) {
      await t.test(fault, async (t) => {
        if (fault in BAD_UPDATES) {
          assert.equal(await host.status("POST", `/yjs/${NAME}`, { body: BAD_UPDATES[fault] }), 400);
        }
        const socket = await plainSocket(t, host);
        socket.send(message);
        await socket.gets(4400);
        const sender = await join(t, "hocuspocus", host, { beside: bystander, name: "pages/8", sessionAwareness: true });
        bystander.sockets[0].send(Buffer.concat([encode(sender.provider.effectiveName), message]));
        await sender.gets(4400);
      });
    }
    assert.deepEqual([await host.object(), (await host.parts("pages/8")).length], [before, 1]);
    assert.ok((await host.metric("refusals_total")) >= 2 * Object.keys(BAD_MESSAGES).length);
    bystander.type("unharmed");
    await (await join(t, "y-websocket", host)).shows("unharmed");
    assert.deepEqual(bystander.ends, []);
  });

  test("Yjs applies each mutated update that the host accepts", async (t) => {
    const host = await startHost(t, { commit: "gathered" });
    const counts = { 200: 0, 400: 0 };
    for (let seed = 0; seed < Number(process.env.SEEDS ?? 8); seed += 1) {
      const random = dice(seed);
      const whole = Y.mergeUpdates(history(random, 20));
      for (let round = 0; round < 80; round += 1) {
        const [name, body] = [`pages/${seed}-${round}`, mutated(whole, random)];
        const label = `${name}: ${Buffer.from(body).toString("hex")}`;
        const status = await host.status("POST", `/yjs/${name}`, { body });
        assert.ok(status in counts, `status ${status} for ${label}`);
        counts[status] += 1;
        if (status === 200) {
          const [download, parts] = [await host.download(name), await host.parts(name)];
          assert.doesNotThrow(() => [load([download]), load(parts)], label);
        }
      }
    }
    assert.ok(counts[200] > counts[400] / 10 && counts[400] > 0, JSON.stringify(counts));
  });

  for (const kind of PROTOCOLS) {
    test(`${kind}: a full document refuses text, and a removal makes room`, async (t) => {
      const host = await startHost(t, { "max-yjs-bytes": 10_000 });
      await host.post(updateOf("a".repeat(9000)));
      const ann = await join(t, kind, host);
      for (const [length, code] of [[2000, 4413], [1_100_000, kind === "hocuspocus" ? 1009 : 4413]]) {
        const bob = await join(t, kind, host);
        bob.type("b".repeat(length));
        await bob.gets(code);
        bob.close();
      }
      assert.equal(await host.status("POST", `/yjs/${NAME}`, { body: updateOf("b".repeat(2000)) }), 413);
      ann.text.delete(1, 8999);
      ann.type("c".repeat(9000));
      await becomes(() => host.text(), `a${"c".repeat(9000)}`);
      assert.deepEqual(ann.ends, []);
    });
  }

  test("an update with more than a million removed ranges is refused", async (t) => {
    const host = await startHost(t);
    const count = 1_000_001;
    const numbers = [0, 1, 3, count].concat(Array.from({ length: 2 * count }, (_, at) => (at % 2 ? 1 : at)));
    const body = encoding.encode((encoder) => numbers.forEach((number) => encoding.writeVarUint(encoder, number)));
    const answer = await host.ask("POST", `/yjs/${NAME}`, { body });
    assert.match(`${answer.status} ${answer.body}`, /^413 .*inserted and deleted ranges/);
    assert.equal(await host.status("GET", `/yjs/${NAME}`), 404);
  });

  test("the updates before a refused one or a close arrive", async (t) => {
    const host = await startHost(t, { "max-yjs-bytes": 1000 });
    const ends = [encode(0, 2, updateOf("b".repeat(2000))), encode(0, 2, encode()), encode(0, 2, 50, 0), "text", undefined];
    for (const [at, end] of ends.entries()) {
      const ann = await join(t, "y-websocket", host, { name: `pages/${at}` });
      inOnePacket(ann, () => {
        [..."kept"].forEach(ann.type);
        ann.sockets[0][end ? "send" : "close"](end);
      });
      ann.close();
      await becomes(() => host.text(`pages/${at}`), "kept");
    }
  });

  test("an integer has 53 bits and a sign", async (t) => {
    const host = await startHost(t);
    for (const value of [Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER]) {
      const integer = encoding.encode((encoder) => encoding.writeVarInt(encoder, value));
      await host.post(Buffer.concat([runOf(VALUES, 1, 125).slice(0, -1), integer, encode(0)]), `pages/${value}`);
      assert.equal(load([await host.download(`pages/${value}`)]).getArray("x").get(0), value);
    }
  });

  test("a POST may exceed --max-request", async (t) => {
    const host = await startHost(t);
    await host.post(updateOf("a".repeat(1_500_000)));
    assert.equal((await join(t, "hocuspocus", host)).text.length, 1_500_000);
  });

  test("parts from a peer pass the size limit, and the document still takes removals", async (t) => {
    const hosts = await startCluster(t, ["oslo", "lima"], () => ({ "max-yjs-bytes": 10_000 }));
    await Promise.all(hosts.map((host) => host.cut()));
    await Promise.all(hosts.map((host) => host.post(updateOf("a".repeat(8000)))));
    await Promise.all(hosts.map((host) => host.heal()));
    const ann = await join(t, "hocuspocus", hosts[0]);
    await until(() => ann.text.length === 16_000);
    ann.text.delete(0, 1);
    await becomes(async () => (await hosts[1].text()).length, 15_999);
  });
});
