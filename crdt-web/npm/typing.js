// Recognises typing in successive changes, so that one undo takes back a run of keys.

import { difference } from "./edits.js";
import { escape } from "./values.js";

/**
 * The values that a change has set, by their places. An edited text has the value `TEXT`.
 * @typedef {Map<string, unknown>} Writes
 */

const TEXT = Symbol("text");
/** A key causes at most this many changes: the edit of its string, and fields such as a time. */
const PER_KEY = 4;

/** The last changes without a pause between them. */
export class Typing {
  /**
   * Keys that directly follow each other have one entry.
   * @type {{ writes: Writes, step: number, isJoined?: boolean }[]}
   */
  #recent = [];

  /**
   * Notes a change. Returns the number of the step in which its typing began, or else `step`.
   * @param {import("./index.js").Patch[]} patches
   * @param {number} step
   */
  add(patches, step) {
    const writes = writesOf(patches);
    const last = this.#recent.at(-1);
    if (last && (isKey(last.writes, writes) || isSameString(last.writes, writes))) {
      last.writes = writes;
      return last.step;
    }
    this.#recent = writes.size > 0 ? [...this.#recent.slice(1 - 2 * PER_KEY), { writes, step }] : [];
    // A field in a change of its own belongs to the typing only if it comes again with the next key.
    for (let count = 2; 2 * count <= this.#recent.length; count += 1) {
      const both = this.#recent.slice(-2 * count);
      if (both[0].isJoined && !both[count - 1].isJoined) {
        // The first change belongs to the typing in another string.
        continue;
      }
      const pairs = both.slice(count).map(({ writes }, at) => [both[at].writes, writes]);
      const fields = pairs.filter(([before, now]) => !isKey(before, now));
      if (fields.length === count - 1 && fields.every(([before, now]) => [...now.keys()].some((at) => before.has(at)))) {
        both.forEach((change) => Object.assign(change, { step: both[0].step, isJoined: true }));
        return both[0].step;
      }
    }
    return step;
  }
}

/**
 * Returns whether a change types into one string that an earlier change has written.
 * @type {(before: Writes, now: Writes) => boolean}
 */
function isKey(before, now) {
  const texts = [...now.keys()].filter((at) => now.get(at) === TEXT);
  if (texts.length > 0) {
    return texts.length === 1 && isString(before.get(texts[0]));
  }
  return [...now].some(([at, value]) => {
    const old = before.get(at);
    const edit = typeof old === "string" && typeof value === "string" && difference(old, value);
    // A key inserts or removes characters. A new time or status replaces some.
    return edit && (edit.from === edit.to || edit.insert === "");
  });
}

/** @type {(before: Writes, now: Writes) => boolean} */
const isSameString = (before, now) =>
  before.size === 1 && now.size === 1 && [...now].every(([at, value]) => isString(value) && isString(before.get(at)));

/** @type {(value: unknown) => boolean} */
const isString = (value) => value === TEXT || typeof value === "string";

/**
 * The result is empty if the change removes a value, or inserts or moves an item.
 * @param {import("./index.js").Patch[]} patches
 */
function writesOf(patches) {
  /** @type {Writes} */
  const writes = new Map();
  /**
   * A first key can also create the maps above its string.
   * @type {(at: string, value: unknown) => void}
   */
  const add = (at, value) => {
    const children = value && typeof value === "object" ? Object.entries(value) : [];
    if (children.length === 1) {
      add(`${at}/${escape(children[0][0])}`, children[0][1]);
    } else {
      writes.set(at, value);
    }
  };
  for (const patch of patches) {
    if (patch.op !== "text" && patch.op !== "set") {
      return new Map();
    }
    add(patch.at, patch.op === "text" ? TEXT : patch.value);
  }
  return writes;
}
