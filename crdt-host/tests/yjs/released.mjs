// Clusters with `$RELEASED_HOST`, which knows no Yjs, or with `$RELEASED_YJS_HOST`. `bash .ci/full hosts` runs this file with each.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as Y from "yjs";
import { join } from "./clients.mjs";
import { load } from "./edits.mjs";
import { NAME, becomes, startCluster, until } from "./hosts.mjs";

const { RELEASED_HOST: program, RELEASED_YJS_HOST: withYjs } = process.env;
assert(program ?? withYjs, "set RELEASED_HOST to the program of release 0.1.2, or RELEASED_YJS_HOST to a later one");

test("a released host stores a Yjs document, passes it on, and deletes it", { skip: !program }, async (t) => {
  const [oslo, old, lima] = await startCluster(t, ["oslo", "old", "lima"], (name) => (name === "old" ? { program, yjs: [] } : {}));
  const storedText = async () => load([Y.mergeUpdates(await old.parts())]).getText("text").toString();
  const [ann, bob] = [await join(t, "hocuspocus", oslo), await join(t, "y-websocket", lima)];
  await lima.cut();
  const words = "Each of these keys is one part, until a merge joins them.";
  [...words].forEach(ann.type);
  await becomes(storedText, words);
  await until(async () => (await old.parts()).length <= 32);
  ann.close();
  await oslo.stop();
  await old.stop("SIGTERM");
  await old.start();
  await lima.heal();

  await bob.shows(words);
  bob.type(" Yes.");
  await becomes(storedText, `${words} Yes.`);
  await old.must("DELETE", `/documents/${NAME}`);
  await bob.gets(4410);
});

test("clients of a released host and of this one edit one document", { skip: !withYjs }, async (t) => {
  const [oslo, old] = await startCluster(t, ["oslo", "old"], (name) => (name === "old" ? { program: withYjs } : {}));
  const [ann, bob] = [await join(t, "hocuspocus", oslo), await join(t, "y-websocket", old)];
  const words = "Each of these keys is one part, until a merge joins them.";
  [...words].forEach(ann.type);
  await bob.shows(words);
  [...words].forEach(bob.type);
  await ann.shows(words + words);
  for (const host of [oslo, old]) {
    await until(async () => (await host.parts()).length <= 32);
    await becomes(() => host.text(), words + words);
  }
});
