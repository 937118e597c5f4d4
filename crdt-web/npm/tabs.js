// Locks and messages between the tabs that have one document.

import { DATABASE } from "./database.js";

/** The milliseconds in which other tabs must close a document for `forget`, and between two requests to do so. */
const [PATIENCE, REPEAT] = [5_000, 200];
/** The milliseconds in which a change of one tab reaches all servers, if they have links. */
const TURN = 15_000;

/** A tab posts the name of a document to this `BroadcastChannel` when its copy begins to have unsent edits. */
export const UNSENT = `${DATABASE}/#unsent`;

/** @typedef {{ changed?: string, discard?: boolean, user?: string, forget?: boolean }} TabMessage `changed` names an area */

/**
 * Takes a lock until the returned function is called. Returns `undefined` if `ifAvailable` is set and another tab has it.
 * @param {string} name
 * @param {LockOptions} options
 * @returns {Promise<(() => void) | undefined>}
 */
function lock(name, options) {
  return new Promise((resolve, reject) => {
    const hold = (/** @type {Lock | null} */ lock) => lock && new Promise((release) => resolve(() => release(undefined)));
    navigator.locks.request(`${DATABASE}/${name}`, options, hold).then(() => resolve(undefined), reject);
  });
}

/**
 * Takes the lock of an area, unless an open tab has it.
 * @param {string} name
 * @param {string} area
 */
export const lockArea = (name, area) => lock(`${name}/${area}`, { ifAvailable: true });

/**
 * Takes the right to send the closed copies of a document, unless another tab has it.
 * @param {string} name
 */
export const lockSweep = (name) => lock(`${name}#sweep`, { ifAvailable: true });

/**
 * Returns those areas that a tab has open. It takes no lock, which would keep a new tab from its copy.
 * @param {string} name
 * @param {string[]} areas
 */
export async function openAreas(name, areas) {
  const { held = [] } = await navigator.locks.query();
  return areas.filter((area) => held.some((lock) => lock.name === `${DATABASE}/${name}/${area}`));
}

/**
 * Tells all tabs of unsent edits, because this one can close without a last message.
 * @param {string} name
 */
export function announceUnsent(name) {
  const channel = new BroadcastChannel(UNSENT);
  channel.postMessage(name);
  channel.close();
}

/**
 * Joins the tabs of a document. It waits while one of them deletes the local copies. A tab that has told of edits counts as
 * changed once more when it closes, because its last message can be lost.
 * @param {string} name
 * @param {(message: TabMessage) => void} receive
 */
export async function joinTabs(name, receive) {
  const release = await lock(`${name}#tabs`, { mode: "shared" });
  const channel = new BroadcastChannel(`${DATABASE}/${name}`);
  const left = new AbortController();
  /** @type {Set<string>} */
  const watched = new Set();
  channel.onmessage = (/** @type {MessageEvent<TabMessage>} */ { data }) => {
    const { changed } = data;
    if (changed && !watched.has(changed)) {
      watched.add(changed);
      const closed = () => watched.delete(changed) && receive({ changed });
      navigator.locks.request(`${DATABASE}/${name}/${changed}`, { signal: left.signal }, closed).catch(() => {});
    }
    receive(data);
  };
  return {
    post: (/** @type {TabMessage} */ message) => left.signal.aborted || channel.postMessage(message),
    /** Calls `act` when no other tab has done so for some time. */
    takeTurn(/** @type {() => void} */ act) {
      const hold = () => {
        act();
        return new Promise((resolve) => setTimeout(resolve, TURN));
      };
      navigator.locks.request(`${DATABASE}/${name}#turn`, { signal: left.signal }, hold).catch(() => {});
    },
    leave() {
      left.abort();
      channel.close();
      release?.();
    },
  };
}

/**
 * Lets all tabs close a document. None opens it until the returned function is called.
 * @param {string} name
 */
export async function closeTabs(name) {
  const channel = new BroadcastChannel(`${DATABASE}/${name}`);
  const ask = () => channel.postMessage({ forget: true });
  // A tab that is opening the document can miss the first request.
  const timer = setInterval(ask, REPEAT);
  const signal = AbortSignal.timeout(PATIENCE);
  try {
    ask();
    return await lock(`${name}#tabs`, { signal });
  } catch (error) {
    throw signal.aborted ? stillOpen() : error;
  } finally {
    clearInterval(timer);
    channel.close();
  }
}

/** Returns the names of the documents that a tab has open. */
export async function openNames() {
  const { held = [] } = await navigator.locks.query();
  return [...new Set(held.flatMap(({ name = "" }) => new RegExp(`^${DATABASE}/(.+)#tabs$`).exec(name)?.[1] ?? []))];
}

export const stillOpen = () => new Error("another tab keeps the document open; close that tab, and call `forget` again");
