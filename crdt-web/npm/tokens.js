// Tells tokens apart, and remembers their users. The page checks no signature, and stores no token.

import { DATABASE, visit } from "./database.js";

/** The name of the remembered users in the database. No address has the sign `#`. */
export const USERS = "#users";
/** A page posts the key of its token to this `BroadcastChannel` when a server has accepted the token. */
export const SIGN_INS = `${DATABASE}/${USERS}`;
/** The number of remembered keys for one server. */
const MAX_KEYS = 256;

/**
 * @typedef {object} Identity
 * @property {string} key the same for all signed tokens of one subject; a hash for other tokens, and "" without a token
 * @property {string} [subject] the claim `sub` of a signed token
 * @property {string} user the name from the server, or else the subject, or else ""
 * @property {boolean} [isNamed] whether the name is from the server
 */

/**
 * Returns the claims of a JWT. Any other token has none.
 * @param {string} token
 * @returns {{ sub?: unknown }}
 */
export function claimsOf(token) {
  try {
    const bytes = Uint8Array.from(atob(token.split(".")[1].replaceAll("-", "+").replaceAll("_", "/")), (byte) => byte.charCodeAt(0));
    // As numbers, two ids of 64 bits could become equal.
    return JSON.parse(new TextDecoder().decode(bytes).replace(/("sub"\s*:\s*)(-?\d+)/g, '$1"$2"')) ?? {};
  } catch {
    return {};
  }
}

/**
 * Returns the identity that a token shows by itself.
 * @param {string} token
 * @returns {Identity}
 */
export function identityOf(token) {
  const { sub } = claimsOf(token);
  if (sub && typeof sub === "string") {
    return { key: `sub ${sub}`, subject: sub, user: sub };
  }
  // FNV-1a, because pages without HTTPS lack `crypto.subtle`.
  const hash = new TextEncoder().encode(token).reduce((hash, byte) => BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n), 0xcbf29ce484222325n);
  return { key: token && hash.toString(16), user: "" };
}

/**
 * Returns the identities that this browser has used at a server, the last one first.
 * @param {string} server
 * @returns {Promise<Identity[]>}
 */
export async function remembered(server) {
  /** @type {IDBRequest<string | undefined> | undefined} */
  let request;
  await visit("readonly", (store) => (request = store.get([USERS, server, ""])));
  return JSON.parse(request?.result ?? "[]");
}

/** The last call of `remember`. Each call reads the result of the one before it. */
export let remembering = Promise.resolve();

/**
 * Makes an identity the last one of a server. After an error of the store, a later page asks the server again.
 * @param {string} server
 * @param {Identity} identity
 */
export function remember(server, identity) {
  const write = async () => {
    const all = await remembered(server);
    if (JSON.stringify(all[0]) !== JSON.stringify(identity)) {
      const next = [identity, ...all.filter(({ key }) => key !== identity.key)].slice(0, MAX_KEYS);
      await visit("readwrite", (store) => store.put(JSON.stringify(next), [USERS, server, ""]));
    }
  };
  remembering = remembering.then(write).catch(() => {});
}
