/**
 * The WebSocket address of a document. With several hosts, pass an array with the address at each of them. If a host fails,
 * the page connects to the next one. The first address names the local copy, so keep it.
 */
export type Address = string | URL | readonly (string | URL)[];

/** Settings of `open`. */
export interface Options {
  /** The token for the server, or a function that returns one. The function is called for each connection. */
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
}

/** The state of a document in this page. */
export interface Status {
  /**
   * `offline` means that the next attempt to connect follows after a pause. `deleted` means that the document was deleted
   * on the server. Its last value stays readable until `forget`, and edits throw an error.
   */
  readonly state: "connecting" | "online" | "offline" | "deleted" | "closed";
  /** Whether the server accepts changes, or `undefined` before the first connection. */
  readonly access?: "read" | "write";
  /** The number of changes that the server lacks, or `undefined` without a connection. */
  readonly unsent?: number;
  /** Whether the browser has stored everything. */
  readonly stored: boolean;
  /** The last problem, or `null`. */
  readonly error: Error | null;
}

/** A document of any type. `Core` is a class that the Rust macro `crdt_web::replica!` has exported. */
export declare class Replica<Core = any> {
  constructor(core: new (cluster: string, seed: Uint8Array, store: [string, Uint8Array][]) => Core, url: Address, options: Options);
  /** The promise of `open`. */
  readonly opened: Promise<void>;
  /** The object of the Rust class. Change it only in `edit`. */
  readonly core: Core;
  /** The number of times that the document may have changed. */
  readonly version: number;
  readonly status: Status;
  /** Calls `edit` with the Rust object, and then stores and sends the change. */
  edit<R>(edit: (core: Core) => R): R;
  /** Calls `listener` after each change of the document or its status. Returns a function that ends this. */
  subscribe(listener: (replica: this) => void): () => void;
  /** Ends the link, and waits until the local store has everything. */
  close(): Promise<void>;
}

/** Opens a document of any type. */
export declare function openReplica<Core>(
  core: new (cluster: string, seed: Uint8Array, store: [string, Uint8Array][]) => Core,
  url: Address,
  options?: Options,
): Promise<Replica<Core>>;
