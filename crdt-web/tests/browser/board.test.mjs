// The example `crdt-examples/board`, built as its README says.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { open } from "crdt-web";
import puppeteer from "puppeteer-core";
import { build, createServer } from "vite";
import WebSocket from "ws";
import { reservePort, startHost, until } from "../host.mjs";
import { bundle, inputMethod, openPage, startChromium } from "./bundled.mjs";

// The copy finds the packages of the tests.
const root = join(import.meta.dirname, "board");
cpSync(join(process.env.REPOSITORY, "crdt-examples/board"), root, {
  recursive: true,
  filter: (path) => !/board\/(node_modules|dist)$/.test(path),
});
const developmentPort = await reservePort();
const host = await startHost({ after }, { args: ["--origin", `http://127.0.0.1:${developmentPort}`, "--stop-notice", "0"] });
process.env.VITE_HOST = host.address;
await build({ root, logLevel: "error", build: { outDir: host.site, emptyOutDir: false } });
const browser = await startChromium({ after });

const user = async (t, name, site = host.http) => openPage(t, await browser.newContext(), `${site}/?name=${name}`);
const note = (page) => page.$eval(".cm-content", (content) => content.textContent);
/** Returns the titles that show below the heading of a column. */
const titles = (page, column) =>
  page.evaluate((column) => {
    const heading = [...document.querySelectorAll("h2")].find(({ textContent }) => textContent === column);
    const cards = [...document.querySelectorAll("article")].filter(({ offsetLeft }) => offsetLeft === heading.offsetLeft);
    return cards.map((card) => card.querySelector("input").value).join();
  }, column);
const reset = () => host.ask("PUT", "board", { cards: [], note: "" });
/** Waits until each page shows these titles in the three columns. */
const show = (pages, ...expected) =>
  until(async () => {
    const shown = pages.flatMap((page) => ["To do", "Doing", "Done"].map((column) => titles(page, column)));
    return (await Promise.all(shown)).join("|") === pages.flatMap(() => expected).join("|");
  });
const isOnline = async (page) => (await page.textContent("output")).startsWith("online");

/** Replaces the board with a new document, which has no earlier conflicts. */
async function begin(toDo, text = "") {
  await host.ask("DELETE", "board");
  const cards = toDo.map((title) => ({ title, column: "To do" }));
  assert.ok((await host.ask("PUT", "board", { cards, note: text })).ok);
}

/** Returns a user with a browser whose network the test can cut and restore. `visit` opens a tab. */
async function traveller(t, name) {
  const context = await browser.newContext();
  const sockets = [];
  let isCut = false;
  await context.routeWebSocket(/./, (socket) => (isCut ? socket.close() : sockets.push(socket, socket.connectToServer())));
  return {
    async visit() {
      const page = await openPage(t, context, `${host.http}/?name=${name}`);
      await page.waitForSelector(".cm-content");
      return page;
    },
    async cut() {
      isCut = true;
      await Promise.all(sockets.splice(0).map((socket) => socket.close()));
      await Promise.all(context.pages().map((page) => until(async () => !(await isOnline(page)))));
    },
    async restore() {
      isCut = false;
      await Promise.all(context.pages().map((page) => page.evaluate(() => dispatchEvent(new Event("online")))));
    },
  };
}

test("the example has under 100 lines, and its types are right", async () => {
  const files = ["index.html", "src/main.tsx", "src/style.css"];
  const lines = files.flatMap((file) => readFileSync(join(root, file), "utf8").match(/\n/g));
  assert.ok(lines.length < 100, `${lines.length} lines`);
  const wrongUses = `import type { Document } from "crdt-web";
    import { useDocument, useItems, usePresence, useUndo, useValue } from "crdt-web/react";
    type Board = { cards: { title: string }[] };
    declare const board: Document<Board>;
    export const title: string | undefined = useValue(useItems(board, "/cards")[0], "/title");
    useUndo(board, { paths: [board.at("/cards")] });
    export const whole: Board | undefined = useValue(board);
    export const name: string = usePresence(board, { name: "Ann" })[0].value.name;
    // @ts-expect-error
    export const count: number | undefined = useValue(board, "/cards/0/title");
    // @ts-expect-error
    useValue(board, "/card");
    // @ts-expect-error
    useDocument<Board>("").document.value;`;
  writeFileSync(join(root, "src/uses.ts"), wrongUses);
  const tsc = join(import.meta.dirname, "../node_modules/.bin/tsc");
  await promisify(execFile)(tsc, ["-p", root]).catch(({ stdout }) => assert.fail(stdout));
});

