// Pages that Vite builds, in Chromium.

import assert from "node:assert/strict";
import { join } from "node:path";
import { chromium } from "playwright-core";
import { build } from "vite";

/** Starts Chromium until the end of the test `t`. */
export async function startChromium(t) {
  const args = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-first-run"];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  t.after(() => browser.close());
  return browser;
}

/** Builds `pages/NAME.html` into the site of a host, and returns its address. React is in development mode. */
export async function bundle(host, name) {
  const root = join(import.meta.dirname, "pages");
  const rolldownOptions = { input: join(root, `${name}.html`) };
  const define = { "process.env.NODE_ENV": '"development"' };
  const output = { outDir: host.site, emptyOutDir: false, minify: false, rolldownOptions };
  await build({ root, define, logLevel: "error", build: output });
  return `${host.http}/${name}.html`;
}

/** Opens a page. An uncaught error or a logged one fails the test `t`, unless the test removes it from `page.errors`. */
export async function openPage(t, context, address) {
  const page = await context.newPage();
  page.errors = [];
  page.on("pageerror", (error) => page.errors.push(error.message));
  page.on("console", (message) => message.type() === "error" && page.errors.push(message.text()));
  t.after(async () => {
    await page.close();
    assert.deepEqual(page.errors, []);
  });
  await page.goto(address);
  return page;
}

/** Returns the input method of a page. */
export async function inputMethod(page) {
  const session = await page.context().newCDPSession(page);
  // CodeMirror reads the page in the next frame.
  const frame = () => page.evaluate(() => new Promise((done) => requestAnimationFrame(() => setTimeout(done))));
  return {
    compose: (text) =>
      session.send("Input.imeSetComposition", { text, selectionStart: text.length, selectionEnd: text.length }).then(frame),
    commit: (text) => session.send("Input.insertText", { text }).then(frame),
  };
}
