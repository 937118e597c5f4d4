// The connection to IndexedDB, which all documents of this page share.

export const DATABASE = "crdt-web";
const ENTRIES = "entries";

/** @type {IDBDatabase | undefined} */
let database;
/** @type {Promise<void> | undefined} */
let opening;

/** @type {Set<() => void>} These run when the browser has closed the database. Its content may be gone then. */
export const onLoss = new Set();

/**
 * Runs one transaction. If the database is open, a write is committed before this call returns. Transactions run in the
 * order of the calls.
 * @param {IDBTransactionMode} mode
 * @param {(entries: IDBObjectStore) => void} use
 * @returns {Promise<void>}
 */
export function visit(mode, use) {
  const connection = database;
  if (!connection || opening) {
    opening ??= open().finally(() => (opening = undefined));
    return opening.then(() => visit(mode, use));
  }
  return new Promise((resolve, reject) => {
    /** @type {IDBTransaction | undefined} */
    let transaction;
    try {
      transaction = connection.transaction(ENTRIES, mode, { durability: "relaxed" });
      transaction.oncomplete = () => resolve();
      transaction.onabort = () => reject(transaction?.error ?? new Error("the browser aborted an IndexedDB transaction"));
      use(transaction.objectStore(ENTRIES));
      // Otherwise the browser waits for this page, which may be gone by then. A read must not do this: Chromium would report
      // its end before large values have arrived.
      if (mode === "readwrite") {
        transaction.commit?.();
      }
    } catch (error) {
      reject(error);
      if (transaction) {
        transaction.abort();
      } else {
        lose(connection);
      }
    }
  });
}

/** @returns {Promise<void>} */
function open() {
  return new Promise((resolve, reject) => {
    const request = indexedDB.open(DATABASE, 1);
    request.onupgradeneeded = () => request.result.createObjectStore(ENTRIES);
    request.onerror = () => reject(request.error);
    request.onsuccess = () => {
      const connection = (database = request.result);
      // Another version of this package can change the database after `versionchange`.
      connection.onversionchange = connection.onclose = () => lose(connection);
      resolve();
    };
  });
}

/** @param {IDBDatabase} connection */
function lose(connection) {
  connection.close();
  if (database === connection) {
    database = undefined;
    onLoss.forEach((listener) => listener());
  }
}