test("two users share a board through a composition, an offline phase and a reload", async (t) => {
  const [ann, bob] = [await user(t, "Ann"), await user(t, "Bob")];
  const both = (check) => until(async () => (await check(ann)) && check(bob));
  await ann.getByText("online · 2 here").waitFor();
  await ann.getByText("Add a card").first().click();
  await ann.getByLabel("Title").pressSequentially("Plant beans");
  await both(async (page) => (await titles(page, "To do")) === "Plant beans");

  const ime = await inputMethod(ann);
  await ann.click(".cm-content");
  await ime.compose("ni");
  await bob.click(".cm-content");
  await bob.keyboard.press("Control+Home");
  await bob.keyboard.type("Our ");
  await until(async () => (await host.read("board")).note.startsWith("Our "));
  await ime.commit("你");
  await both(async (page) => (await note(page)) === "Our Notes: 你");
  await ann.locator(".cm-remoteName", { hasText: "Bob" }).waitFor();
  if (process.env.SCREENSHOTS) {
    await ann.screenshot({ path: `${process.env.SCREENSHOTS}/board.png` });
  }

  await host.stop();
  await both(async (page) => !(await page.textContent("output")).includes("online"));
  await ann.keyboard.type("好");
  await ann.getByLabel("Column").selectOption("Done");
  await bob.keyboard.type("garden ");
  await bob.getByLabel("Column").selectOption("Done");
  await bob.getByText("Add a card").nth(1).click();
  await bob.getByLabel("Title").nth(1).fill("Water");
  await host.start();
  // The edits that Bob's page has not sent yet come from his local copy.
  await bob.reload();
  await bob.waitForSelector(".cm-content");
  await both(async (page) => (await note(page)) === "Our garden Notes: 你好");
  await both(async (page) => (await titles(page, "Done")) === "Plant beans" && (await titles(page, "Doing")) === "Water");

  await ann.getByText("Remove").nth(1).click();
  await both(async (page) => (await titles(page, "Doing")) === "");
  await ann.getByText("Undo").click();
  await both(async (page) => (await titles(page, "Doing")) === "Water");
  // Chromium logs each failed connection.
  for (const page of [ann, bob]) {
    page.errors = page.errors.filter((error) => !/WebSocket connection|ERR_CONNECTION_REFUSED/.test(error));
  }
});

test("a field keeps its focus, caret and composition while another user moves its card", async (t) => {
  await reset();
  const [ann, bob] = [await user(t, "Ann"), await user(t, "Bob")];
  const move = async (column) => {
    await ann.getByLabel("Column").selectOption(column);
    await until(() => titles(bob, column));
  };
  await bob.getByText("Add a card").first().click();
  await bob.getByLabel("Title").pressSequentially("Plant!");
  await bob.keyboard.press("ArrowLeft");
  await move("Done");
  await bob.keyboard.type(" red ");
  assert.equal(await titles(bob, "Done"), "Plant red !");

  const ime = await inputMethod(bob);
  await ime.compose("dou");
  await move("Doing");
  await ime.commit("豆");
  await until(async () => (await titles(ann, "Doing")) === "Plant red 豆!");
});

