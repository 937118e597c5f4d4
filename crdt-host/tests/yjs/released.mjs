// A cluster with `$RELEASED_HOST`, the program of the last release. `bash .ci/full hosts` runs this file.

import assert from "node:assert/strict";
import { test } from "node:test";
import { join } from "./clients.mjs";
import { becomes, startCluster, until } from "./hosts.mjs";

const program = process.env.RELEASED_HOST;
assert(program, "set RELEASED_HOST to the program of the last release");

test("clients of a released host and of this one edit one document", async (t) => {
  const [oslo, old] = await startCluster(t, ["oslo", "old"], (name) => (name === "old" ? { program } : {}));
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
