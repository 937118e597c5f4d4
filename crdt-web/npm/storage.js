// The local store of a document in IndexedDB.
//
// Each open tab has an area of its own, protected by a lock of the browser. A tab takes over the area of a closed tab,
// and adds the content of all others. So two tabs never write to one area, and no edit of a closed tab is lost.

const DATABASE = "crdt-web";
const ENTRIES = "entries";

/** Opens the store of a document. Returns `undefined` if the browser has none, for example on a page without HTTPS. */
export async function openStorage(name) {
  if (!globalThis.indexedDB || !globalThis.navigator?.locks) {
    return undefined;
  }
  const storage = new Storage(await openDatabase(), name);
  for (const area of new Set((await storage.read()).map(([area]) => area))) {
    const release = await lock(name, area);
    if (release && !storage.area) {
      Object.assign(storage, { area, release });
    } else {
      storage.others.push({ area, release, entries: [] });
    }
  }
  if (!storage.area) {
    storage.area = crypto.randomUUID();
    storage.release = await lock(name, storage.area);
  }
  // A tab can write until its lock is free, so the content is read after that.
  const areas = new Map([storage, ...storage.others].map((other) => [other.area, other.entries]));
  (await storage.read()).forEach(([area, ...entry]) => areas.get(area)?.push(entry));
  const notes = await storage.read(storage.notesName);
  for (const other of [storage, ...storage.others]) {
    other.notes = Object.fromEntries(notes.filter(([area]) => area === other.area).map(([, ...note]) => note));
  }
  await storage.dropDeleted();
  return storage;
}

class Storage {
  /** The content of the area of this tab. */
  entries = [];
  /** The areas of other tabs. `release` is set if the tab is closed. */
  others = [];
  /** The notes about the content: `deletions` from the last link, and `isDeleted`. Other areas have them too. */
  notes = {};

  constructor(database, name) {
    this.database = database;
    this.name = name;
    // Version 0.1.1 refuses unknown keys among the entries. No address has this ending.
    this.notesName = `${name}#notes`;
  }

  /** Returns all entries of the document, each with its area, its key and its value. */
  async read(name = this.name) {
    const range = IDBKeyRange.bound([name], [name, []]);
    let keys, values;
    await visit(this.database, "readonly", (entries) => {
      [keys, values] = [entries.getAllKeys(range), entries.getAll(range)];
    });
    return keys.result.map(([, area, key], index) => [area, key, values.result[index]]);
  }

  /** Applies changes in one transaction: `[key, value]` sets a value, and `[from, until]` removes a range of keys. */
  write(changes) {
    const key = (name) => [this.name, this.area, name];
    return visit(this.database, "readwrite", (entries) => {
      for (const [name, value] of changes) {
        if (typeof value === "string") {
          entries.delete(IDBKeyRange.bound(key(name), key(value), false, true));
        } else {
          entries.put(value, key(name));
        }
      }
    });
  }

  /** Stores a note about the area of this tab. Later writes follow it. */
  note(key, value) {
    return visit(this.database, "readwrite", (entries) => entries.put(value, [this.notesName, this.area, key]));
  }

  /** Keeps copies of a deleted document apart from other ones. They count only if this tab has no other copy. */
  async dropDeleted() {
    const isLive = ({ entries, notes }) => entries.length > 0 && !notes.isDeleted;
    if (this.notes.isDeleted && this.others.some(isLive)) {
      await visit(this.database, "readwrite", (entries) => this.#clear(entries, this.area));
      [this.entries, this.notes] = [[], {}];
    }
    if (!this.notes.isDeleted) {
      this.others.filter(({ notes }) => notes.isDeleted).forEach((other) => Object.assign(other, { entries: [], notes: {} }));
    }
  }

  #clear(entries, area) {
    for (const name of [this.name, this.notesName]) {
      entries.delete(IDBKeyRange.bound([name, area], [name, area, []]));
    }
  }

  /** Excludes an area from the next deletion. */
  keep(other) {
    this.others = this.others.filter((area) => area !== other);
    other.release?.();
  }

  /** Deletes the areas of closed tabs. Call it when this area has their content. */
  async forgetOthers() {
    const closed = this.others.filter(({ release }) => release);
    this.others = [];
    if (closed.length > 0) {
      await visit(this.database, "readwrite", (entries) => closed.forEach(({ area }) => this.#clear(entries, area)));
      closed.forEach(({ release }) => release());
    }
  }

  close() {
    this.others.forEach(({ release }) => release?.());
    this.release();
    this.database.close();
  }
}

/** Deletes all local copies of a document, except those of open tabs. */
export async function deleteStorage(name) {
  const storage = await openStorage(name);
  if (storage) {
    storage.others.push({ area: storage.area, release: storage.release });
    await storage.forgetOthers();
    storage.close();
  }
}

/** Takes the lock of an area until the returned function is called. Returns `undefined` if another tab has it. */
function lock(name, area) {
  return new Promise((resolve, reject) => {
    const hold = (lock) => lock && new Promise((release) => resolve(release));
    const held = navigator.locks.request(`${DATABASE}/${name}/${area}`, { ifAvailable: true }, hold);
    held.then(() => resolve(undefined), reject);
  });
}

function openDatabase() {
  return new Promise((resolve, reject) => {
    const request = indexedDB.open(DATABASE, 1);
    request.onupgradeneeded = () => request.result.createObjectStore(ENTRIES);
    request.onsuccess = () => {
      // Another version of this package can then change the database.
      request.result.onversionchange = () => request.result.close();
      resolve(request.result);
    };
    request.onerror = () => reject(request.error);
  });
}

function visit(database, mode, use) {
  return new Promise((resolve, reject) => {
    const transaction = database.transaction(ENTRIES, mode, { durability: "relaxed" });
    transaction.oncomplete = () => resolve();
    transaction.onabort = () => reject(transaction.error);
    use(transaction.objectStore(ENTRIES));
  });
}
