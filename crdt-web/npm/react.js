// React hooks for documents.

// The name of the package selects the entry for Node.js or for browsers.
import { bindText, open } from "crdt-web";
import { useCallback, useEffect, useMemo, useRef, useState, useSyncExternalStore } from "react";
import { isRefusal } from "./dialer.js";
import { raise } from "./edited-text.js";
import { FORGOTTEN, USER_CHANGED } from "./login.js";
import { SIGN_INS, identityOf } from "./tokens.js";

/** @import { Place, UndoManager } from "./index.js" */
/** @import * as Types from "./react.js" */

/** @type {never[]} */
const NONE = [];
const OPENING = { document: undefined, error: undefined };
const ignore = () => {};

/** @type {typeof Types.useDocument} */
export function useDocument(address, options = {}) {
  const { token } = options;
  const [round, setRound] = useState(0);
  const key = address === undefined ? undefined : JSON.stringify([address, typeof token === "function" || token, round]);
  const latest = useLatest({ address, options });
  const [opened, setOpened] = useState(/** @type {{ key: string, result: Types.Opened<any> } | undefined} */ (undefined));
  const lastToken = useRef("");
  const reopen = () => setRound(round + 1);

  useEffect(() => {
    const { address, options } = latest.current;
    if (address === undefined || key === undefined) {
      return undefined;
    }
    const ending = new AbortController();
    /** @param {Types.Opened<any>} result */
    const settle = (result) => ending.signal.aborted || setOpened({ key, result });
    const fetchToken = typeof options.token === "function" && newestToken(options.token, latest, ending.signal);
    lastToken.current = typeof options.token === "string" ? options.token : "";
    /** @param {Error} error */
    const fail = (error) => (error?.name === USER_CHANGED ? ending.signal.aborted || reopen() : settle({ document: undefined, error }));
    // StrictMode ends the first effect at once, so that one opens nothing.
    const opening = Promise.resolve().then(() => {
      ending.signal.throwIfAborted();
      return open(address, {
        ...options,
        signal: options.signal ? AbortSignal.any([options.signal, ending.signal]) : ending.signal,
        onStatus: (status) => ending.signal.aborted || latest.current.options.onStatus?.(status),
        ...(fetchToken && { token: async () => (lastToken.current = await fetchToken()) }),
      });
    });
    opening.then((document) => {
      const check = () => {
        const { state, error } = document.status;
        if (state === "closed" && (error?.name === USER_CHANGED || error?.name === FORGOTTEN)) {
          fail(error);
        }
      };
      settle({ document, error: undefined });
      document.subscribe(check);
      check();
    }, fail);
    return () => {
      ending.abort();
      setOpened(undefined);
      opening.then((document) => document.close(), ignore);
    };
  }, [key]);

  const result = opened && opened.key === key ? opened.result : OPENING;
  const { name, code } = /** @type {{ name?: string, code?: number }} */ (result.error ?? {});
  useSignIn(name === FORGOTTEN || (isRefusal(code) && typeof token === "function"), token, lastToken, reopen);
  return result;
}

/**
 * Calls `signedIn` at the signs of a new sign-in. A valid token alone is none, because a sign-out takes a moment.
 * @param {boolean} isWaiting
 * @param {string | (() => string | Promise<string>) | undefined} token
 * @param {{ current: string }} lastToken
 * @param {() => void} signedIn
 */
function useSignIn(isWaiting, token, lastToken, signedIn) {
  useEffect(() => {
    if (!isWaiting || !globalThis.document || !globalThis.BroadcastChannel) {
      return undefined;
    }
    const [ending, channel] = [new AbortController(), new BroadcastChannel(SIGN_INS)];
    /** @param {(next: string) => unknown} isNew */
    const check = async (isNew) => {
      const next = (await Promise.resolve().then(() => (typeof token === "function" ? token() : token)).catch(ignore)) ?? "";
      if (!ending.signal.aborted && isNew(next)) {
        signedIn();
      } else if (!next) {
        lastToken.current = "";
      }
    };
    const look = () => document.hidden || check((next) => next && next !== lastToken.current);
    channel.onmessage = ({ data }) => check((next) => identityOf(next).key === data);
    ["focus", "visibilitychange"].forEach((type) => addEventListener(type, look, { signal: ending.signal }));
    check((next) => next && (!lastToken.current || identityOf(next).subject !== identityOf(lastToken.current).subject));
    return () => {
      ending.abort();
      channel.close();
    };
  }, [isWaiting, token]);
}

