// The views. The fragment of the address has the name of a view and all its parameters.

import { badge, counted, element, form, notice, replace, table } from "./elements.js";
import { PrefixSearch, ask, list, pathOf, read, withBookmark } from "./requests.js";
import { Tree } from "./tree.js";

/** @import { Json } from "./requests.js" */
/**
 * @typedef {{title: string, controls?: Node, isLive?: boolean, load: () => Promise<"incomplete" | void>}} Page `load` fills the
 *   content. It runs again while its result is incomplete.
 * @typedef {(parameters: Partial<Record<string, string>>, content: HTMLElement, signal: AbortSignal) => Page} View
 * @typedef {{docs: {name: string, value: Json}[], bookmark: string | null, count?: number, sum?: Record<string, Json>,
 *   parts?: string[], incomplete?: true}} Matches
 * @typedef {{name: string, addresses: string[], missed: boolean}} Member
 * @typedef {{name?: string, linked: boolean, state: string, address?: string, configured?: string, lag_documents?: number,
 *   lag_seconds?: number, last_error?: string}} Peer
 * @typedef {{name: string, version: string, ready: boolean, state: string, documents: number, documents_missing: number,
 *   conflicts: {open: number}, members: Member[], peers: Peer[], revoked: string[], reasons: {blocks: boolean, text: string}[],
 *   blocking_members: {name: string, state: string, blocks: string[], help: string}[]}} Status
 */

const PAGE_SIZE = "50";
const INCOMPLETE = "This result may be incomplete, because the host is still catching up with its peers. It refreshes until it is complete.";
const FIRST_QUERY = '{\n  "prefix": "",\n  "selector": {},\n  "limit": 25\n}';

/** @param {string} view @param {Record<string, string>} parameters */
const address = (view, parameters) => `#${view}?${new URLSearchParams(parameters)}`;

/** @param {string} name */
const documentLink = (name) => element("a", { id: `name:${name}`, href: address("document", { name }), className: "name" }, name);

/** @param {string} prefix @param {string} href */
const prefixLink = (prefix, href) => element("a", { href, className: "name" }, `${prefix}*`);

/** Opens an address, also if it is the current one. @param {string} fragment */
function go(fragment) {
  if (fragment === location.hash) dispatchEvent(new Event("hashchange"));
  else location.hash = fragment;
}

/** @param {string} summary @param {string | null} first @param {string | null} next */
function pager(summary, first, next) {
  const links = Object.entries({ "First page": first, "Next page": next }).map(([text, href]) => (href ? element("a", { href }, text) : ""));
  return element("nav", { className: "row", ariaLabel: "Pages" }, element("span", "muted", summary), ...links);
}

/** Names the parts of a divided prefix that a result lacks. @param {string} text @param {string[]} parts @param {(part: string) => string} target */
function partsNotice(text, parts, target) {
  const links = parts.flatMap((part, index) => [index ? ", " : " ", prefixLink(part, target(part))]);
  return parts.length > 0 ? element("p", "notice warning", text, ...links) : "";
}

/**
 * Shows the result of a search, with the documents that the prefixes would hide on later pages.
 * @param {PrefixSearch} search @param {string} prefix @param {string} from @param {string[]} shown The names in the table.
 */
function prefixCard({ prefixes, documents, position }, prefix, from, shown) {
  if (prefixes.length === 0 && position === null && !from) return "";
  const links = prefixes.map((prefix) => prefixLink(prefix, address("documents", { prefix })));
  const hidden = from ? [] : documents.filter((name) => !shown.includes(name)).map(documentLink);
  const none = element("span", "muted", position === null ? "No further prefixes." : `No prefixes up to ${position}`);
  const steps = [
    ...(from ? [element("a", { href: address("documents", { prefix }) }, "First prefixes")] : []),
    ...(position === null ? [] : [element("a", { href: address("documents", { prefix, from: position }) }, "More prefixes")]),
  ];
  const title = element("div", "row", element("span", "muted", "Prefixes"), ...steps);
  const found = element("div", "row found", ...(links.length > 0 ? links : [none]), ...hidden);
  return element("nav", { className: "card prefixes", ariaLabel: "Prefixes" }, title, found);
}

/** @param {Awaited<ReturnType<typeof list>>} page @param {string} prefix @param {string} after */
function nameTable({ names, hasMore, isIncomplete }, prefix, after) {
  const soFar = isIncomplete ? " so far" : "";
  if (names.length === 0) {
    return [notice(`This host has no ${after && "further "}documents ${prefix && "with this prefix "}that you may read${soFar}.`)];
  }
  const next = hasMore ? address("documents", { prefix, after: names[names.length - 1] }) : null;
  const pages = pager(`${counted(names.length, "document")} on this page${soFar}`, after && address("documents", { prefix }), next);
  return [pages, table(["Name"], names.map((name) => [documentLink(name)]))];
}

