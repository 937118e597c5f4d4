// Uses the console in Chromium. With `SCREENSHOTS=FOLDER`, the tests also save pictures in a wide and a narrow window.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { chromium } from "playwright-core";
import { updateOf } from "./edits.mjs";
import { NAME, PATIENCE_MS, becomes, eventually, fileWith, newFolder, sign, startCluster, startHost, startSigned } from "./hosts.mjs";

const { CHROMIUM, CRDT_HOST, SCREENSHOTS } = process.env;
const MARKUP = "<img src=x onerror=alert(1)>";
const args = ["--disable-gpu", "--disable-background-networking", "--disable-component-update"];
const browser = await chromium.launch({ executablePath: CHROMIUM, args });
after(() => browser.close());

async function visit(t, address, fragment = "") {
  const page = await browser.newPage({ locale: "en-GB", timezoneId: "UTC" });
  const errors = [];
  page.setDefaultTimeout(PATIENCE_MS);
  page.on("pageerror", (error) => errors.push(error.message));
  t.after(async () => {
    await page.close();
    assert.deepEqual(errors, []);
  });
  await page.goto(`http://${address}/console${fragment}`);
  return page;
}

const open = (page, view, parameters) => page.evaluate((hash) => (location.hash = hash), `#${view}?${new URLSearchParams(parameters)}`);
const texts = (page, selector) => page.locator(selector).allTextContents();
const names = (page) => texts(page, "td a");
const prefixes = (page) => texts(page, ".prefixes .found a");
const follow = (page, name) => page.getByRole("link", { name, exact: true }).press("Enter");
const press = (page, text) => page.getByText(text).press("Enter");
const putAll = (host, entries) => host.must("POST", "/batch", { body: JSON.stringify(entries.map(([name, body]) => ({ method: "PUT", name, body }))) });

/** Waits for visible texts, and checks that no markup has become an element. */
async function shows(page, ...parts) {
  await eventually(async () => {
    const text = await page.innerText("main");
    parts.forEach((part) => assert.ok(text.includes(part), `${part} is not in: ${text.slice(0, 1000)}`));
  });
  assert.equal(await page.locator("img").count(), 0);
}

async function submit(page, label, text, key = "Enter") {
  await page.getByLabel(label).fill(text);
  await page.keyboard.press(key);
}

async function fitsWindows(page, name) {
  for (const [width, colorScheme] of [[360, "dark"], [900, "light"]]) {
    await page.setViewportSize({ width, height: 520 });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
    if (SCREENSHOTS) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: join(SCREENSHOTS, `${name}-${width}.png`) });
    }
  }
}

const numbered = (start, count) => Array.from({ length: count }, (_, index) => `${start}${1000 + index}`);
const starred = (prefixes) => prefixes.map((prefix) => `${prefix}*`);

async function create(host, names) {
  for (let at = 0; at < names.length; at += 100) {
    await putAll(host, names.slice(at, at + 100).map((name) => [name, 1]));
  }
}

/** Divides the pages of a search for prefixes by 500, so that few documents act like many. Returns the list of its requests. */
async function shrinkSearch(page, isRefused = () => false) {
  const requests = [];
  await page.route(/\/documents\?.*limit=\d+000$/, (route) => {
    const url = new URL(route.request().url());
    url.searchParams.set("limit", url.searchParams.get("limit") / 500);
    requests.push(url);
    return isRefused(requests.length) ? route.fulfill({ status: 429, json: { error: "too many requests" } }) : route.continue({ url: url.href });
  });
  return requests;
}

/** Marks the answers of a host as a catch-up does, which ends too soon on loopback. `isMarked` gets the URL of each request. */
function markIncomplete(page, isMarked) {
  return page.route(/\/(documents\?.*|query|batch|status)$/, async (route) => {
    const url = route.request().url();
    if (!isMarked(url)) return route.continue();
    const response = await route.fetch();
    const json = await response.json();
    if (url.endsWith("/query")) json.incomplete = true;
    if (url.endsWith("/status")) json.state = "catching_up";
    if (json.results?.[0].status === 200) json.results[0].body.partial = true;
    const headers = { "content-type": "application/json", ...(Array.isArray(json) && { "crdt-incomplete": "true" }) };
    return route.fulfill({ headers, json });
  });
}

const hides = (page, part) => eventually(async () => assert.ok(!(await page.innerText("main")).includes(part), `${part} is still shown`));
const selection = (page) => page.evaluate(() => getSelection().toString());