test("offline edits of several tabs survive closed tabs and arrive later", async (t) => {
  await begin(["Dig"]);
  const ann = await traveller(t, "Ann");
  // The example does not show when its copy is stored. A page that is left stores it.
  const leave = async (tab) => {
    await tab.goto("about:blank");
    await tab.close();
  };
  const earlier = await ann.visit();
  await show([earlier], "Dig", "", "");
  await leave(earlier);

  // Both tabs start without a server, and both have the local copy.
  await ann.cut();
  const tabs = [await ann.visit(), await ann.visit()];
  await show(tabs, "Dig", "", "");
  for (const [tab, column, title] of [[tabs[0], "Doing", "Sow"], [tabs[1], "Done", "Plan"]]) {
    await tab.getByText(`Add a card to “${column}”`).click();
    await tab.locator("article", { has: tab.locator("option:checked", { hasText: column }) }).getByLabel("Title").fill(title);
    await leave(tab);
  }
  const both = await ann.visit();
  await show([both], "Dig", "Sow", "Plan");
  await leave(both);
  assert.equal((await host.read("board")).cards.length, 1);

  await ann.restore();
  const [online, bob] = [await ann.visit(), await user(t, "Bob")];
  await show([bob], "Dig", "Sow", "Plan");
  await bob.getByText("Remove").first().click();
  await show([online], "", "Sow", "Plan");
});

test("a caret keeps its place for others, leaves with an offline user, and returns", async (t) => {
  await begin([], "The party starts");
  const network = await traveller(t, "Ann");
  const [ann, bob] = [await network.visit(), await user(t, "Bob")];
  /** Returns the text of the line before the caret of the other user, or `null` without a caret. */
  const beforeCaret = (page) =>
    page.evaluate(() => {
      const box = document.querySelector(".cm-remoteCaret")?.getBoundingClientRect();
      const place = box && document.caretPositionFromPoint(box.x + 1, box.y + box.height / 2);
      return place?.offsetNode.textContent.slice(0, place.offset) ?? null;
    });
  const sees = (page, expected) => until(async () => (await beforeCaret(page)) === expected);
  await ann.press(".cm-content", "Control+Home");
  await ann.keyboard.type("Hi! ");
  await sees(bob, "Hi! ");
  await bob.press(".cm-content", "Control+Home");
  await bob.keyboard.insertText("🎈 ");
  await sees(bob, "🎈 Hi! ");
  await sees(ann, "🎈 ");

  await network.cut();
  await sees(bob, null);
  await sees(ann, null);
  await bob.keyboard.type("Oh. ");
  await network.restore();
  await sees(bob, "🎈 Oh. Hi! ");
  await sees(ann, "🎈 Oh. ");
});

test("undo and redo take only the changes of their own user, in the note and the cards", async (t) => {
  await begin(["Dig", "Sow"], "Party");
  const [ann, bob] = [await user(t, "Ann"), await user(t, "Bob")];
  const read = (expected) => until(async () => (await note(ann)) === expected && (await note(bob)) === expected);
  await ann.press(".cm-content", "Control+Home");
  assert.ok(await ann.getByText("Undo").isDisabled());
  await ann.keyboard.insertText("Hi! ");
  await read("Hi! Party");
  await bob.press(".cm-content", "Control+End");
  await bob.keyboard.insertText(" Bye");
  await read("Hi! Party Bye");
  assert.ok(await ann.getByText("Redo").isDisabled());
  await ann.keyboard.press("Control+z");
  await read("Party Bye");
  await ann.getByText("Redo").click();
  await read("Hi! Party Bye");

  await ann.getByText("Remove").first().click();
  await show([ann, bob], "Sow", "", "");
  await bob.getByLabel("Column").selectOption("Done");
  await show([ann, bob], "", "", "Sow");
  // The note and the cards share one history.
  await ann.press(".cm-content", "Control+z");
  await show([ann, bob], "Dig", "", "Sow");
  await read("Hi! Party Bye");
});

test("a card that one user removes and another one moves is gone, and lost moves are conflicts", async (t) => {
  await begin(["Dig", "Sow"]);
  const network = await traveller(t, "Ann");
  const [ann, bob] = [await network.visit(), await user(t, "Bob")];
  await show([ann, bob], "Dig,Sow", "", "");
  await network.cut();
  await bob.getByLabel("Column").first().selectOption("Doing");
  await bob.getByLabel("Column").last().selectOption("Doing");
  await until(async () => (await host.read("board")).cards.every(({ column }) => column === "Doing"));
  await ann.getByText("Remove").first().click();
  await ann.getByLabel("Column").selectOption("Done");
  await network.restore();
  await show([ann, bob], "", "", "Sow");

  // The example does not show conflicts.
  const board = await open(host.url("board"), { WebSocket });
  t.after(() => board.close());
  assert.deepEqual(board.conflicts("/cards").toSorted((one, other) => one.reason.localeCompare(other.reason)), [
    { at: "/cards/0/column", value: "Doing", reason: "overwritten" },
    { at: "/cards/-", value: { column: "Doing" }, reason: "removed" },
  ]);
  assert.deepEqual(board.conflicts("/note"), []);
});