/** The table of names starts behind `after`, and the prefixes above its first page start behind `from`. @type {View} */
export function listView({ prefix = "", after = "", from = "" }, content, signal) {
  // A prefix is shown with a star, so the field accepts one. A prefix that ends in a star therefore needs two.
  const field = element("input", { value: prefix.replace(/\*$/, "**"), placeholder: "for example orders/" });
  const controls = form("Name begins with", field, "List", (text) => go(address("documents", { prefix: text.replace(/\*$/, "") })));
  let search = new PrefixSearch(prefix, from);
  /** @type {Awaited<ReturnType<typeof list>> | undefined} */
  let page;
  let shown = "";
  /** @param {NonNullable<typeof page>} page @param {Node | string} prefixes */
  function draw(page, prefixes) {
    // A link to this same list would lead nowhere, but a query for the part names its holder.
    const elsewhere = partsNotice("This list omits documents that only other hosts store:", page.elsewhere, (part) =>
      part === prefix ? address("query", { q: JSON.stringify({ prefix, part: true }) }) : address("documents", { prefix: part }),
    );
    const warning = page.isIncomplete || search.isIncomplete ? notice(INCOMPLETE, "warning") : "";
    replace(content, warning, elsewhere, prefixes, ...nameTable(page, prefix, after));
  }
  async function load() {
    // A new attempt repeats no answered request, so that it also ends under a low rate limit.
    page ??= await list({ prefix, after, limit: PAGE_SIZE }, signal);
    if (!after) {
      if (!shown) draw(page, element("p", { className: "muted", role: "status" }, "Searching for prefixes…"));
      await search.run(signal);
    }
    const result = JSON.stringify([page, search]);
    if (result !== shown) draw(page, after ? "" : prefixCard(search, prefix, from, page.names));
    shown = result;
    if (!page.isIncomplete && !search.isIncomplete) return;
    page = undefined;
    search = new PrefixSearch(prefix, from);
    return "incomplete";
  }
  return { title: "Documents", controls, load };
}

/** @param {{at: string, reason: string, value: Json}[]} conflicts @param {Tree} tree */
function conflictTable(conflicts, tree) {
  if (conflicts.length === 0) return notice("No conflicts.");
  return tree.inPortions("conflicts", conflicts.length, "items", (count) => {
    const rows = conflicts.slice(0, count).map(({ at, reason, value }, index) => {
      return [element("code", "", at || "(root)"), badge(reason, "warning"), tree.draw(`conflict${index}`, value)];
    });
    return [table(["Place", "Reason", "Hidden value"], rows)];
  });
}

/** Polls, because an event stream reports neither a new deadline nor a new conflict. @type {View} */
export function documentView({ name = "" }, content, signal) {
  const tree = new Tree();
  const path = pathOf(name);
  const deadline = element("span", "muted");
  const value = element("div", "card");
  const conflicts = element("div", "", notice(path ? "Loading…" : "A browser cannot request the conflicts of a document with this name."));
  /** @type {{etag?: string, state?: string, conflicts?: string}} */
  const shown = {};
  async function load() {
    const { status, headers, body } = await read(name, shown.etag, signal);
    if (status === 404) {
      delete shown.etag;
      return replace(content, notice("This document does not exist, or you may not read it."));
    }
    if (status === 200) {
      const hint = body.yjs ? element("p", "", "This is a Yjs document. The console shows its stored updates, in base64.") : "";
      const warning = body.partial ? notice(INCOMPLETE, "warning") : "";
      replace(value, warning, hint, tree.draw("value", body.value, body.kinds, !body.yjs));
      // The document can become complete without a new value.
      shown.etag = body.partial ? undefined : headers.etag;
      shown.state = headers["crdt-session"];
    } else if (shown.state !== headers["crdt-session"]) {
      // The tag covers only the value, and a kind may have changed.
      delete shown.etag;
    }
    const expires = headers["crdt-expires"] && new Date(1000 * Number(headers["crdt-expires"]));
    replace(deadline, expires ? `Expires ${expires.toLocaleString([], { dateStyle: "medium", timeStyle: "long" })}` : "No expiry");
    if (!content.contains(value)) {
      replace(content, element("p", "row", badge("live", "good live"), deadline), value, element("h2", "", "Conflicts"), conflicts);
    }
    if (!path) return;
    const { json, text } = await ask(`documents/${path}?conflicts=true`, signal);
    if (text !== shown.conflicts) replace(conflicts, conflictTable(json, tree));
    shown.conflicts = text;
  }
  return { title: name, isLive: true, load };
}

