// A cluster with `$RELEASED_HOST`, a release that knows no Yjs. `bash .ci/full hosts` builds it and runs this file.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as Y from "yjs";
import { join } from "./clients.mjs";
import { load } from "./edits.mjs";
import { NAME, becomes, startCluster, until } from "./hosts.mjs";

const program = process.env.RELEASED_HOST ?? assert.fail("set RELEASED_HOST to the program of the last release");

test("a released host stores a Yjs document, passes it on, and deletes it", async (t) => {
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
