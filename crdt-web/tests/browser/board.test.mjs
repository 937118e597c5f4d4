// The example `crdt-examples/board`, built as its README says.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import puppeteer from "puppeteer-core";
import { build, createServer } from "vite";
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