/** Serves a host only below `/data/`. */
async function startProxy(t, host) {
  const proxy = createServer((incoming, outgoing) => {
    const { url, method, headers } = incoming;
    if (!url.startsWith("/data/")) return outgoing.writeHead(404).end();
    const passed = request(`http://${host.address}${url.slice("/data".length)}`, { method, headers, agent: false });
    passed.on("response", (answer) => answer.pipe(outgoing.writeHead(answer.statusCode, answer.headers)));
    incoming.pipe(passed).on("error", () => outgoing.destroy());
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close());
  return `127.0.0.1:${proxy.address().port}/data`;
}

describe("the console", { concurrency: 3 }, () => {
  test("is named in the log, and yields to a file of --pages", async (t) => {
    const pages = newFolder();
    const host = spawn(CRDT_HOST, ["--data", newFolder(), "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0", "--pages", pages], { env: {} });
    t.after(() => host.kill("SIGKILL"));
    const output = { stdout: "", stderr: "" };
    Object.keys(output).forEach((name) => host[name].on("data", (text) => (output[name] += text)));
    const url = await eventually(() => output.stderr.match(/http:\S+\/console\//)[0]);
    assert.match((await fetch(url)).headers.get("content-security-policy"), /^default-src 'self';.* frame-ancestors 'none'/);
    assert.match(output.stdout, /^\S+ serves \S+ and links on \S+\n$/);
    mkdirSync(join(pages, "console"));
    writeFileSync(join(pages, "console/index.html"), "own");
    assert.equal(await (await fetch(url)).text(), "own");
  });

  test("keeps markup, odd names and large integers as they are", async (t) => {
    const host = await startHost(t);
    const page = await visit(t, host.address);
    await shows(page, "no documents");
    const odd = ["%2E%2E", "...", "/a//b/", "100%", MARKUP, "a?b=c#d &+ä%2F", "w".repeat(200)];
    await putAll(host, odd.map((name) => [name, { [MARKUP]: `in ${name}` }]));
    await submit(page, "Name begins with", "");
    await becomes(() => names(page), odd);
    await fitsWindows(page, "list");
    for (const name of odd) {
      await follow(page, name);
      await shows(page, `${MARKUP}: "in ${name}"`, "No conflicts");
      assert.deepEqual(await texts(page, "h1"), [name]);
      await page.goBack();
    }
    await open(page, "document", { name: ".." });
    await shows(page, "does not exist");
    for (const [name, id] of [["n/1", "9007199254740993"], ["n/2", "9007199254740992"], ["n/3", "9007199254740993"]]) {
      await host.must("PUT", `/documents/${name}`, { body: `{"id": ${id}, "<img>": "<img>"}` });
    }
    await open(page, "query");
    await submit(page, "Query as JSON", `{"${MARKUP}": 1}`, "Control+Enter");
    await page.getByRole("alert").getByText(MARKUP).waitFor();
    await submit(page, "Query as JSON", '{"selector": {"id": 9007199254740993}, "limit": 1, "count": true}', "Control+Enter");
    await shows(page, "n/1", "2 in all", "id: 9007199254740993", '<img>: "<img>"');
    await fitsWindows(page, "query");
    await press(page, "Next page");
    await becomes(() => names(page), ["n/3"]);
    await page.reload();
    await press(page, "n/3");
    await shows(page, "No expiry", "id: 9007199254740993");
    await host.must("POST", "/documents/n/3", { body: JSON.stringify([1, -1].map((amount) => ({ op: "add", at: "/id", amount }))) });
    await becomes(() => texts(page, ".tree .badge"), ["counter"]);
  });

  test("shows only the data of its token, behind a proxy and through a restart", async (t) => {
    const host = await startSigned(t);
    const orders = Array.from({ length: 60 }, (_, index) => `orders/${100 + index}`);
    await putAll(host, [...orders, "wages"].map((name) => [name, "first"]));
    const page = await visit(t, await startProxy(t, host));
    const token = sign("ann", "orders/=read");
    await submit(page, "Token", "wrong");
    await shows(page, "refused the token");
    await fitsWindows(page, "sign-in");
    await submit(page, "Token", token);
    await becomes(() => names(page), orders.slice(0, 50));
    await press(page, "Next page");
    await becomes(() => names(page), orders.slice(50));
    await page.reload();
    await submit(page, "Token", token);
    await becomes(() => names(page), orders.slice(50));
    await submit(page, "Name begins with", "orders/11");
    await becomes(() => names(page), orders.slice(10, 20));
    await press(page, "Cluster");
    await shows(page, "the permission operator");
    await open(page, "document", { name: "wages" });
    await shows(page, "you may not read it");
    await open(page, "document", { name: "orders/100" });
    await shows(page, '"first"');
    await host.stop();
    await shows(page, "does not answer", '"first"');
    await host.start();
    await putAll(host, [["orders/100", "second"]]);
    await shows(page, "live", '"second"');
    await host.must("DELETE", "/documents/orders/100");
    await shows(page, "does not exist");
    assert.deepEqual(await page.evaluate(() => [localStorage.length, sessionStorage.length, document.cookie]), [0, 0, ""]);
    await press(page, "Sign out");
    await shows(page, "Sign in");
  });

  test("lists the prefixes behind many names, level by level, as far as the token may read", async (t) => {
    const host = await startSigned(t);
    await create(host, [...numbered("orders/", 1100), "settings", "users/", "users/ann/cart", "users/ann/keys/1", "users/bo/cart", "wages/ann"]);
    const page = await visit(t, await startProxy(t, host));
    const lists = [];
    page.on("response", (answer) => answer.ok() && answer.url().includes("/documents?") && lists.push(answer.url()));
    await submit(page, "Token", host.token);
    await becomes(() => prefixes(page), ["orders/*", "users/*", "wages/*", "settings"]);
    assert.equal(lists.length, 3);
    assert.deepEqual(await names(page), numbered("orders/", 50));
    await fitsWindows(page, "prefixes");
    await follow(page, "users/*");
    await becomes(() => prefixes(page), ["users/ann/*", "users/bo/*"]);
    await follow(page, "users/ann/*");
    await becomes(() => prefixes(page), ["users/ann/keys/*"]);
    assert.deepEqual(await names(page), ["users/ann/cart", "users/ann/keys/1"]);
    await submit(page, "Name begins with", "users/b");
    await becomes(() => prefixes(page), ["users/bo/*"]);

    await press(page, "Sign out");
    await open(page, "documents", {});
    await submit(page, "Token", sign("bo", "orders/=read users/{user}/=read"));
    await becomes(() => prefixes(page), ["orders/*", "users/*"]);
    await follow(page, "users/*");
    await becomes(() => prefixes(page), ["users/bo/*"]);
  });

  test("skips exactly the names of a prefix, in the order of their bytes", async (t) => {
    const host = await startHost(t);
    const last = "\u{10FFFF}";
    // In UTF-16, the last three sort before U+FF5E. The neighbours of the slash are the dot and the zero.
    const odd = ["/", `${MARKUP}/`, "a b+%2F&#?/", "a./", "a/", "a0/", "ä/", "～/", "🌱/", "🌲/", `${last}/`];
    const ends = ["", "/", "1", "～", "🌱", last, `${last}${last}x`, last.repeat(55)];
    await create(host, [...odd.flatMap((prefix) => ends.map((end) => prefix + end)), `a/${last.repeat(63)}x`, "～"]);
    const page = await visit(t, host.address, "#query");
    const requests = await shrinkSearch(page, (count) => count === 4);
    await open(page, "documents", {});
    await becomes(() => prefixes(page), [...starred(odd), "～"]);
    // One request for each prefix, one that finds the end, and the refused one.
    assert.equal(requests.length, odd.length + 2);
    await shows(page, `${MARKUP}/*`);
    await fitsWindows(page, "odd-prefixes");
    for (const prefix of odd) {
      await follow(page, `${prefix}*`);
      await becomes(() => prefixes(page), [`${prefix}/*`]);
      await page.goBack();
    }
  });

  test("limits a search for prefixes, and continues it", async (t) => {
    const host = await startHost(t);
    const [small, large] = [numbered("small/", 51), numbered("large/", 30)].map((all) => all.map((name) => `${name}/`));
    await create(host, [...small, ...large.flatMap((prefix) => numbered(prefix, 2)), ...numbered("flat/", 500), "flat/users/1"]);
    const page = await visit(t, host.address, "#documents?prefix=small/");
    await becomes(() => prefixes(page), starred(small.slice(0, 50)));
    await fitsWindows(page, "many-prefixes");
    await press(page, "More prefixes");
    await becomes(() => prefixes(page), starred(small.slice(50)));
    await press(page, "First prefixes");
    await becomes(() => prefixes(page), starred(small.slice(0, 50)));

    const requests = await shrinkSearch(page);
    await open(page, "documents", { prefix: "large/" });
    await becomes(() => prefixes(page), starred(large.slice(0, 25)));
    assert.equal(requests.length, 25);
    await press(page, "More prefixes");
    await becomes(() => prefixes(page), starred(large.slice(25)));
    await open(page, "documents", { prefix: "flat/" });
    await shows(page, "No prefixes up to flat/1481");
    await press(page, "More prefixes");
    await becomes(() => prefixes(page), ["flat/users/*"]);
  });

  test("shows members, kinds, deadlines and conflicts, and leads to the holder of a name", async (t) => {
    const placed = (_, [oslo, lima]) => ({ placement: fileWith(`am/ = lima\n<img>&é/ = lima\n<img>&é/no/ = oslo\nhost oslo http://${oslo}\nhost lima http://${lima}\n`) });
    const [oslo, lima] = await startCluster(t, ["oslo", "lima"], placed);
    const path = "/documents/events/jazz-night";
    const body = JSON.stringify({ title: "Jazz night", hall: "Studio", notes: "Doors open at seven.", seats: { balcony: 40, stalls: 120 }, views: 1284 });
    const more = { "crdt-kinds": '{"/notes": "text", "/seats/*": "stock", "/views": "counter"}' };
    const page = await visit(t, oslo.address, "#cluster");
    await becomes(async () => (await texts(page, "td")).slice(0, 5), ["lima", "linked", "0 s", "0", lima.address]);
    await eventually(() => oslo.must("PUT", `${path}?copies=1&expires=86400`, { body, more }));
    await oslo.cut();
    await oslo.must("PUT", `${path}?at=/hall`, { body: '"Garden stage"' });
    await lima.must("PUT", `${path}?at=/hall`, { body: '"Main hall"' });
    await shows(page, "lima has no link");
    await fitsWindows(page, "cluster");
    await open(page, "document", { name: "events/jazz-night" });
    const deadline = new Date(1000 * (await oslo.ask("GET", path)).headers.get("crdt-expires"));
    await shows(page, "No conflicts", `${deadline.toISOString().slice(11, 19)} UTC`);
    const marked = ['notes: "Doors open at seven."text', "balcony: 40stock", "stalls: 120stock", "views: 1284counter"];
    assert.deepEqual(await texts(page, ".tree :has(> .badge)"), marked);
    await oslo.heal();
    await becomes(() => texts(page, "td"), ["/hall", "overwritten", '"Garden stage"']);
    await shows(page, 'hall: "Main hall"');
    await fitsWindows(page, "document");
    await oslo.cut();
    await oslo.must("PUT", `${path}?at=/seats/boxes`, { body: "4" });
    await lima.must("DELETE", `${path}?at=/seats`);
    await oslo.heal();
    await becomes(() => texts(page, "td .badge"), ["overwritten", "removed"]);
    await press(page, "Cluster");
    await becomes(() => texts(page, "dl > :nth-child(5) > *"), ["Overwrite conflicts", "1"]);
    await shows(page, "an edit inside a removed value, are not counted");

    await putAll(lima, [["am/1", "south"]]);
    await open(page, "query", { q: '{"part": true}' });
    await shows(page, "leaves out: <img>&é/*, am/*");
    await open(page, "documents", {});
    await shows(page, "other hosts store: <img>&é/*, am/*", "events/jazz-night");
    await fitsWindows(page, "parts");
    await press(page, "<img>&é/*");
    await shows(page, "other hosts store: <img>&é/*", "no documents");
    await press(page, "<img>&é/*");
    await shows(page, `Open the console at http://${lima.address}`);
    for (const [view, parameters] of [["documents", { prefix: "am/" }], ["query", { q: '{"prefix": "am/"}' }], ["document", { name: "am/1" }]]) {
      const fragment = await open(page, view, parameters);
      await becomes(() => page.getAttribute(".notice a", "href"), `http://${lima.address}/console/${fragment}`);
    }
    await press(page, "Open the console");
    await shows(page, '"south"');
  });

  test("marks each result of a catch-up, and refreshes it until it is complete", async (t) => {
    const host = await startHost(t);
    await putAll(host, [["a/1", { n: 5 }]]);
    const page = await visit(t, host.address, "#query");
    const warning = "may be incomplete";
    let isMarked = () => true;
    await markIncomplete(page, (url) => isMarked(url));
    await open(page, "query", { q: '{"count": true, "sum": ["n"]}' });
    await shows(page, warning, "1 so far", "sum of n so far: 5");
    await hides(page, "in all");
    await putAll(host, [["a/2", { n: 6 }]]);
    isMarked = () => false;
    await shows(page, "2 in all", "sum of n: 11");
    await hides(page, warning);

    isMarked = () => true;
    await open(page, "documents", { prefix: "b/" });
    await shows(page, warning, "that you may read so far");
    await open(page, "documents", { after: "a/1" });
    await shows(page, warning, "1 document on this page so far");
    await open(page, "cluster", {});
    await shows(page, "2 so far");
    await open(page, "document", { name: "a/1" });
    await shows(page, warning, "n: 5");
    // From now on, only the search for prefixes is marked.
    isMarked = (url) => url.endsWith("limit=1000");
    await hides(page, warning);
    await open(page, "documents", {});
    await shows(page, warning, "a/*");
    await putAll(host, [["b/1", 1]]);
    isMarked = () => false;
    await hides(page, warning);
    await becomes(() => prefixes(page), ["a/*", "b/*"]);
    await becomes(() => names(page), ["a/1", "a/2", "b/1"]);
    await page.unrouteAll({ behavior: "wait" });
  });

  test("keeps a selection while a document changes, and is not live while its host hangs", async (t) => {
    const host = await startHost(t);
    await putAll(host, [["d", { code: "X42", n: 1 }]]);
    const page = await visit(t, host.address, "#document?name=d");
    await page.locator(".string").selectText();
    await putAll(host, [["d", { added: 1, code: "X42", n: 2 }]]);
    await shows(page, "n: 2");
    assert.equal(await selection(page), '"X42"');
    await page.locator(".string").evaluate(({ firstChild }) => getSelection().setBaseAndExtent(firstChild, 4, firstChild, 1));
    await putAll(host, [["d", { code: "X42", n: 3 }]]);
    await shows(page, "n: 3");
    assert.equal(await selection(page), "X42");
    await putAll(host, [["d", { code: "Y", n: 4 }]]);
    await shows(page, "live", "n: 4");
    assert.equal(await selection(page), "");

    host.freeze();
    // The message of a request that has timed out is another one.
    await shows(page, "has not answered yet", "n: 4");
    assert.equal(await page.locator(".live").isVisible(), false);
    host.thaw();
    await shows(page, "live");
    await hides(page, "has not answered yet");
  });

  test("accepts a prefix as it shows it, and returns to the scroll position", async (t) => {
    const host = await startHost(t);
    await create(host, [...numbered("orders/", 50), "s*1", "s2"]);
    const page = await visit(t, host.address);
    await submit(page, "Name begins with", "s**");
    await becomes(() => names(page), ["s*1"]);
    assert.equal(await page.getByLabel("Name begins with").inputValue(), "s**");
    await submit(page, "Name begins with", "orders/*");
    await becomes(() => names(page), numbered("orders/", 50));
    await hides(page, "Searching");
    const scrolled = () => page.evaluate(() => scrollY);
    await page.getByRole("link", { name: "orders/1049" }).focus();
    const position = await scrolled();
    assert.ok(position > 0);
    await page.keyboard.press("Enter");
    await shows(page, "No conflicts");
    await page.goBack();
    await becomes(scrolled, position);
    await open(page, "documents", { prefix: "orders/1" });
    await becomes(() => page.getByLabel("Name begins with").inputValue(), "orders/1");
    await becomes(() => names(page), numbered("orders/", 50));
    assert.equal(await scrolled(), 0);
  });

  test("turns the pages of a query that has a bookmark", async (t) => {
    const host = await startHost(t);
    await putAll(host, ["a", "b", "c"].map((name) => [name, { bookmark: "}", text: '"{' }]));
    const page = await visit(t, host.address, "#query");
    const query = (bookmark) => `{"selector": {"bookmark": "}", "text": "\\"{"}, "bookmark" : ${JSON.stringify(bookmark)}, "limit": 1}`;
    const { bookmark } = JSON.parse(await host.must("POST", "/query", { body: query(null) }));
    for (const [start, first, second] of [[null, "a", "b"], [bookmark, "b", "c"]]) {
      await open(page, "query", { q: query(start) });
      await becomes(() => page.getByLabel("Query as JSON").inputValue(), query(start));
      await becomes(() => names(page), [first]);
      await press(page, "Next page");
      await becomes(() => names(page), [second]);
    }
  });

  test("shows 5 MB in portions, keeps the reader's place, and names a Yjs document", async (t) => {
    const host = await startHost(t);
    const body = JSON.stringify(Array(250).fill("x".repeat(2000)));
    for (let part = 0; part < 10; part++) {
      await host.must("PUT", `/documents/large?at=/part${part}`, { body });
    }
    const page = await visit(t, host.address, "#document?name=large");
    await press(page, "part3:");
    await press(page, "Show more of 250 items");
    await host.must("PUT", "/documents/large?at=/part3/150", { body: '"changed"' });
    await shows(page, '150: "changed"');
    assert.equal(await page.locator(".string").count(), 200);
    assert.deepEqual(await texts(page, ":focus"), ["Show more of 250 items"]);
    await host.post(updateOf("north"));
    await open(page, "document", { name: NAME });
    await shows(page, "This is a Yjs document");
  });
});
