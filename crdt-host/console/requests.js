// Requests to the host. Their addresses are relative, because a proxy can serve the host below a path.

/** @typedef {null | boolean | number | bigint | string | object} Json */
/** @typedef {Record<string, string>} Kinds By JSON Pointer. */
/** @typedef {{error?: string, location?: string}} Problem */
/** @typedef {{status: number, headers: Record<string, string>, body: {value: Json, kinds: Kinds, yjs?: true, partial?: true} & Problem}} Read */

const TIMEOUT_MS = 60_000;
/** The limits of one search for prefixes. */
const SEARCH = { requests: 25, prefixes: 50, documents: 10 };
/** The names in one answer. A search must read all names without a further slash, so it takes them in larger steps. */
const STEP = { usual: "1000", flat: "10000" };
/** A prefix with this end sorts behind all of its names, because the host compares UTF-8, and a name has at most 255 bytes. */
const LAST = "\u{10FFFF}".repeat(64);

/** The token stays in memory, because the pages of `--pages` share the browser's storage. */
export const session = { token: "" };

export class Failure extends Error {
  /** @param {number} status 0 if no answer came. @param {Problem} problem */
  constructor(status, { error, location }) {
    super(error ?? `Unexpected answer with status ${status}.`);
    this.status = status;
    this.isTemporary = status === 0 || status === 429 || status >= 500;
    /** The URL of the host that holds the name. */
    this.holder = location?.match(/^(https?:[^?]*)\/(batch|documents|query)(\?|$)/)?.[1];
  }
}

/** @param {string} _key @param {unknown} value @param {{source?: string}} [context] */
function keepDigits(_key, value, context) {
  if (!Number.isInteger(value) || Number.isSafeInteger(value)) return value;
  if (!context?.source) return `about ${value} (this browser rounds large integers)`;
  return /^-?\d+$/.test(context.source) ? BigInt(context.source) : value;
}

/**
 * @param {string} path @param {AbortSignal} signal @param {RequestInit} init
 * @returns {Promise<{status: number, headers: Headers, text: string}>}
 */
async function send(path, signal, init, token = session.token) {
  const headers = { "content-type": "application/json", ...(token && { authorization: `Bearer ${token}` }) };
  const limited = AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]);
  try {
    const answer = await fetch(`../${path}`, { ...init, headers, signal: limited, cache: "no-store", redirect: "manual" });
    // A page cannot read a redirect. With any token, the host names the holder in a 421 instead.
    if (answer.type === "opaqueredirect" && !token) return await send(path, signal, init, "none");
    return { status: answer.status, headers: answer.headers, text: await answer.text() };
  } catch {
    throw new Failure(0, { error: "The host does not answer." });
  }
}

/**
 * Returns the JSON of an answer, or throws a `Failure`.
 * @param {string} path @param {AbortSignal} signal @param {string} [body]
 */
export async function ask(path, signal, body) {
  const { status, headers, text } = await send(path, signal, body === undefined ? {} : { method: "POST", body });
  if (!headers.get("content-type")?.includes("json")) throw new Failure(status, {});
  // A reviver is slow, and most answers need none.
  const json = JSON.parse(text, /\d{16}/.test(text) ? keepDigits : undefined);
  if (status !== 200 && !json.results) throw new Failure(status, json);
  return { json, text, headers };
}

/** Returns a page of names in the host's order. @param {Record<"prefix" | "after" | "limit", string>} page @param {AbortSignal} signal */
export async function list(page, signal) {
  /** @type {{json: string[], headers: Headers}} */
  const { json: names, headers } = await ask(`documents?${new URLSearchParams(page)}`, signal);
  const elsewhere = new URLSearchParams(headers.get("crdt-elsewhere") ?? "").getAll("prefix");
  return { names, hasMore: headers.has("link"), isIncomplete: headers.has("crdt-incomplete"), elsewhere };
}

/**
 * Sets the bookmark of a valid query. The query stays a text, so that its numbers keep their digits.
 * @param {string} query @param {string} bookmark
 */
export function withBookmark(query, bookmark) {
  const field = `"bookmark":${JSON.stringify(bookmark)}`;
  let depth = 0;
  // The host rejects a second bookmark. A string can contain braces, and a selector can have a field of this name.
  for (const { 0: token, 1: old, index } of query.matchAll(/"bookmark"\s*:\s*(null|"[^"\\]*")|"(?:[^"\\]|\\.)*"|[{}]/g)) {
    if (old && depth === 1) return query.slice(0, index) + field + query.slice(index + token.length);
    if (token === "{") depth += 1;
    if (token === "}") depth -= 1;
  }
  const comma = /^\s*\{\s*\}/.test(query) ? "" : ",";
  return query.replace(/\}\s*$/, () => `${comma}${field}}`);
}

/** Finds the prefixes that continue a prefix up to the next slash. It skips the names below each of them. */
export class PrefixSearch {
  /** @type {string[]} */
  prefixes = [];
  /** The first names without a further slash. @type {string[]} */
  documents = [];
  /** The last prefix or name that the search has passed, or `null` at the end. @type {string | null} */
  position;
  /** Whether the host lacked documents during any step. */
  isIncomplete = false;
  #prefix;
  #requests = 0;

  /** @param {string} prefix @param {string} position */
  constructor(prefix, position) {
    this.#prefix = prefix;
    this.position = position;
  }

  /** Searches up to the end or a limit. After a `Failure`, the next call continues. @param {AbortSignal} signal */
  async run(signal) {
    while (this.position !== null && this.#requests < SEARCH.requests && this.prefixes.length < SEARCH.prefixes) {
      const isPrefix = this.#prefixOf(this.position) === this.position;
      const limit = isPrefix || !this.position ? STEP.usual : STEP.flat;
      const page = await list({ prefix: this.#prefix, after: isPrefix ? this.position + LAST : this.position, limit }, signal);
      this.#requests += 1;
      this.isIncomplete ||= page.isIncomplete;
      this.#add(page);
    }
  }

  /** @param {{names: string[], hasMore: boolean}} page */
  #add({ names, hasMore }) {
    for (const name of names) {
      const prefix = this.#prefixOf(name);
      if (prefix && prefix !== this.position) {
        if (this.prefixes.length === SEARCH.prefixes) return;
        this.prefixes.push(prefix);
      }
      if (!prefix && this.documents.length < SEARCH.documents) this.documents.push(name);
      this.position = prefix ?? name;
    }
    if (!hasMore) this.position = null;
  }

  /** @param {string} name */
  #prefixOf(name) {
    const slash = name.indexOf("/", this.#prefix.length);
    return slash < 0 ? null : name.slice(0, slash + 1);
  }
}

/**
 * Reads a document, with the status 200, 304 or 404. Unlike a path, a batch can carry every name.
 * @param {string} name @param {string | undefined} etag @param {AbortSignal} signal
 */
export async function read(name, etag, signal) {
  const item = { method: "GET", name, kinds: true, headers: { "if-none-match": etag } };
  /** @type {Read} */
  const result = (await ask("batch", signal, JSON.stringify([item]))).json.results[0];
  if (![200, 304, 404].includes(result.status)) throw new Failure(result.status, result.body);
  return result;
}

/**
 * Returns a name as a part of a path, unless a browser or a proxy could resolve it to another name.
 * @param {string} name
 */
export function pathOf(name) {
  const isBelowPath = location.pathname !== "/console/";
  return (isBelowPath ? /(^|\/)\.\.?(\/|$)|(^|\/)\// : /^\.\.?$/).test(name) ? null : encodeURIComponent(name);
}
