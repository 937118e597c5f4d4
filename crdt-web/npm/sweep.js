// Sends the edits that closed documents and closed tabs have left in the local store.
//
// A *sweep* opens such a copy without showing it, and closes it when the server has its edits. It borrows the login of a
// document of the same user and server: one that is online, or the closed document itself.

import { hasUnsent, ownerOf } from "./copies.js";
import { isRefusal } from "./dialer.js";
import { LENDER } from "./login.js";
import { addresses } from "./options.js";
import { rescued, rescuedNames } from "./rescue.js";
import { readArea, unconfirmedAreas } from "./storage.js";
import { UNSENT, lockSweep, openAreas } from "./tabs.js";
import { remembered } from "./tokens.js";

/** @import { Copy } from "./copies.js" */
/** @import { Login } from "./login.js" */
/** @import { Status } from "./replica.js" */
/**
 * @typedef {{ opened: Promise<unknown>, close(): Promise<void>, core?: { free(): void } }} Hidden the replica of a sweep
 * @typedef {"empty" | "open" | "interrupted" | "refused"} Outcome `open` means that a tab can still leave edits
 *
 * @typedef {object} Job a document whose copies may have unsent edits
 * @property {"paused" | "due" | "running" | "outdated" | "refused"} state `outdated` runs, but may have missed a change
 * @property {number} interruptions
 * @property {ReturnType<typeof setTimeout>} [timer]
 * @property {Sender} [closed] the document of this name that has closed with unsent edits
 * @property {Hidden} [replica]
 */

/** The milliseconds before a sweep: after a `close`, which an `open` often follows, between two looks, and the most. */
const [AFTER_CLOSE, PAUSE, LONGEST_PAUSE] = [200, 2_000, 16_000];
/** The milliseconds after which changes that wait at the server make room for other copies. */
const PATIENCE = 10_000;
/** Each sweep holds a document in memory, and counts for the limits of its user. */
const MAX_RUNNING = 4;

/** @type {Map<string, Job>} by the name in the local store */
const jobs = new Map();
/** @type {Set<Sender>} the documents with a link, the newest link last */
const online = new Set();
/** @type {BroadcastChannel | undefined} It closes with the last link, so that the page can stay in the back/forward cache. */
let news;
let running = 0;

/** The part of an open document in the sweeps. */
export class Sender {
  #open;

  /**
   * @param {string} name
   * @param {URL[]} urls
   * @param {Login} login
   * @param {(urls: string[], options: object) => Hidden} open
   */
  constructor(name, urls, login, open) {
    this.name = name;
    this.urls = urls;
    this.#open = open;
    this.login = login;
  }

  /** Ends the sweep of this document, so that the document gets that copy and reports its refused changes only once. */
  async opening() {
    const job = jobs.get(this.name);
    if (job) {
      job.closed = undefined;
      schedule(this.name, PAUSE);
      await job.replica?.close();
    }
  }

  /** The server has accepted the token, which may have rights that earlier ones lacked. */
  linked() {
    online.add(this);
    hurry();
    if (!news) {
      news = new BroadcastChannel(UNSENT);
      news.onmessage = ({ data: name }) => /^(paused|due)$/.test(jobs.get(name)?.state ?? "") || schedule(name, PAUSE);
      // The status of an open document shows the errors of the store.
      findAll().catch(() => {});
    }
  }

  unlinked() {
    online.delete(this);
    if (online.size === 0) {
      news?.close();
      news = undefined;
    }
  }

  closedWithEdits() {
    schedule(this.name, AFTER_CLOSE).closed = this;
    globalThis.addEventListener?.("online", hurry);
  }

  /** Whether nobody else has signed in at this server since. */
  async isPresent() {
    const [last] = await remembered(this.urls[0].origin);
    return !last || last.user === this.login.user;
  }

  /**
   * A copy without an owner goes to the first user who opens it, so the user of another document must not take it.
   * @param {string} name
   * @param {Copy} copy
   */
  maySend(name, copy) {
    const isOwn = name === this.name || ownerOf(copy) !== "" || !this.login.user;
    return isOwn && this.login.owns(copy) && this.#addressesOf(name).length > 0;
  }

  /**
   * @param {string} name
   * @param {(status: Status) => void} onStatus
   */
  open(name, onStatus) {
    return this.#open(this.#addressesOf(name), { [LENDER]: this.login, onStatus });
  }

  /**
   * Returns none for a document of another server, which must not get this token.
   * @param {string} name
   */
  #addressesOf(name) {
    const [server, document] = split(addresses(name)[0]);
    const urls = this.urls.map((url) => new URL(url));
    // A session token belongs to one document.
    urls.filter((url) => url.searchParams.has("after")).forEach((url) => url.searchParams.delete("after"));
    const first = urls.find((url) => split(url)[0] === server);
    const others = urls.filter((url) => url !== first && Boolean(split(url)[1]) === Boolean(document));
    return first ? [name + first.search, ...others.map((url) => split(url)[0] + document + url.search)] : [];
  }
}

