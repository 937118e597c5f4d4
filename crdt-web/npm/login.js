// The user of an open document: it selects the local copies, and must stay the same on every link.

import { ownerOf, writersOf } from "./copies.js";
import { MOVED, UNAUTHORIZED, isRefusal } from "./dialer.js";
import { socketClass } from "./options.js";
import { Channel, redirected } from "./socket.js";
import { SIGN_INS, claimsOf, identityOf, remember, remembered } from "./tokens.js";

/** @import { Copy } from "./copies.js" */
/** @import { Identity } from "./tokens.js" */
/** @typedef {{ user?: string, code?: number, reason?: string, isWelcome?: boolean }} Answer */

/** The milliseconds for which a local copy waits for the token, and then for the name of its user. */
const PATIENCE = 5_000;
/** The same time if the browser knows that it has no network. */
const OFFLINE_PATIENCE = 500;

/** The names of the errors with which a document closes by itself. */
export const [USER_CHANGED, FORGOTTEN] = ["UserChangedError", "ForgottenError"];
/** @type {(name: string, cause: string) => Error} */
const closedError = (name, cause) => Object.assign(new Error(`the document was closed, because ${cause}`), { name });
export const userChanged = () => closedError(USER_CHANGED, "the token belongs to another user; open it again");
export const forgotten = () => closedError(FORGOTTEN, "`forget` deletes its local copies");

/** The option of a sweep: the login of the document whose token it uses. */
export const LENDER = Symbol("lender");

export class Login {
  /** Whether this is the login of a sweep. The user did not ask for it, so it does not count as a sign-in. */
  isBorrowed = false;
  /** True from a failed login beside a reachable server, until a server accepts a token. */
  hidesCopies = false;
  #identity = identityOf("");
  /** The token of the present link. */
  #token = "";
  /** Until this time, the first link takes the token of `identify`. */
  #freshUntil = 0;
  /** The user that the opened copy names, if the token names none. */
  #inherited = "";
  #hasStore = false;
  #isAnnounced = false;
  #isClosed = false;
  #endWait = () => {};
  #urls;
  #options;

  /**
   * @param {URL[]} urls
   * @param {{ token?: string | (() => string | Promise<string>), WebSocket?: typeof WebSocket, [LENDER]?: Login }} options
   */
  constructor(urls, options) {
    this.#urls = urls;
    this.#options = options;
    const lender = options[LENDER];
    if (lender) {
      this.isBorrowed = true;
      this.#identity = lender.#identity;
      this.#inherited = lender.#inherited;
      this.#token = lender.#token;
    }
  }

  /** The name of the user, or "" if it is unknown. */
  get user() {
    return this.#identity.user;
  }

