// A document in this page: its link to a server, its local store, and its subscribers.

import { openStorage } from "./storage.js";

/** The pause before the second attempt to connect, and the longest one, in milliseconds. */
const [FIRST_PAUSE, LONGEST_PAUSE] = [500, 30_000];
/** A link without any message for this time is dead. Servers answer a question about every 15 seconds. */
const SILENCE = 50_000;
/** The link gets no more messages while it has this many bytes to send. */
const BACKLOG = 1 << 20;
/** Close codes from 4400 to 4499 are refusals, and their reason is for people. */
const isRefusal = (code) => code >= 4400 && code < 4500;
/** The close code for a copy of a deleted document. */
const DELETED = 4410;

/** The key of the cluster's name in the local store. All other keys belong to the Rust object. */
const CLUSTER = "cluster";

/** Opens a document. `Core` is a class that the Rust macro `replica!` has exported. */
export async function openReplica(Core, url, options = {}) {
  return opened(new Replica(Core, url, options));
}

/** Waits until a document can be shown. If it cannot be opened, its link ends. */
export async function opened(replica) {
  try {
    await replica.opened;
    return replica;
  } catch (error) {
    await replica.close();
    throw error;
  }
}

export class Replica {
  #Core;
  #core;
  /** The addresses of the document. The first one is in use. */
  #urls;
  #name;
  #options;
  #socket;
  #storage;
  #subscribers = new Set();
  #state = "connecting";
  #access;
  #error = null;
  #status = {};
  #attempts = 0;
  #timers = {};
  #writing;
  #isChanged = false;
  #isNotifying = false;
  #isClosed = false;
  /** The server's mark for the deletions of the name, from the last link that has accepted this copy. */
  #deletions = "";
  /** The mark of the present link, until its first message. */
  #offered;
  #settle;
  /** The session token that the server must reach, until this page has the state of the server. */
  #after;

  #isFlushing = false;

