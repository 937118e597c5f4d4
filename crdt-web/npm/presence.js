// The values that the pages of a document show to each other, such as names and carets.

import { Listeners } from "./listeners.js";

/** The largest value as JSON, in bytes. The server's limit also has room for the id of the page. */
const MAX_BYTES = 16_000;
/** The pause after a sent value, in milliseconds. Of several values in this time, the server gets the last one. */
const PAUSE = 50;
/** The milliseconds for which the others stay after the end of a link, if the next link follows at once. */
const RETURN = 3_000;

/** @typedef {{ id: string, user: string, value: unknown }} Other */

/**
 * Returns the public object, and the functions for its link.
 *
 * A page sends `[page, count, value]`. Its random id stays after a reconnect, while the server may still have the old link.
 * The value with the higher count then shows.
 */
export function createPresence() {
  const page = crypto.getRandomValues(new Uint32Array(2)).join("-");
  /** @type {Listeners<void>} */
  const listeners = new Listeners();
  /** @type {Map<string, { count: number, json: string | null, other: Other, isOld?: boolean }>} by the id of the link */
  const links = new Map();
  /** @type {readonly Other[]} */
  let others = [];
  /** @type {unknown} */
  let value;
  /** @type {string | undefined} */
  let json;
  /** @type {((message: object) => void) | undefined} */
  let send;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let pause;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let expiry;
  let count = 0;
  let isUnsent = false;
  let isNotifying = false;

  const flush = () => {
    if (send && isUnsent && !pause) {
      isUnsent = false;
      count += 1;
      send({ presence: json === undefined ? null : `["${page}",${count},${json}]` });
      pause = setTimeout(() => {
        pause = undefined;
        flush();
      }, PAUSE);
    }
  };
  const changed = () => {
    if (!isNotifying) {
      isNotifying = true;
      queueMicrotask(() => {
        isNotifying = false;
        flush();
        listeners.call();
      });
    }
  };
  const collect = () => {
    const ordered = [...links.values()].sort((one, two) => one.count - two.count);
    const next = [...new Map(ordered.map(({ other }) => [other.id, other])).values()];
    next.sort((one, two) => (one.id < two.id ? -1 : 1));
    if (next.length !== others.length || next.some((other, index) => other !== others[index])) {
      others = next;
      changed();
    }
  };
  const dropOld = () => {
    clearTimeout(expiry);
    links.forEach(({ isOld }, link) => isOld && links.delete(link));
    collect();
  };
  /** @param {unknown} next */
  const set = (next) => {
    const text = JSON.stringify(next, onlyJson);
    if (new TextEncoder().encode(text).length > MAX_BYTES) {
      throw new RangeError(`presence data must not exceed ${MAX_BYTES} bytes as JSON`);
    }
    if (text !== json) {
      json = text;
      value = text && JSON.parse(text);
      isUnsent = true;
      changed();
    }
  };

  return {
    presence: {
      get value() {
        return value;
      },
      get others() {
        return others;
      },
      set,
      /** @param {object} fields */
      update: (fields) => set({ .../** @type {object} */ (value), ...fields }),
      /** @param {() => void} listener */
      subscribe: (listener) => listeners.add(listener),
    },

    /** @param {((message: object) => void) | undefined} sender sends a control message on a new link; `undefined` says that the link has ended */
    link(sender) {
      send = sender;
      clearTimeout(pause);
      pause = undefined;
      isUnsent = json !== undefined;
      if (!sender && [...links.values()].some(({ isOld }) => !isOld)) {
        links.forEach((entry) => (entry.isOld = true));
        clearTimeout(expiry);
        expiry = setTimeout(dropOld, RETURN);
      }
      flush();
    },

    /** Removes the others that only an ended link has shown. */
    dropOld,

    /** @param {{ other: string, user: string, presence: string | null }} message */
    receive({ other: link, user, presence }) {
      const before = links.get(link);
      links.delete(link);
      try {
        const [from, count, value] = JSON.parse(presence ?? "[]");
        if (typeof from === "string" && from !== page && value !== undefined) {
          // With the user in the id, no page can replace that of another user.
          const other = before?.json === presence ? before.other : { id: `${user}/${encodeURIComponent(from)}`, user, value };
          links.set(link, { count: Number(count), json: presence, other });
        }
      } catch {
        // Another program has set this value.
      }
      collect();
    },
  };
}

/**
 * Refuses values that JSON would change.
 * @param {string} key
 * @param {unknown} value
 */
function onlyJson(key, value) {
  const kind = Object.prototype.toString.call(value).slice(8, -1);
  if (!/^(Object|Array|String|Boolean|Null|Undefined)$/.test(kind) && !Number.isFinite(value)) {
    throw new TypeError(`a presence must be JSON, but ${JSON.stringify(key)} has ${kind === "Number" ? value : `a ${kind}`}`);
  }
  return value;
}
