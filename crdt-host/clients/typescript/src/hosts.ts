// Gets an answer from one of the hosts: redirects, retries and failover.

import { type Json, decode, isObject } from "./values.js";

const PROBE_MS = 2_000;
const CHECK_MS = 700; // for a sign of life from a host that may be away
const BRIEF_MS = 3_000; // for a read from such a host, which needs no probe because it changes nothing
const ATTEMPT_MS = 12_000; // a host waits up to ten seconds for other hosts
const BYTE_MS = 1; // a transfer below 1 kB/s counts as dead
const ANSWER_MS = 1_000; // a host ends its waits this long before the client does
const BALANCED_ATTEMPTS = 8; // behind a load balancer, to get past a host that is cut off
const BALANCED_DECLINES = 16; // this many in a row show that a load balancer has no linked host
const FAILED_MS = 5_000;
const SILENCE_MS = 35_000; // a quiet event stream has a comment every 15 seconds
/** The errors of Node.js, Deno and Bun for a request that was never sent. A browser does not tell. */
const UNSENT = /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|CONNECT_TIMEOUT|Connection ?Refused/i;

/** A host has refused the request with `status`, and has written nothing. */
export class Refused extends Error {
  override name = "Refused";
  constructor(
    text: string,
    readonly status: number,
  ) {
    super(text);
  }
}

/** No host has answered in time. If `unsure`, the change may be written: repeat it only with `key`. */
export class Unavailable extends Error {
  override name = "Unavailable";
  constructor(
    text: string,
    readonly unsure: boolean,
    readonly key?: string,
  ) {
    super(text);
  }
}

/** The change is written, but the disk or the requested copies have not confirmed it. */
export class Unconfirmed extends Unavailable {
  override name = "Unconfirmed";
}

export interface Request {
  method: string;
  path: string;
  body?: string;
  headers?: Record<string, string>;
  /** A time of `performance.now`. */
  end?: number;
  key?: string;
  writes?: boolean;
  /** Whether a repeat must wait for the changes of all hosts. */
  needsAll?: boolean;
  /** The same, unless the host knows that a second run counts once. */
  isSale?: boolean;
  needsCopies?: boolean;
  /** Makes it a request for an event stream, which ends with this signal. */
  stream?: AbortSignal;
  /** Whether an attempt may have written the change. */
  unsure?: boolean;
  /** Whether an isolated host must decline the present attempt. */
  prefersLinked?: boolean;
  /** Whether the time is over, or no host can serve it. */
  isGivenUp?: boolean;
  /** Whether a host has refused it for another reason than a session token. */
  keepsSession?: boolean;
}

/** An attempt without a final answer. */
interface Miss {
  reason: "busy" | "away" | "declined" | "silent";
  cause: string;
  /** The number of members that are away. */
  absent?: number;
  lacksSession?: boolean;
  /** Whether a host that has declined is not ready. */
  isStarting?: boolean;
  /** "Missing" or "sold out" from an isolated host. */
  fallback?: Answer;
  retryAfterMs?: number;
}

export interface Answer {
  status: number;
  headers: Headers;
  /** `undefined` if it is no JSON, like the error page of a proxy. */
  body?: Json;
  events?: AsyncGenerator<Map<string, string>>;
}

export const field = ({ body }: Answer, name: string): Json | undefined => (isObject(body) ? body[name] : undefined);
export const causeOf = (answer: Answer): string =>
  `status ${answer.status}: ${field(answer, "error") ?? "the response is not from crdt-host; check the URL"}`;
export const isUnconfirmed = (answer: Answer): boolean =>
  answer.status === 202 || (answer.status === 503 && field(answer, "reason") === "written");
export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, Math.max(0, ms)));
const absentOf = (answer: Answer): number => [field(answer, "members") ?? []].flat().length;
const having = (misses: Miss[], ...reasons: Miss["reason"][]) => misses.filter((miss) => reasons.includes(miss.reason));
const needsAbsentMember = (misses: Miss[]) => having(misses, "away").some((miss) => miss.absent && !miss.lacksSession);

function unavailable({ method, path, unsure = false, key }: Request, cause: string): Unavailable {
  const result = unsure ? "the change may have been written" : "nothing was written";
  return new Unavailable(`${method} ${path} failed, and ${result}: ${cause}`, unsure, key);
}

function describe(error: unknown): string {
  const { cause, code = "" } = error as { cause?: unknown; code?: string };
  return `${error} ${code} ${cause ? describe(cause) : ""}`.trim();
}

export class Hosts {
  readonly #urls: string[];
  readonly #headers: Record<string, string> = { "content-type": "application/json" };
  readonly #failed = new Map<string, { probeAt: number; silentSince?: number }>();
  readonly marginMs: number;
  /** Until then, no request looks for a linked host. */
  #aloneUntil = 0;