test("the example works with the Content Security Policy that the guide asks for", async (t) => {
  await begin(["Dig"]);
  // CodeMirror needs the inline styles. Chromium logs each violation, which fails the test.
  const policy = `default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; connect-src 'self'; img-src data:;
    style-src 'self' 'unsafe-inline'`;
  const html = readFileSync(join(host.site, "index.html"), "utf8");
  const tag = `<meta http-equiv="Content-Security-Policy" content="${policy}" />`;
  writeFileSync(join(host.site, "strict.html"), html.replace("<!doctype html>", `$&${tag}`));
  const page = await openPage(t, await browser.newContext(), `${host.http}/strict.html`);
  await page.getByLabel("Title").fill("Sow");
  await page.locator(".cm-content").pressSequentially("Hi");
  await until(async () => {
    const { cards, note } = await host.read("board");
    return cards[0].title === "Sow" && note === "Hi";
  });
  assert.equal(await page.locator("head > meta[http-equiv]").count(), 1);
});

test("Firefox shares a board with Chromium, and its fields keep their scroll position", async (t) => {
  await reset();
  const firefox = await puppeteer.launch({ browser: "firefox", executablePath: process.env.FIREFOX, timeout: 120_000 });
  t.after(() => firefox.close());
  const [ann, bob] = [await firefox.newPage(), await user(t, "Bob")];
  const errors = [];
  ann.on("pageerror", (error) => errors.push(error.message));
  await ann.goto(`${host.http}/?name=Ann`);
  await ann.locator("section > button").click();
  await ann.locator("input").click();
  await ann.keyboard.sendCharacter("🌱");
  await until(async () => (await titles(bob, "To do")) === "🌱");
  await bob.getByLabel("Title").press("Home");
  await bob.keyboard.type("Plant ");
  await until(async () => (await titles(ann, "To do")) === "Plant 🌱");
  await ann.keyboard.down("Control");
  await ann.keyboard.press("z");
  await ann.keyboard.up("Control");
  await until(async () => (await titles(bob, "To do")) === "Plant ");

  await ann.click(".cm-content");
  await ann.keyboard.type("From Firefox");
  await until(async () => (await note(bob)) === "From Firefox");
  await bob.locator(".cm-remoteName", { hasText: "Ann" }).waitFor();
  await ann.reload();
  await ann.waitForSelector(".cm-content");
  await until(async () => (await note(ann)) === "From Firefox");

  // Unlike Chromium, Firefox scrolls to a selection that a script sets.
  await ann.goto(await bundle(host, "editors"));
  const places = await ann.evaluate(async () => {
    const frames = () => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)));
    await window.start("textarea", "line\n".repeat(200));
    const { editor, remote } = window;
    editor.select(7, 4);
    await frames();
    editor.element.scrollTop = 500;
    remote("splice", "/note", 0, 0, "Bob");
    await frames();
    return [editor.element.scrollTop, editor.selection()];
  });
  assert.deepEqual(places, [500, [10, 7]]);
  assert.deepEqual(errors, []);
});

test("the development server of Vite serves the example without settings", async (t) => {
  await reset();
  // The build has set the variable.
  process.env.NODE_ENV = "development";
  const server = await createServer({ root, logLevel: "error", server: { host: "127.0.0.1", port: developmentPort } });
  t.after(() => server.close());
  await server.listen();
  const page = await user(t, "Ann", `http://127.0.0.1:${developmentPort}`);
  await page.click(".cm-content");
  await page.keyboard.type("dev");
  await until(async () => (await host.read("board")).note === "dev");
  await page.close();
});
