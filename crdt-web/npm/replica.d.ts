/**
 * The WebSocket address of a document. With several hosts, pass an array with the address at each of them. If a host fails,
 * the page connects to the next one. The first address names the local copy, so keep it.
 *
 * An address has the form `ws://HOST/replicas/NAME`. It can also begin with `http`, or be a relative URL.
 */
export type Address = string | URL | readonly (string | URL)[];

/** Settings of `open`. An unknown one is a `TypeError`. */
export interface Options {
  /**
   * The token for the server, or a function that returns one. The function is called for each connection, with a
   * one-minute timeout.
   */
  token?: string | (() => string | Promise<string>);
  /** Whether the browser stores a copy. Default: true. */
  storage?: boolean;
  /** The name of the cluster. With it, a document can be created while the server is unreachable. */
  cluster?: string;
  /** The header `crdt-session` of an HTTP answer. `open` then waits until the page shows that state, also with a local copy. */
  after?: string;
  /** The WebAssembly module, if it is not next to the package. */
  module?: string | URL | Response | BufferSource | WebAssembly.Module;
  /** The class for connections, if the global one is missing or unsuitable. */
  WebSocket?: typeof WebSocket;
  /** Ends the wait of `open`, which then rejects with the reason of the signal. It has no effect on an open document. */
  signal?: AbortSignal;
  /** Gets each new status, also while `open` waits. */
  onStatus?: (status: Status) => void;
}

/** Settings of `saved`. */
export interface SavedOptions {
  /** Default: `device` if the browser stores a copy, and otherwise `server`. */
  on?: "device" | "server";
  /** Ends the wait. The edits stay. */
  signal?: AbortSignal;
}

/** The presence of another page. */
export interface Other<P = any> {
  /** It stays the same as long as that page has the document open. */
  readonly id: string;
  /** The name of the user. The server takes it from the token. */
  readonly user: string;
  /** That page has chosen this value, so check it like any input. */
  readonly value: P;
}

/**
 * The values that the pages of a document show to each other. No store gets them. A value is removed when its page closes,
 * 60 seconds after a network failure, or 10 seconds after its server fails.
 */
export interface Presence<P = any> {
  readonly value: P | undefined;
  /**
   * Replaces the value of this page. It is JSON of at most 16,000 bytes. With `undefined`, others no longer see this page. A
   * page sends at most one value every 50 ms.
   */
  set(value: P | undefined): void;
  /** Replaces these fields of the value, and keeps the others. */
  update(fields: Partial<P>): void;
  /** The other pages with a value, on all hosts. It is empty while offline, and the same array until it changes. */
  readonly others: readonly Other<P>[];
  /** Calls `listener` after each change of `value` or `others`. Returns a function that ends this. */
  subscribe(listener: () => void): () => void;
}

/** The state of a document in this page. */
export interface Status {
  /**
   * `offline` means that the next attempt to connect follows after a pause. `deleted` means that the document was deleted
   * on the server. Its last value stays readable until `forget`, and edits throw an error. `local` is a document without
   * a server.
   */
  readonly state: "local" | "connecting" | "online" | "offline" | "deleted" | "closed";
  /** Whether the server accepts changes, or `undefined` before the first connection. */
  readonly access?: "read" | "write";
  /**
   * The number of changes that the server has not stored, or `undefined` without a connection. At 0, all changes survive a
   * server crash.
   */
  readonly unsent?: number;
  /** Whether the browser has stored everything. */
  readonly stored: boolean;
  /** The reason why the server does not take a change yet, such as a quota. The page offers it again by itself. */
  readonly waiting?: string;
  /**
   * The present problem, or `null`. A refusal has a `code` from 4400 to 4499, such as 4401 for a wrong token. A refused change
   * stays here until the next edit. A plain outage is not an error.
   */
  readonly error: (Error & { readonly code?: number }) | null;
}

/** A change that the server has refused. The message is its reason. The document no longer has the change. */
export interface Refusal extends Error {
  readonly code: 4422;
  /**
   * The edits of the change, such as `[["set", "/title", "Garden"]]`. They are missing for an undo, an import, initial content,
   * and edits from before the first link to a server that checks them.
   */
  readonly operations?: readonly (readonly unknown[])[];
  /** The value of the document with the change. It is `undefined` for a Rust type of your own. */
  readonly value: any;
}

/** A document of any type. `Core` is a class that the Rust macro `crdt_web::replica!` has exported. */
export declare class Replica<Core = any, Shown = any> {
  /** Without an address, the document is local. For a later `connect`, a Rust type of your own needs the option `cluster` here. */
  constructor(
    core: new (cluster: string, seed: Uint8Array, store: [string, Uint8Array][]) => Core,
    url: Address | undefined,
    options?: Options,
  );
  /** The promise of `open`. */
  readonly opened: Promise<void>;
  /** The object of the Rust class. Change it only in `edit`. */
  readonly core: Core;
  /** The number of times that the document may have changed. */
  readonly version: number;
  /** It is the same object until one of its fields changes. */
  readonly status: Status;
  readonly presence: Presence<Shown>;
  /** Calls `edit` with the Rust object. A microtask then stores and sends the change. */
  edit<R>(edit: (core: Core) => R): R;
  /**
   * Calls `listener` once per batch of changes, and after a status change. If a listener throws, the others still run. Returns
   * a function that ends this.
   */
  subscribe(listener: (replica: this) => void): () => void;
  /** Calls `listener` for each change that the server has refused. Returns a function that ends this. */
  onRefused(listener: (refusal: Refusal) => void): () => void;
  /**
   * Ends the link, and waits until the local store has everything. The value stays readable, and unsent edits sync in the
   * background.
   */
  close(): Promise<void>;
  /** Gives a local document a server, and waits as `open` does. If the server refuses it, the document stays local. */
  connect(url: Address, options?: Options): Promise<void>;
  /**
   * Waits until the device or the server has stored the edits so far. It waits for a server that is unreachable. It rejects
   * after a refusal, a deletion or an error of the local store, and if the document has no server or is closed first.
   *
   * The server usually batches edits for two seconds, but this call starts its commit immediately.
   */
  saved(options?: SavedOptions): Promise<void>;
  /**
   * Drops the edits that the server refuses or that wait, in all tabs, and shows the document of the server. It waits for the server. It
   * keeps edits that the server accepts.
   */
  discard(): Promise<void>;
  /** Connects now, and calls the function `token` again. A present link ends first. It throws if the document is local or closed. */
  reconnect(): void;
  /** Runs after each call of the Rust object that may have changed the document and was no `edit`. */
  protected merged(): void;
  /** Runs after `core` became another object, or got another document without `previous`. With `keeps`, it moves the content of `previous` over, which is freed afterwards. */
  protected replaced(previous: Core | undefined, keeps: boolean): void;
}

/** Opens a document of any type. */
export declare function openReplica<Core, Shown = any>(
  core: new (cluster: string, seed: Uint8Array, store: [string, Uint8Array][]) => Core,
  url: Address,
  options?: Options,
): Promise<Replica<Core, Shown>>;
