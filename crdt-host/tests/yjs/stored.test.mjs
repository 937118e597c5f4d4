// The Yjs documents that release 0.1.3 stored. `make.mjs` beside the store describes it.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { join } from "./clients.mjs";
import { load } from "./edits.mjs";
import { becomes, newFolder, startHost } from "./hosts.mjs";

const STORE = `${process.env.REPOSITORY}/crdt-host/tests/program/released/0.1.3/documents.redb.gz`;
const TEXTS = { "pages/merged": "Each of these keys is one part, until a merge joins them.", "pages/short": "wörld 🌱" };

test("the documents of release 0.1.3 keep their text and marks, and take further edits", async (t) => {
  const data = newFolder();
  writeFileSync(`${data}/documents.redb`, gunzipSync(readFileSync(STORE)));
  const host = await startHost(t, { data, "only-peers": true }, { probe: "/live" });
  await host.must("POST", "/admin/retire/lima");
  for (const [name, words] of Object.entries(TEXTS)) {
    const marked = [{ insert: words.slice(0, 4), attributes: { bold: true } }, { insert: words.slice(4) }];
    assert.deepEqual(load([await host.download(name)]).getText("text").toDelta(), marked);
    const ann = await join(t, "y-websocket", host, { name });
    await ann.shows(words);
    ann.type(" Yes.");
    await becomes(() => host.text(name), `${words} Yes.`);
  }
});