  constructor(Core, url, options = {}) {
    this.#Core = Core;
    if (url === undefined) {
      this.#core = new Core("local", crypto.getRandomValues(new Uint8Array(32)), []);
      this.#state = "local";
      this.opened = Promise.resolve();
      return;
    }
    this.#urls = [url].flat().map(String);
    this.#name = storageName(url);
    this.#options = options;
    this.#after = options.after;
    this.opened = new Promise((resolve, reject) => (this.#settle = { resolve, reject }));
    this.#start().catch((error) => this.#fail(error));
  }

  /** The number of times that the document may have changed. */
  version = 0;

  /** The object of the Rust class. Change it only in `edit`. */
  get core() {
    return this.#core;
  }

  get status() {
    return this.#look();
  }

  /** Calls `edit` with the Rust object, and then stores and sends the change. */
  edit(edit) {
    if (this.#isClosed) {
      throw new Error("the document is closed");
    }
    if (this.#state === "deleted") {
      throw new Error("the document was deleted; close it, call `forget`, and open it again");
    }
    if (this.#access === "read") {
      throw new Error("this token may only read the document");
    }
    try {
      return edit(this.#core);
    } finally {
      this.#changed();
      if (!this.#isFlushing) {
        this.#isFlushing = true;
        queueMicrotask(this.#flush);
      }
    }
  }

  /** Runs after each call of the Rust object that may have changed the document and was no `edit`. */
  merged() {}

  /** Runs after `core` became another object. With `keeps`, a subclass moves the content of `previous` over. */
  replaced(previous, keeps) {}

  /** Calls `listener` after each change of the document or its status. Returns a function that ends this. */
  subscribe(listener) {
    const subscriber = { listener };
    this.#subscribers.add(subscriber);
    return () => this.#subscribers.delete(subscriber);
  }

  /** Ends the link, and waits until the local store has everything. */
  async close() {
    this.#flush();
    this.#isClosed = true;
    Object.values(this.#timers).forEach(clearTimeout);
    globalThis.removeEventListener?.("online", this.#hurry);
    this.#socket?.close(1000);
    this.#disconnected();
    await this.#write();
    this.#storage?.close();
    this.#tell("closed");
  }

  async #start() {
    // The hooks of a subclass need its fields.
    await undefined;
    if (this.#options.storage !== false) {
      this.#storage = await openStorage(this.#name);
    }
    const areas = this.#storage ? [this.#storage.entries, ...this.#storage.others.map(({ entries }) => entries)] : [];
    const cluster = areas.flat().find(([key]) => key === CLUSTER);
    if (cluster || this.#options.cluster) {
      this.#open(cluster ? new TextDecoder().decode(cluster[1]) : this.#options.cluster);
      // The page can show the local copy at once.
      if (!this.#after) {
        this.#settle.resolve();
      }
    }
    if (this.#storage?.notes.isDeleted) {
      this.#settle.resolve();
      this.#tell("deleted");
      return;
    }
    // The oldest mark gets the strictest check.
    const marks = this.#storage ? [this.#storage, ...this.#storage.others].map(({ notes }) => notes.deletions) : [];
    this.#deletions = marks.filter(Boolean).sort()[0] ?? "";
    globalThis.addEventListener?.("online", this.#hurry);
    this.#connect();
  }

  /** Creates the Rust object with the content of the local store. */
  #open(cluster) {
    const seed = () => crypto.getRandomValues(new Uint8Array(32));
    const content = (entries) => entries.filter(([key]) => key !== CLUSTER);
    this.#core = new this.#Core(cluster, seed(), content(this.#storage?.entries ?? []));
    this.cluster = cluster;
    this.#storage?.write([[CLUSTER, new TextEncoder().encode(cluster)]]).catch((error) => this.#tell(this.#state, error));
    for (const other of this.#storage?.others ?? []) {
      try {
        this.#core.merge(seed(), content(other.entries));
      } catch (error) {
        // This area stays for a later attempt.
        this.#storage.keep(other);
        this.#error = error;
      }
    }
    this.#changed();
    this.replaced(undefined, false);
    this.#flush();
  }

  #connect = () => {
    clearTimeout(this.#timers.connect);
    if (this.#isClosed || this.#socket || this.#state === "deleted") {
      return;
    }
    this.#tell("connecting");
    const WebSocket = this.#options.WebSocket ?? globalThis.WebSocket;
    const after = this.#after ? `${this.#urls[0].includes("?") ? "&" : "?"}after=${encodeURIComponent(this.#after)}` : "";
    const socket = (this.#socket = new WebSocket(this.#urls[0] + after));
    socket.binaryType = "arraybuffer";
    socket.onclose = ({ code, reason }) => this.#closed(socket, code, reason);
    socket.onerror = () => {};
    socket.onmessage = ({ data }) => socket === this.#socket && this.#receive(data);
    socket.onopen = () => this.#greet(socket).catch((error) => socket === this.#socket && this.#drop(error));
    this.#listen();
  };

  async #greet(socket) {
    const { token } = this.#options;
    const secret = (typeof token === "function" ? await token() : token) ?? "";
    socket.send(JSON.stringify({ token: secret, deletions: this.#deletions }));
  }

  #hurry = () => {
    this.#attempts = 0;
    this.#connect();
  };

  #receive(data) {
    this.#listen();
    try {
      if (typeof data === "string") {
        this.#welcome(JSON.parse(data));
      } else {
        this.#accepted();
        if (this.#core.receive(new Uint8Array(data))) {
          this.#changed();
          this.merged();
        }
      }
    } catch (error) {
      this.#drop(error);
      return;
    }
    this.#flush();
    if (this.#core.isCurrent()) {
      this.#after = undefined;
      this.#settle.resolve();
    }
  }

  /** The server has accepted the token. */
  #welcome({ cluster, node, deletions }) {
    this.#offered = deletions;
    if (!this.#core) {
      this.#open(cluster);
    } else if (cluster !== this.cluster) {
      throw new Error(`the local copy belongs to the cluster "${this.cluster}", and the server to "${cluster}"`);
    }
    this.#core.connected(node);
    this.#attempts = 0;
    this.#tell("online", null);
  }

  /** The server sends its first binary message when it has accepted the local copy. */
  #accepted() {
    if (this.#offered) {
      [this.#deletions, this.#offered] = [this.#offered, undefined];
      this.#note("deletions", this.#deletions);
    }
  }

  #note(key, value) {
    this.#storage?.note(key, value).catch((error) => this.#tell(this.#state, error));
  }

  #closed(socket, code, reason) {
    if (socket !== this.#socket) {
      return;
    }
    this.#disconnected();
    if (code === DELETED && this.#core) {
      this.#note("isDeleted", true);
      this.#settle.resolve();
      this.#tell("deleted", null);
      return;
    }
    if (!isRefusal(code)) {
      this.#retry(this.#error);
      return;
    }
    const error = new Error(reason || `refused with code ${code}`);
    this.#settle.reject(error);
    // A new attempt needs another token or another setting of the server, so it can wait.
    this.#attempts = Infinity;
    this.#retry(error);
  }

  /** Ends a link that cannot continue. */
  #drop(error) {
    const socket = this.#socket;
    this.#disconnected();
    socket?.close(4000);
    this.#retry(error);
  }

  #disconnected() {
    this.#socket = undefined;
    clearTimeout(this.#timers.silence);
    this.#core?.disconnected();
  }

  #retry(error) {
    if (this.#isClosed) {
      return;
    }
    this.#urls.push(this.#urls.shift());
    const pause = Math.min(FIRST_PAUSE * 2 ** this.#attempts, LONGEST_PAUSE);
    this.#attempts += 1;
    // Pages that a server has lost together do not return together.
    this.#timers.connect = setTimeout(this.#connect, pause * (0.5 + Math.random()));
    this.#tell("offline", error);
  }

  #changed() {
    this.version += 1;
    this.#isChanged = true;
  }

  #listen() {
    clearTimeout(this.#timers.silence);
    this.#timers.silence = setTimeout(() => this.#drop(new Error("the server does not answer")), SILENCE);
  }

  /** Sends and stores all news, and sets the timer of the Rust object. */
  #flush = () => {
    this.#isFlushing = false;
    clearTimeout(this.#timers.flush);
    if (this.#isClosed || !this.#core) {
      return;
    }
    const socket = this.#socket;
    if (socket?.readyState === 1) {
      let message;
      while (socket.bufferedAmount < BACKLOG && (message = this.#core.nextMessage())) {
        socket.send(message);
      }
      if (socket.bufferedAmount >= BACKLOG) {
        this.#timers.flush = setTimeout(this.#flush, 50);
      }
    }
    clearTimeout(this.#timers.core);
    const due = this.#core.dueIn();
    if (due !== undefined && this.#urls) {
      this.#timers.core = setTimeout(this.#timeout, Math.ceil(due));
    }
    this.#write();
    this.#notify();
  };

  #timeout = () => {
    try {
      this.#core.timeout();
    } catch (error) {
      this.#drop(error);
    }
    this.#flush();
  };

  /** Writes changes to the local store until it has everything. Changes during a write go into the next one. */
  #write() {
    if (this.#storage && this.#core) {
      this.#writing ??= this.#writeAll().finally(() => (this.#writing = undefined));
    }
    return this.#writing;
  }

  async #writeAll() {
    let changes;
    try {
      while ((changes = this.#core.nextChanges())) {
        await this.#storage.write(changes);
        this.#core.stored(true);
      }
      if (this.#core.isStored()) {
        await this.#storage.forgetOthers();
      }
      this.#notify();
    } catch (error) {
      if (changes) {
        // The next attempt repeats these changes.
        this.#core.stored(false);
      }
      if (!this.#isClosed) {
        this.#timers.write = setTimeout(() => this.#write(), LONGEST_PAUSE);
      }
      this.#tell(this.#state, error);
    }
  }

  #fail(error) {
    this.#settle.reject(error);
    this.#isClosed = true;
    this.#tell("closed", error);
  }

  #tell(state, error = this.#error) {
    [this.#state, this.#error] = [state, error];
    this.#notify();
  }

  #look() {
    const mayWrite = this.#core?.mayWrite();
    if (mayWrite !== undefined) {
      this.#access = mayWrite ? "write" : "read";
    }
    return {
      state: this.#state,
      access: this.#access,
      unsent: this.#core?.unsent(),
      stored: Boolean(this.#storage && this.#core?.isStored()),
      error: this.#error,
    };
  }

  /** Calls the subscribers once after all changes of this moment. */
  #notify() {
    if (this.#isNotifying) {
      return;
    }
    this.#isNotifying = true;
    queueMicrotask(() => {
      this.#isNotifying = false;
      const status = this.#look();
      const isNews = this.#isChanged || Object.keys(status).some((key) => status[key] !== this.#status[key]);
      [this.#status, this.#isChanged] = [status, false];
      if (isNews) {
        [...this.#subscribers].forEach(({ listener }) => listener(this));
      }
    });
  }
}

/** The name of a document in the local store: its first address without the query. */
export const storageName = (url) => String([url].flat()[0]).replace(/[?#].*/, "");
