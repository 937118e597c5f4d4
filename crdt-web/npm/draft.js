// Hands a local document to a server that checks changes.
//
// A second replica without a store, the *courier*, gets the verdict. So a refusal changes neither the document nor a local copy.

import { REFUSED, refusalOf } from "./refusal.js";

/** @import { JsonReplica } from "./wasm/crdt_web.js" */
/** @import { Status } from "./replica.js" */
/**
 * @typedef {object} Courier
 * @property {JsonReplica} core
 * @property {Status} status
 * @property {Promise<void>} opened
 * @property {(edit: (core: JsonReplica) => void) => void} edit
 * @property {(options: { on: "server" }) => Promise<void>} saved
 * @property {() => Promise<void>} discard
 * @property {(listener: () => void) => () => void} subscribe
 *
 * @typedef {object} Draft
 * @property {{ core: JsonReplica, version: number }} document
 * @property {() => JsonReplica} newCore makes an empty replica without a server
 * @property {string | undefined} kinds
 * @property {boolean} worksOffline whether `connect` may succeed without an answer of the server
 *
 * @typedef {object} Delivery
 * @property {JsonReplica} core the state of the server, with the draft
 * @property {boolean} isRewritten whether the content has new ids, which the undo history does not know
 * @property {(draft: JsonReplica) => JsonReplica | undefined} rest returns a replica with the edits since, if there are any
 */

/** The milliseconds for which a document that works offline waits for the server. */
const PATIENCE = 3_000;
/** The milliseconds for which a draft waits for a limit, or for a server that lacks data. */
const LONGEST_WAIT = 8_000;
const OCCUPIED = "cannot connect a document from `load`: the server has other content at this address; use a new name, or `open` it and write your data with `set`";

/** @type {(courier: Courier, check: (status: Status) => unknown) => Promise<void>} */
const until = (courier, check) =>
  new Promise((resolve) => {
    courier.subscribe(() => check(courier.status) && resolve());
  });

/** @type {(promise: Promise<void>, milliseconds: number) => Promise<void>} */
const within = (promise, milliseconds) =>
  new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, milliseconds);
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });

/**
 * Returns nothing if the server needs no verdict, and throws its refusal.
 * @param {Courier} courier
 * @param {Draft} draft
 * @returns {Promise<Delivery | undefined>}
 */
export async function deliver(courier, { document, newCore, kinds, worksOffline }) {
  const answered = Promise.race([courier.opened, until(courier, ({ access, state }) => access ?? (worksOffline && state === "offline"))]);
  await (worksOffline ? within(answered, PATIENCE) : answered);
  if (!courier.core?.isChecked()) {
    return undefined;
  }
  await courier.opened;

  /** @type {(core: JsonReplica) => Promise<Delivery>} */
  const offer = async (core) => {
    const [{ version }, isRewritten] = [document, core !== document.core];
    courier.edit((own) => own.adopt(core));
    const saved = courier.saved({ on: "server" });
    await Promise.race([saved, until(courier, ({ waiting }) => waiting)]);
    await within(saved, LONGEST_WAIT);
    const { waiting } = courier.status;
    if (waiting) {
      await courier.discard();
      throw refusalOf(waiting);
    }
    await saved;
    /** @type {Delivery["rest"]} */
    const rest = (draft) => {
      if (document.version !== version && isRewritten) {
        core.rewrite(draft, kinds);
      }
      return document.version === version ? undefined : core;
    };
    return { core: courier.core, isRewritten, rest };
  };

  /** @type {unknown} */
  let refusal = refusalOf(OCCUPIED);
  if (courier.core.canAdopt(document.core)) {
    try {
      return await offer(document.core);
    } catch (error) {
      // The present value can be valid although the initial content was not.
      if (/** @type {{ code?: number }} */ (error).code !== REFUSED) {
        throw error;
      }
      refusal = error;
    }
  }
  const copy = newCore();
  // If the draft knows all that the server has, its value is an edit of that. Otherwise the server must have begun with it.
  const isAhead = document.core.includes(courier.core);
  if (isAhead) {
    copy.importBytes(courier.core.save());
  }
  copy.rewrite(document.core, kinds);
  if (!isAhead && !courier.core.includes(copy)) {
    throw refusal;
  }
  return offer(copy);
}
