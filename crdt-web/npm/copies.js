// The entries of a stored copy, and the facts that a page reads from them without the Rust object.

/**
 * @typedef {object} Notes
 * @property {string} [deletions] the server's mark from the last link
 * @property {boolean} [isDeleted]
 * @property {string} [user] the owner, or "" if the page did not know its user
 * @property {"yes" | ""} [unsent] whether no server has confirmed the last edits
 *
 * @typedef {Iterable<[string, Uint8Array]>} Entries
 * @typedef {{ entries: Entries, notes: Notes }} Copy
 */

/** The key of the cluster's name. All other keys belong to the Rust object. */
export const CLUSTER = "cluster";
/** The prefix, a key and the flags of `crdt-web/src/client/outbox.rs`, which describes the values. */
export const [OUTBOX, TERMS] = ["outbox/", "outbox/terms"];
const UPDATE_OR_TAKEN = 3;

/** @type {(bytes: Uint8Array | undefined) => string} */
const text = (bytes) => new TextDecoder().decode(bytes);
/** @type {(entries: Entries, wanted: string) => Uint8Array | undefined} */
const find = (entries, wanted) => [...entries].find(([key]) => key === wanted)?.[1];

/** @param {Entries} entries */
export const content = (entries) => [...entries].filter(([key]) => key !== CLUSTER);

/** @param {Entries} entries */
export const clusterOf = (entries) => text(find(entries, CLUSTER));

/**
 * Returns the mark for the deletions that gets the strictest check.
 * @param {(string | undefined)[]} marks
 */
export const oldestMark = (marks) => marks.filter(Boolean).sort()[0] ?? "";

/**
 * Whether the server knew of a deletion of the name. A mark begins with the time of the last one, in 12 digits.
 * @param {string} [mark]
 */
export const hasDeletion = (mark = "") => /[^0]/.test(mark.slice(0, 12));

/**
 * Returns the owner, or "". A copy stored by 0.1.2 or earlier names its user only if its server checks changes.
 * @param {Copy} copy
 */
export const ownerOf = ({ entries, notes }) => notes.user || text(find(entries, TERMS)?.subarray(9));

/**
 * Returns the user of each change that waits for a server that checks.
 * @param {Copy} copy
 */
export function writersOf({ entries }) {
  const changes = [...entries].filter(([key, value]) => key.startsWith(OUTBOX) && key !== TERMS && !(value[0] & UPDATE_OR_TAKEN));
  return changes.map(([, value]) => {
    const end = (/** @type {number} */ at) => at + 4 + value.subarray(at, at + 4).reduceRight((length, byte) => length * 256 + byte, 0);
    return text(value.subarray(end(1) + 4, end(end(1))));
  });
}

/**
 * Whether the server may lack edits. A copy stored by 0.1.2 or earlier can deny that only if its server checks changes.
 * @param {Copy} copy
 */
export function hasUnsent(copy) {
  const { entries, notes } = copy;
  const isLive = clusterOf(entries) !== "" && !notes.isDeleted;
  return isLive && Boolean(notes.unsent ?? (find(entries, TERMS)?.[0] !== 1 || writersOf(copy).length > 0));
}

/**
 * Returns the content that the store of a Rust object would have.
 * @param {{ nextChanges(): [string, Uint8Array | string][] | undefined, stored(isStored: boolean): void }} core
 */
export function entriesOf(core) {
  /** @type {Map<string, Uint8Array>} */
  const entries = new Map();
  for (let changes; (changes = core.nextChanges()); core.stored(true)) {
    for (const [key, value] of changes) {
      if (typeof value === "string") {
        entries.forEach((_, other) => other >= key && other < value && entries.delete(other));
      } else {
        entries.set(key, value);
      }
    }
  }
  return [...entries];
}
