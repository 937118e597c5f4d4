// A document in this page: its link to a server, its local store, and its subscribers.

import { CLUSTER, clusterOf, content, entriesOf, hasDeletion, hasUnsent, oldestMark } from "./copies.js";
import { Dialer, isRefusal } from "./dialer.js";
import { deliver } from "./draft.js";
import { Listeners, call } from "./listeners.js";
import { Login, forgotten, userChanged } from "./login.js";
import { opened, opening } from "./opening.js";
import { addresses, checkOptions, socketClass } from "./options.js";
import { createPresence } from "./presence.js";
import { operationsOf, refusalOf } from "./refusal.js";
import { Waiters } from "./saved.js";
import { Siblings } from "./siblings.js";
import { Channel } from "./socket.js";
import { openStorage } from "./storage.js";
import { Sender } from "./sweep.js";

/** The milliseconds in which a server can still get the changes of an earlier link, for example from its peers. */
const CONFIRMATION = 500;
/** The close codes for a copy that the server cannot take, and for a copy of a deleted document. */
const [CONFLICT, DELETED] = [4409, 4410];

const seed = () => crypto.getRandomValues(new Uint8Array(32));

/** Opens a document. `Core` is a class that the Rust macro `replica!` has exported. */
export async function openReplica(Core, url, options = {}) {
  return opened(new Replica(Core, url, options));
}

export { opened };

