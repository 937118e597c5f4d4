// Random histories on three hosts. The oracle is one Y.Doc that gets all updates without a host.

import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as Y from "yjs";
import { KINDS, encode, join, plainSocket } from "./clients.mjs";
import { contentOf, dice, editorOf, history, load, shuffled } from "./edits.mjs";
import { eventually, startCluster, startHost, until } from "./hosts.mjs";

const SEEDS = Array.from({ length: Number(process.env.SEEDS ?? 8) }, (_, seed) => seed);
const startThree = (t) => startCluster(t, ["oslo", "lima", "pune"], () => ({ commit: "gathered" }));
const each = (list, action) => Promise.all(list.map(action));

/** Waits until the clients, the downloads and the stored parts equal the oracle. Clients can still add updates, which tidy formats. */
function converged(hosts, { name, updates, clients = [] }) {
  return eventually(async () => {
    const expected = contentOf(load(updates));
    // A failure names the copy, and the clocks for which Yjs still waits.
    const check = (place, doc) => assert.deepEqual({ name, place, waits: doc.store.pendingStructs?.missing, ...contentOf(doc) }, { name, place, waits: undefined, ...expected });
    for (const [at, host] of hosts.entries()) {
      check(`download of host ${at}`, load([await host.download(name)]));
      check(`parts of host ${at}`, load([Y.mergeUpdates(await host.parts(name))]));
    }
    clients.forEach(({ doc, ends }, at) => check(`client of host ${at}, after the codes [${ends}]`, doc));
  });
}

const merged = (host, { name }) => until(async () => (await host.parts(name)).length <= 32);

describe("convergence", { concurrency: true }, () => {
  test("shuffled updates converge after each host has merged its share, with gaps", async (t) => {
    const hosts = await startThree(t);
    const documents = SEEDS.map((seed) => ({ name: `pages/${seed}`, random: dice(seed), updates: history(dice(seed), 220) }));
    await each(hosts, (host) => host.cut());
    await each(documents, async (document) => {
      const { name, random, updates } = document;
      // Large updates come last, because they would leave no news for the small ones.
      const order = shuffled(updates, random).sort((a, b) => (a.length > 100) - (b.length > 100));
      document.late = order.splice(-15);
      for (const update of order) {
        await random.pick(hosts).post(update, name);
      }
      await each(hosts, (host) => merged(host, document));
    });
    await each(hosts, (host) => until(() => host.metric("merges_total")));
    await each(hosts, (host) => host.heal());
    for (const document of documents) {
      await each(document.late, (update) => document.random.pick(hosts).post(update, document.name));
    }
    for (const document of documents) {
      await converged(hosts, document);
    }
  });

  test("live editors converge through partitions, merges and a kill", async (t) => {
    const hosts = await startThree(t);
    const documents = await each(SEEDS, async (seed) => {
      const [name, random, updates] = [`pages/${seed}`, dice(1000 + seed), []];
      const clients = await each(hosts, (host, at) => join(t, KINDS[(seed + at) % KINDS.length], host, { name }));
      for (const { doc, provider } of clients) {
        doc.on("update", (update, origin) => origin !== provider && updates.push(update));
      }
      return { name, random, updates, clients, editors: clients.map(({ doc }) => editorOf(doc, random)) };
    });
    const edit = async () => {
      for (let step = 0; step < 40; step += 1) {
        documents.forEach(({ random, editors }) => random.pick(editors)());
        // Some updates arrive during this request.
        await hosts[0].ask("GET", "/ready");
      }
    };
    await edit();
    await hosts[0].cut();
    await edit();
    await each(hosts.slice(0, 2), (host) => each(documents, (document) => merged(host, document)));
    await until(async () => (await each(hosts, (host) => host.metric("merges_total"))).some(Boolean));
    await hosts[0].heal();
    await edit();
    await hosts[1].stop();
    await edit();
    await hosts[1].start();
    for (const document of documents) {
      await converged(hosts, document);
    }
  });

  test("a connected editor shows all keys, in each order of their arrival", async (t) => {
    const host = await startHost(t);
    const keys = [];
    for (const letter of "edcba") {
      const doc = Object.assign(load(keys), { clientID: letter === "c" ? 2 : 1 });
      doc.on("update", (update) => keys.push(update));
      doc.getText("text").insert(0, letter);
    }
    const orders = (list) => (list.length ? list.flatMap((first, at) => orders(list.toSpliced(at, 1)).map((rest) => [first, ...rest])) : [[]]);
    const stalling = orders(keys).filter((order) => load(order).store.pendingStructs);
    assert.ok(stalling.length > 0, "Yjs alone stalls in some orders");
    for (const [at, order] of stalling.entries()) {
      const name = `pages/${at}`;
      const editor = await join(t, KINDS[at % KINDS.length], host, { name });
      for (const key of order) {
        await host.post(key, name);
      }
      await editor.shows("abcde");
    }
  });

  test("a newcomer downloads at most 1.05 times the bytes of Yjs", async (t) => {
    const host = await startHost(t);
    const typist = new Y.Doc();
    const keys = [];
    typist.on("update", (update) => keys.push(update));
    const text = typist.getText("text");
    for (let key = 1; key <= 500; key += 1) {
      text.insert(text.length, "k");
      text.delete(text.length - 1, key % 25 === 0 ? 1 : 0);
    }
    for (const [at, updates] of [keys, history(dice(1), 400), history(dice(2), 400)].entries()) {
      const name = `pages/${at}`;
      const writer = await plainSocket(t, host, name);
      await writer.sync();
      updates.forEach((update) => writer.send(encode(0, 2, update)));
      await converged([host], { name, updates });
      const ours = (await (await plainSocket(t, host, name)).sync()).length;
      const theirs = encode(0, 1, Y.encodeStateAsUpdate(load(updates))).length;
      t.diagnostic(`${name}: ${ours} bytes, and ${theirs} from Yjs`);
      assert.ok(ours <= 1.05 * theirs);
    }
  });
});
