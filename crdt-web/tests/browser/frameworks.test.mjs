// Runs the code under "Vue and Svelte" in `docs/browser/guide.md`.

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { svelte } from "@sveltejs/vite-plugin-svelte";
import vue from "@vitejs/plugin-vue";
import { build } from "vite";
import { startHost, until } from "../host.mjs";
import { openPage, startChromium } from "./bundled.mjs";

const guide = readFileSync(join(process.env.REPOSITORY, "docs/browser/guide.md"), "utf8");
const [section] = guide.match(/^## Vue and Svelte\n[^]*?^## /m);
const blocks = [...section.matchAll(/^```\w* ?(.*)\n([^]*?)^```$/gm)].map(([, name, code]) => ({ name, code }));
const PAGE = `<!doctype html><link rel="icon" href="data:,"><main></main><script type="module">
  import { mount } from "svelte";
  import { createApp } from "vue";
  import InSvelte from "./Post.svelte";
  import InVue from "./Post.vue";
  const target = document.querySelector("main");
  location.search === "?vue" ? createApp(InVue).mount(target) : mount(InSvelte, { target });
</script>`;

/** Starts a host that serves a plain Vite build of the blocks. */
async function serve(t) {
  const host = await startHost(t);
  const root = mkdtempSync(join(import.meta.dirname, "frameworks-"));
  t.after(() => rmSync(root, { recursive: true }));
  for (const { name, code } of [...blocks, { name: "index.html", code: PAGE }]) {
    writeFileSync(join(root, name), code.replace("localhost:8080", host.address));
  }
  const plugins = [vue(), svelte({ configFile: false })];
  await build({ root, plugins, logLevel: "error", build: { outDir: host.site, emptyOutDir: false } });
  return host;
}

test("each block is part of the tested page, and has at most ten lines", () => {
  assert.deepEqual(blocks.map(({ name }) => name), ["shared.js", "Post.vue", "Post.svelte"]);
  assert.deepEqual(blocks.filter(({ code }) => code.match(/\n/g).length > 10), []);
});

test("Vue and Svelte share a text and a counter", async (t) => {
  const [host, browser] = [await serve(t), await startChromium(t)];
  await t.test("each shows the edits of the other, and the download is compressed", async (t) => {
    const visit = async (name) => openPage(t, await browser.newContext(), `${host.http}/?${name}`);
    const [ann, bob] = [await visit("vue"), await visit("svelte")];
    await ann.locator("textarea").pressSequentially("beans");
    await until(async () => (await bob.inputValue("textarea")) === "beans");
    await bob.press("textarea", "Home");
    await bob.keyboard.type("red ");
    await bob.click("button");
    await ann.getByText("1 likes").waitFor();
    await ann.keyboard.type("!");
    await ann.click("button");
    for (const page of [ann, bob]) {
      await page.getByText("2 likes").waitFor();
      assert.equal(await page.inputValue("textarea"), "red beans!");
    }

    const files = await ann.evaluate(() => performance.getEntriesByType("resource").map((file) => file.toJSON()));
    const total = (field) => files.reduce((sum, file) => sum + file[field], 0);
    t.diagnostic(`${total("encodedBodySize")} of ${total("decodedBodySize")} bytes`);
    assert.ok(total("encodedBodySize") < total("decodedBodySize") / 2);
  });
});
