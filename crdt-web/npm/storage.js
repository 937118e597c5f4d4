// The local store of a document in IndexedDB.
//
// Each open tab has an area of its own, protected by a lock of the browser. A tab takes over the area of a closed tab,
// and adds the content of all others. So two tabs never write to one area, and no edit of a closed tab is lost.
// An area belongs to a user, and the tabs of other users leave it alone.
//
// A transaction does not wait for the result of the previous one, because the user may leave the page. So each must be
// harmless after a failed one. It either replaces the whole area, or appends records. A reader stops at a gap in them.

import { OUTBOX, TERMS } from "./copies.js";
import { onLoss, visit } from "./database.js";
import { rescue, rescued } from "./rescue.js";
import { announceUnsent, joinTabs, lockArea } from "./tabs.js";
import { remembering } from "./tokens.js";

/** The prefixes and keys of `crdt-web/src/key_value.rs`. */
const [RECORD, STATE] = ["record/", "state"];
/** Beyond this many running transactions, edits wait for one of them, or for the end of the page. */
const MAX_RUNNING = 64;
/** The pause after the first failed transaction, and the longest one, in milliseconds. */
const [FIRST_PAUSE, LONGEST_PAUSE] = [250, 30_000];

/** Notes have their own name, as in all stored copies, so they never mix with the entries. No address has this ending. */
export const notesName = (name) => `${name}#notes`;
export const below = (...prefix) => IDBKeyRange.bound(prefix, [...prefix, []]);
/** These entries come and go one by one, and are stored among the notes. */
const isOfOutbox = ([key]) => key.startsWith(OUTBOX);
export const hasStore = () => Boolean(globalThis.indexedDB && globalThis.navigator?.locks);
/** The user has blocked the data of this site. */
export const isBlocked = (error) => error?.name === "SecurityError";

/**
 * Opens the store of a document. Returns `undefined` if the browser has none, for example on a page without HTTPS.
 * `changed` runs after each transaction, and `receive` gets the messages of other tabs.
 */
export async function openStorage(name, login, changed, receive) {
  const storage = new Storage(name, changed);
  try {
    return hasStore() ? await storage.open(login, receive) : undefined;
  } catch (error) {
    storage.release();
    if (!isBlocked(error)) {
      throw error;
    }
  }
}

class Storage {
  /** The content of the area of this tab, with all changes so far. */
  entries = new Map();
  /** The notes about the content. `copies.js` lists them. */
  notes = {};
  /** The areas of other tabs at the start, each with `entries` and `notes`. `release` is set if the tab is closed. */
  others = [];
  /** The number of changes so far, and the number of those that the database has. */
  given = 0;
  saved = 0;
  /** The error of the last transaction, until the database has the whole area again. */
  error = null;
  /** False while the database lacks an earlier transaction. */
  isIntact = true;
  #name;
  #changed;
  #releases = [];
  /** The records and the entries of the outbox that are in no transaction yet. One without a value was removed. */
  #records = [];
  /** The areas whose content this one has. The next whole write deletes them. */
  #adopted = [];
  #needsWhole = false;
  #hasNotes = false;
  /** Whether the database may lack edits of this tab. */
  #hasEdits = false;
  #dropRescued;
  #running = new Set();
  #failures = 0;
  #timer;
  #isClosed = false;
  #isOfSweep = false;

  constructor(name, changed) {
    this.#name = name;
    this.#changed = changed;
  }

