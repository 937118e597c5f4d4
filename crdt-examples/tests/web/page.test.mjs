// The page of `gossip-demo --web` in Chromium. Each test has its own three nodes. `run.sh` starts this file.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { chromium } from "playwright-core";

const { CHROMIUM, GOSSIP_DEMO, REPOSITORY, SCREENSHOTS } = process.env;
const REGIONS = ["Tokyo", "London", "São Paulo"];
const CONVERGED = "Converged: all three states are equal";
const DESKTOP = { viewport: { width: 1240, height: 900 } };
const PHONE = { viewport: { width: 360, height: 740 }, colorScheme: "dark", hasTouch: true, isMobile: true };
/** For each row of the README's table: its result, the field, the value on the page, and a part of the reason. */
const ROWS = {
  GCounter: ["5", "views", "5", "+3 from Tokyo, +2 from London, which makes 5"],
  PnCounter: ["-2", "credits", "-2", "-4 from Tokyo, -3 from London, +5 from São Paulo, which makes -2"],
  LwwRegister: ["the later value", "status", "closed", "“open” from Tokyo lost"],
  OrSet: ['"urgent"', "tags", "urgent", "the removal in Tokyo had not seen the last insertion in London"],
  LwwMap: ["the theme and the later language", "settings", "language: entheme: dark", "“ja” from Tokyo lost"],
};

let browser;
before(async () => {
  const args = ["--disable-gpu", "--disable-background-networking", "--disable-lcd-text"];
  browser = await chromium.launch({ executablePath: CHROMIUM, args });
});
after(() => browser?.close());

