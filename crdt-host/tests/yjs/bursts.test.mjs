// Offline typing, drags and pastes with signed tokens and the default limits of a user.

import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { PROTOCOLS, inOnePacket, join } from "./clients.mjs";
import { updateOf } from "./edits.mjs";
import { NAME, sign, startSigned, until } from "./hosts.mjs";

/** The next link stalls after the difference, and Ann types one more key. Only that key may count as unsaved. */
async function checkCount(t, host, ann, offlineText) {
  const send = ann.link.send.bind(ann.link);
  ann.link.send = (message) => {
    send(message);
    if (message[NAME.length + 1] === 0 && message[NAME.length + 2] === 1) {
      ann.sockets.at(-1)._socket.cork();
      ann.type("!");
    }
  };
  await until(() => ann.text.length === offlineText.length + 1 && ann.provider.unsyncedChanges < 2);
  assert.equal(await host.text(), offlineText);
  // This caret follows all confirmations so far.
  (await join(t, "hocuspocus", host)).announce("bob");
  await ann.sees(["bob"]);
  assert.equal(ann.provider.unsyncedChanges, 1);
  ann.sockets.at(-1)._socket.uncork();
  await ann.confirmed();
  assert.equal(await host.text(), `${offlineText}!`);
}

describe("bursts", { concurrency: true }, () => {
  for (const kind of ["hocuspocus", "hocuspocus3", "hocuspocus2"]) {
    test(`${kind}: "saved" covers the offline keys, and no key that is still on a slow link`, async (t) => {
      const host = await startSigned(t);
      const ann = await join(t, kind, host, { token: sign("ann") });
      await ann.confirmed();
      ann.sockets[0].terminate();
      await once(ann.sockets[0], "close");
      for (let word = 0; word < 500; word += 1) {
        [..."worx"].forEach(ann.type);
        ann.text.delete(ann.text.length - 1, 1);
        ann.type("d");
      }
      await checkCount(t, host, ann, "word".repeat(500));
    });

    test(`${kind}: the guide's onOpen keeps "saved" exact after offline removals`, async (t) => {
      const host = await startSigned(t);
      const ann = await join(t, kind, host, { token: sign("ann") });
      ann.provider.on("open", () => (ann.provider.configuration.websocketProvider.messageQueue = []));
      ann.type("xwo");
      await ann.confirmed();
      ann.sockets[0].terminate();
      await once(ann.sockets[0], "close");
      ann.text.delete(0, 1);
      ann.type("rdx");
      ann.text.delete(4, 1);
      await checkCount(t, host, ann, "word");
    });
  }

  for (const kind of PROTOCOLS) {
    test(`${kind}: a drag with a pointer and a paste take few changes`, async (t) => {
      const host = await startSigned(t);
      const [ann, bob] = [await join(t, kind, host, { token: sign("ann") }), await join(t, kind, host)];
      let changes = 0;
      bob.doc.on("update", () => (changes += 1));
      for (let frame = 0; frame < 10; frame += 1) {
        inOnePacket(ann, () => {
          for (let shape = 0; shape < 50; shape += 1) {
            ann.doc.getMap("shapes").set(`${shape}`, frame);
            ann.announce(`at ${shape}`);
          }
        });
      }
      ann.type("x".repeat(2_000_000));
      await until(() => bob.text.length === 2_000_000);
      assert.deepEqual([[...bob.doc.getMap("shapes").values()], ann.ends], [Array(50).fill(9), []]);
      assert.ok(changes <= 30, `${changes} changes`);
    });

    test(`${kind}: a flood of small updates ends at the limit of bytes`, async (t) => {
      const host = await startSigned(t, { "max-user-bytes": 20_000 });
      const eve = await join(t, kind, host, { token: sign("eve") });
      inOnePacket(eve, () => Array(200).fill("x".repeat(1000)).forEach(eve.type));
      await eve.gets(4429);
      assert.ok((await host.text()).length <= 20_000);
    });
  }

  test("a flood of requests ends at the rate of changes", async (t) => {
    const host = await startSigned(t, { "max-user-changes": 1 });
    const post = () => host.status("POST", `/yjs/${NAME}`, { token: sign("eve"), body: updateOf("x") });
    assert.ok((await Promise.all(Array.from({ length: 60 }, post))).includes(429));
  });
});
