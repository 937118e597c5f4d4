// The calls of an application, and the session that lets a visitor read its own writes.

import { Hosts, Refused, Unavailable, Unconfirmed, causeOf, field, isUnconfirmed, sleep } from "./hosts.js";
import type { Answer, Request } from "./hosts.js";
import { difference, same, twins } from "./patch.js";
import { add, decode, encode, isObject, only, pointer, random, selector } from "./values.js";
import type { Json, Operation, Path, Where } from "./values.js";

const COOKIE_BYTES = 2000;
const COOKIE_DOCUMENTS = 16;
const MAX_PAUSE_MS = 80; // between two attempts of an update; a busy document needs many attempts
const BATCH_NAMES = 200;

/** The options of a write. */
export interface Options {
  /** Seconds until the document is deleted. */
  expires?: number | "never";
  /** Such as `{ "/seats": "stock" }`. */
  kinds?: Record<string, "whole" | "text" | "counter" | "stock" | { id: string }>;
  /** The number of other hosts to wait for. */
  copies?: number;
  commit?: "now" | "gathered";
  /** Calls with one idempotency key count once, for up to seven days. `update` takes none. */
  key?: string;
}

export interface FindOptions {
  /** `"-date"` begins with the highest date. */
  sort?: string | string[];
  /** 25 by default, and at most 1,000. */
  limit?: number;
  fields?: string[];
  bookmark?: string | null;
}

type Found<T> = { docs: { name: string; value: T }[]; bookmark: string | null; incomplete?: boolean };
type Tokens = [name: string, token: string][];

/** The values of documents by their names, in the order of the query. `bookmark` is `null` on the last page. */
export class Page<T> extends Map<string, T> {
  readonly bookmark: string | null;
  /** Whether the host knew that it lacked documents of other hosts. */
  readonly incomplete: boolean;
  /** @internal */
  constructor(answer: unknown) {
    const { docs, bookmark, incomplete = false } = answer as Found<T>;
    super(docs.map(({ name, value }) => [name, value]));
    this.bookmark = bookmark;
    this.incomplete = incomplete;
  }
}

/** The hosts of a cluster, with the nearest first. `timeoutMs` limits each call. */
export class Client {
  readonly #hosts: Hosts;

  constructor(urls: string | readonly string[], token?: string, options: { timeoutMs?: number } = {}) {
    this.#hosts = new Hosts([urls].flat(), token, only(options, "timeoutMs").timeoutMs ?? 30_000);
  }

  /** Returns the session of one visitor. Invalid parts of the cookie are ignored. */
  session(cookie?: string | null): Session {
    return new Session(this.#hosts, cookie);
  }
}

/** Reads and writes for one visitor. Each call can throw `Refused` or `Unavailable`. */
export class Session {
  readonly #hosts: Hosts;
  /** The oldest first. */
  #tokens: Tokens = [];
  #incomplete = false;

  /** @internal */
  constructor(hosts: Hosts, cookie: unknown) {
    this.#hosts = hosts;
    for (const entry of typeof cookie === "string" && cookie.length <= COOKIE_BYTES ? cookie.split("~") : []) {
      const [, name, token] = /^([\w-]{2,340})\.(.*)$/.exec(entry) ?? [];
      try {
        if (name) this.#remember(new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes(name)), token);
      } catch {
        continue;
      }
    }
  }

  /** Whether the last `find`, `count` or `sum` came from a host that knew that it lacked documents. */
  get incomplete(): boolean {
    return this.#incomplete;
  }

  /** The value for the visitor's cookie. Save it after the last call, also if that call has failed. */
  get token(): string {
    const base64 = (name: string) => btoa(String.fromCharCode(...new TextEncoder().encode(name)));
    const safe = (name: string) => base64(name).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
    return this.#tokens.map(([name, token]) => `${safe(name)}.${token}`).join("~");
  }

  /** Returns the value of a document, or `null` if it is missing. */
  async get<T = Json>(name: string): Promise<T | null> {
    const answer = await this.#read(name);
    return answer.status === 404 ? null : (answer.body as T);
  }