  /**
   * Finds the user before a copy is shown. It asks the server only if the login fails, or a new token meets the
   * copies of other names.
   * @param {Copy[]} copies
   */
  async identify(copies) {
    if (this.#hasStore || this.isBorrowed) {
      return;
    }
    const [token, known] = await Promise.all([this.#inTime(this.#fetch()), remembered(this.#urls[0].origin)]);
    const shown = identityOf(token ?? "");
    const owners = copies.map((copy) => copy.notes.user ?? ownerOf(copy)).filter(Boolean);
    // After the browser has cleared the database, an open tab writes only its copy again.
    const [only = "", ...further] = new Set(copies.map(({ notes }) => notes.user).filter(Boolean));
    const last = known[0] ?? { key: "", user: further.length > 0 ? "" : only };
    let identity = token === undefined ? last : (known.find(({ key }) => key === shown.key) ?? shown);
    [this.#token, this.#freshUntil] = [token ?? "", token ? performance.now() + PATIENCE : 0];
    const hasFailed = token === undefined ? last.user || copies.length > 0 : !token && owners.length > 0;
    if (hasFailed && typeof this.#options.token === "function") {
      // Only a missing network excuses a missing token. A server can also know its user by a cookie.
      const { user, code, isWelcome } = await this.#ask("");
      identity = user ? { ...shown, user, isNamed: true } : code || isWelcome ? shown : last;
      this.hidesCopies = Boolean(code);
    } else if (token !== undefined && !identity.isNamed && owners.length > 0 && !owners.includes(identity.user)) {
      const { user, code, isWelcome } = await this.#ask(token);
      // A function that gets no answer can return anything. An invalid token does not get the copy of a signed one.
      const isNobody = code === UNAUTHORIZED ? token && !known[0]?.subject : !code && !isWelcome && typeof this.#options.token === "function";
      if (user) {
        identity = { ...shown, user, isNamed: true };
      } else if (isNobody && !shown.subject) {
        identity = known[0] ?? shown;
      }
    }
    this.#identity = identity;
    this.#inherited = identity.user ? "" : (copies.filter(this.owns).map(ownerOf).find(Boolean) ?? "");
    this.#hasStore = true;
    if (identity !== known[0]) {
      this.#remember();
    }
  }

  /**
   * Whether this user may see a copy, and send its edits. A copy without an owner goes to the first user.
   * @param {Copy} copy
   */
  owns = (copy) => {
    if (this.hidesCopies) {
      return false;
    }
    const { user, subject, isNamed } = this.#identity;
    const owner = ownerOf(copy);
    // A copy stored by 0.1.2 or earlier can have waiting changes of several users. Each user must still send them.
    if (!owner || owner === user || owner === subject || (user && writersOf(copy).includes(user))) {
      return true;
    }
    // Such a copy has no note of its user, and its server could take the owner's name from any claim.
    return !copy.notes.user && !isNamed && (!subject || JSON.stringify(claimsOf(this.#token)).includes(`:${JSON.stringify(owner)}`));
  };

  /** Returns the token for a link. */
  async token() {
    return performance.now() < this.#freshUntil ? this.#token : this.#fetch();
  }

  /** An attempt to connect has ended, so the next one needs a new token. */
  expire() {
    this.#freshUntil = 0;
  }

  /**
   * Notes the token of a link. Returns false if the token shows another user.
   * @param {string} token
   */
  greets(token) {
    const [shown, { subject }] = [identityOf(token), this.#identity];
    const isSame = !shown.subject || !subject || shown.subject === subject;
    this.#token = token;
    if (!isSame) {
      this.#become(shown);
    }
    return isSame;
  }

  /**
   * Notes that the server has accepted the token. Returns false if the token is that of another user.
   * @param {string | undefined} name the name from the server
   */
  accepted(name) {
    const [shown, before] = [identityOf(this.#token), this.#identity];
    this.hidesCopies = false;
    if (name) {
      this.#become({ ...shown, user: name, isNamed: true });
    } else if (shown.subject && !before.subject) {
      this.#become(shown);
    }
    if (!this.#isAnnounced && this.#hasStore) {
      this.#isAnnounced = true;
      const channel = new BroadcastChannel(SIGN_INS);
      channel.postMessage(shown.key);
      channel.close();
    }
    const expected = before.user || (name && this.#inherited);
    if (!expected) {
      // An open document goes to its first user. A sweep needs the lender's own token as proof, which a cookie is not.
      return !this.isBorrowed || !this.user || (before.key !== "" && before.key === shown.key);
    }
    return expected === this.user || (!before.isNamed && expected === shown.subject);
  }

  /**
   * Takes the token that a server has accepted on another link. Returns false if it is that of another user.
   * @param {Login} other
   */
  follows(other) {
    return this.greets(other.#token) && this.accepted(other.#identity.isNamed ? other.user : undefined);
  }

  /** Ends the waits of `identify`. */
  close() {
    this.#isClosed = true;
    this.#endWait();
  }

  /** @param {Identity} identity */
  #become(identity) {
    const isNew = JSON.stringify(identity) !== JSON.stringify(this.#identity);
    this.#identity = identity;
    if (isNew) {
      this.#remember();
    }
  }

  #remember() {
    if (this.#hasStore && this.#identity.key) {
      remember(this.#urls[0].origin, this.#identity);
    }
  }

  async #fetch() {
    const { token } = this.#options;
    return (typeof token === "function" ? await token() : token) ?? "";
  }

  /**
   * Asks the servers for the user of a token, on links that carry no data. The result is empty if none answers.
   * @param {string} token
   * @returns {Promise<Answer>}
   */
  async #ask(token) {
    /** @type {Channel[]} */
    const channels = [];
    /** @type {(url: URL, mayFollow: boolean) => Promise<Answer>} */
    const ask = (url, mayFollow) =>
      new Promise((resolve, reject) => {
        const ignore = () => undefined;
        const welcome = (/** @type {Answer} */ { user }) => resolve({ user, isWelcome: true });
        const closed = (/** @type {Answer} */ { code = 0, reason }) => {
          const target = code === MOVED && mayFollow && redirected(url, reason);
          return isRefusal(code) ? resolve(target ? ask(target, false) : { code }) : reject(new Error(reason));
        };
        const owner = { greeting: async () => ({ token }), welcome, closed, receive: ignore, control: ignore, next: ignore };
        channels.push(new Channel(socketClass(this.#options), url, undefined, owner));
      });
    const answer = await this.#inTime(Promise.any(this.#urls.map((url) => ask(url, true))));
    channels.forEach((channel) => channel.close());
    return answer ?? {};
  }

  /**
   * Returns `undefined` if the promise fails or takes too long.
   * @template T
   * @param {Promise<T>} promise
   * @returns {Promise<T | undefined>}
   */
  #inTime(promise) {
    return new Promise((resolve) => {
      const end = (this.#endWait = () => resolve(undefined));
      const timer = setTimeout(end, this.#isClosed ? 0 : navigator.onLine === false ? OFFLINE_PATIENCE : PATIENCE);
      promise.then(resolve, end).finally(() => clearTimeout(timer));
    });
  }
}
