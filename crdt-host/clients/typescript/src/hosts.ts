// Gets an answer from one of the hosts: redirects, retries and failover.

import { type Json, decode, isObject } from "./values.js";

const PROBE_MS = 2_000;
const ATTEMPT_MS = 12_000; // a host waits up to ten seconds for other hosts
const BYTE_MS = 1; // a transfer below 1 kB/s counts as dead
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
  /** Makes it a request for an event stream, which ends with this signal. */
  stream?: AbortSignal;
  /** Whether an attempt may have written the change. */
  unsure?: boolean;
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
  `status ${answer.status}: ${field(answer, "error") ?? "the answer is not from a host; check the URL"}`;
export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, Math.max(0, ms)));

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
  /** The time of the next probe. */
  readonly #failed = new Map<string, number>();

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
    if (token) this.#headers.authorization = `Bearer ${token}`;
  }

  /** Repeats a request with the same bytes and key, until a host gives a final answer. */
  async send(request: Request): Promise<Answer> {
    const end = (request.end ??= performance.now() + this.timeoutMs);
    let cause = "the time is over";
    for (let pause = 50; ; pause = Math.min(2 * pause, 1000)) {
      let wait = pause * (1 + Math.random());
      for (const base of this.#order()) {
        request.stream?.throwIfAborted();
        if (performance.now() >= end) throw unavailable(request, cause);
        const result = await this.#attempt(base, request, end);
        if (typeof result === "string") {
          cause = result;
          // A repeat could delete the next document of the name.
          if (request.unsure && request.method === "DELETE") throw unavailable(request, cause);
        } else if (result.status === 429) {
          cause = causeOf(result);
          wait += 1000 * (Number(result.headers.get("retry-after") ?? 1) || 0);
          break;
        } else {
          return result;
        }
      }
      const left = end - performance.now();
      await sleep(Math.min(wait, left + 1));
      // A timer can fire early. A further attempt would ignore `Retry-After`, and have no time for its answer.
      request.stream?.throwIfAborted();
      if (wait >= left) throw unavailable(request, cause);
    }
  }

  /** Returns the failed hosts last. A probe brings one back, so that no visitor waits for a frozen host. */
  #order(): string[] {
    for (const [url, due] of this.#failed) {
      if (due > performance.now()) continue;
      this.#failed.set(url, performance.now() + FAILED_MS);
      this.#exchange(`${url}/ready`, { method: "GET", path: "" }, performance.now() + PROBE_MS)
        .then(({ status }) => status < 500 && this.#failed.delete(url))
        .catch(() => false);
    }
    return [...this.#urls].sort((a, b) => Number(this.#failed.has(a)) - Number(this.#failed.has(b)));
  }

  /** Returns an answer, or the reason for another attempt. */
  async #attempt(base: string, request: Request, callEnd: number): Promise<Answer | string> {
    const hasAll = Boolean(request.unsure && request.needsAll);
    if (hasAll) request.headers = { ...request.headers, "crdt-after": "all" };
    const end = Math.min(callEnd, performance.now() + this.#patience(request.body?.length));
    let url = base + request.path;
    for (let hop = 0; hop < 4; hop++) {
      const answer = await this.#exchange(url, request, end).catch(describe);
      if (typeof answer === "string" || [502, 503, 504].includes(answer.status)) {
        request.stream?.throwIfAborted();
        // Only the 503 of a host says that nothing was written.
        const isSure =
          typeof answer === "string" ? UNSENT.test(answer) : answer.status === 503 && field(answer, "error");
        request.unsure ||= request.writes && !isSure;
        if (hop === 0) this.#failed.set(base, performance.now() + FAILED_MS);
        return `${new URL(url).host}: ${typeof answer === "string" ? answer : causeOf(answer)}`;
      }
      if (answer.status !== 307 && answer.status !== 421) {
        this.#failed.delete(base);
        return judge(request, answer, hasAll);
      }
      const target = String(field(answer, "location") ?? answer.headers.get("location"));
      if (!target.startsWith("https://") && !target.startsWith(`${new URL(url).protocol}//`)) {
        throw new Refused(`${base} redirects to ${target}, which is not safe for the token`, answer.status);
      }
      url = target;
    }
    return `${base}: too many redirects`;
  }

  /** Returns the longest silence. Buffers hide an upload, and a frozen host must leave time for the others. */
  #patience(sentBytes = 0): number {
    return Math.min(ATTEMPT_MS + sentBytes * BYTE_MS, 0.4 * this.timeoutMs);
  }

  async #exchange(url: string, request: Request, end: number): Promise<Answer> {
    const { method, body, headers: own, stream } = request;
    const abort = new AbortController();
    const stop = () => abort.abort(new Error("timed out"));
    let timer = setTimeout(stop, end - performance.now());
    stream?.addEventListener("abort", stop, { signal: abort.signal });
    try {
      const init = { method, body, headers: { ...this.#headers, ...own }, signal: abort.signal };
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

/** A refusal of a repeat does not prove that the first attempt has failed. */
function judge(request: Request, answer: Answer, hasAll: boolean): Answer | string {
  request.unsure ||= request.writes && answer.status >= 500 && !field(answer, "error");
  if (request.unsure && [404, 409, 412, 422].includes(answer.status) && !hasAll) {
    request.needsAll = true;
    return causeOf(answer);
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
