// The same package for Node.js, which reads the module from a file. There is no local store.

import { readFile } from "node:fs/promises";
import * as web from "./index.js";

export * from "./index.js";

let reading;

async function withModule(options) {
  if (options?.module) {
    return options;
  }
  try {
    reading ??= readFile(new URL("./wasm/crdt_web_bg.wasm", import.meta.url));
    return { ...options, module: await reading };
  } catch (cause) {
    reading = undefined;
    const remedy = "mark crdt-web as external in your bundler, or pass the bytes of wasm/crdt_web_bg.wasm as the option `module`";
    throw new Error(`the WebAssembly module cannot be read (${cause.message}); ${remedy}`, { cause });
  }
}

export const open = async (url, options) => web.open(url, await withModule(options));
export const create = async (initial, options) => web.create(initial, await withModule(options));
export const load = async (saved, options) => web.load(saved, await withModule(options));
