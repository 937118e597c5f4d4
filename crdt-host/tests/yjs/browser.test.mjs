// Runs the code of docs/browser/yjs.md in Chromium. A block of the guide has a name after its language.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { chromium } from "playwright-core";
import { PATIENCE_MS, becomes, newFolder, reservePort, until } from "./hosts.mjs";

const { CHROMIUM, CRDT_HOST, PATH, REPOSITORY } = process.env;
const ports = Object.fromEntries(await Promise.all([8080, 8081, 4433, 4434, 5173].map(async (port) => [port, await reservePort()])));
const guide = readFileSync(join(REPOSITORY, "docs/browser/yjs.md"), "utf8").replace(/\b\d{4}\b/g, (port) => ports[port] ?? port);
const blocks = new Map([...guide.matchAll(/^```\w* ?(.*)\n([^]*?)^```$/gm)].map(([, name, code]) => [name, code.replaceAll("\\\n", "").trim()]));
const unused = new Set(blocks.keys());
const cwd = newFolder();
const env = { ...process.env, PATH: `${join(cwd, "bin")}:${PATH}`, npm_config_update_notifier: "false" };
const shell = (commands) => execFileSync("bash", ["-ec", commands], { cwd, env, stdio: "pipe" });

function block(name) {
  assert.ok(blocks.has(name), `the guide has no block ${name}`);
  unused.delete(name);
  return blocks.get(name);
}

/** Prepares the folder of the guide. Links to the pinned packages replace `npm install`. */
function install() {
  ["bin", "node_modules/@tiptap", "node_modules/@hocuspocus"].forEach((folder) => mkdirSync(join(cwd, folder), { recursive: true }));
  symlinkSync(CRDT_HOST, join(cwd, "bin/crdt-host"));
  const [line, packages] = block("install").match(/^npm install (.*)$/m);
  const { dependencies } = JSON.parse(readFileSync("package.json"));
  for (const name of [...packages.split(/ +/), ".bin"]) {
    assert.ok(name === ".bin" || name in dependencies, `package.json lacks ${name}`);
    symlinkSync(join(import.meta.dirname, "node_modules", name), join(cwd, "node_modules", name));
  }
  shell(block("install").replace(line, ""));
  ["index.html", "main.js"].forEach((name) => writeFileSync(join(cwd, name), block(name)));
}

/** Starts a server, and returns a function that kills it with its children. */
async function serve(t, command, address) {
  const server = spawn("bash", ["-c", `exec ${command}`], { cwd, env, detached: true, stdio: ["ignore", "ignore", "pipe"] });
  let log = "";
  server.stderr.on("data", (text) => (log += text));
  const kill = async () => {
    if (server.exitCode === null && server.signalCode === null) {
      process.kill(-server.pid, "SIGKILL");
      await once(server, "exit");
    }
  };
  t.after(kill);
  await until(async () => server.exitCode !== null || (await fetch(address)).ok);
  assert.equal(server.exitCode, null, log);
  return kill;
}

/** Tiptap keeps an empty paragraph after a list, and each editor can add one. */
const htmlOf = (page) => page.$eval(".tiptap", ({ editor }) => editor.getHTML().replaceAll("<p></p>", ""));
const saved = (page) => becomes(() => page.textContent("#status"), "saved");
const contentWith = (first, last) => `<p>Buy${first} <strong>today</strong></p><ul><li><p>tea</p></li><li><p>rice${last}</p></li></ul>`;

async function typeAfter(page, word, keys) {
  await page.$eval(".tiptap", ({ editor }, word) => {
    editor.view.focus();
    editor.state.doc.descendants(({ text }, at) => {
      if (text?.startsWith(word)) {
        editor.commands.setTextSelection(at + word.length);
      }
    });
  }, word);
  await page.keyboard.type(keys);
}

test("Tiptap on two hosts shares bold text, a list and carets, through a partition and a kill", async (t) => {
  assert.ok(CHROMIUM, "install Chromium, or set CHROMIUM");
  install();
  const startLima = () => serve(t, block("lima"), `http://127.0.0.1:${ports[8081]}/ready`);
  await serve(t, block("oslo"), `http://127.0.0.1:${ports[8080]}/ready`);
  const [killLima] = await Promise.all([startLima(), serve(t, `${block("vite")} --port ${ports[5173]} --strictPort`, `http://localhost:${ports[5173]}`)]);
  const args = ["--disable-gpu", "--disable-background-networking", "--disable-component-update"];
  const browser = await chromium.launch({ executablePath: CHROMIUM, args });
  t.after(() => browser.close());
  const errors = [];
  async function visit(name) {
    const page = await browser.newPage();
    page.setDefaultTimeout(PATIENCE_MS);
    page.on("pageerror", (error) => errors.push(error.message));
    await page.goto(guide.match(`\`(http\\S*name=${name}\\S*)\``)[1]);
    await saved(page);
    await page.waitForSelector(".tiptap:focus");
    return page;
  }

  const [ann, bob] = await Promise.all(["Ann", "Bob"].map(visit));
  await ann.keyboard.type("Buy ");
  await ann.keyboard.press("Control+b");
  await ann.keyboard.type("today");
  await ann.keyboard.press("Control+b");
  await ann.keyboard.type("\n- tea");
  await until(async () => (await htmlOf(bob)).includes("tea"));
  await typeAfter(bob, "tea", "\nrice");
  for (const [page, other] of [[ann, "Bob"], [bob, "Ann"]]) {
    await becomes(() => htmlOf(page), contentWith("", ""));
    await page.locator(".collaboration-carets__label", { hasText: other }).waitFor();
  }

  shell(block("cut"));
  await typeAfter(ann, "Buy", "ing");
  await typeAfter(bob, "rice", " cakes");
  await becomes(() => htmlOf(bob), contentWith("", " cakes"));
  await saved(bob);
  await killLima();
  // Without this page, only the store of the killed host has the last word.
  await bob.close();
  await saved(ann);
  assert.equal(await htmlOf(ann), contentWith("ing", ""));
  await startLima();
  const returned = await visit("Bob");
  assert.equal(await htmlOf(returned), contentWith("", " cakes"));

  shell(block("heal"));
  await becomes(() => Promise.all([ann, returned].map(htmlOf)), Array(2).fill(contentWith("ing", " cakes")));
  assert.deepEqual([errors, [...unused]], [[], []]);
});