  /** Returns the documents that exist, by their names. */
  async getMany<T = Json>(names: Iterable<string>): Promise<Map<string, T>> {
    if (typeof names === "string") throw new TypeError("getMany takes a list of names");
    const [wanted, found, end] = [[...new Set(names)], new Map<string, T>(), this.#end()];
    for (let start = 0; start < wanted.length; start += BATCH_NAMES) {
      const part = wanted.slice(start, start + BATCH_NAMES);
      const body = encode(
        part.map((name) => ({ method: "GET", name, headers: { "crdt-after": this.#tokenOf(name) } })),
      );
      // One attempt may wait for a token. The single reads then try the other hosts.
      const batch = { method: "POST", path: "/batch", body, end: Math.min(end, this.#end(0.4)) };
      const results = await this.#send(batch, "", [422]).then(
        (answer) => field(answer, "results") as { status: number; body?: Json }[] | undefined,
        (error) => (error instanceof Unavailable ? undefined : Promise.reject(error)),
      );
      for (const [index, name] of part.entries()) {
        let result = results?.[index];
        const isIsolated = isObject(result?.body) && result.body.isolated;
        if (result?.status !== 200 && (result?.status !== 404 || isIsolated)) result = await this.#read(name, end);
        if (result.status === 200) found.set(name, result.body as T);
      }
    }
    return found;
  }

  /** Creates a document, or replaces its whole value. */
  async put(name: string, value: unknown, options: Options = {}): Promise<void> {
    await this.#send(write("PUT", name, value, {}, options), name);
  }

  /** Returns `true` for one caller in the whole cluster. Needs the host that owns the name. */
  async create(name: string, value: unknown, options: Options = {}): Promise<boolean> {
    return (await this.#send(write("PUT", name, value, { "if-none-match": "*" }, options), name, [412])).status !== 412;
  }

  /** Works like `create`, but the placement must give the name one holder. */
  async claim(name: string, value: unknown, options: Options = {}): Promise<boolean> {
    return (await this.#send(write("PUT", name, value, {}, options, { unique: true }), name, [412])).status !== 412;
  }

  /** Performs all operations or none. Returns `false` if the document is missing, unless `upsert` creates it. */
  async change(
    name: string,
    operations: Operation | Operation[],
    options: Options & { upsert?: boolean } = {},
  ): Promise<boolean> {
    const [list, { upsert, ...rest }] = [[operations].flat(), options];
    const request = write("POST", name, list, upsert ? {} : { "if-match": "*" }, rest);
    request.needsAll = list.some(({ op }) => op === "text");
    request.isSale = list.some(({ amount = 0 }) => amount < 0);
    return (await this.#send(request, name, [412])).status !== 412;
  }

  /** Adds to a counter, and returns its value on this host. Creates a missing document. */
  async increment(
    name: string,
    path: Path,
    amount: number | bigint = 1,
    options: Options = {},
  ): Promise<number | bigint> {
    const request = write("POST", name, [add(path, amount)], {}, options, { return: pointer(path) });
    // A repeat can find the counter removed.
    return (field(await this.#send({ ...request, isSale: amount < 0 }, name), "value") ?? 0) as number | bigint;
  }

  /**
   * Lets `edit` change the value in place, and writes the difference. Returns the value, or `null` if it is missing.
   * The write applies only to the value that `edit` has seen. If this host has another one, `edit` runs again. A
   * document that stays too busy for that until the timeout gives `Refused`; use `change` for it.
   */
  async update<T = Record<string, Json>>(
    name: string,
    edit: (value: T) => unknown,
    options: Omit<Options, "key"> = {},
  ): Promise<T | null> {
    only(options, "expires", "kinds", "copies", "commit");
    const end = this.#end();
    let [byItem, slowestMs] = [true, 0];
    for (let maxPause = MAX_PAUSE_MS / 4; ; maxPause = Math.min(2 * maxPause, MAX_PAUSE_MS)) {
      const begun = performance.now();
      const read = await this.#read(name, end);
      if (read.status === 404) return null;
      const [old, draft] = [read.body ?? null, structuredClone(read.body)];
      const originals = twins(draft, old);
      const result = await edit(draft as T);
      const value = decode(encode(draft));
      const drafts = twins(value, draft);
      const patch = difference(old, value, byItem ? (item) => originals.get(drafts.get(item)) : undefined);
      if (patch.length === 0 && isChangedCopy(result, old)) {
        throw new TypeError("the update callback must change its argument in place; its return value is ignored");
      }
      if (patch.length === 0 && options.expires === undefined) return value as T;
      // `edit` can depend on any part of the value, so tests of the changed parts would not be enough.
      const headers = { "content-type": "application/json-patch+json", "if-match": etag(read) };
      const answer = await this.#send(
        { ...write("PATCH", name, patch, headers, options), end },
        name,
        byItem ? [412, 413] : [412],
        read,
      );
      if (answer.status === 200) return value as T;
      if (answer.status === 413) byItem = false; // a whole list can be shorter than the edits of its items
      const pause = Math.random() * maxPause;
      // An attempt that the timeout cuts off would have an unknown result.
      slowestMs = Math.max(slowestMs, performance.now() - begun);
      if (performance.now() + pause + slowestMs >= end - this.#hosts.marginMs)
        throw new Refused(`nothing was written: ${name} changed during each attempt of update; use change for it`, 409);
      await sleep(pause);
    }
  }

  /** Deletes the present document of a name, and never a later one. */
  async delete(name: string, options: Pick<Options, "copies" | "commit"> = {}): Promise<void> {
    const [path, end] = [address(name, only(options, "copies", "commit")), this.#end()];
    const first = await this.#read(name, end);
    let [read, isLost] = [first, false];
    try {
      while (deletions(read) <= deletions(first) && !(isLost && first.status === 404)) {
        const headers: Record<string, string> =
          read.status === 404 ? { "if-none-match": "*" } : { "if-match": identity(read) };
        const request = { method: "DELETE", path, headers, end, writes: true };
        try {
          read = await this.#send(request, name, [412], read);
          if (read.status === 200) return;
        } catch (error) {
          if (!(error instanceof Unavailable && error.unsure) || error instanceof Unconfirmed) throw error;
          isLost = true;
          await sleep(50 + 150 * Math.random());
        }
        read = await this.#read(name, end, read);
      }
    } catch (error) {
      if (!isLost || error instanceof Unconfirmed) throw error;
      throw new Unavailable(`${name} may have been deleted, but no host confirms that: ${error}`, true);
    }
    this.#remember(name, read.headers.get("crdt-session") ?? "");
    if (options.copies) throw new Unconfirmed(`${name} is deleted, but replication to other hosts is not confirmed`, true);
  }

  /** Returns one page of the documents that meet all conditions. */
  async find<T = Json>(prefix: string, ...rest: [where?: Where, options?: FindOptions]): Promise<Page<T>> {
    const options = only(rest[1] ?? {}, "sort", "limit", "fields", "bookmark");
    const page = new Page<T>((await this.#query(prefix, query(rest, options))).body);
    this.#incomplete = page.incomplete;
    return page;
  }

  /** Returns the number of documents that meet all conditions. */
  async count(prefix: string, ...rest: [where?: Where]): Promise<number> {
    const parts = await this.#totals(prefix, { ...total(rest), count: true });
    return parts.reduce((count, part) => count + (field(part, "count") as number), 0);
  }

  /** Returns the sum of a field in the documents that meet all conditions. */
  async sum(prefix: string, name: string, ...rest: [where?: Where]): Promise<number | bigint> {
    const parts = await this.#totals(prefix, { ...total(rest), sum: [name] });
    return parts.map((part) => (field(part, "sum") as Record<string, number | bigint>)[name]).reduce(plus);
  }

  /** Yields the value now and after changes, or `null` while it is missing. Continues on another host. */
  async *follow<T = Json>(name: string, options: { signal?: AbortSignal } = {}): AsyncGenerator<T | null, void> {
    const path = address(name, {}, "events");
    const connect = (stream: AbortSignal, id?: string) =>
      this.#send({ method: "GET", path, headers: id ? { "last-event-id": id } : {}, stream }, name);
    for await (const value of follow(connect, only(options, "signal").signal)) yield value as T;
  }

  /** Yields the first page of `find`, and again when it differs. */
  async *followQuery<T = Json>(
    prefix: string,
    ...rest: [where?: Where, options?: Omit<FindOptions, "bookmark"> & { signal?: AbortSignal }]
  ): AsyncGenerator<Page<T>, void> {
    const { signal, ...options } = only(rest[1] ?? {}, "sort", "limit", "fields", "signal");
    const asked = query(rest, options);
    for await (const answer of follow((stream) => this.#query(prefix, asked, { stream }), signal))
      yield new Page(answer);
  }

  /** Returns the answer for the prefix, or one for each part if the host holds only some of them. */
  async #totals(prefix: string, asked: object): Promise<Answer[]> {
    const end = this.#end();
    const answers = [];
    const parts = [prefix];
    for (const part of parts) {
      // Only a divided prefix needs the key `part`.
      let answer = await this.#query(part, asked, { end }, [400]);
      if (field(answer, "parts")) {
        // This answer names the parts that it leaves out, so a name counts once even if the placement changes.
        answer = await this.#query(part, { ...asked, part: true }, { end });
        parts.push(...(field(answer, "parts") as string[]));
      }
      answers.push(checked(answer, []));
    }
    this.#incomplete = answers.some((answer) => field(answer, "incomplete"));
    return answers;
  }

  async #query(
    prefix: string,
    asked: object,
    { stream, end = this.#end() }: Pick<Request, "stream" | "end"> = {},
    allow: number[] = [],
  ): Promise<Answer> {
    const build = (after: Tokens): Request => {
      const body = encode({ prefix, ...asked, ...(after.length > 0 && { after: Object.fromEntries(after) }) }, true);
      if (stream) return { method: "GET", path: `/query/events?q=${encodeURIComponent(body)}`, end, stream };
      return { method: "POST", path: "/query", body, end };
    };
    return checked(
      await this.#withTokens(
        this.#tokens.filter(([name]) => name.startsWith(prefix)),
        build,
      ),
      allow,
    );
  }

  #read(name: string, end?: number, after?: Answer): Promise<Answer> {
    return this.#send({ method: "GET", path: address(name), end }, name, [404], after);
  }

  /** Sends a request about one document to a host that has the visitor's writes, or the state of `read`. */
  async #send(request: Request, name: string, allow: number[] = [], read?: Answer): Promise<Answer> {
    const token = read ? read.headers.get("crdt-session") : this.#tokenOf(name);
    const build = (after: Tokens) =>
      Object.assign(request, { headers: { ...request.headers, "crdt-after": after[0]?.[1] ?? "" } });
    const answer = await this.#withTokens(token ? [[name, token]] : [], build);
    if (request.writes) this.#remember(name, answer.headers.get("crdt-session") ?? "");
    if (isUnconfirmed(answer)) {
      throw new Unconfirmed(
        `the change of ${name} is written, but not confirmed: ${field(answer, "waiting") ?? field(answer, "error")}`,
        true,
        request.key,
      );
    }
    return checked(answer, allow);
  }

  async #withTokens(tokens: Tokens, build: (after: Tokens) => Request): Promise<Answer> {
    const request = build(tokens);
    let answer = await this.#hosts.send(request).catch((error) => {
      // The only host with a write may be lost, and the visitor must not wait for it again.
      if (tokens.length > 0 && request.isGivenUp && !request.keepsSession) this.#tokens = [];
      throw error;
    });
    if (answer.status === 400 && tokens.length > 0 && !field(answer, "parts")) {
      // The visitor may have changed the cookie.
      answer = await this.#hosts.send(build([]));
      if (answer.status !== 400 || field(answer, "parts"))
        this.#tokens = this.#tokens.filter(([name]) => !tokens.some(([sent]) => sent === name));
    }
    return answer;
  }

  #remember(name: string, token: string): void {
    if (!/^[\w-]{7,200}$/.test(token)) return;
    this.#tokens = [...this.#tokens.filter(([other]) => other !== name), [name, token]];
    while (this.#tokens.length > COOKIE_DOCUMENTS || this.token.length > COOKIE_BYTES) this.#tokens.shift();
  }

  #tokenOf(name: string): string {
    return this.#tokens.find(([other]) => other === name)?.[1] ?? "";
  }

  #end(share = 1): number {
    return performance.now() + share * this.#hosts.timeoutMs;
  }
}

function address(name: string, parameters: object = {}, route = "documents"): string {
  if (typeof name !== "string" || ["", ".", ".."].includes(name))
    throw new TypeError(`invalid document name "${name}"`);
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== null);
  const search = given.map(([key, value]) => `${key}=${encodeURIComponent(value)}`).join("&");
  // With plain slashes, `fetch` would resolve a `..` in a visitor's text, and reach another document.
  return `/${route}/${encodeURIComponent(name)}${search && "?"}${search}`;
}

function write(
  method: string,
  name: string,
  body: unknown,
  own: Record<string, string>,
  options: Options,
  more = {},
): Request {
  const { key: given, kinds, ...parameters } = only(options, "expires", "kinds", "copies", "commit", "key");
  const key = given ?? random();
  const headers: Record<string, string> = { ...own, "idempotency-key": encodeURIComponent(key) };
  headers["prefer"] = "return=minimal"; // the host then need not hash the document
  if (key !== given) headers["prefer"] += ", key=short"; // only this call repeats a random key
  const escape = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  if (kinds) headers["crdt-kinds"] = encode(kinds, true).replace(/[^ -~]/g, escape);
  const path = address(name, { ...parameters, ...more });
  return { method, path, body: encode(body), headers, key, writes: true, needsCopies: Boolean(options.copies) };
}

/** Conditions that are `undefined` give an error, and only omitted ones match all documents. */
function query(rest: unknown[], { sort = [], bookmark, ...others }: FindOptions): object {
  const order = [sort].flat().map((name) => ({ [name.replace(/^-/, "")]: name.startsWith("-") ? "desc" : "asc" }));
  const options = Object.entries({
    ...others,
    sort: order.length > 0 ? order : undefined,
    bookmark: bookmark ?? undefined,
  });
  const given = Object.fromEntries(options.filter(([, value]) => value !== undefined));
  return { selector: rest.length > 0 ? selector(rest[0]) : {}, ...given };
}

function total(rest: unknown[]): object {
  if (rest.length > 1) throw new TypeError("count and sum take all conditions in one object, and no options");
  return query(rest, { limit: 0 });
}

/** Keeps a sum of integers exact. */
function plus(a: number | bigint, b: number | bigint): number | bigint {
  if (![a, b].every((part) => typeof part === "bigint" || Number.isSafeInteger(part))) return Number(a) + Number(b);
  const sum = BigInt(a) + BigInt(b);
  return Number.isSafeInteger(Number(sum)) ? Number(sum) : sum;
}

async function* follow(
  connect: (stream: AbortSignal, id?: string) => Promise<Answer>,
  signal = new AbortController().signal,
): AsyncGenerator<Json, void> {
  let last = new Map<string, string>();
  while (!signal.aborted) {
    // After its first value, a stream outlasts each outage.
    const answer = await connect(signal, last.get("id")).catch((error) =>
      signal.aborted || (error instanceof Unavailable && last.size > 0) ? undefined : Promise.reject(error),
    );
    if (answer && !answer.events) throw new Refused("the response is not an event stream; check the URL", answer.status);
    for await (const event of answer?.events ?? []) {
      if (event.get("event") !== "value") continue;
      const isNew = event.get("data") !== last.get("data");
      last = event;
      if (isNew) yield decode(event.get("data") ?? "");
    }
    if (!signal.aborted) await sleep(100 + 400 * Math.random());
  }
}

function checked(answer: Answer, allow: number[]): Answer {
  if ([200, ...allow].includes(answer.status) && (answer.body !== undefined || answer.events)) return answer;
  throw new Refused(causeOf(answer), answer.status);
}

/** Recognises the result of a function such as `(post) => ({ ...post, title })`. */
function isChangedCopy(result: unknown, old: Json): boolean {
  if (result === undefined || typeof result !== typeof old || Array.isArray(result) !== Array.isArray(old))
    return false;
  const hasAllKeys =
    !isObject(old) || (isObject(result) && Object.keys(old).every((key) => Object.hasOwn(result, key)));
  return hasAllKeys && !same(old, result as Json);
}

/** A proxy that compresses an answer marks its tag as weak. */
function etag(read: Answer): string {
  const tag = read.headers.get("etag");
  if (!tag) throw new Refused("nothing was written: the response to the read has no ETag; a proxy must forward it", 428);
  return tag.replace(/^W\//, "");
}

/** Returns a condition for a deletion. The session token matches the document of a read, whatever its value. */
const identity = (read: Answer): string => `${etag(read)}, "${read.headers.get("crdt-session") ?? ""}"`;
const bytes = (text: string): Uint8Array =>
  Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (unit) => unit.charCodeAt(0));

/** Returns the part of a session token that grows with each deletion of the name. */
function deletions(answer: Answer): number {
  const token = bytes(answer.headers.get("crdt-session") ?? "");
  return token[4] === 12 ? token.slice(5, 11).reduce((number, byte) => 256 * number + byte, 0) : -1;
}
