// Runs all code of the guide for pages, of its reference, and of the README of the package.
//
// A block of the guide has a name after its language: a file, or a step. The tests of the guide follow its order in one folder.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { after, afterEach, test } from "node:test";
import { promisify } from "node:util";
import { chromium } from "playwright-core";
import { reservePort, startHost, until } from "../host.mjs";

const { CHROMIUM, CRDT_HOST, CRDT_WEB, REPOSITORY } = process.env;
const TESTS = join(import.meta.dirname, "..");
const PINNED = JSON.parse(readFileSync(join(TESTS, "package.json"))).dependencies;
const read = (path) => readFileSync(join(REPOSITORY, path), "utf8");

/** Returns the blocks of a page, each with the heading above it. */
function blocksOf(path) {
  const page = read(path);
  return [...page.matchAll(/^```(\w*) ?(.*)\n([^]*?)^```$/gm)].map(({ 1: language, 2: name, 3: code, index }) => {
    return { language, name, code, heading: page.slice(0, index).match(/^#+ .*/gm).at(-1) };
  });
}

const [hostPort, vitePort] = [await reservePort(), await reservePort()];
const [HOST, VITE] = [hostPort, vitePort].map((port) => `http://localhost:${port}`);
const guide = blocksOf("docs/browser/guide.md");
const unused = new Set(guide);

/** Returns a block of the guide, with the ports of this run and only the loopback address. */
function block(name) {
  const found = guide.find((block) => block.name === name);
  assert.ok(found, `the guide has no block ${name}`);
  unused.delete(found);
  return found.code.replace(/8080|5173/g, (port) => (port === "8080" ? hostPort : vitePort)).replaceAll("0.0.0.0", "127.0.0.1");
}

const root = mkdtempSync(join(tmpdir(), "crdt-guide-"));
const [clone, folder, programs] = ["crdt", "editor", "bin"].map((name) => join(root, name));
const env = { ...process.env, CRDT_HOST_HTTP: `127.0.0.1:${hostPort}`, CRDT_HOST_STOP_NOTICE: "0" };
env.PATH = `${programs}${delimiter}${env.PATH}`;
Object.assign(env, { npm_config_prefer_offline: "true", npm_config_audit: "false", npm_config_update_notifier: "false" });
const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu", "--disable-background-networking"] });
after(async () => {
  await browser.close();
  rmSync(root, { recursive: true, maxRetries: 5 });
});

const save = (...names) => names.forEach((name) => writeFileSync(join(folder, name), block(name)));

async function run(program, args, cwd = folder) {
  const { stdout } = await promisify(execFile)(program, args, { cwd, env, timeout: 300_000 }).catch((error) =>
    assert.fail(`${error.message}${error.stdout}`),
  );
  return stdout;
}

const shell = (commands, cwd) => run("bash", ["-ec", commands], cwd);

/** Gives the packages of an `npm install` the versions that the other tests have. */
const pinned = (commands) => commands.replace(/\S+/g, (word) => (Object.hasOwn(PINNED, word) ? `${word}@${PINNED[word]}` : word));

const checkTypes = (file, cwd) => {
  const options = ["--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "preserve", "--jsx", "react-jsx"];
  return run(join(TESTS, "node_modules/.bin/tsc"), [...options, file], cwd);
};

/** Starts a server, and returns a function that stops it with all its children. */
async function serve(t, command, address) {
  const server = spawn("bash", ["-c", `exec ${command}`], { cwd: folder, env, detached: true, stdio: ["ignore", "ignore", "pipe"] });
  const ended = once(server, "close");
  let log = "";
  server.stderr.on("data", (text) => (log += text));
  const stop = async () => {
    if (server.exitCode === null && server.signalCode === null) {
      process.kill(-server.pid);
    }
    await ended;
  };
  t.after(stop);
  await until(() => {
    assert.equal(server.exitCode, null, log);
    return fetch(address).then(({ ok }) => ok, () => false);
  });
  return stop;
}

const serveHost = (t, name) => serve(t, block(name), `${HOST}/ready`);
const serveVite = (t) => serve(t, `${block("vite").trim()} --port ${vitePort} --strictPort`, VITE);

// A failure in `t.after` would skip the later hooks, and so leave a server running.
const pageErrors = [];
afterEach(() => assert.deepEqual(pageErrors.splice(0), []));

/** Opens a page in a browser of its own. An uncaught error fails the test. */
async function visit(t, address) {
  const page = await browser.newPage();
  page.on("pageerror", (error) => pageErrors.push(error.message));
  t.after(() => page.close());
  await page.goto(address);
  return page;
}

test("the packed file installs", async () => {
  const [pack, compile, ...rest] = block("build").trim().split("\n");
  // `run.sh` has built the module and the program.
  assert.deepEqual([compile, rest], ["cargo install --locked --path crdt-host", []]);
  cpSync(CRDT_WEB, join(clone, "crdt-web/npm"), { recursive: true });
  writeFileSync(join(clone, "crdt-web/build.sh"), "");
  mkdirSync(programs);
  symlinkSync(CRDT_HOST, join(programs, "crdt-host"));
  await shell(pack, clone);
  mkdirSync(folder);
  await shell(pinned(block("install")));
});

test("two people share the editor, with carets, undo and an outage", async (t) => {
  save("index.html", "main.js");
  const [stopHost] = await Promise.all([serveHost(t, "host"), serveVite(t)]);
  const [ann, bob] = [await visit(t, `${VITE}/?name=Ann`), await visit(t, `${VITE}/?name=Bob`)];
  const shows = (page, expected) => until(async () => (await page.textContent(".cm-content")) === expected);
  const type = async (page, key, text) => {
    await page.press(".cm-content", key);
    await page.keyboard.type(text);
  };
  await type(ann, "Control+Home", "Hi! ");
  await type(bob, "Control+End", " Bye.");
  await shows(ann, "Hi! Type here. Bye.");
  await ann.locator(".cm-remoteName", { hasText: "Bob" }).waitFor();
  await bob.locator(".cm-remoteName", { hasText: "Ann" }).waitFor();
  // A pause of a busy machine can divide the typing into several steps.
  for (let key = 0; key < "Hi! ".length; key += 1) {
    await ann.keyboard.press("Control+z");
  }
  await shows(bob, "Type here. Bye.");

  await stopHost();
  await ann.getByText("offline").waitFor();
  await type(ann, "Control+Home", "Alone. ");
  await ann.reload();
  await shows(ann, "Alone. Type here. Bye.");
  await serveHost(t, "host");
  await shows(bob, "Alone. Type here. Bye.");
});

test("two people share the tasks in React, and its types are right", async (t) => {
  await shell(pinned(block("install-react")));
  save("tasks.html", "tasks.tsx");
  await Promise.all([checkTypes("tasks.tsx"), serveHost(t, "host"), serveVite(t)]);
  const [ann, bob] = [await visit(t, `${VITE}/tasks.html`), await visit(t, `${VITE}/tasks.html`)];
  await ann.getByText("People here: 2").waitFor();
  await ann.getByText("Add").click();
  await bob.getByLabel("Title").fill("Plant beans");
  await bob.getByLabel("Done").check();
  await until(() => ann.getByLabel("Done").isChecked());
  await ann.getByText("Remove").click();
  await bob.locator("li").waitFor({ state: "detached" });
  await ann.getByText("Undo").click();
  assert.equal(await bob.getByLabel("Title").inputValue(), "Plant beans");
});

const add = async (page, title) => {
  await page.waitForFunction(() => document.querySelector("form").onsubmit);
  await page.getByPlaceholder("New task").fill(title);
  await page.getByText("Add").click();
};

test("the page without a bundler works, and starts without a network after one visit", async (t) => {
  await shell(block("copy"));
  save("site/index.html", "site/main.js", "site/worker.js");
  appendFileSync(join(folder, "site/main.js"), block("keep-files"));
  const stopHost = await serveHost(t, "host-pages");
  const [ann, bob] = [await visit(t, HOST), await visit(t, HOST)];
  await add(ann, "milk");
  await add(ann, "tea");
  await bob.locator("li", { hasText: "milk" }).getByText("Remove").click();
  await ann.getByText("milk").waitFor({ state: "detached" });
  // A page that is still filling its cache would fail when the host stops.
  for (const page of [ann, bob]) {
    await until(() => page.evaluate(async () => (await navigator.serviceWorker.ready) && Boolean(await caches.match("/"))));
  }

  await stopHost();
  await ann.getByLabel("Note").fill("No sugar");
  await ann.reload();
  await add(ann, "bread");
  assert.deepEqual(await ann.locator("li").allTextContents(), ["tea Remove", "bread Remove"]);
  await serveHost(t, "host-pages");
  await bob.getByText("bread").waitFor();
  assert.equal(await bob.getByLabel("Note").inputValue(), "No sugar");
});

test("a token in the address opens the page", async (t) => {
  const token = (await shell(block("token"))).trim().split(/\s+/).pop();
  writeFileSync(join(folder, "site/main.js"), block("site/main.js").replace(/^const list = .*\n/m, block("open-with-token")));
  await serveHost(t, "host-tokens");
  const ann = await visit(t, `${HOST}/#${token}`);
  await add(ann, "honey");
  const ask = (headers) => fetch(`${HOST}/documents/todo`, { headers });
  await until(async () => (await (await ask({ authorization: `Bearer ${token}` })).text()).includes("honey"));
  assert.equal((await ask({})).status, 401);
});

test("the Rust block is the example that the compiler checks", () => {
  assert.equal(block("shop.rs"), read("crdt-web/examples/shop/shop.rs"));
});

test("the guide has no block without a test", () => {
  const runElsewhere = [
    ...["quick-start", "quick-start"], // .ci/starts.py
    ...["shared.js", "Post.vue", "Post.svelte"], // frameworks.test.mjs
    "tree.js", // ../node/trees.test.mjs
  ];
  assert.deepEqual([...unused].map(({ name }) => name), runElsewhere);
});

/** Returns a program that fails unless the example prints the values of its comments. */
function withChecks(code) {
  const stated = [...code.matchAll(/\/\/ → (.*)/g)].map(([, values]) => `[${values}]`);
  assert.ok(stated.length > 0, "the example states no result");
  const socket = code.includes('"ws"') ? "" : 'globalThis.WebSocket ??= (await import("ws")).default;';
  return `import { deepStrictEqual } from "node:assert";
    ${socket}
    const printed = [];
    console.log = (...values) => printed.push(structuredClone(values));
    ${code}
    deepStrictEqual(printed, [${stated}]);`;
}

test("the examples of the reference and of the README give their stated results", async (t) => {
  const host = await startHost(t);
  const examples = mkdtempSync(join(TESTS, "examples-"));
  t.after(() => rmSync(examples, { recursive: true }));
  for (const { language, code, heading } of ["docs/browser/api.md", "crdt-web/npm/README.md"].flatMap(blocksOf)) {
    await t.test(heading, async () => {
      if (language === "ts") {
        writeFileSync(join(examples, "example.ts"), code);
        await checkTypes("example.ts", examples);
      } else {
        assert.equal(language, "js");
        writeFileSync(join(examples, "example.js"), withChecks(code.replaceAll("localhost:8080", host.address)));
        await run(process.execPath, ["example.js"], examples);
      }
    });
  }
});