export class Replica {
  #Core;
  #core;
  /** Whether the core is that of a document without a server. */
  #isLocal = false;
  /** It is set while the document has a server. */
  #dialer;
  #login;
  /** Opens the local copy of the user, and then connects. */
  #load;
  #options;
  #channel;
  #storage;
  #siblings;
  /** It is set if the application has opened this document with a local store. */
  #sender;
  #presence = createPresence();
  #subscribers = new Listeners();
  #refusalListeners = new Listeners();
  /** The rebuild that has begun: the value before it, and the calls of `discard` that wait for it. */
  #rebuild = { value: undefined, isPending: false, ends: [] };
  #state = "connecting";
  #access;
  /** The present problems by their source. Each goes when its source works again. */
  #errors = { link: null, edits: null, refused: null, tabs: null, presence: null };
  #status = {};
  /** The status that the subscribers know. */
  #told;
  #timers = {};
  /** The time at which the timer of the Rust object fires. */
  #due = Infinity;
  #isChanged = false;
  /** Whether there are edits since the last flush. */
  #isEdited = false;
  #isNotifying = false;
  #isClosed = false;
  #closing;
  /** Whether the server had everything at the end of the last link, and there is no edit since. */
  #isConfirmed = false;
  #waiters = new Waiters(() => ({
    state: this.#state,
    core: this.#core,
    storage: this.#isLocal ? undefined : this.#storage,
    isConfirmed: this.#isConfirmed,
    refusal: isRefusal(this.#errors.link?.code) ? this.#errors.link : this.#errors.edits,
    send: () => this.#channel?.wake(),
  }));
  #discarding;
  /** During `connect`: the declared kinds, the replica that gets the verdict of the server, and its result. */
  #draft = {};
  /** The server's mark for the deletions of the name, from the last link that has accepted this copy. */
  #deletions = "";
  /** The mark of the present link, until its first message. */
  #offered;
  /** Settles `opened`, as long as that is pending. */
  #settle;
  /** The session token that the server must reach, until this page has the state of the server. */
  #after;

  constructor(Core, url, options = {}) {
    this.#Core = Core;
    if (url !== undefined) {
      this.#begin(url, options);
      return;
    }
    checkOptions(options);
    this.#options = options;
    this.#core = new Core(options.cluster ?? "local", seed(), []);
    this.#isLocal = true;
    this.#draft.kinds = JSON.stringify(options.kinds);
    this.#state = "local";
    this.opened = Promise.resolve();
  }

  /** The number of times that the document may have changed. */
  version = 0;

  /** The object of the Rust class. Change it only in `edit`. */
  get core() {
    return this.#core;
  }

  get presence() {
    return this.#presence.presence;
  }

  get status() {
    const { link, edits, refused, tabs, presence } = this.#errors;
    const status = {
      state: this.#state,
      access: this.#access,
      unsent: this.#state === "online" ? this.#core.unsent() : undefined,
      stored: Boolean(this.#core && !this.#isLocal && !this.#isEdited && this.#storage?.isStored),
      waiting: this.#state === "closed" ? undefined : this.#core?.waitReason?.(),
      error: link ?? edits ?? this.#storage?.error ?? refused ?? tabs ?? presence,
    };
    if (Object.keys(status).some((key) => status[key] !== this.#status[key])) {
      this.#status = status;
    }
    return this.#status;
  }

  /** Calls `edit` with the Rust object. A microtask then stores and sends the change. */
  edit(edit) {
    if (this.#isClosed) {
      throw new Error("the document is closed");
    }
    if (this.#state === "deleted") {
      throw new Error("the document was deleted; call `discard` to drop this copy and reopen the name");
    }
    if (this.#access === "read") {
      throw new Error("this token may only read the document");
    }
    try {
      return edit(this.#core);
    } finally {
      this.#changed();
      this.#errors.refused = null;
      if (!this.#isEdited) {
        this.#isEdited = true;
        queueMicrotask(this.#flush);
      }
    }
  }

  /** Runs after each call of the Rust object that may have changed the document and was no `edit`. */
  merged() {}

  /** Runs after `core` became another object. With `keeps`, it moves the content of the local document `previous` over. */
  replaced(previous, keeps) {
    if (keeps) {
      this.#core.merge(seed(), entriesOf(previous));
    }
  }

  /** Calls `listener` after each change of the document or its status. Returns a function that ends this. */
  subscribe(listener) {
    this.#told ??= this.status;
    return this.#subscribers.add(listener);
  }

  /** Calls `listener` for each change that the server has refused. Returns a function that ends this. */
  onRefused(listener) {
    return this.#refusalListeners.add(listener);
  }

  /** Gives a local document a server. If the server refuses it, the document stays local. */
  async connect(url, options = {}) {
    if (this.#state !== "local") {
      throw new Error(this.#isClosed ? "the document is closed" : "the document has a server already, and cannot be connected again");
    }
    if (options.initial !== undefined || options.kinds !== undefined) {
      throw new TypeError("`initial` and `kinds` can only be set when the document is created");
    }
    this.#begin(url, options);
    this.#tell("connecting");
    try {
      await this.opened;
    } catch (error) {
      if (this.#isLocal && !this.#isClosed) {
        await this.#stop();
        [this.#storage, this.#errors.link] = [undefined, null];
        this.#tell(this.#isClosed ? "closed" : "local");
      }
      throw error;
    }
  }

  /** Connects now with a new token, without the pause after a failure. A present link ends first. */
  reconnect(...unknown) {
    if (unknown.length > 0) {
      throw new TypeError("`reconnect` takes no argument; for a new token, pass a function as the option `token` of `open`");
    }
    this.#needServer();
    [this.#errors.link, this.#errors.edits] = [null, null];
    this.#disconnect();
    this.#endDiscards();
    this.#dialer.now();
    this.#draft.courier?.reconnect();
  }

  /** Waits until the device or the server has stored the edits so far. */
  async saved(options = {}) {
    this.#flush();
    // After an error of the store, this is a new attempt.
    this.#storage?.flush(true);
    await this.#waiters.wait(options);
  }

  /** Replaces a copy that the server refuses with the document of the server. */
  async discard() {
    if (await this.#discard()) {
      this.#storage?.tabs.post({ discard: true, user: this.#login.user });
    }
  }

  /** Ends the link, and waits until the local store has everything. */
  close() {
    return (this.#closing ??= this.#close());
  }

  #closeFor(error) {
    this.#errors.link = error;
    this.#settle?.(error);
    this.close();
  }

  async #close() {
    this.#flush();
    this.#isClosed = true;
    this.#settle?.(new Error("the document is closed"));
    this.#discarding?.fresh.close();
    this.#rebuild.ends.splice(0).forEach((end) => end(false));
    await this.#stop();
    if (this.#storage?.notes.unsent) {
      this.#sender?.closedWithEdits();
    }
    this.#tell("closed");
  }

  /** Ends the link and the timers, and closes the local store. */
  async #stop() {
    this.#login?.close();
    this.#draft.courier?.close();
    this.#draft = { kinds: this.#draft.kinds };
    this.#dialer?.stop();
    this.#dialer = undefined;
    Object.keys(this.#timers).forEach((timer) => this.#cancel(timer));
    this.#disconnect();
    if (this.#state === "online") {
      this.#state = "offline";
    }
    await this.#storage?.close();
  }

  /** Starts to open the document at a server. */
  #begin(url, options) {
    checkOptions(options);
    socketClass(options);
    const { signal } = options;
    signal?.throwIfAborted();
    const canRenew = typeof options.token === "function";
    const dialer = (this.#dialer = new Dialer(addresses(url), { connect: this.#connect, suspend: this.#suspend, canRenew }));
    this.#login = new Login(dialer.urls, { ...options });
    this.#options = { ...options, onStatus: options.onStatus ?? this.#options?.onStatus };
    this.#after = options.after;
    [this.opened, this.#settle] = opening(signal, () => (this.#settle = undefined));
    const failed = (error) => {
      if (this.#dialer === dialer) {
        this.#errors.link = error;
        this.#settle?.(error);
      }
    };
    this.#load = () => this.#start(storageName(url), dialer).catch(failed);
    this.#load();
  }

  async #start(name, dialer) {
    const failed = (error) => {
      this.#errors.tabs = error;
      this.#notify();
    };
    const { token, WebSocket } = this.#options;
    const openCopy = (urls, options) => new Replica(this.#Core, urls, { token, WebSocket, ...options });
    const sender = this.#options.storage === false || this.#login.isBorrowed ? undefined : new Sender(name, dialer.urls, this.#login, openCopy);
    // The hooks of a subclass need its fields, so this waits in each case.
    await sender?.opening();
    const storage = this.#options.storage === false ? undefined : await openStorage(name, this.#login, this.#stored, this.#fromTab).catch(failed);
    if (this.#dialer !== dialer) {
      await storage?.close();
      return;
    }
    // A copy with a link takes no edits of other tabs, because the server has not checked them against deletions.
    const mayMerge = () => this.#dialer === dialer && this.cluster && !this.#discarding && /^(offline|connecting)$/.test(this.#state);
    [this.#storage, this.#siblings] = [storage, storage && sender && new Siblings(storage, { mayMerge, merge: this.#mergeTab, failed })];
    this.#sender = storage && sender;
    const areas = storage ? [storage, ...storage.others] : [];
    if (this.#login.isBorrowed && !areas.some(hasUnsent)) {
      throw new Error("another tab has taken over or deleted the local copy");
    }
    const isDeleted = storage?.notes.isDeleted;
    if (isDeleted && this.#isLocal) {
      throw new Error("this browser has a copy of a deleted document at this address; call `forget` first");
    }
    this.#deletions = oldestMark(areas.map(({ notes }) => notes.deletions));
    const cluster = areas.map(({ entries }) => clusterOf(entries)).find(Boolean) ?? this.#options.cluster;
    if (this.#isLocal && this.#core.rewrite) {
      await this.#deliver(Boolean(cluster));
      if (this.#dialer !== dialer) {
        return;
      }
    }
    if (cluster) {
      this.#open(cluster);
      // The page can show the local copy at once.
      if (!this.#after || isDeleted) {
        this.#settle?.();
      }
    }
    if (isDeleted) {
      this.#tell("deleted");
    }
    dialer.start();
  }

  /** Waits for the verdict on a local JSON document, if the server checks changes. */
  async #deliver(hasCluster) {
    const [{ token, WebSocket, after }, draft] = [this.#options, this.#draft];
    const onStatus = ({ state, error }) => {
      if (this.#draft.courier === courier && /^(offline|connecting)$/.test(state)) {
        this.#errors.link = error;
        this.#tell(state);
      }
    };
    const courier = (draft.courier = new Replica(this.#Core, this.#dialer.urls, { token, WebSocket, after, onStatus, storage: false }));
    const newCore = () => new this.#Core("local", seed(), []);
    // The server of a user who has signed in usually checks changes, and would refuse a loaded copy later.
    const worksOffline = hasCluster && (!this.#login.user || newCore().canAdopt(this.#core));
    try {
      draft.delivery = await deliver(courier, { document: this, newCore, kinds: draft.kinds, worksOffline });
      this.#deletions ||= draft.delivery ? courier.#deletions : "";
    } finally {
      draft.courier = undefined;
      await courier.close();
    }
  }

  /** Creates the Rust object with the content of the local store. */
  #open(cluster) {
    const storage = this.#storage;
    const core = new this.#Core(cluster, seed(), content(storage?.entries ?? []));
    const isUnsent = storage && (this.#isLocal || [storage, ...storage.others].some(hasUnsent));
    // An area that cannot be added stays for a later attempt.
    const kept = storage?.others.filter(({ entries }) => !this.#mergeArea(core, entries));
    const { delivery } = this.#draft;
    if (delivery) {
      core.merge(seed(), entriesOf(delivery.core));
      const rest = delivery.rest(this.#core);
      if (rest) {
        core.adopt(rest);
      }
      [this.#draft, this.#isEdited] = [{}, true];
    }
    this.#replace(core, cluster, this.#isLocal && !delivery, delivery && !delivery.isRewritten);
    storage?.noteUnsent(isUnsent);
    storage?.adopt(kept);
    this.#flush();
  }

  /** Returns whether the core has the content of the area now. */
  #mergeArea(core, entries) {
    try {
      core.merge(seed(), content(entries));
      return true;
    } catch (error) {
      this.#errors.tabs = error;
      return false;
    }
  }

  /** With `isDelivered`, the core has the entries of the previous one already. */
  #replace(core, cluster, keeps, isDelivered = false) {
    const previous = this.#core;
    this.#core = core;
    this.#changed();
    try {
      this.replaced(previous, keeps, isDelivered);
    } catch (error) {
      this.#core = previous;
      this.#settle?.(error);
      throw error;
    }
    previous?.free();
    [this.cluster, this.#isLocal] = [cluster, false];
    this.#isEdited ||= keeps;
    if (this.#storage && !this.#storage.entries.has(CLUSTER)) {
      this.#storage.add([[CLUSTER, new TextEncoder().encode(cluster)]]);
    }
    this.#storage?.note("user", this.#login.user);
    this.#noteDeletions();
  }

  #noteDeletions() {
    if (this.#deletions) {
      this.#storage?.note("deletions", this.#deletions);
    }
  }

  #connect = () => {
    if (!this.#dialer?.mayConnect || this.#channel || this.#state === "deleted") {
      return;
    }
    this.#tell("connecting");
    const channel = new Channel(socketClass(this.#options), this.#dialer.urls[0], this.#after, {
      greeting: async () => {
        const token = await this.#login.token();
        // Without a cluster, the document has no data of a user yet.
        if (this.#channel === channel && !this.#login.greets(token) && this.cluster) {
          this.#closeFor(userChanged());
        }
        return { token, deletions: this.#deletions };
      },
      welcome: (welcome) => this.#onLink(() => this.#welcome(welcome)),
      receive: (message) => this.#onLink(() => this.#receive(message)),
      control: (message) => this.#control(message),
      next: () => (this.#state === "online" ? this.#core.nextMessage() : undefined),
      closed: (end) => this.#closed(end),
    });
    this.#channel = channel;
  };

  /** The browser stops the scripts of this page, for example in its back/forward cache. */
  #suspend = () => this.#channel && this.#closed({});

  /** Runs a step of the link. An error ends the link. */
  #onLink(step) {
    try {
      step();
      this.#beginRebuild();
    } catch (error) {
      this.#closed({ error });
    }
    this.#flush();
  }

  /** Fetches the document again if it has changes that the server refuses. The Rust object does that on a new link. */
  #beginRebuild() {
    const isConversion = this.#core?.wantsRebuild?.();
    if (isConversion === undefined || this.#rebuild.isPending) {
      return;
    }
    const begin = () => {
      this.#rebuild.isPending = false;
      if (this.#state === "online" && this.#core.wantsRebuild() !== undefined) {
        this.#rebuild.value = this.value;
        this.#core.beginRebuild();
        this.#disconnect();
        this.#connect();
      }
    };
    this.#rebuild.isPending = true;
    if (isConversion && this.#storage) {
      this.#storage.tabs.takeTurn(begin);
    } else {
      begin();
    }
  }

  /** The Rust object has replaced its document. */
  #rebuilt(refused) {
    const { value, ends } = this.#rebuild;
    this.#rebuild.value = undefined;
    this.#changed();
    this.replaced(undefined, false);
    const errors = refused.map(([reason, note]) => Object.assign(refusalOf(reason), { operations: operationsOf(note), value }));
    // A sweep has nobody to tell. It stores nothing more, so the next `open` offers these changes again.
    this.#isClosed ||= this.#login.isBorrowed && errors.length > 0;
    if (errors.length > 0 || ends.length > 0) {
      this.#waiters.reject(errors[0] ?? new Error("the edits were discarded"), "server");
    }
    this.#errors.refused = errors[0] ?? this.#errors.refused;
    ends.splice(0).forEach((end) => end(true));
    errors.forEach((error) => queueMicrotask(() => this.#refusalListeners.call(error)));
  }

  /** The server has accepted the token. */
  #welcome({ cluster, node, access, deletions, user }) {
    const [channel, { hidesCopies }] = [this.#channel, this.#login];
    this.#offered = deletions;
    this.#dialer.accepted();
    if (!this.#login.accepted(user) && this.cluster) {
      this.#closeFor(userChanged());
    } else if (this.#login.isBorrowed && !this.#deletions && hasDeletion(deletions)) {
      // The server would take a copy without a mark for a new document. Only an `open` may ask for that.
      this.#closeFor(new Error("the local copy was not sent, because it may predate a deletion of the document"));
    } else if (this.#isLocal && access === "read") {
      this.#closed({ code: 4403, reason: "this token may only read the document, so the server would refuse this copy" });
    } else if (!this.#core && hidesCopies && this.#storage) {
      // The login works again, and the copy of its user can have unsent edits.
      this.#dialer.stop();
      this.#disconnect();
      this.#storage.close().then(this.#load, this.#load);
    } else if (!this.#core || this.#isLocal) {
      this.#open(cluster);
    } else if (cluster !== this.cluster) {
      const reason = `the local copy belongs to the cluster "${this.cluster}", and the server to "${cluster}"`;
      this.#closed({ code: CONFLICT, reason });
    }
    if (this.#channel !== channel) {
      return;
    }
    this.#storage?.note("user", this.#login.user);
    this.#core.connected(node);
    this.#errors.link = null;
    this.#tell("online");
    this.#sender?.linked();
    this.#presence.link((message) => {
      this.#errors.presence = null;
      this.#notify();
      channel.control(message);
    });
  }

  #receive(message) {
    // The server sends its first message of the protocol when it has accepted the local copy.
    if (this.#offered) {
      [this.#deletions, this.#offered] = [this.#offered, undefined];
      this.#noteDeletions();
    }
    const core = this.#core;
    const isChanged = core.receive(message);
    const mayWrite = core.mayWrite();
    this.#access = mayWrite === undefined ? this.#access : mayWrite ? "write" : "read";
    if ((this.#settle || this.#dialer.attempts > 0 || this.#after) && core.isCurrent()) {
      [this.#after, this.#dialer.attempts] = [undefined, 0];
      this.#settle?.();
    }
    if (this.#access === "read" && core.unsent() > 0 && !core.hasArrived()) {
      this.#timers.refusal ??= setTimeout(this.#refuseEdits, CONFIRMATION);
    } else if (mayWrite !== undefined) {
      this.#cancel("refusal");
      this.#errors.edits = null;
    }
    const refused = isChanged && core.takeRebuilt?.();
    if (refused) {
      this.#rebuilt(refused);
    } else if (isChanged) {
      this.#merged();
    }
  }

  #refuseEdits = () => {
    const text = "this token may only read the document, so the server refuses the edits of this copy; `discard` drops them";
    this.#errors.edits ??= Object.assign(new Error(text), { code: 4403 });
    this.#notify();
  };

  #control(message) {
    if (message.other) {
      this.#presence.receive(message);
    } else if (message.problem) {
      this.#errors.presence = new Error(message.problem);
      this.#notify();
    }
  }

  /** The link has ended, or cannot continue. */
  #closed(end) {
    this.#disconnect();
    this.#endDiscards();
    if (end.code === DELETED && this.#core && !this.#isLocal) {
      this.#storage?.note("isDeleted", true);
      this.#storage?.flush(true);
      this.#errors.link = null;
      this.#settle?.();
      this.#tell("deleted");
    } else if (this.#dialer?.continues(end)) {
      this.#connect();
    } else if (this.#dialer) {
      const { error, isRefused } = this.#dialer.retry(end);
      if (error && error.message !== this.#errors.link?.message) {
        this.#errors.link = error;
      }
      if (isRefused) {
        this.#settle?.(error);
      }
      this.#tell("offline");
      this.#siblings?.share(false);
      this.#siblings?.collect();
    }
  }

  #endDiscards() {
    this.#rebuild.ends.splice(0).forEach((end) => end(Promise.reject(new Error("the connection was closed; call `discard` again"))));
  }

  #disconnect() {
    const channel = this.#channel;
    this.#channel = undefined;
    channel?.close();
    this.#login?.expire();
    this.#sender?.unlinked();
    this.#cancel("refusal");
    this.#presence.link(undefined);
    if (this.#state === "online") {
      this.#isConfirmed = this.#core.unsent() === 0;
      this.#core.disconnected();
    }
  }

  #cancel(timer) {
    clearTimeout(this.#timers[timer]);
    this.#timers[timer] = undefined;
  }

  #changed() {
    this.version += 1;
    this.#isChanged = true;
  }

  #merged() {
    this.#changed();
    call(() => this.merged());
  }

  /** Sends and stores all news, and sets the timer of the Rust object. */
  #flush = () => {
    const [core, storage, isEdited] = [this.#core, this.#storage, this.#isEdited];
    this.#isEdited = false;
    this.#notify();
    if (this.#isClosed || !core || this.#isLocal) {
      return;
    }
    if (isEdited) {
      this.#isConfirmed = false;
      // An import needs a conversion.
      this.#beginRebuild();
    }
    // The store repeats failed writes by itself, so the Rust object need not wait.
    for (let changes; storage && (changes = core.nextChanges()); core.stored(true)) {
      storage.add(changes);
      storage.noteUnsent(isEdited || Boolean(storage.notes.unsent));
    }
    if (storage?.notes.unsent && this.#state === "online" && core.unsent() === 0) {
      storage.noteUnsent(false);
    }
    storage?.flush(isEdited);
    if (isEdited) {
      // The page may be gone before the transaction ends.
      this.#siblings?.share(this.#state === "online", true);
    }
    this.#channel?.wake();
    const wait = Math.ceil(core.dueIn() ?? Infinity);
    const due = performance.now() + wait;
    if (due < this.#due - 1) {
      this.#due = due;
      clearTimeout(this.#timers.core);
      this.#timers.core = setTimeout(this.#timeout, wait);
    }
  };

  #timeout = () => {
    this.#due = Infinity;
    this.#onLink(() => this.#core.timeout());
  };

  /** A transaction of the local store has ended. */
  #stored = () => {
    this.#siblings?.share(this.#state === "online");
    this.#notify();
  };

  #fromTab = ({ changed, discard, user, forget }) => {
    // A draft that is still connecting has no local copy.
    if (this.#isClosed || (this.#isLocal && !this.#storage)) {
      return;
    }
    if (forget) {
      this.#closeFor(forgotten());
    } else if (discard && this.#storage && user === this.#login.user) {
      // If this fails, the status of this tab shows the cause.
      this.#discard().catch(() => {});
    } else if (changed) {
      this.#siblings?.collect(changed);
    }
  };

  /** Adds the edits of another tab. */
  #mergeTab = (other) => {
    if (this.#login.owns(other) && !other.notes.isDeleted && clusterOf(other.entries) === this.cluster) {
      this.#deletions = oldestMark([this.#deletions, other.notes.deletions]);
      this.#noteDeletions();
      this.#storage.noteUnsent([this.#storage, other].some(hasUnsent));
      [this.#errors.tabs, this.#isConfirmed] = [null, false];
      this.#mergeArea(this.#core, other.entries);
      this.#merged();
      this.#flush();
    }
  };

  #needServer() {
    if (!this.#dialer) {
      throw new Error(this.#isClosed ? "the document is closed" : "the document has no server");
    }
  }

  /** Returns whether the copy was replaced. */
  async #discard() {
    this.#needServer();
    if (this.#state === "online" && this.#access === "write") {
      if (!this.#core.dropWaiting?.()) {
        return false;
      }
      return new Promise((resolve) => {
        this.#rebuild.ends.push(resolve);
        this.#onLink(() => {});
      });
    }
    if (!this.#discarding) {
      const { token, WebSocket } = this.#options;
      // The page shows the old copy until the new one is complete.
      const fresh = new Replica(this.#Core, this.#dialer.urls, { token, WebSocket, storage: false });
      const done = this.#take(fresh).finally(() => (this.#discarding = undefined));
      this.#discarding = { fresh, done };
    }
    return this.#discarding.done;
  }

  async #take(fresh) {
    await (await opened(fresh)).close();
    if (!this.#isClosed && !this.#login.follows(fresh.#login)) {
      this.#closeFor(userChanged());
    }
    const isRefused = fresh.#access === "read" || this.#state === "deleted" || this.#errors.link?.code === CONFLICT;
    if (!isRefused || this.#isClosed) {
      return false;
    }
    this.#disconnect();
    this.#waiters.reject(new Error("the edits were discarded"));
    this.#siblings?.clear();
    [this.#state, this.#access, this.#deletions] = ["offline", fresh.#access, fresh.#deletions];
    [this.#errors.link, this.#errors.edits, this.#isConfirmed] = [null, null, true];
    this.#storage?.clear();
    this.#replace(fresh.#core, fresh.cluster, false);
    this.#flush();
    this.#connect();
    await (this.#storage && this.saved({ on: "device" }));
    return true;
  }

  #tell(state) {
    this.#state = state;
    if (state !== "connecting" && state !== "online") {
      this.#presence.dropOld();
    }
    this.#notify();
  }

  /** Calls the subscribers once after all changes of this moment. */
  #notify() {
    if (this.#isNotifying) {
      return;
    }
    this.#isNotifying = true;
    queueMicrotask(() => {
      this.#isNotifying = false;
      const { onStatus } = this.#options;
      const [isChanged, told] = [this.#isChanged, this.#told];
      const status = onStatus || this.#subscribers.size > 0 ? this.status : undefined;
      [this.#told, this.#isChanged] = [status, false];
      this.#waiters.answer();
      if (onStatus && status !== told) {
        call(onStatus, status);
      }
      if (isChanged || status !== told) {
        this.#subscribers.call(this);
      }
    });
  }
}

/** The name of a document in the local store: its first address without the query. */
export const storageName = (url) => String([url].flat()[0]).replace(/[?#].*/, "");
