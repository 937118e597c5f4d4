// The requests of a shop with a fixed amount of live data. Plain numbers and strings say what the hosts must have.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { HocuspocusProvider } from "@hocuspocus/provider";
import { open, text } from "crdt-web";

const [PRODUCTS, CARTS, ORDERS] = [20, 200, 1000];
const [STOCK, DELIVERY] = [600, 30];
const ALL = { "crdt-after": "all" };
const KINDS = { "crdt-kinds": '{"/stock": "stock", "/views": "counter"}' };
const SENTENCE = 20;

/** @typedef {import("./cluster.mjs").Host} Host */

export class Shop {
  repeats = 0;
  #products = Array.from({ length: PRODUCTS }, () => ({ stock: STOCK, views: 0 }));
  #orders = 0;
  #keys = 0;
  #seed = 1;
  /** The text of the page and of the Yjs editor. */
  #notice = "";

  /** @param {Host[]} hosts */
  constructor(hosts) {
    this.hosts = hosts;
  }

  async fill() {
    for (const [id, product] of this.#products.entries()) {
      await this.#change("PUT", `products/${id}`, { name: `Tea ${id}`, about: "A mild tea. ".repeat(20), ...product }, KINDS);
    }
    while (this.#orders < ORDERS) {
      await this.#order();
    }
  }

  /**
   * Sends one request. Each hundred consecutive numbers have the whole mix.
   * @param {number} number
   */
  request(number) {
    const [slot, id] = [(number * 37) % 100, this.#random(PRODUCTS)];
    if (slot < 10) return this.#add(id, "views", 1);
    if (slot < 15) return this.#add(id, "stock", this.#products[id].stock > STOCK - DELIVERY ? -1 : DELIVERY);
    if (slot < 20) return this.#send("PUT", `/documents/carts/${this.#random(CARTS)}`, { items: this.#items() });
    if (slot < 22) return this.#change("PUT", `sessions/${number}?expires=10`, { customer: this.#random(CARTS) });
    if (slot < 24) return this.#order();
    if (slot < 26) return this.#send("DELETE", `/documents/orders/${2 * Math.floor(number / 100) + slot - 24}`);
    if (slot < 27) return this.#send("POST", "/query", { prefix: "orders/", selector: { customer: this.#random(CARTS) } });
    return this.#send("GET", `/documents/products/${id}`);
  }

  /**
   * A new page reads a product. Another one and a new Yjs editor each replace a sentence of their text.
   * @param {number} number
   */
  async visit(number) {
    const base = `ws://127.0.0.1:${this.hosts[0].port}`;
    const before = this.#notice;
    const [at, removed] = before.length < 20 * SENTENCE ? [before.length, 0] : [SENTENCE * this.#random(20), SENTENCE];
    const sentence = `Offer ${number}.`.padEnd(SENTENCE);
    this.#notice = before.slice(0, at) + sentence + before.slice(at + removed);

    const reader = await open(`${base}/replicas/products/${this.#random(PRODUCTS)}`);
    await until(() => reader.get("/name") !== undefined);
    await reader.close();

    const page = await open(`${base}/replicas/notice`, { initial: { body: text() } });
    await until(() => page.get("/body") === before);
    page.splice("/body", at, removed, sentence);
    await page.saved({ on: "server" });
    await page.close();

    const editor = new HocuspocusProvider({ url: `${base}/hocuspocus`, name: "pages/notice" });
    const body = editor.document.getText("body");
    await until(() => editor.synced && body.toString() === before);
    body.delete(at, removed);
    body.insert(at, sentence);
    await until(() => editor.unsyncedChanges === 0);
    editor.destroy();
  }

  /** Fails unless each host has the right values. */
  async check() {
    for (const host of this.hosts) {
      const read = async (/** @type {string} */ path) => JSON.parse((await host.send("GET", path, undefined, ALL)).body);
      for (const [id, product] of this.#products.entries()) {
        const { stock, views } = await read(`/documents/products/${id}`);
        assert.deepEqual({ stock, views }, product);
      }
      assert.equal(await read("/documents/notice?at=/body"), this.#notice);
      const live = Array.from({ length: ORDERS }, (_, age) => `orders/${this.#orders - 1 - age}`);
      assert.deepEqual(await read("/documents?prefix=orders/&limit=1000"), live.sort());
      const found = await host.send("POST", "/query", { prefix: "orders/", count: true, limit: 0 }, ALL);
      assert.equal(JSON.parse(found.body).count, ORDERS);
    }
  }

  #order() {
    // A later deletion could not reach an order that only the absent host has.
    return this.#change("PUT", `orders/${this.#orders++}?copies=1`, { customer: this.#random(CARTS), items: this.#items() });
  }

  #items() {
    return [0, 5, 10].map((first) => ({ id: first + this.#random(5), count: 1 + this.#random(3) }));
  }

  /** @type {(id: number, field: "stock" | "views", amount: number) => Promise<void>} */
  #add(id, field, amount) {
    this.#products[id][field] += amount;
    return this.#change("POST", `products/${id}`, [{ op: "add", at: `/${field}`, amount }], KINDS);
  }

  /** @type {(method: string, name: string, value: unknown, headers?: Record<string, string>) => Promise<void>} */
  #change(method, name, value, headers) {
    const key = { "idempotency-key": `key-${this.#keys++}`, prefer: "key=short" };
    return this.#send(method, `/documents/${name}`, value, { ...headers, ...key });
  }

  /**
   * Sends a request to a random running host, and repeats it as a client does.
   * @type {(...request: Parameters<Host["send"]>) => Promise<void>}
   */
  async #send(...request) {
    for (let attempts = 1; ; attempts++, this.repeats++) {
      const running = this.hosts.filter((host) => host.isUp);
      const { status, body } = await running[this.#random(running.length)].send(...request);
      if (status === 200) return;
      assert.ok([0, 202, 503].includes(status) && attempts < 20, `${request[0]} ${request[1]} gave ${status}: ${body}`);
      await sleep(50 * attempts);
    }
  }

  /** @param {number} end */
  #random(end) {
    this.#seed = (this.#seed * 48271) % 0x7fffffff;
    return this.#seed % end;
  }
}

/** @param {() => boolean} holds */
async function until(holds) {
  for (let attempts = 0; !holds(); attempts++) {
    assert.ok(attempts < 3000, `this did not become true: ${holds}`);
    await sleep(20);
  }
}
