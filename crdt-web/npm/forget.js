// Lists and deletes local copies, for example at a sign-out.

import { hasUnsent, ownerOf } from "./copies.js";
import { visit } from "./database.js";
import { isSameDocument } from "./options.js";
import { rescued, rescuedNames } from "./rescue.js";
import { areasOf, below, hasStore, isBlocked, notesName, readArea, storedNames } from "./storage.js";
import { hurry, sweptNames } from "./sweep.js";
import { closeTabs, lockArea, openNames, stillOpen } from "./tabs.js";
import { USERS } from "./tokens.js";
import { known } from "./values.js";

/** The milliseconds in which open documents and sweeps can still send their last edits, and between two checks. */
const [PATIENCE, REPEAT] = [2_000, 100];

/** @typedef {{ address: string, user: string | undefined }} Unsent */

/**
 * Closes a document in all tabs, and deletes all its local copies. It fails if a tab keeps its copy. A copy has the address
 * as the application wrote it, so one document can have several names.
 * @param {string} name
 */
export async function forgetDocument(name) {
  await withNames((names) => deleteCopies([...new Set([name, ...names.filter((other) => isSameDocument(other, name))])]));
}

/**
 * Closes all documents with a local copy in all tabs, and deletes the copies of all users. If some have unsent edits,
 * `confirm` decides first. Returns whether the copies were deleted.
 * @param {{ confirm?: (unsent: Unsent[]) => boolean | Promise<boolean> }} options
 */
export async function forgetAll(options = {}) {
  const { confirm = refuse } = known(options, ["confirm"]);
  if (typeof confirm !== "function") {
    throw new TypeError('the option "confirm" must have the type function');
  }
  return withNames(async (names) => {
    await lastEdits();
    const reported = await unsentIn(names);
    if (reported.size > 0 && !(await confirm([...reported.values()]))) {
      return false;
    }
    // A tab can open and edit a further document during the question.
    const all = await allNames();
    return deleteCopies(all, async () => {
      const unsent = await unsentIn(all);
      return [...unsent.keys()].every((key) => reported.has(key)) || confirm([...unsent.values()]);
    });
  });
}

/** Returns the local copies of all users that have edits which no server has confirmed. */
export async function unsentCopies() {
  return [...(await unsentIn((await namesIfStored()) || [])).values()];
}

/**
 * @param {Unsent[]} unsent
 * @returns {never}
 */
function refuse(unsent) {
  const text = `\`forgetAll\` has deleted nothing, because ${unsent[0].address} has unsent edits; send them, or pass the option \`confirm\``;
  throw Object.assign(new Error(text), { unsent });
}

/** @returns {Promise<string[]>} */
const allNames = async () => [...new Set([...(await storedNames()), ...rescuedNames(), ...(await openNames())])];

const namesIfStored = async () => hasStore() && allNames().catch((error) => (isBlocked(error) ? undefined : Promise.reject(error)));

/**
 * A browser without a store has nothing to delete.
 * @param {(names: string[]) => Promise<boolean>} work
 */
async function withNames(work) {
  const names = await namesIfStored();
  return names ? work(names) : true;
}

/** Waits a moment for the server to confirm the edits of open documents and sweeps. */
async function lastEdits() {
  const end = performance.now() + PATIENCE;
  const sending = async () => [...new Set([...(await openNames()), ...sweptNames()])];
  hurry();
  while (performance.now() < end && (await unsentIn(await sending())).size > 0) {
    await new Promise((resolve) => setTimeout(resolve, REPEAT));
  }
}

/** @param {string[]} names */
async function unsentIn(names) {
  /** @type {Map<string, Unsent>} */
  const unsent = new Map();
  for (const address of names) {
    const stored = await Promise.all([...(await areasOf(address))].map((area) => readArea(address, area)));
    for (const user of [...stored, ...rescued(address)].filter(hasUnsent).map(ownerOf)) {
      unsent.set(`${address}#${user}`, { address, user: user || undefined });
    }
  }
  return unsent;
}

/**
 * @param {string[]} names
 * @param {() => Promise<boolean>} mayDelete runs when no tab has the documents open
 */
async function deleteCopies(names, mayDelete = async () => true) {
  /** @type {((() => void) | undefined)[]} */
  const releases = [];
  const hold = async (/** @type {string} */ name) => {
    releases.push(await closeTabs(name));
    // The lock of an area proves that no tab still writes to it, even one that ignores the request to close.
    for (const area of await areasOf(name)) {
      releases.push(await lockArea(name, area));
    }
  };
  try {
    // With one order, two tabs that sign out together cannot block each other.
    for (const name of [...names].sort()) {
      await hold(name);
    }
    if (releases.includes(undefined)) {
      throw stillOpen();
    }
    if (!(await mayDelete())) {
      return false;
    }
    const isLast = (await allNames()).every((name) => names.includes(name));
    const doomed = [...names, ...names.map(notesName), ...(isLast ? [USERS] : [])];
    names.flatMap(rescued).forEach(({ drop }) => drop());
    await visit("readwrite", (store) => doomed.forEach((name) => store.delete(below(name))));
    return true;
  } finally {
    releases.forEach((release) => release?.());
  }
}
