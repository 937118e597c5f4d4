// Decides when a document connects, and to which address.

import { redirected } from "./socket.js";

/** The pauses between attempts to connect, in milliseconds: the first, the longest, and the one after a refusal. */
const [FIRST_PAUSE, LONGEST_PAUSE, REFUSED_PAUSE] = [500, 2_000, 32_000];
/** Pages that a server has lost together do not return together. The documents of one page do, so they need one socket. */
const PHASE = Math.random() * REFUSED_PAUSE;
/** The close code for an invalid token, and the number of times that a function gets to correct it at once. */
export const [UNAUTHORIZED, RENEWALS] = [4401, 2];
/** The close code for a document of another server, and the number of such answers in a row that a page follows. */
export const [MOVED, REDIRECTS] = [4421, 4];
/** The close codes for a link that the server has ended, for example with its token, and for a busy server. */
const [RESTART, AGAIN] = [1012, 1013];
/** The first two stop the scripts of a page. After the others, the network may work again. */
const EVENTS = ["pagehide", "freeze", "pageshow", "resume", "online", "visibilitychange"];

/** Close codes from 4400 to 4499 are refusals, and their reason is for people. */
export const isRefusal = (code = 0) => code >= 4400 && code < 4500;

/** @import { End } from "./socket.js" */

export class Dialer {
  /** The failed attempts since the page last had the state of a server. */
  attempts = 0;
  /** False before `start`, after `stop`, and while the browser keeps the page without running it. */
  mayConnect = false;
  #redirects = 0;
  /** The refused tokens since the last accepted one. */
  #renewals = 0;
  /** @type {"accepted" | "refused" | "failed" | undefined} */
  #outcome;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #owner;

  /**
   * @param {URL[]} urls The addresses of the document. The first one is in use.
   * @param {{ connect(): void, suspend(): void, canRenew: boolean }} owner
   */
  constructor(urls, owner) {
    this.urls = urls;
    this.#owner = owner;
  }

  start() {
    // `freeze` and `resume` do not bubble.
    EVENTS.forEach((type) => globalThis.addEventListener?.(type, this.#handle, true));
    this.mayConnect = true;
    this.now();
  }

  stop() {
    EVENTS.forEach((type) => globalThis.removeEventListener?.(type, this.#handle, true));
    this.mayConnect = false;
    clearTimeout(this.#timer);
  }

  /** Ends the pause. */
  now() {
    clearTimeout(this.#timer);
    [this.attempts, this.#renewals] = [0, 0];
    this.#owner.connect();
  }

  /** The server has accepted the token. */
  accepted() {
    [this.#renewals, this.#redirects, this.#outcome] = [0, 0, "accepted"];
  }

  /**
   * Returns whether the next link follows at once: with the next token, or to the server that a refusal names.
   * @param {End} end
   */
  continues({ code, reason }) {
    const { urls } = this;
    const isRenewal = code === RESTART && reason === "the token has expired" && this.#outcome === "accepted";
    const target = code === MOVED && this.#redirects++ < REDIRECTS && redirected(urls[0], reason);
    if (target) {
      // The other addresses stay, for the time when that server fails.
      this.urls = [target, ...[...urls.slice(1), urls[0]].filter(({ href }) => href !== target.href)];
    }
    this.#outcome = undefined;
    return isRenewal || Boolean(target);
  }

  /**
   * Tries the next address after a pause. Returns the error for the status, and whether it is a refusal.
   * @param {End} end
   */
  retry({ code, reason, error }) {
    // A cache can return an expired token, for example after the device has slept.
    const isRefused = isRefusal(code) && !(code === UNAUTHORIZED && this.#owner.canRenew && this.#renewals++ < RENEWALS);
    if (isRefused || code === AGAIN) {
      error ??= Object.assign(new Error(reason || `refused with code ${code}`), { code });
    }
    // After a refusal, a new attempt needs another token or another setting of the server, so it can wait.
    const pause = isRefused ? REFUSED_PAUSE : Math.min(FIRST_PAUSE * 2 ** this.attempts, LONGEST_PAUSE);
    this.urls = [...this.urls.slice(1), this.urls[0]];
    this.attempts += 1;
    [this.#redirects, this.#outcome] = [0, isRefused ? "refused" : "failed"];
    clearTimeout(this.#timer);
    this.#timer = setTimeout(this.#owner.connect, 1.25 * pause - ((performance.now() + PHASE + pause / 4) % pause));
    return { error, isRefused };
  }

  /** @param {Event & { persisted?: boolean }} event */
  #handle = ({ type, persisted }) => {
    if (type === "freeze" || type === "pagehide") {
      // The browser would keep the socket open. `freeze` comes later, so the application's last edits are still sent.
      if (type === "freeze" || (persisted && !("onfreeze" in document))) {
        this.mayConnect = false;
        this.#owner.suspend();
      }
    } else if (type !== "visibilitychange" || this.#outcome !== "refused") {
      // A refusal needs more than a look at the page.
      this.mayConnect ||= type === "pageshow" || type === "resume";
      this.now();
    }
  };
}
