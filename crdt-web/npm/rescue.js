// Copies in `localStorage` for a tab that is left while IndexedDB lacks its edits.
//
// A transaction waits for those of other tabs, and the browser cancels it if its page goes first. Only `localStorage` can be
// written at once. The next tab merges such a copy like the area of a closed tab.

import { DATABASE } from "./database.js";

/** Browsers give a site about five million characters, which the application may need too. */
const MAX_BYTES = 1_500_000;

/** @typedef {{ entries: [string, Uint8Array][], notes: Record<string, unknown> }} Copy */

/** No name of a document has the sign `#`. */
const prefix = (/** @type {string} */ name) => `${DATABASE}/${name}#`;

/** @param {Uint8Array} bytes */
function encode(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; at += 8192) {
    text += String.fromCharCode(...bytes.subarray(at, at + 8192));
  }
  return btoa(text);
}

/**
 * Stores a copy, if there is room. Returns a function that deletes it.
 * @param {string} name
 * @param {Copy} copy
 */
export function rescue(name, { entries, notes }) {
  const key = prefix(name) + crypto.randomUUID();
  if (entries.reduce((sum, [, value]) => sum + value.length, 0) > MAX_BYTES) {
    return undefined;
  }
  try {
    localStorage.setItem(key, JSON.stringify({ entries: entries.map(([key, value]) => [key, encode(value)]), notes }));
    return () => localStorage.removeItem(key);
  } catch {
    // The transaction may still succeed.
    return undefined;
  }
}

/**
 * Returns the stored copies of a document, each with a function that deletes it.
 * @param {string} name
 * @returns {(Copy & { drop: () => void })[]}
 */
export function rescued(name) {
  /** @type {(text: string) => Uint8Array} */
  const decode = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
  try {
    const keys = Object.keys(localStorage).filter((key) => key.startsWith(prefix(name)));
    return keys.map((key) => {
      /** @type {{ entries: [string, string][], notes: Copy["notes"] }} */
      const { entries, notes } = JSON.parse(localStorage.getItem(key) ?? '{"entries":[],"notes":{}}');
      return { entries: entries.map(([key, text]) => [key, decode(text)]), notes, drop: () => localStorage.removeItem(key) };
    });
  } catch {
    // This context has no `localStorage`, or the user blocks it.
    return [];
  }
}

/** Returns the names of the documents with a stored copy. */
export function rescuedNames() {
  try {
    return Object.keys(localStorage).flatMap((key) => new RegExp(`^${DATABASE}/(.+)#`).exec(key)?.[1] ?? []);
  } catch {
    return [];
  }
}
