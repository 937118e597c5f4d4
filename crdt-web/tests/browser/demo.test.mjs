// The page of `gossip-demo --web` in Chromium. Each test has its own three regions.
//
// This command makes the picture of the README, in the font Inter if it is installed:
// `SCREENSHOTS=$PWD/docs bash crdt-web/tests/browser/run.sh browser/demo.test.mjs --test-name-pattern=README`

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { chromium } from "playwright-core";
import { until } from "../host.mjs";

const { CHROMIUM, CRDT_HOST, CRDT_WEB, REPOSITORY, SCREENSHOTS } = process.env;
const NOTE = "The party starts at eight.\nEverybody can type here.";
const CARDS = [["Print the posters", "Order the cake"], ["Book a band"], ["Pick a date"]];
const PHONE = { viewport: { width: 390, height: 664 }, colorScheme: "dark", hasTouch: true, isMobile: true };
const README = { viewport: { width: 1200, height: 720 } };

let browser;
before(async () => {
  const args = ["--disable-gpu", "--disable-background-networking", "--disable-lcd-text"];
  browser = await chromium.launch({ executablePath: CHROMIUM, args });
});
after(() => browser?.close());

/** Starts the demo, and returns the address of its page. */
async function startDemo(t) {
  const options = ["--listen", "127.0.0.1:0", "--package", CRDT_WEB];
  const demo = spawn(join(dirname(CRDT_HOST), "gossip-demo-web"), options, { stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => demo.kill());
  return /http:\S+/.exec(await once(demo.stdout, "data"))[0];
}

/** Waits until `read` returns the expected value. */
async function becomes(read, expected) {
  await until(async () => isDeepStrictEqual(await read(), expected)).catch(() => {});
  assert.deepEqual(await read(), expected);
}

function regionOf(tab, name) {
  const panel = tab.getByRole("region", { name });
  const note = panel.getByRole("textbox", { name: `Note in ${name}` });
  const columns = ["To do", "Doing", "Done"].map((name) => panel.getByRole("list", { name }));
  return {
    panel,
    note,
    columns,
    offline: panel.getByRole("switch", { name: `${name} offline` }),
    button: (name) => panel.getByRole("button", { name, exact: true }),
    card: (title) => panel.getByLabel(title, { exact: true }),
    cards: () => Promise.all(columns.map((column) => column.locator(".title").allTextContents())),
    conflicts: () => panel.locator(".conflicts li").allTextContents(),
    stock: () => panel.locator("output").textContent(),
    text: () => note.inputValue(),
    async select(from, to = from) {
      await note.focus();
      await note.evaluate((field, range) => field.setSelectionRange(...range), [from, to]);
    },
    /** Returns the characters whose middle is in a box of the note. */
    marked: (selector) =>
      panel.evaluate((panel, selector) => {
        const boxes = [...panel.querySelectorAll(selector)].map((box) => box.getBoundingClientRect());
        const copy = panel.querySelector(".copy").firstChild;
        const isMarked = (_, index) => {
          const range = new Range();
          range.setStart(copy, index);
          range.setEnd(copy, index + 1);
          const { x, y, width, height } = range.getBoundingClientRect();
          const [left, top] = [x + width / 2, y + height / 2];
          return width > 0 && boxes.some((box) => box.left < left && left < box.right && box.top < top && top < box.bottom);
        };
        return copy.data.split("").filter(isMarked).join("");
      }, selector),
    /** Returns the index at which a click on the caret of another region lands in the real field. */
    caret: (of) =>
      panel.evaluate((panel, of) => {
        const box = panel.querySelector(`.caret[data-name="${of}"]`)?.getBoundingClientRect();
        return box && document.caretPositionFromPoint(box.x + 1, box.y + box.height / 2).offset;
      }, of),
  };
}

/** Opens the page. Any error in it fails the test, also a violation of its content security policy. */
async function openDemo(t, options = { viewport: { width: 1280, height: 800 } }) {
  const tab = await browser.newPage(options);
  const errors = [];
  tab.on("pageerror", (error) => errors.push(error.message));
  tab.on("console", (message) => message.type() === "error" && errors.push(message.text()));
  t.after(() => tab.close());
  // A highlight fades with time, so the tests stop its clocks.
  await tab.addInitScript(() => {
    const { animate } = Element.prototype;
    Element.prototype.animate = function (...values) {
      const animation = animate.apply(this, values);
      animation.pause();
      return animation;
    };
    performance.now = () => 0;
  });
  await tab.goto(await startDemo(t));
  const verdict = (text) => tab.locator("#verdict").getByText(text).waitFor();
  await verdict("All regions agree");
  const all = ["Tokyo", "London", "São Paulo"].map((name) => regionOf(tab, name));
  return {
    tab,
    all,
    verdict,
    /** Waits until all regions show this value. */
    everywhere: (name, expected) => becomes(() => Promise.all(all.map((region) => region[name]())), all.map(() => expected)),
    async setOffline(region, isOffline) {
      const answer = tab.waitForResponse((answer) => answer.request().method() === "POST");
      await region.offline.setChecked(isOffline);
      assert.ok((await answer).ok());
    },
    async picture(name) {
      assert.deepEqual(errors, []);
      if (SCREENSHOTS) {
        await tab.screenshot({ path: join(SCREENSHOTS, `${name}.png`) });
      }
    },
    errors,
  };
}

test("an offline region differs, and its changes merge and stand out afterwards (picture of the README)", async (t) => {
  const { tab, all, verdict, everywhere, setOffline, picture, errors } = await openDemo(t, README);
  const [tokyo, london, paulo] = all;
  const background = () => tab.locator("#verdict").evaluate((verdict) => getComputedStyle(verdict).backgroundColor);
  const agreeing = await background();
  await setOffline(tokyo, true);
  await tokyo.select(4);
  await tab.keyboard.type("garden ");
  await tokyo.button("Sell one").click();
  await london.button("Sell one").click();
  await london.card("Book a band").press("ArrowRight");
  await london.select(25);
  await tab.keyboard.type(" sharp");
  await becomes(paulo.text, NOTE.replace("eight", "eight sharp"));
  await paulo.select(33, 42);
  await becomes(() => london.marked(".selection"), "Everybody");
  await verdict("The regions differ");
  await verdict("Tokyo is offline");
  await tokyo.panel.getByText(/[1-9]\d* updates behind/).waitFor();
  assert.notEqual(await background(), agreeing);
  assert.equal(await tokyo.text(), NOTE.replace("party", "garden party"));
  await picture("demo");

  await setOffline(tokyo, false);
  await everywhere("text", "The garden party starts at eight sharp.\nEverybody can type here.");
  await everywhere("stock", "18");
  await everywhere("cards", [CARDS[0], [], ["Book a band", "Pick a date"]]);
  await everywhere("conflicts", []);
  await verdict("All regions agree");
  assert.deepEqual(await Promise.all(all.map(({ marked }) => marked(".merged"))), [" sharp", "garden ", "garden  sharp"]);
  const highlighted = ({ panel }) =>
    panel.locator(".title").evaluateAll((titles) => {
      return titles.filter((title) => title.parentElement.getAnimations().length > 0).map((title) => title.textContent);
    });
  assert.deepEqual(await Promise.all(all.map(highlighted)), [["Book a band"], [], ["Book a band"]]);
  await becomes(() => tokyo.marked(".selection"), "Everybody");
  assert.deepEqual(errors, []);
});

test("carets keep their place in other regions, and leave with an offline region", async (t) => {
  const { tab, all, everywhere, setOffline, picture } = await openDemo(t);
  const [tokyo, london, paulo] = all;
  await tokyo.select(9);
  await becomes(() => paulo.caret("Tokyo"), 9);
  const long = "🎈 A line that is much too long for one row of the field\n\n";
  await london.select(0);
  await tab.keyboard.insertText(long);
  await everywhere("text", long + NOTE);
  await becomes(() => paulo.caret("Tokyo"), long.length + 9);
  await tab.keyboard.press("ArrowUp");
  await becomes(() => tokyo.caret("London"), long.length - 1);
  await picture("carets");

  await setOffline(tokyo, true);
  await becomes(() => paulo.caret("Tokyo"), undefined);
  await becomes(() => tokyo.caret("London"), undefined);
  assert.equal(await paulo.caret("London"), long.length - 1);
  await setOffline(tokyo, false);
  await becomes(() => paulo.caret("Tokyo"), long.length + 9);
});

test("an undo takes back the changes of its own region only", async (t) => {
  const { tab, all, everywhere, errors } = await openDemo(t);
  const [tokyo, london] = all;
  assert.ok(await tokyo.button("Undo").isDisabled());
  await tokyo.select(0);
  await tab.keyboard.type("Hi! ");
  await everywhere("text", `Hi! ${NOTE}`);
  await london.select(NOTE.length + 4);
  await tab.keyboard.type(" Bye");
  await everywhere("text", `Hi! ${NOTE} Bye`);
  await tokyo.note.press("Control+z");
  await everywhere("text", `${NOTE} Bye`);
  await tokyo.button("Redo").click();
  await everywhere("text", `Hi! ${NOTE} Bye`);

  await tokyo.button("Sell one").click();
  await london.button("Sell one").click();
  await tokyo.card("Book a band").press("Delete");
  await everywhere("cards", [CARDS[0], [], CARDS[2]]);
  await tab.keyboard.press("Control+z");
  await everywhere("cards", CARDS);
  await everywhere("stock", "18");
  await tokyo.button("Undo").click();
  await everywhere("stock", "19");
  assert.deepEqual(errors, []);
});

test("a card that is deleted in one region and moved in another is gone, and lost moves are conflicts", async (t) => {
  const { tab, all, verdict, everywhere, setOffline, picture } = await openDemo(t);
  const [tokyo, london, paulo] = all;
  await setOffline(tokyo, true);
  await setOffline(london, true);
  await tokyo.button("Delete Order the cake").click();
  await london.card("Order the cake").press("ArrowRight");
  await london.card("Book a band").press("ArrowLeft");
  await tokyo.card("Book a band").press("ArrowRight");
  await verdict("Tokyo and London are offline");

  // The switches are independent, and they survive a reload.
  await setOffline(london, false);
  await becomes(paulo.cards, await london.cards());
  await tab.reload();
  await verdict("Tokyo is offline");
  assert.deepEqual(await Promise.all(all.map(({ offline }) => offline.isChecked())), [true, false, false]);
  await setOffline(tokyo, false);
  await everywhere("cards", [["Print the posters"], [], ["Book a band", "Pick a date"]]);
  await verdict("All regions agree");
  for (const { conflicts } of all) {
    await becomes(async () => (await conflicts()).sort(), [
      "London moved “Book a band” to To do, but a later move won.",
      "London moved “Order the cake” to Doing, but the card was deleted.",
    ]);
  }
  await picture("conflicts");
});

test("a phone shows two regions, cards move by keyboard and pointer, and their text stays text", async (t) => {
  const { tab, all, everywhere, picture } = await openDemo(t, PHONE);
  const [tokyo, london] = all;
  const fits = async () => {
    const { y, height } = await london.panel.boundingBox();
    assert.ok(y + height <= PHONE.viewport.height, `the second region ends at ${y + height}`);
    assert.equal(await tab.evaluate(() => document.documentElement.scrollWidth), PHONE.viewport.width);
  };
  await london.select(9);
  await becomes(() => tokyo.caret("London"), 9);
  await fits();
  await picture("phone-note");
  await tab.getByText("Cards", { exact: true }).tap();
  await picture("phone-cards");
  await fits();

  const title = '<img src=x onerror="document.title=1">';
  await tokyo.panel.getByLabel("New card").fill(title);
  await tokyo.button("Add").tap();
  await everywhere("cards", [[...CARDS[0], title], CARDS[1], CARDS[2]]);
  await tokyo.card(title).focus();
  for (const key of ["ArrowUp", "ArrowUp", "ArrowUp", "ArrowLeft", "ArrowRight", "ArrowDown"]) {
    await tab.keyboard.press(key);
  }
  await everywhere("cards", [CARDS[0], ["Book a band", title], CARDS[2]]);
  assert.equal(await tab.locator("#announcement").textContent(), `Tokyo moved “${title}” to Doing, position 2`);
  assert.equal(await tab.locator("img").count(), 0);

  await london.card(title).hover();
  const target = await london.card("Pick a date").boundingBox();
  await tab.mouse.down();
  await tab.mouse.move(target.x + 10, target.y + 2, { steps: 5 });
  await tab.mouse.up();
  await everywhere("cards", [CARDS[0], CARDS[1], [title, "Pick a date"]]);
  await picture("phone-moved");
});

test("the demo needs its token, and serves no other file than the scripts of the package", async (t) => {
  const page = new URL(await startDemo(t));
  const status = async (path, options) => (await fetch(new URL(path, page), options)).status;
  for (const path of ["index.js", "undo.js", "wasm/crdt_web_bg.wasm"]) {
    assert.equal(await status(`/crdt-web/${path}`), 200, path);
  }
  for (const path of ["package.json", "missing.js", "wasm%2F..%2Findex.js"]) {
    assert.equal(await status(`/crdt-web/${path}`), 404, path);
  }
  const order = (token) => ({
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    body: '{"is_offline": true}',
  });
  assert.equal(await status("/regions/tokyo", order("wrong")), 401);
  assert.equal(await status("/regions/paris", order(page.hash.slice(1))), 404);

  const tab = await browser.newPage();
  t.after(() => tab.close());
  await tab.goto(page.origin);
  await tab.getByText("open the address that gossip-demo has printed").waitFor();
});

test("the scripts of the page have the types that they claim", (t) => {
  const folder = mkdtempSync("demo-");
  t.after(() => rmSync(folder, { recursive: true }));
  cpSync(join(REPOSITORY, "crdt-examples/servers/src/web"), folder, { recursive: true });
  const scripts = readdirSync(folder).filter((name) => name.endsWith(".js"));
  symlinkSync(CRDT_WEB, join(folder, "crdt-web"));
  const options = ["--noEmit", "--strict", "--checkJs", "--skipLibCheck", "--target", "esnext", "--module", "nodenext"];
  const { status, stdout } = spawnSync("../node_modules/.bin/tsc", [...options, ...scripts], { cwd: folder, encoding: "utf8" });
  assert.deepEqual({ status, stdout }, { status: 0, stdout: "" });
});