/**
 * Returns the server of an address, and the name of the document if that server has many.
 * @param {URL} url
 */
function split({ origin, pathname }) {
  const [, base = pathname, document = ""] = /^(.*?\/replicas\/)(.+)/.exec(pathname) ?? [];
  return [origin + base, document];
}

/**
 * A copy stored by 0.1.1 has neither note. It may have no edits at all, and could bring a deleted document back.
 * @param {Copy} copy
 */
const needsSweep = (copy) => hasUnsent(copy) && Boolean(copy.notes.unsent || copy.notes.deletions);

/** Returns the names of the documents whose copies this tab still tries to send. */
export const sweptNames = () => [...jobs].filter(([, { state }]) => state !== "refused").map(([name]) => name);

async function findAll() {
  const stored = (await unconfirmedAreas()).map(({ name }) => name);
  new Set([...stored, ...rescuedNames()]).forEach((name) => jobs.has(name) || schedule(name, 0));
}

/** Ends the pauses of all sweeps. */
export function hurry() {
  jobs.forEach((_, name) => schedule(name, 0));
}

/**
 * @param {string} name
 * @param {number} pause in milliseconds
 */
function schedule(name, pause) {
  const job = jobs.get(name) ?? { state: "paused", interruptions: 0 };
  jobs.set(name, job);
  if (job.state === "running" || job.state === "outdated") {
    job.state = "outdated";
    return job;
  }
  job.state = "paused";
  clearTimeout(job.timer);
  job.timer = setTimeout(() => {
    job.state = "due";
    runNext();
  }, pause);
  return job;
}

async function runNext() {
  const [name, job] = (running < MAX_RUNNING && [...jobs].find(([, { state }]) => state === "due")) || [];
  if (!name || !job) {
    return;
  }
  running += 1;
  job.state = "running";
  // After an error, the copy stays. Its next `open` reports the cause.
  const outcome = await sweep(name, job).catch(() => /** @type {const} */ ("refused"));
  running -= 1;
  finish(name, job, outcome);
  runNext();
}

/**
 * @param {string} name
 * @param {Job} job
 * @param {Outcome} outcome
 */
function finish(name, job, outcome) {
  const isOutdated = job.state === "outdated";
  // A job that stays goes behind all others.
  jobs.delete(name);
  if (outcome === "empty" && !isOutdated) {
    return;
  }
  jobs.set(name, job);
  job.state = "refused";
  job.interruptions = outcome === "interrupted" ? job.interruptions + 1 : 0;
  if (isOutdated || outcome !== "refused") {
    schedule(name, isOutdated ? AFTER_CLOSE : Math.min(PAUSE * Math.max(1, job.interruptions), LONGEST_PAUSE));
  }
}

/**
 * @param {string} name
 * @param {Job} job
 * @returns {Promise<Outcome>}
 */
async function sweep(name, job) {
  const { closed } = job;
  const senders = closed && (await closed.isPresent()) ? [closed, ...online] : [...online];
  if (senders.length === 0) {
    return "refused";
  }
  const areas = (await unconfirmedAreas(name)).map(({ area }) => area);
  const open = await openAreas(name, areas);
  const stored = await Promise.all(areas.filter((area) => !open.includes(area)).map((area) => readArea(name, area)));
  const copies = [...stored, ...rescued(name)].filter(needsSweep);
  const able = senders.filter((sender) => copies.some((copy) => sender.maySend(name, copy)));
  // An application can have a token for each document. But that of a closed one may have expired, so the newest gets a turn too.
  const own = able.findLast((sender) => sender.name === name);
  const sender = own && job.interruptions % 2 === 0 ? own : able.at(-1);
  if (!sender) {
    return open.length > 0 ? "open" : copies.length > 0 ? "refused" : "empty";
  }
  const release = await lockSweep(name);
  try {
    const outcome = release && job.state === "running" ? await send(name, job, sender) : "open";
    if (outcome === "refused" && job.closed === sender) {
      job.closed = undefined;
      return "interrupted";
    }
    return outcome === "refused" && own && own !== sender ? "interrupted" : outcome;
  } finally {
    await job.replica?.close();
    job.replica?.core?.free();
    job.replica = undefined;
    release?.();
  }
}

/**
 * @param {string} name
 * @param {Job} job
 * @param {Sender} sender
 * @returns {Promise<Outcome>}
 */
async function send(name, job, sender) {
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;
  let failures = 0;
  /** @type {Outcome} */
  const outcome = await new Promise((end) => {
    job.replica = sender.open(name, ({ state, unsent, waiting, error }) => {
      if (isRefusal(error?.code) || state === "deleted" || state === "closed") {
        end("refused");
      } else if (unsent === 0) {
        // An area that the replica cannot read stays unsent.
        end(error ? "refused" : "open");
      } else if (state === "offline" && ++failures >= sender.urls.length) {
        end("interrupted");
      } else if (waiting) {
        timer ??= setTimeout(end, PATIENCE, "interrupted");
      }
    });
    job.replica.opened.catch(() => end("refused"));
  });
  clearTimeout(timer);
  return outcome;
}
