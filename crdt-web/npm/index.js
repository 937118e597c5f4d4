// Shared JSON documents. The guide is docs/browser/guide.md in the repository of this package.

import { Document } from "./document.js";
import { forgetDocument } from "./forget.js";
import { opened, storageName } from "./replica.js";
import { initialOperations, known, savedBytes } from "./values.js";
import init, { JsonReplica } from "./wasm/crdt_web.js";

export { Document } from "./document.js";
export { forgetAll, unsentCopies } from "./forget.js";
export { bindText } from "./text-field.js";
export { counter, text } from "./values.js";

let loading;

/** Only the first call loads the module, unless it fails. */
function loadModule(module) {
  // Bundlers recognise this form of its address. The development server of Vite 7 moves the scripts, but not the module.
  const address = () => new URL("./wasm/crdt_web_bg.wasm", import.meta.url).href.replace("/.vite/deps/wasm/", "/crdt-web/wasm/");
  loading ??= init({ module_or_path: module ?? address() }).catch((cause) => {
    loading = undefined;
    const remedy = "serve wasm/crdt_web_bg.wasm of the package beside its scripts, or pass it as the option `module`";
    throw new Error(`the WebAssembly module cannot be loaded (${cause.message}); ${remedy}`, { cause });
  });
  return loading;
}

/** Prepares a document. After an error, it is closed. */
async function prepared(document, options, prepare) {
  try {
    const kinds = JSON.stringify(options.kinds);
    // This checks the kinds.
    document.core.runWithKinds("[]", kinds);
    prepare(kinds);
    return document;
  } catch (error) {
    await document.close();
    throw error;
  }
}

/** Waits a moment for the state of the server, which may show that the document is not new. */
async function firstAnswer(document) {
  const end = Date.now() + 10_000;
  while (/^(connecting|online)$/.test(document.status.state) && !document.core.isCurrent() && Date.now() < end) {
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

/** Opens a document. It has the local copy at once. Without one, this waits for the server. */
export async function open(url, options = {}) {
  if (url === undefined) {
    throw new TypeError("`open` needs an address; `create` makes a document without one");
  }
  const initial = initialOperations(options.initial);
  await loadModule(options.module);
  const document = await opened(new Document(JsonReplica, url, options));
  if (initial && options.cluster && document.core.value("") === undefined) {
    await firstAnswer(document);
  }
  const { state, access } = document.status;
  return prepared(document, options, (kinds) => {
    if (initial && access !== "read" && state !== "deleted") {
      document.edit((core) => core.initialize(initial, kinds));
    }
  });
}

async function local(options, prepare) {
  await loadModule(known(options, ["kinds", "module"]).module);
  const document = new Document(JsonReplica, undefined, options);
  return prepared(document, options, (kinds) => prepare(document, kinds));
}

/** Makes a document without a server. */
export async function create(value, options = {}) {
  const initial = initialOperations(value);
  return local(options, (document, kinds) => initial && document.edit((core) => core.initialize(initial, kinds)));
}

/** Makes a document without a server from the bytes of `save`. */
export const load = (bytes, options = {}) => local(options, (document) => document.edit((core) => core.loadBytes(savedBytes(bytes))));

/** Closes a document in all tabs, and deletes its local copies of all users. */
export const forget = (url) => forgetDocument(storageName(url));