/**
 * Returns a function that calls the token function of the last render. A document that closes keeps its own function.
 * @param {() => string | Promise<string>} first
 * @param {{ current: { options: { token?: unknown } } }} latest
 * @param {AbortSignal} ended
 */
const newestToken = (first, latest, ended) => () => {
  const { token } = latest.current.options;
  return typeof token === "function" && !ended.aborted ? token() : first();
};

/** @type {typeof Types.useValue} */
export function useValue(place, /** @type {string} */ path = "") {
  return useRead(place, (place) => place?.at(path).value);
}

/** @type {typeof Types.useItems} */
export function useItems(place, /** @type {string} */ path = "") {
  return useRead(place, (place) => place?.items(path) ?? NONE);
}

/** @type {typeof Types.useStatus} */
export function useStatus(document) {
  return useStore(document, () => document?.status);
}

/** @type {typeof Types.usePresence} */
export function usePresence(document, fields) {
  const json = JSON.stringify(fields);
  useEffect(() => {
    if (!document || json === undefined) {
      return undefined;
    }
    const { presence } = document;
    const own = JSON.parse(json);
    presence.update(own);
    return () => {
      const rest = Object.entries(presence.value ?? {}).filter(([name]) => !Object.hasOwn(own, name));
      presence.set(rest.length > 0 ? Object.fromEntries(rest) : undefined);
    };
  }, [document, json]);
  return useStore(document?.presence, () => document?.presence.others ?? NONE);
}

/** @type {typeof Types.useUndo} */
export function useUndo(document, options = {}) {
  const paths = options.paths?.map((path) => (typeof path === "string" ? path : [path.id]));
  const key = JSON.stringify({ ...options, paths, ignoreOrigins: options.ignoreOrigins?.map(String) });
  const latest = useLatest(options);
  const [made, setMade] = useState(/** @type {{ document: unknown, manager: UndoManager } | undefined} */ (undefined));
  useEffect(() => {
    if (!document) {
      return undefined;
    }
    const manager = document.undoManager(latest.current);
    setMade({ document, manager });
    return () => manager.close();
  }, [document, key]);

  const manager = made && made.document === document ? made.manager : undefined;
  const canUndo = useStore(manager, () => manager?.canUndo ?? false);
  const canRedo = useStore(manager, () => manager?.canRedo ?? false);
  const undo = useCallback(() => manager?.undo() ?? false, [manager]);
  const redo = useCallback(() => manager?.redo() ?? false, [manager]);
  return useMemo(() => ({ undo, redo, canUndo, canRedo, manager }), [undo, redo, canUndo, canRedo, manager]);
}

/** @type {typeof Types.useText} */
export function useText(/** @type {Place | undefined} */ place, /** @type {string} */ path = "", options = {}) {
  const latest = useLatest(options);
  const stop = useRef(ignore);
  // A new binding would end a composition, so only another place makes one. Two handles can name the same place.
  const handle = place?.at(path);
  return useCallback(
    (field) => {
      stop.current();
      /** @param {Error} error */
      const onError = (error) => (latest.current.onError ?? raise)(error);
      stop.current = field && handle ? bindText(handle, "", field, { ...options, onError }) : ignore;
    },
    [handle?.document, handle?.id, options.undo],
  );
}

/**
 * Reads from a place after each of its changes. `observe` is synchronous, which a controlled input needs for its caret.
 * @template T
 * @param {unknown} typed A document, a handle or `undefined`.
 * @param {(place: Place | undefined) => T} readFrom
 */
function useRead(typed, readFrom) {
  const place = /** @type {Place | undefined} */ (typed);
  const read = () => readFrom(place);
  const subscribe = useCallback((/** @type {() => void} */ listener) => place?.observe(listener) ?? ignore, [place]);
  return useSyncExternalStore(subscribe, read, read);
}

/**
 * @template T
 * @param {{ subscribe(listener: () => void): () => void } | undefined} store
 * @param {() => T} read
 */
function useStore(store, read) {
  const subscribe = useCallback((/** @type {() => void} */ listener) => store?.subscribe(listener) ?? ignore, [store]);
  return useSyncExternalStore(subscribe, read, read);
}

/**
 * Returns a ref with the value of the last committed render.
 * @template T
 * @param {T} value
 */
function useLatest(value) {
  const latest = useRef(value);
  useEffect(() => {
    latest.current = value;
  });
  return latest;
}