  async open(login, receive) {
    const name = this.#name;
    this.#isOfSweep = login.isBorrowed;
    this.tabs = await joinTabs(name, receive);
    this.#releases.push(this.tabs.leave);
    await login.identify([...(await outlines(name)), ...rescued(name)]);
    for (const area of await areasOf(name)) {
      const release = await lockArea(name, area);
      this.#releases.push(release);
      // A tab can write until its lock is free, so the content is read after that.
      const { entries, notes, isCut } = await this.read(area);
      // A sweep leaves the edits of an open tab to that tab.
      if (!login.owns({ entries, notes }) || (this.#isOfSweep && !release)) {
        release?.();
      } else if (release && !this.area) {
        [this.area, this.entries, this.notes, this.#needsWhole] = [area, new Map(entries), notes, isCut];
      } else {
        this.others.push({ area, release, entries, notes });
      }
    }
    if (!this.area) {
      this.area = crypto.randomUUID();
      this.#releases.push(await lockArea(name, this.area));
    }
    this.others.push(...rescued(name).filter(login.owns).map((copy) => ({ ...copy, area: "", release() {} })));
    this.#dropDeleted();
    onLoss.add(this.#lost);
    globalThis.addEventListener?.("pagehide", this.#leave);
    return this;
  }

  read(area) {
    return readArea(this.#name, area);
  }

  /** Notes whether the server may lack edits. */
  noteUnsent(isUnsent) {
    if (isUnsent && !this.notes.unsent && !this.#isOfSweep) {
      announceUnsent(this.#name);
    }
    this.note("unsent", isUnsent ? "yes" : "");
  }

  get isStored() {
    return this.saved === this.given && this.isIntact;
  }

  /** Takes changes for the next `flush`: `[key, value]` sets a value, and `[from, until]` removes a range of keys. */
  add(changes) {
    // Beside new records, the Rust object only removes those of failed writes, and it never learns of one.
    const isAppended = changes.every((change) => change[0].startsWith(RECORD) || isOfOutbox(change));
    for (const [key, value] of changes) {
      if (typeof value !== "string") {
        this.entries.set(key, value);
        this.#records.push([key, value]);
      } else if (key.startsWith(OUTBOX)) {
        this.entries.delete(key);
        this.#records.push([key]);
      } else if (!isAppended) {
        [...this.entries.keys()].filter((old) => old >= key && old < value).forEach((old) => this.entries.delete(old));
      }
    }
    this.#needsWhole ||= !isAppended;
    this.given += 1;
  }

  /** Takes a note for the next `flush`. */
  note(key, value) {
    if (this.notes[key] !== value) {
      this.notes[key] = value;
      this.#hasNotes = true;
      this.given += 1;
    }
  }

  /** Empties the area at the next `flush`. */
  clear() {
    [this.entries, this.notes, this.#needsWhole] = [new Map(), {}, true];
    this.given += 1;
  }

  /** Says that this area has the content of the others, except of `kept`. The next `flush` deletes those of closed tabs. */
  adopt(kept) {
    kept.forEach(({ release }) => release?.());
    const closed = this.others.filter((other) => other.release && !kept.includes(other));
    this.others = [];
    if (closed.length > 0) {
      this.#adopted = closed.map(({ area, release, drop }) => ({ area, release, drop }));
      this.#needsWhole = true;
      this.given += 1;
    }
  }

  /** Starts a transaction. Without `hasEdits`, the changes wait for a running one, because the server has them too. */
  flush(hasEdits) {
    this.#hasEdits ||= hasEdits;
    const mayStart = this.#running.size < (hasEdits && !this.error ? MAX_RUNNING : 1);
    if (mayStart && !this.#isClosed && (hasEdits || !this.#timer)) {
      this.#write();
    }
  }

  /** Writes the last changes, and frees the area. */
  async close() {
    this.#isClosed = true;
    onLoss.delete(this.#lost);
    globalThis.removeEventListener?.("pagehide", this.#leave);
    // The second attempt repairs a transaction that has failed meanwhile.
    for (let attempt = 0; attempt < 2; attempt += 1) {
      this.#write();
      await Promise.all(this.#running);
    }
    // `forget` deletes the remembered users as soon as the locks are free.
    await remembering;
    this.entries = new Map();
    this.release();
  }

  release() {
    // `forget` waits only for the first lock, and then needs all others.
    this.#releases.splice(0).reverse().forEach((release) => release?.());
  }

  /** The page is left, and may not see the end of its transactions. */
  #leave = () => {
    this.#write();
    if (this.#hasEdits && !this.isStored) {
      this.#dropRescued?.();
      this.#dropRescued = rescue(this.#name, { entries: [...this.entries], notes: this.notes });
    }
  };

  #write = () => {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const [name, area, given] = [this.#name, this.area, this.given];
    if (!this.#needsWhole && !this.#hasNotes && this.#records.length === 0) {
      return;
    }
    const isWhole = this.#needsWhole;
    const adopted = isWhole ? this.#adopted : [];
    const entries = isWhole ? [...this.entries] : this.#records;
    const notes = isWhole || this.#hasNotes ? Object.entries(this.notes) : [];
    [this.#records, this.#needsWhole, this.#hasNotes] = [[], false, false];
    const written = visit("readwrite", (store) => {
      for (const old of isWhole ? [{ area }, ...adopted] : []) {
        [name, notesName(name)].forEach((name) => store.delete(below(name, old.area)));
      }
      for (const [key, value] of entries) {
        const place = [key.startsWith(OUTBOX) ? notesName(name) : name, area, key];
        void (value ? store.put(value, place) : store.delete(place));
      }
      notes.forEach(([key, value]) => store.put(value, [notesName(name), area, key]));
    });
    const succeeded = () => {
      adopted.splice(0).forEach(({ release, drop }) => (drop ?? release)());
      if (isWhole || this.isIntact) {
        [this.saved, this.isIntact, this.error, this.#failures] = [given, true, null, 0];
      }
      if (this.isStored) {
        this.#dropRescued?.();
        [this.#dropRescued, this.#hasEdits] = [undefined, false];
      }
    };
    const ended = written.then(succeeded, this.#lost).then(() => {
      this.#running.delete(ended);
      this.flush();
      this.#changed();
    });
    this.#running.add(ended);
  };

  /** Writes the whole area again after a pause. */
  #lost = (error = this.error) => {
    [this.isIntact, this.#needsWhole, this.error] = [false, true, error];
    if (!this.#isClosed && !this.#timer) {
      this.#timer = setTimeout(this.#write, Math.min(FIRST_PAUSE * 2 ** this.#failures, LONGEST_PAUSE));
      this.#failures += 1;
    }
    this.#changed();
  };

  /** Keeps copies of a deleted document apart from other ones. They count only if this tab has no other copy. */
  #dropDeleted() {
    const isLive = ({ entries, notes }) => entries.length > 0 && !notes.isDeleted;
    if (this.notes.isDeleted && this.others.some(isLive)) {
      this.clear();
    }
    if (!this.notes.isDeleted) {
      this.others.filter(({ notes }) => notes.isDeleted).forEach((other) => Object.assign(other, { entries: [], notes: {} }));
    }
  }
}

/** Returns the entries and the notes of an area. `isCut` says that records behind a gap were left out. */
export async function readArea(name, area) {
  let requests;
  await visit("readonly", (store) => {
    const ranges = [name, notesName(name)].map((name) => below(name, area));
    requests = ranges.map((range) => [store.getAllKeys(range), store.getAll(range)]);
  });
  const [all, notes] = requests.map(([keys, values]) => keys.result.map(([, , key], at) => [key, values.result[at]]));
  const index = ([key]) => Number(key.slice(RECORD.length));
  const records = all.filter(([key]) => key.startsWith(RECORD));
  const hasState = all.some(([key]) => key === STATE);
  const lost = new Set(records.filter((record, at) => !hasState || index(record) !== index(records[0]) + at));
  const entries = [...all.filter((entry) => !lost.has(entry)), ...notes.filter(isOfOutbox)];
  return { entries, notes: Object.fromEntries(notes.filter((note) => !isOfOutbox(note))), isCut: lost.size > 0 };
}

/** Returns each area with only the note and the entry that name its user. */
async function outlines(name) {
  const areas = [...(await areasOf(name))];
  let requests;
  await visit("readonly", (store) => (requests = areas.map((area) => ["user", TERMS].map((key) => store.get([notesName(name), area, key])))));
  return requests.map(([user, terms]) => ({ notes: { user: user.result }, entries: terms.result ? [[TERMS, terms.result]] : [] }));
}

export async function areasOf(name) {
  let keys;
  await visit("readonly", (store) => (keys = store.getAllKeys(below(name))));
  return new Set(keys.result.map(([, area]) => area));
}

/**
 * Returns the areas whose notes do not rule out unsent edits. It reads no content.
 * @param {string} [only] the name of one document
 * @returns {Promise<{ name: string, area: string }[]>}
 */
export async function unconfirmedAreas(only) {
  const areas = [];
  await visit("readonly", (store) => {
    store.openKeyCursor(only && below(only)).onsuccess = ({ target: { result: cursor } }) => {
      if (cursor) {
        const [name, area] = cursor.key;
        if (!name.includes("#")) {
          store.get([notesName(name), area, "unsent"]).onsuccess = ({ target }) => target.result === "" || areas.push({ name, area });
        }
        cursor.continue([name, area, []]);
      }
    };
  });
  return areas;
}

export async function storedNames() {
  const names = [];
  await visit("readonly", (store) => {
    const request = store.openKeyCursor();
    request.onsuccess = () => {
      const cursor = request.result;
      if (cursor) {
        names.push(cursor.key[0]);
        cursor.continue([cursor.key[0], []]);
      }
    };
  });
  return names.filter((name) => !name.includes("#"));
}
