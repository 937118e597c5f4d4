// Shared JSON documents. The guide is docs/browsers.md in the repository of this package.

import { Document } from "./document.js";
import { opened, storageName } from "./replica.js";
import { deleteStorage } from "./storage.js";
import init, { JsonReplica } from "./wasm/crdt_web.js";

export { Document, bindText } from "./document.js";

/** Opens a document. It has the local copy at once. Without one, this waits for the server. */
export async function open(url, options = {}) {
  // Only the first call loads the module. Bundlers recognise this form of its address.
  await init({ module_or_path: options.module ?? new URL("./wasm/crdt_web_bg.wasm", import.meta.url) });
  const document = await opened(new Document(JsonReplica, url, options));
  const { state, access } = document.status;
  try {
    const kinds = JSON.stringify(options.kinds);
    // This checks the kinds.
    document.core.runWithKinds("[]", kinds);
    if (options.initial !== undefined && access !== "read" && state !== "deleted") {
      document.edit((core) => core.initialize(JSON.stringify(options.initial), kinds));
    }
  } catch (error) {
    await document.close();
    throw error;
  }
  return document;
}

/** Deletes the local copy of a document, for example when a user signs out. Close the document first. */
export const forget = (url) => deleteStorage(storageName(url));