/** @type {View} */
export function queryView({ q, bookmark = "" }, content, signal) {
  const field = element("textarea", { value: q ?? FIRST_QUERY, rows: 6, required: true });
  const controls = form("Query as JSON", field, "Run", (q) => go(address("query", { q })));
  const tree = new Tree();
  let shown = "";
  /** @param {string} q @param {Matches} matches */
  function draw(q, { docs, bookmark: next, count, sum = {}, parts = [], incomplete }) {
    const soFar = incomplete ? " so far" : "";
    const totals = [`${counted(docs.length, "document")} on this page`];
    if (count !== undefined) totals.push(`${count.toLocaleString("en")}${soFar || " in all"}`);
    totals.push(...Object.entries(sum).map(([field, total]) => `sum of ${field}${soFar}: ${total}`));
    const pages = pager(totals.join(" · "), bookmark && address("query", { q }), next && address("query", { q, bookmark: next }));
    const rows = docs.map(({ name, value }) => [documentLink(name), tree.draw(`match:${encodeURIComponent(name)}`, value)]);
    const omitted = partsNotice("This result leaves out:", parts, (prefix) => address("documents", { prefix }));
    const warning = incomplete ? notice(INCOMPLETE, "warning") : "";
    replace(content, warning, omitted, pages, rows.length > 0 ? table(["Name", "Value"], rows) : notice(`No matches to show${soFar}.`));
  }
  async function load() {
    if (!q) return replace(content, notice('Ctrl+Enter runs the query. A selector looks like `{"status": "open", "total": {"$gt": 100}}`.'));
    const { json, text } = await ask("query", signal, bookmark ? withBookmark(q, bookmark) : q);
    if (text !== shown) draw(q, json);
    shown = text;
    if (json.incomplete) return "incomplete";
  }
  return { title: "Query", controls, load };
}

/** Returns the rows that `crdt-host status` prints: the members, and the configured peers that are none. @param {Status} status */
function memberRows({ members, peers, revoked }) {
  /** A configured peer has no name until it answers. @param {Member} member @param {Peer} peer */
  const isSame = (member, peer) => (peer.name ? peer.name === member.name : member.addresses.includes(peer.configured ?? ""));
  /** @param {Peer} [peer] @param {Member} [member] */
  function row(peer, member) {
    const name = member?.name ?? peer?.name ?? "–";
    const states = { revoked: revoked.includes(name), linked: peer?.linked, cut: peer?.state === "cut", missing: member?.missed };
    const state = Object.entries(states).find(([, applies]) => applies)?.[0] ?? "no link";
    return [
      name,
      badge(state, state === "linked" ? "good" : "warning"),
      peer?.lag_seconds?.toFixed(0).concat(" s") ?? "–",
      peer?.lag_documents?.toLocaleString("en") ?? "–",
      peer?.address ?? member?.addresses[0] ?? peer?.configured ?? "–",
      (state !== "linked" && peer?.last_error) || "–",
    ];
  }
  const ranked = peers.toSorted((a, b) => Number(b.linked) - Number(a.linked) || Number(!a.name) - Number(!b.name));
  const wanted = peers.filter((peer) => peer.linked || (peer.configured && peer.state !== "own"));
  const others = wanted.filter((peer) => !members.some((member) => isSame(member, peer)));
  return [...members.map((member) => row(ranked.find((peer) => isSame(member, peer)), member)), ...others.map((peer) => row(peer))];
}

/** @type {View} */
export function clusterView(_parameters, content, signal) {
  async function load() {
    /** @type {Status} */
    const status = (await ask("status", signal)).json;
    const soFar = status.documents_missing > 0 || ["joining", "catching_up"].includes(status.state) ? " so far" : "";
    const facts = {
      Host: status.name,
      State: status.ready ? element("span", "good", "ready") : element("span", "error", "not ready"),
      Data: status.state.replace("_", " "),
      Documents: status.documents.toLocaleString("en") + soFar,
      "Overwrite conflicts": status.conflicts.open.toLocaleString("en") + soFar,
      Version: status.version,
    };
    const rows = memberRows(status);
    const titles = ["Member", "State", "Lag", "Documents behind", "Address", "Last error"];
    const parts = [
      element("dl", "", ...Object.entries(facts).map(([term, fact]) => element("div", "card", element("dt", "", term), element("dd", "", fact)))),
      element("p", "muted", "Other conflicts, such as an edit inside a removed value, are not counted. The view of a document lists all of them."),
      element("h2", "", "Other members"),
      rows.length > 0 ? table(titles, rows, "members") : notice("This host runs alone."),
      ...status.reasons.map(({ text, blocks }) => notice(text, blocks ? "error" : "warning")),
      ...status.blocking_members.map(({ name, state, blocks, help }) => notice(`${name} ${state}, and blocks ${blocks.join(", ")}; ${help}`, "warning")),
    ];
    if (status.documents_missing > 0) parts.push(notice(`This host still waits for ${counted(status.documents_missing, "document")}.`));
    if (parts.map((part) => part.textContent).join("") === content.textContent) return;
    const scrolled = content.querySelector(".members")?.parentElement?.scrollLeft ?? 0;
    replace(content, ...parts);
    content.querySelector(".members")?.parentElement?.scrollTo(scrolled, 0);
  }
  return { title: "Cluster", isLive: true, load };
}
