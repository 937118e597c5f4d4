// The page of `gossip-demo --web` in Chromium.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { chromium } from "playwright-core";

const page = new URL(process.env.DEMO);
const LIMIT = 15_000;

let browser;
before(async () => {
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"],
  });
});
after(() => browser?.close());

/** Waits until a condition holds. */
async function until(what, condition) {
  const end = Date.now() + LIMIT;
  while (!(await condition())) {
    assert.ok(Date.now() < end, `in vain: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

async function picture(tab, name) {
  if (process.env.SCREENSHOTS) {
    await tab.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png`, fullPage: true });
  }
}

/** Opens the demo. Any error in the page fails the test. */
async function openDemo(options) {
  const tab = await browser.newPage(options);
  const errors = [];
  tab.on("pageerror", (error) => errors.push(error.message));
  tab.on("console", (message) => message.type() === "error" && errors.push(message.text()));
  await tab.goto(page.href);
  await tab.waitForFunction(() => document.querySelectorAll(".region li").length >= 12, null, { timeout: LIMIT });
  const places = ["tokyo", "london", "sao-paulo"].map((name) => tab.locator(`[data-region="${name}"]`));
  return { tab, errors, places };
}

test("three regions show the same after cuts, edits on both sides, and a repair", async () => {
  const { tab, errors, places } = await openDemo({ viewport: { width: 1280, height: 900 } });
  const notes = places.map((place) => place.locator("textarea"));
  const texts = () => Promise.all(notes.map((note) => note.inputValue()));
  const equal = async () => new Set(await texts()).size === 1;

  await notes[0].fill("The cat sleeps.");
  await until("all regions have the text", async () => (await texts()).every((text) => text === "The cat sleeps."));
  const links = tab.locator(".link");
  await links.nth(0).click();
  await links.nth(1).click();
  await tab.waitForSelector('.link[aria-pressed="false"] >> nth=1');

  // Tokyo is alone. The caret of London stays behind its word.
  await notes[0].evaluate((field) => field.setSelectionRange(4, 7));
  await notes[0].pressSequentially("dog 🐕");
  await notes[1].evaluate((field) => field.setSelectionRange(14, 14));
  await notes[1].pressSequentially(" well");
  await places[0].locator(".sell").click();
  await places[1].locator(".sell").click();
  await until("London and São Paulo agree", async () => (await texts())[2] === "The cat sleeps well.");
  assert.equal((await texts())[0], "The dog 🐕 sleeps.");
  await tab.getByText("The regions differ.").waitFor({ timeout: LIMIT });
  await picture(tab, "cut");

  await links.nth(0).click();
  await links.nth(1).click();
  await until("all regions agree", async () => (await equal()) && (await texts())[0].includes("well"));
  assert.equal((await texts())[0], "The dog 🐕 sleeps well.");
  assert.equal(await notes[1].evaluate((field) => field.selectionStart), "The dog 🐕 sleeps well".length);
  await until("both sales count", async () => (await places[2].locator("output").textContent()) === "18");
  await tab.getByText("All regions show the same.").waitFor({ timeout: LIMIT });
  await picture(tab, "healed");
  assert.deepEqual(errors, []);
  await tab.close();
});

test("cards move by keyboard and pointer, and their text stays text", async () => {
  const phone = { viewport: { width: 390, height: 844 }, colorScheme: "dark", hasTouch: true };
  const { tab, errors, places } = await openDemo(phone);
  const column = (place, index) => places[place].locator(".column ul").nth(index);
  const title = '<img src=x onerror="document.title=1">';
  await places[0].locator(".add input").fill(title);
  await places[0].locator(".add button").click();
  const card = (place) => places[place].locator("li").filter({ hasText: "onerror" });
  await card(2).waitFor({ timeout: LIMIT });
  assert.equal(await card(2).textContent(), title);
  assert.equal(await tab.locator("li img").count(), 0);

  await card(0).focus();
  await tab.keyboard.press("ArrowRight");
  await column(1, 1).filter({ hasText: "onerror" }).waitFor({ timeout: LIMIT });
  await tab.keyboard.press("ArrowRight");
  await column(1, 2).filter({ hasText: "onerror" }).waitFor({ timeout: LIMIT });

  await card(1).scrollIntoViewIfNeeded();
  const [from, to] = [await card(1).boundingBox(), await column(1, 0).boundingBox()];
  await tab.mouse.move(from.x + 5, from.y + 5);
  await tab.mouse.down();
  await tab.mouse.move(to.x + 10, to.y + 2, { steps: 5 });
  await tab.mouse.up();
  await column(0, 0).filter({ hasText: "onerror" }).waitFor({ timeout: LIMIT });
  await picture(tab, "phone");
  assert.ok(await tab.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "nothing is cut off");
  await card(0).focus();
  await tab.keyboard.press("Delete");
  await until("the card is gone everywhere", async () => (await tab.getByText("onerror").count()) === 0);
  assert.deepEqual(errors, []);
  await tab.close();
});

test("the demo serves the scripts of the package, and no other file", async () => {
  const status = async (path) => (await fetch(new URL(`/crdt-web/${path}`, page))).status;
  for (const path of ["index.js", "undo.js", "wasm/crdt_web_bg.wasm"]) {
    assert.equal(await status(path), 200, path);
  }
  for (const path of ["package.json", "missing.js", "..%2Ftests%2Fhost.mjs", "wasm%2F..%2Findex.js"]) {
    assert.equal(await status(path), 404, path);
  }
});