  constructor(
    urls: readonly string[],
    token: string | undefined,
    readonly timeoutMs: number,
  ) {
    if (urls.length === 0 || !urls.every((url) => /^https?:\/\/[^/@?#]+(\/[^?#]*)?$/.test(url) && new URL(url))) {
      throw new TypeError("give at least one URL such as http://127.0.0.1:8080, without a user or a query");
    }
    if (token && /[^ -~]/.test(token))
      throw new TypeError("the access token has a line break or another invalid character");
    if (!(timeoutMs > 0)) throw new TypeError("the timeout must be a positive number of milliseconds");
    this.#urls = urls.map((url) => url.replace(/\/+$/, ""));
    this.marginMs = Math.min(ANSWER_MS, 0.1 * timeoutMs);
    if (token) this.#headers.authorization = `Bearer ${token}`;
  }

  /** Repeats a request with the same bytes and key, until a host gives a final answer. */
  async send(request: Request): Promise<Answer> {
    const end = (request.end ??= performance.now() + this.timeoutMs);
    let [lastStart, cause, pause, refusals] = [end, "the timeout expired", 50, 0];
    while (performance.now() < lastStart) {
      const misses: Miss[] = [];
      request.prefersLinked = refusals === 0 && performance.now() >= this.#aloneUntil;
      const answer = await this.#askEach(request, misses, end);
      if (answer) return answer;
      const away = having(misses, "away").at(-1);
      cause = (away ?? misses.at(-1))?.cause ?? cause;
      lastStart = end - this.marginMs;
      if (away && having(misses, "busy").length === 0) {
        // A single URL can be a load balancer. Its next host can have more links, or the visitor's write.
        const hasChance = this.#urls.length === 1 && ((away.absent ?? 0) > 1 || away.lacksSession);
        if (!hasChance || ++refusals === BALANCED_ATTEMPTS) break;
        continue;
      }
      const wait = pause * (1 + Math.random()) + (misses.at(-1)?.retryAfterMs ?? 0);
      const left = lastStart - performance.now();
      await sleep(Math.min(wait, left));
      // A timer can fire early. A further attempt would ignore `Retry-After`.
      request.stream?.throwIfAborted();
      if (wait >= left) break;
      pause = Math.min(2 * pause, 1000);
    }
    request.isGivenUp = true;
    throw unavailable(request, cause);
  }

  /** Makes one round. The refusal of an isolated host holds unless another host knows more. */
  async #askEach(request: Request, misses: Miss[], end: number): Promise<Answer | undefined> {
    for await (const base of this.#candidates(request, misses)) {
      request.stream?.throwIfAborted();
      if (misses.length > 0 && performance.now() >= end - this.marginMs) break;
      const isBrief = !request.writes && request.prefersLinked && misses.some((miss) => miss.absent === 1);
      const result = await this.#attempt(base, request, isBrief ? Math.min(end, performance.now() + BRIEF_MS) : end);
      if ("status" in result) {
        if (result.status !== 429) return result;
        const retryAfterMs = 1000 * (Number(result.headers.get("retry-after") ?? 1) || 0);
        misses.push({ reason: "busy", cause: causeOf(result), retryAfterMs });
        break;
      }
      // A repeat could delete the next document of the name.
      if (request.unsure && request.method === "DELETE") throw unavailable(request, result.cause);
      misses.push(result);
    }
    if (request.unsure || needsAbsentMember(misses)) return undefined;
    return misses.find((miss) => miss.fallback)?.fallback;
  }

  /** Yields the hosts of a round, and as the last resort those that have declined. Each one adds to `misses`. */
  async *#candidates(request: Request, misses: Miss[]): AsyncGenerator<string> {
    const urls = this.#order();
    const declined: string[] = [];
    const starting: string[] = [];
    const hasLastResort = () => declined.length + starting.length > 0;
    const hasDeclined = () => misses.at(-1)?.reason === "declined";
    let probes: Map<string, Promise<boolean>> | undefined;
    for (const [index, base] of urls.entries()) {
      const hints = having(misses, "away", "declined");
      if (hints.length > 0 && this.#silentSince(base) < Infinity) continue;
      // This host can be out of reach. It would delay the call, and leave the result of a write unknown.
      if (hasLastResort() || hints.some((miss) => miss.fallback || (request.writes && (miss.absent ?? 0) < 2))) {
        probes ??= new Map(urls.slice(index).map((url) => [url, this.#check(url)]));
        if (!(await probes.get(base))) continue;
      }
      do yield base;
      while (hasDeclined() && urls.length === 1 && misses.length < BALANCED_DECLINES);
      if (hasDeclined()) (misses.at(-1)?.isStarting ? starting : declined).push(base);
    }
    // An isolated host must not overrule a linked one. It can only sell its own units, and gets no copy of that.
    if (request.writes && needsAbsentMember(misses) && (request.needsCopies || !request.isSale)) return;
    if (hasLastResort() && having(misses, "away", "busy").length === 0) {
      this.#aloneUntil = performance.now() + FAILED_MS;
    }
    request.prefersLinked = false;
    yield* declined;
    // A starting host can still have a document that a ready one has deleted.
    if (!misses.some((miss) => miss.fallback)) yield* starting;
  }

  /** Returns busy hosts late, and the longest silent one last. A probe in the background brings one back. */
  #order(): string[] {
    for (const [url, failure] of this.#failed) {
      if (failure.probeAt > performance.now()) continue;
      failure.probeAt = performance.now() + FAILED_MS;
      void this.#probe(url);
    }
    const rank = (url: string) => Number(this.#failed.has(url));
    return [...this.#urls].sort((a, b) => this.#silentSince(b) - this.#silentSince(a) || rank(a) - rank(b));
  }

  #silentSince(url: string): number {
    return this.#failed.get(url)?.silentSince ?? Infinity;
  }

  /** A host that lacks one member keeps its place. One that lacks several is probably cut off. */
  #note(url: string, reason?: Miss["reason"], absent = 0): void {
    if (reason === "busy" || reason === "silent" || absent > 1) {
      const silentSince = reason === "silent" ? Math.min(this.#silentSince(url), performance.now()) : undefined;
      this.#failed.set(url, { probeAt: performance.now() + FAILED_MS, silentSince });
    } else {
      this.#failed.delete(url);
    }
  }

  /** Returns whether the host answers. */
  async #probe(url: string): Promise<boolean> {
    const end = performance.now() + PROBE_MS;
    const answer = await this.#exchange(`${url}/ready`, { method: "GET", path: "" }, end).catch(() => undefined);
    if (answer && answer.status < 500) {
      this.#note(url);
      this.#aloneUntil = 0;
    }
    return answer !== undefined && ![502, 504].includes(answer.status);
  }

  /** Waits briefly for a probe. Without its answer, the host counts as silent. */
  async #check(url: string): Promise<boolean> {
    const hasAnswered = await Promise.race([this.#probe(url), sleep(CHECK_MS).then(() => false)]);
    if (!hasAnswered) this.#note(url, "silent");
    return hasAnswered;
  }

  async #attempt(base: string, request: Request, callEnd: number): Promise<Answer | Miss> {
    const hasAll = Boolean(request.unsure && request.needsAll);
    const end = Math.min(callEnd, performance.now() + this.#patience(request.body?.length));
    let [url, isHolderAway] = [base + request.path, false];
    const missed = (miss: Miss): Miss => {
      request.stream?.throwIfAborted();
      if (url === base + request.path) {
        this.#note(base, miss.isStarting ? "busy" : miss.reason, miss.absent);
      } else if (miss.reason === "silent") {
        miss.reason = isHolderAway ? "away" : "busy";
        request.keepsSession ||= isHolderAway;
      }
      return { ...miss, cause: `${new URL(url).host}: ${miss.cause}` };
    };
    for (let hop = 0; hop < 4; hop++) {
      const answer = await this.#exchange(url, request, end).catch(describe);
      if (typeof answer === "string") {
        request.unsure ||= request.writes && !UNSENT.test(answer);
        return missed({ reason: "silent", cause: answer });
      }
      if (isUnconfirmed(answer)) {
        // A second run on another host would outlast a removal that has seen only one of the two.
        this.#note(base, undefined, absentOf(answer));
        return answer;
      }
      const miss = missOf(request, answer);
      if (miss) return missed(miss);
      if (answer.status !== 307 && answer.status !== 421) {
        this.#note(base);
        return judge(request, answer, hasAll);
      }
      const target = String(field(answer, "location") ?? answer.headers.get("location"));
      if (!target.startsWith("https://") && !target.startsWith(`${new URL(url).protocol}//`)) {
        throw new Refused(`${base} redirects to ${target}, which is not safe for the token`, answer.status);
      }
      [url, isHolderAway] = [target, field(answer, "reason") === "away"];
      const holder = target.replace(/\/((documents|events)\/[^/]*|query(\/events[^/]*)?)$/, "");
      if (isHolderAway && (this.#silentSince(holder) < Infinity || !(await this.#check(holder)))) {
        return missed({ reason: "silent", cause: "the host that stores this document is unreachable" });
      }
    }
    return { reason: "busy", cause: `${base}: too many redirects` };
  }

  #headersOf(request: Request, end: number): Record<string, string> {
    const headers = { ...this.#headers, ...request.headers };
    const wait = `wait=${Math.round(Math.max(0, end - performance.now() - this.marginMs) / 10) / 100}`;
    headers.prefer = headers.prefer ? `${headers.prefer}, ${wait}` : wait;
    if (request.prefersLinked) headers.prefer += ", host=linked";
    if (request.unsure && (request.needsAll || request.isSale)) {
      if (!request.needsAll) headers["crdt-repeat"] = headers["crdt-after"] || "none";
      headers["crdt-after"] = "all";
    }
    return headers;
  }

  /** Returns the longest silence. Buffers hide an upload, and a frozen host must leave time for the others. */
  #patience(sentBytes = 0): number {
    return Math.min(ATTEMPT_MS + sentBytes * BYTE_MS, 0.4 * this.timeoutMs);
  }

  async #exchange(url: string, request: Request, end: number): Promise<Answer> {
    const { method, body, stream } = request;
    const abort = new AbortController();
    const stop = () => abort.abort(new Error("timed out"));
    let timer = setTimeout(stop, end - performance.now());
    stream?.addEventListener("abort", stop, { signal: abort.signal });
    try {
      const init = { method, body, headers: this.#headersOf(request, end), signal: abort.signal };
      let response = await fetch(url, { ...init, redirect: "manual" });
      // A browser hides the target. A host sends it such a redirect only if the request has no token.
      if (response.type === "opaqueredirect") response = await fetch(url, init);
      const { status, headers } = response;
      const type = headers.get("content-type")?.split(";")[0];
      if (stream && type === "text/event-stream" && response.body) {
        return { status, headers, events: events(response.body.getReader(), stop) };
      }
      const text = await readText(response, (bytes) => {
        end = Math.min(end + bytes * BYTE_MS, performance.now() + this.#patience(), request.end ?? end);
        clearTimeout(timer);
        timer = setTimeout(stop, end - performance.now());
      });
      if (stream) stop();
      return { status, headers, body: type === "application/json" ? decode(text) : undefined };
    } catch (error) {
      stop();
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }
}

async function readText(response: Response, onPart: (bytes: number) => void): Promise<string> {
  const reader = response.body?.getReader();
  if (!reader) return response.text();
  const decoder = new TextDecoder();
  let text = "";
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    onPart(part.value.length);
    text += decoder.decode(part.value, { stream: true });
  }
  return text + decoder.decode();
}

/** Returns the reason for another attempt, if the answer has one. */
function missOf(request: Request, answer: Answer): Miss | undefined {
  const [reason, cause] = [field(answer, "reason"), causeOf(answer)];
  if (answer.status >= 400 && field(answer, "isolated")) {
    const isStarting = Boolean(field(answer, "starting"));
    if (answer.status === 503) return { reason: "declined", cause, absent: absentOf(answer), isStarting };
    request.keepsSession = true;
    return { reason: "away", cause, fallback: answer };
  }
  if (![502, 503, 504].includes(answer.status)) return undefined;
  if (answer.status !== 503 || !field(answer, "error")) {
    // Only a 503 with JSON says that nothing was written.
    request.unsure ||= request.writes;
    return { reason: "silent", cause };
  }
  if (reason === "unreachable") return { reason: "silent", cause };
  const lacksSession = Boolean(field(answer, "session"));
  request.keepsSession ||= reason !== undefined && !lacksSession;
  return { reason: reason === "away" ? "away" : "busy", cause, absent: absentOf(answer), lacksSession };
}

/** A refusal of a repeat does not prove that the first attempt has failed. */
function judge(request: Request, answer: Answer, hasAll: boolean): Answer | Miss {
  request.unsure ||= request.writes && answer.status >= 500 && !field(answer, "error");
  if (request.unsure && [404, 409, 412, 422].includes(answer.status) && !hasAll) {
    request.needsAll = true;
    return { reason: "busy", cause: causeOf(answer) };
  }
  if (request.unsure && ([401, 403].includes(answer.status) || answer.status >= 500)) {
    throw unavailable(request, causeOf(answer));
  }
  return answer;
}

/** Yields the fields of each complete event, until the connection ends. */
async function* events(
  reader: ReadableStreamDefaultReader<Uint8Array>,
  stop: () => void,
): AsyncGenerator<Map<string, string>> {
  const decoder = new TextDecoder();
  let event = new Map<string, string>();
  let rest = "";
  try {
    for (;;) {
      const timer = setTimeout(stop, SILENCE_MS);
      const chunk = await reader.read().catch(() => undefined);
      clearTimeout(timer);
      if (!chunk?.value) return;
      const lines = decoder.decode(chunk.value, { stream: true }).split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (line.trim()) {
          event.set(line.slice(0, line.indexOf(":")), line.slice(line.indexOf(":") + 1).trim());
        } else {
          yield event;
          event = new Map();
        }
      }
    }
  } finally {
    stop();
  }
}