/** Starts the demo, and returns the address of its page. */
async function startDemo(t) {
  const demo = spawn(GOSSIP_DEMO, ["--web", "--listen", "127.0.0.1:0"], { stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => demo.kill());
  return /http:\S+/.exec(await once(demo.stdout, "data"))[0];
}

async function open(t, url, options = DESKTOP) {
  const tab = await browser.newPage(options);
  const errors = [];
  tab.on("pageerror", (error) => errors.push(error.message));
  t.after(async () => {
    await tab.close();
    assert.deepEqual(errors, []);
  });
  await tab.goto(url);
  return tab;
}

/** Waits until `read` returns the expected value. */
async function becomes(read, expected) {
  const deadline = Date.now() + 60_000;
  let actual;
  while (!isDeepStrictEqual((actual = await read()), expected) && Date.now() < deadline) await sleep(50);
  assert.deepEqual(actual, expected);
}

const region = (tab, name) => tab.getByRole("region", { name, exact: true });
const shows = (tab, selector, texts) => becomes(() => tab.locator(selector).allTextContents(), texts);
const allShow = (tab, field, value) => shows(tab, `[data-field=${field}]`, [value, value, value]);
const cutOff = (tab, name) => region(tab, name).getByRole("switch", { name: "Cut off" });
const picture = (tab, name) => SCREENSHOTS && tab.screenshot({ path: `${SCREENSHOTS}/${name}.png`, fullPage: true });

async function write(tab, name, button, inputs) {
  for (const [label, text] of Object.entries(inputs)) await region(tab, name).getByLabel(label).fill(text);
  await region(tab, name).getByRole("button", { name: button }).click();
}

test("one click plays each row of the README's table", async (t) => {
  const tab = await open(t, await startDemo(t));
  const rows = [...readFileSync(`${REPOSITORY}/README.md`, "utf8").matchAll(/^\| \[(\w+)\]\(crdt-examples\S+ \| (.+) \| (.+) \|$/gm)];
  assert.deepEqual(rows.map((row) => row[1]), Object.keys(ROWS));
  for (const [, type, writes, result] of rows) {
    const [expected, field, value, reason] = ROWS[type];
    assert.equal(result, expected);
    await tab.getByRole("button", { name: `Play ${type}: ${writes.replaceAll(/"(.*?)"/g, "“$1”")}` }).click();
    await tab.locator(".region.cut").waitFor();
    await tab.locator("#step", { hasText: "Merged." }).waitFor({ timeout: 60_000 });
    await allShow(tab, field, value);
    await shows(tab, "#verdict", [CONVERGED]);
    const sentence = await tab.locator(`#why-${field}`).textContent();
    assert.ok(sentence.includes(reason), sentence);
  }
});

test("deltas wait during a partition, and then travel with their bytes", async (t) => {
  const tab = await open(t, await startDemo(t));
  await cutOff(tab, "Tokyo").check();
  await write(tab, "Tokyo", "Add credits", {});
  await write(tab, "Tokyo", "Subtract credits", {});
  await shows(tab, ".lacks", ["Has all updates", "Lacks 2 updates", "Lacks 2 updates"]);
  await shows(tab, "#verdict", ["Not converged: equal values, but different states"]);
  await shows(tab, "#deltas span", ["not yet in London and São Paulo", "not yet in London and São Paulo"]);
  const sizes = await tab.locator("#deltas .bytes").allTextContents();
  assert.match(sizes.join(), /^[1-9]\d B,[1-9]\d B$/);
  // A packet is on the page only for a second, so the page records them.
  await tab.evaluate(() => {
    window.packets = [];
    const record = (changes) => window.packets.push(...changes.flatMap((change) => [...change.addedNodes]));
    new MutationObserver(record).observe(document.querySelector("#wire"), { childList: true });
  });
  await cutOff(tab, "Tokyo").uncheck();
  await shows(tab, "#verdict", [CONVERGED]);
  assert.deepEqual(await tab.evaluate(() => window.packets.map((packet) => packet.textContent).sort()), [...sizes, ...sizes].sort());
});

test("the keyboard reaches each control, and the focus survives updates", async (t) => {
  const tab = await open(t, await startDemo(t));
  await shows(tab, "#verdict", [CONVERGED]);
  const focused = () => tab.evaluate(() => document.activeElement.ariaLabel ?? document.activeElement.role);
  const tabTo = async (label) => {
    for (let presses = 0; presses < 12; presses++) {
      await tab.keyboard.press("Tab");
      if ((await focused()) === label) return;
    }
    assert.fail(`cannot reach ${label}`);
  };
  const enter = async (label, text) => {
    await tabTo(label);
    await tab.keyboard.type(`${text}\n`);
  };
  await tabTo("switch");
  await tab.keyboard.press("Space");
  await enter("Number of views", "7");
  await enter("Subtract credits", "");
  await enter("New status", "open");
  await enter("New tag", "sale");
  await tabTo("Key of the setting");
  await tab.keyboard.type("theme");
  await enter("Value of the setting", "dark");
  await shows(tab, "#tokyo .value", ["7", "-1", "open", "sale", "theme: dark"]);
  await shows(tab, "#london .lacks", ["Lacks 5 updates"]);
  assert.equal(await focused(), "Value of the setting");
  while ((await focused()) !== "Remove sale") await tab.keyboard.press("Shift+Tab");
  await tab.keyboard.press("Enter");
  await allShow(tab, "tags", "");
  assert.equal(await focused(), "New tag");
});

test("the page fits a phone, even with the longest texts", async (t) => {
  const tab = await open(t, await startDemo(t), PHONE);
  const long = "W".repeat(40);
  await cutOff(tab, "São Paulo").tap();
  await write(tab, "Tokyo", "Insert tag", { "New tag": long });
  await write(tab, "Tokyo", "Set status", { "New status": long });
  await write(tab, "London", "Set setting", { "Key of the setting": long, "Value of the setting": long });
  await shows(tab, ".lacks", ["Has all updates", "Has all updates", "Lacks 3 updates"]);
  await shows(tab, ".packet", []);
  const overflows = (all) => all.filter((one) => one.getBoundingClientRect().right > 360).map((one) => one.outerHTML);
  assert.deepEqual(await tab.locator("body *").evaluateAll(overflows), []);
  await picture(tab, "phone");
});

test("two tabs show the same nodes, and keep their own unsent text", async (t) => {
  const url = await startDemo(t);
  const [one, other] = [await open(t, url), await open(t, url)];
  await region(other, "London").getByLabel("New tag").fill("unsent");
  await cutOff(one, "Tokyo").check();
  await becomes(() => cutOff(other, "Tokyo").isChecked(), true);
  await write(one, "Tokyo", "Add views", { "Number of views": "3" });
  await write(other, "London", "Add views", { "Number of views": "2" });
  await shows(one, "[data-field=views]", ["3", "2", "2"]);
  await cutOff(other, "Tokyo").uncheck();
  for (const tab of [one, other]) await allShow(tab, "views", "5");
  assert.equal(await region(other, "London").getByLabel("New tag").inputValue(), "unsent");

  await one.getByRole("button", { name: "Play LwwMap" }).click();
  await one.locator("#step", { hasText: "Step" }).waitFor();
  await other.getByRole("button", { name: "Start over" }).click();
  await shows(one, "#step", ["Another tab has started over."]);
});

test("typed markup stays text, and invalid text gets an error", async (t) => {
  const tab = await open(t, await startDemo(t));
  const markup = `<img src=x onerror="alert(1)">&amp;`;
  await write(tab, "Tokyo", "Set status", { "New status": markup });
  await write(tab, "Tokyo", "Insert tag", { "New tag": markup });
  await write(tab, "Tokyo", "Set setting", { "Key of the setting": "__proto__", "Value of the setting": markup });
  await allShow(tab, "status", markup);
  await allShow(tab, "tags", markup);
  await allShow(tab, "settings", `__proto__: ${markup}`);
  for (const selector of ["#why-status", "#deltas"]) assert.ok((await tab.locator(selector).textContent()).includes(markup));
  assert.equal(await tab.locator("img").count(), 0);
  await write(tab, "Tokyo", "Set status", { "New status": "x".repeat(41) });
  await shows(tab, "#error", ["Nothing was written: a text must have 1 to 40 characters, and not only spaces."]);
  assert.equal(await region(tab, "Tokyo").getByLabel("New status").inputValue(), "x".repeat(41));
});

test("typed text keeps its spaces, and cannot reverse a sentence", async (t) => {
  const tab = await open(t, await startDemo(t));
  await write(tab, "Tokyo", "Set status", { "New status": "a  b" });
  await write(tab, "Tokyo", "Insert tag", { "New tag": "\u202Eabc" });
  await allShow(tab, "tags", "\u202Eabc");
  assert.equal(await tab.locator("#tokyo [data-field=status]").innerText(), "a  b");
  const lastTwoLefts = (paragraph) => {
    const texts = document.createTreeWalker(paragraph, NodeFilter.SHOW_TEXT);
    const last = texts.lastChild();
    return [2, 1].map((fromEnd) => {
      const range = new Range();
      range.setStart(last, last.length - fromEnd - 1);
      range.setEnd(last, last.length - fromEnd);
      return range.getBoundingClientRect().left;
    });
  };
  const [first, second] = await tab.locator("#why-tags p").evaluate(lastTwoLefts);
  assert.ok(first < second, "the last word runs from left to right");
});

test("an example says why it waits, and its result goes with the next write", async (t) => {
  const tab = await open(t, await startDemo(t));
  const hint = await tab.locator("#step").textContent();
  await tab.getByRole("button", { name: "Play GCounter" }).click();
  await tab.locator("#tokyo.cut").waitFor();
  await cutOff(tab, "London").check();
  await shows(tab, "#step", ["The example continues when you reconnect London."]);
  await cutOff(tab, "London").uncheck();
  await tab.locator("#step", { hasText: "which makes 5" }).waitFor({ timeout: 60_000 });
  await write(tab, "Tokyo", "Add views", {});
  await shows(tab, "#step", [hint]);
});

test("without the token, the page shows no data and says what to do", async (t) => {
  const tab = await open(t, (await startDemo(t)).split("#")[0]);
  await shows(tab, "#error", ["The access token is missing or wrong. Open the address that gossip-demo has printed."]);
  assert.equal(await tab.locator("main").isVisible(), false);
});

test("the picture of the README shows a merge, and then a second partition", async (t) => {
  const tab = await open(t, await startDemo(t));
  await write(tab, "São Paulo", "Add credits", { "Number of credits": "5" });
  await write(tab, "São Paulo", "Insert tag", { "New tag": "urgent" });
  await allShow(tab, "tags", "urgent");
  await cutOff(tab, "Tokyo").check();
  await write(tab, "Tokyo", "Remove urgent", {});
  await write(tab, "London", "Insert tag", { "New tag": "urgent" });
  for (const [name, credits, status, language] of [["Tokyo", "4", "open", "ja"], ["London", "3", "closed", "en"]]) {
    await write(tab, name, "Subtract credits", { "Number of credits": credits });
    await write(tab, name, "Set status", { "New status": status });
    await write(tab, name, "Set setting", { "Key of the setting": "language", "Value of the setting": language });
  }
  await cutOff(tab, "Tokyo").uncheck();
  await allShow(tab, "credits", "-2");
  await allShow(tab, "settings", "language: en");
  await shows(tab, "#verdict", [CONVERGED]);
  await cutOff(tab, "Tokyo").check();
  await write(tab, "Tokyo", "Add views", { "Number of views": "3" });
  await write(tab, "London", "Add views", { "Number of views": "2" });
  await shows(tab, ".lacks", REGIONS.map(() => "Lacks 1 update"));
  await shows(tab, ".packet", []);
  await picture(tab, "demo");
});
