// The hooks of `crdt-web/react` in StrictMode. The page is `pages/react.js`.
/* global doc, first, rendered, seen, show */

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { startHost } from "../host.mjs";
import { bundle, inputMethod, openPage, startChromium } from "./bundled.mjs";

const host = await startHost({ after }, { users: { ann: "*=write", dan: "*=read" } });
const [address, browser] = await Promise.all([bundle(host, "react"), startChromium({ after })]);
const context = await browser.newContext();
const token = host.tokens.ann;

const render = (page, properties) => page.evaluate((properties) => show(properties), properties);
const says = (page, selector, hasText) => page.locator(selector, { hasText }).first().waitFor({ state: "attached" });

async function start(t, name, content, properties) {
  await host.ask("PUT", name, content, token);
  const page = await openPage(t, context, address);
  await render(page, { name, token, ...properties });
  await says(page, "output", "online");
  return page;
}

test("a memoised card renders only when it changes", async (t) => {
  const page = await start(t, "cards", { cards: Array.from({ length: 500 }, (_, index) => ({ title: `card ${index}` })) });
  await says(page, "li", "card 499");
  await page.evaluate(() => void (rendered.length = 0));
  await host.ask("POST", "cards", [{ op: "set", at: "/cards/7/title", value: "changed" }], token);
  await says(page, "li", "changed");
  await page.evaluate(() => (doc.insert("/cards", { title: "new" }, 0), doc.move("/cards", 9, 400), doc.remove("/cards/3")));
  await says(page, "b", "new");
  assert.deepEqual(await page.evaluate(() => [...new Set(rendered)]), ["changed", "new"]);
  const titles = await page.evaluate(() => doc.value.cards.map(({ title }) => title));
  assert.deepEqual(await page.locator("li").allTextContents(), titles);
});

test("a new address closes the old document, and never shows it", async (t) => {
  await host.ask("PUT", "two", { title: "two" }, token);
  const page = await start(t, "one", { title: "one" }, { user: "Ann" });
  await page.evaluate(() => void (window.first = doc));
  await render(page, { name: "two", token, user: "Ann" });
  await page.waitForFunction(() => doc?.value.title === "two" && first.status.state === "closed");
  assert.deepEqual(await page.evaluate(() => seen.filter(([name, title]) => title && name !== title)), []);

  await page.evaluate(() => void (window.first = doc));
  await render(page, undefined);
  await page.waitForFunction(() => first.status.state === "closed");
});

test("a refusal is an error, and a new token opens the document", async (t) => {
  const page = await openPage(t, context, address);
  await render(page, { token });
  await says(page, "output", "waiting");
  await render(page, { name: "refused", token: "wrong" });
  await says(page, "output", /token/);
  await render(page, { name: "refused", token });
  await says(page, "output", "online");
});

test("a controlled input keeps its caret, and the undo button follows the history", async (t) => {
  const page = await start(t, "input", { title: "ad" });
  assert.ok(await page.isDisabled("button"));
  await page.locator("input").evaluate((field) => (field.focus(), field.setSelectionRange(1, 1)));
  await page.keyboard.type("bc");
  assert.equal(await page.evaluate(() => doc.value.title), "abcd");
  while (await page.isEnabled("button")) {
    await page.click("button");
  }
  assert.equal(await page.inputValue("input"), "ad");
});

test("a render does not end a composition", async (t) => {
  const page = await start(t, "note", { note: "" });
  const ime = await inputMethod(page);
  await page.focus("textarea");
  await ime.compose("ni");
  await page.evaluate(() => doc.insert("/cards", { title: "rendered" }));
  await says(page, "li", "rendered");
  await ime.commit("你");
  assert.equal(await page.evaluate(() => doc.value.note), "你");
});

test("presence shows each page once, and ends with its fields", async (t) => {
  const [ann, bob] = [await start(t, "room", {}, { user: "Ann" }), await start(t, "room", {}, { user: "Bob" })];
  await says(ann, "p", /^Bob$/);
  await says(bob, "p", /^Ann$/);
  await render(bob, { name: "room", token, user: "Robert" });
  await says(ann, "p", /^Robert$/);
  await render(bob, { name: "room", token });
  await says(ann, "p", /^$/);
});

test("a second tab hides its document at a sign-out, and follows each new sign-in", async (t) => {
  await host.ask("PUT", "session", { title: "shown" }, token);
  const [one, two] = [await openPage(t, context, address), await openPage(t, context, address)];
  const signIn = (token) => two.evaluate((token) => localStorage.setItem("token", token), token);
  const hasAccess = (access) => two.waitForFunction((access) => doc?.status.access === access, access);
  const signOut = async () => {
    await one.evaluate("forgetAll()");
    await says(two, "output", /forget/);
    assert.equal(await two.inputValue("input"), "");
  };
  await signIn(token);
  await two.evaluate(() => show({ name: "session", token: () => localStorage.getItem("token"), storage: true }));
  await hasAccess("write");
  await signOut();
  await render(one, { name: "session", token, storage: true });
  await hasAccess("write");

  await signOut();
  await signIn(host.tokens.dan);
  await two.evaluate(() => dispatchEvent(new Event("focus")));
  await hasAccess("read");
  await says(one, "output", /forget/);

  await signIn(token);
  await two.evaluate(() => doc.reconnect());
  await hasAccess("write");
});
