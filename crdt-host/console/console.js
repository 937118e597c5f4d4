// Shows the view that the address names, keeps it current, and asks for a token when the host needs one.

import { element, form, notice, replace } from "./elements.js";
import { Failure, session } from "./requests.js";
import { clusterView, documentView, listView, queryView } from "./views.js";

const VIEWS = new Map(Object.entries({ document: documentView, query: queryView, cluster: clusterView }));
const PAUSE_MS = { least: 1000, most: 15_000 };
/** The pause is this many times as long as the load, so that a large document does not keep the host busy. */
const PAUSE_FACTOR = 5;
/** After this wait, a view is no longer live. Its request goes on, because a large document can take longer. */
const OVERDUE_MS = 3000;

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
const signOut = /** @type {HTMLElement} */ (document.getElementById("sign-out"));
let visit = new AbortController();
/** The scroll positions by history entry. The browser would restore one before the content has arrived. @type {Map<number, number>} */
const scrollPositions = new Map();
/** The history entry whose content is shown, or `null` until it has loaded. @type {number | null} */
let shownEntry = null;

/** @param {string} token */
function useToken(token) {
  session.token = token.trim();
  show();
}

/** @param {Failure} refusal */
function askForToken(refusal) {
  const field = element("input", { type: "password", required: true, pattern: " *[!-~]+ *", title: "A token must be ASCII text without spaces." });
  const help = element("p", "muted", "The console shows only the data that your token may read. A reload forgets the token.");
  // Advice about headers is for programs.
  const cause = refusal.message.includes("Authorization") ? "it is unknown or no longer valid" : refusal.message;
  const error = element("div", { role: "alert" }, session.token && notice(`The host refused the token: ${cause}`, "error"));
  session.token = "";
  signOut.hidden = true;
  replace(main, element("section", "card sign-in", element("h1", "", "Sign in"), help, form("Token", field, "Sign in", useToken), error));
  field.focus();
}

/** @param {Failure} failure */
function describe({ holder, message, isTemporary }) {
  if (!holder) return isTemporary ? notice(`Trying again. ${message}`, "warning") : notice(message, "error");
  const link = element("a", { href: `${holder}/console/${location.hash}` }, `Open the console at ${holder}`);
  return element("p", "notice muted", "Another host holds this data. ", link);
}

/** Waits for the next load. A hidden tab sends no requests. @param {number} loadMs */
async function pause(loadMs) {
  await new Promise((resume) => setTimeout(resume, Math.min(Math.max(PAUSE_FACTOR * loadMs, PAUSE_MS.least), PAUSE_MS.most)));
  if (document.hidden) await new Promise((resume) => document.addEventListener("visibilitychange", resume, { once: true }));
}

/** Saves the scroll position of the former view, and gives a new history entry its id. */
function leaveEntry() {
  if (shownEntry !== null) scrollPositions.set(shownEntry, scrollY);
  shownEntry = null;
  if (history.state === null) history.replaceState(Math.random(), "");
  scrollTo(0, 0);
}

/** Returns to the saved position after the first load, unless the reader has scrolled meanwhile. */
function resumeEntry() {
  if (shownEntry === null && scrollY === 0) scrollTo(0, scrollPositions.get(history.state) ?? 0);
  shownEntry = history.state;
}

async function show() {
  leaveEntry();
  visit.abort();
  visit = new AbortController();
  const { signal } = visit;
  const [name] = location.hash.slice(1).split("?");
  const parameters = Object.fromEntries(new URLSearchParams(location.hash.slice(1 + name.length)));
  const content = element("div", "", element("p", { className: "muted", role: "status" }, "Loading…"));
  const alert = element("div", { role: "alert" });
  const { title, controls = "", isLive, load } = (VIEWS.get(name) ?? listView)(parameters, content, signal);

  document.title = `${title} · crdt-host`;
  signOut.hidden = !session.token;
  const tab = ["query", "cluster"].includes(name) ? `#${name}` : "#documents";
  for (const link of document.querySelectorAll("header a")) link.ariaCurrent = link.getAttribute("href") === tab ? "page" : null;
  replace(main, element("h1", "", title), controls, alert, content);
  if (document.activeElement === document.body) main.focus({ preventScroll: true });

  function markOverdue() {
    if (!isLive || content.classList.contains("stale")) return;
    replace(alert, notice("The host has not answered yet, so this view may be out of date.", "warning"));
    content.classList.add("stale");
  }

  while (!signal.aborted) {
    const begun = performance.now();
    const overdue = setTimeout(markOverdue, OVERDUE_MS);
    const outcome = await load().catch((error) => (error instanceof Failure ? error : new Failure(200, { error: String(error) })));
    clearTimeout(overdue);
    if (signal.aborted) return;
    const failure = outcome instanceof Failure ? outcome : null;
    if (failure?.status === 401) return askForToken(failure);
    const message = failure ? describe(failure) : new Text();
    // A screen reader would repeat an equal message.
    if (message.textContent !== alert.textContent) replace(alert, message);
    content.classList.toggle("stale", Boolean(failure));
    content.hidden = failure?.isTemporary === false;
    if (!failure) resumeEntry();
    if (!isLive && outcome !== "incomplete" && !failure?.isTemporary) return;
    await pause(performance.now() - begun);
  }
}

history.scrollRestoration = "manual";
signOut.onclick = () => useToken("");
addEventListener("hashchange", show);
show();
