// The views. The fragment of the address has the name of a view and all its parameters.

import { badge, counted, element, form, notice, replace, table } from "./elements.js";
import { PrefixSearch, ask, list, pathOf, read } from "./requests.js";
import { Tree } from "./tree.js";

/** @import { Json } from "./requests.js" */
/**
 * @typedef {{title: string, controls?: Node, isLive?: boolean, load: () => Promise<void>}} Page `load` fills the content.
 * @typedef {(parameters: Partial<Record<string, string>>, content: HTMLElement, signal: AbortSignal) => Page} View
 * @typedef {{name: string, addresses: string[], missed: boolean}} Member
 * @typedef {{name?: string, linked: boolean, state: string, address?: string, configured?: string, lag_documents?: number,
 *   lag_seconds?: number, last_error?: string}} Peer
 * @typedef {{name: string, version: string, ready: boolean, state: string, documents: number, documents_missing: number,
 *   conflicts: {open: number}, members: Member[], peers: Peer[], revoked: string[], reasons: {blocks: boolean, text: string}[],
 *   blocking_members: {name: string, state: string, blocks: string[], help: string}[]}} Status
 */

const PAGE_SIZE = "50";
const FIRST_QUERY = '{\n  "prefix": "",\n  "selector": {},\n  "limit": 25\n}';

/** @param {string} view @param {Record<string, string>} parameters */
const address = (view, parameters) => `#${view}?${new URLSearchParams(parameters)}`;

/** @param {string} name */
const documentLink = (name) => element("a", { href: address("document", { name }), className: "name" }, name);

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
function nameTable({ names, hasMore }, prefix, after) {
  if (names.length === 0) {
    return [notice(`This host has no ${after && "further "}documents ${prefix && "with this prefix "}that you may read.`)];
  }
  const next = hasMore ? address("documents", { prefix, after: names[names.length - 1] }) : null;
  const pages = pager(`${counted(names.length, "document")} on this page`, after && address("documents", { prefix }), next);
  return [pages, table(["Name"], names.map((name) => [documentLink(name)]))];
}

/** The table of names starts behind `after`, and the prefixes above its first page start behind `from`. @type {View} */
export function listView({ prefix = "", after = "", from = "" }, content, signal) {
  const field = element("input", { value: prefix, placeholder: "for example orders/" });
  const controls = form("Name begins with", field, "List", (prefix) => go(address("documents", { prefix })));
  const search = new PrefixSearch(prefix, from);
  /** @type {Awaited<ReturnType<typeof list>> | undefined} */
  let page;
  async function load() {
    // A new attempt repeats no answered request, so that it also ends under a low rate limit.
    page ??= await list({ prefix, after, limit: PAGE_SIZE }, signal);
    // A link to this same list would lead nowhere, but a query for the part names its holder.
    const elsewhere = partsNotice("This list omits documents that only other hosts store:", page.elsewhere, (part) =>
      part === prefix ? address("query", { q: JSON.stringify({ prefix, part: true }) }) : address("documents", { prefix: part }),
    );
    const waiting = element("p", { className: "muted", role: "status" }, "Searching for prefixes…");
    replace(content, elsewhere, after ? "" : waiting, ...nameTable(page, prefix, after));
    if (after) return;
    await search.run(signal);
    waiting.replaceWith(prefixCard(search, prefix, from, page.names));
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
      replace(value, hint, tree.draw("value", body.value, body.kinds, !body.yjs));
      shown.etag = headers.etag;
      shown.state = headers["crdt-session"];
    } else if (shown.state !== headers["crdt-session"]) {
      // The tag covers only the value, and a kind may have changed.
      delete shown.etag;
    }
    const expires = headers["crdt-expires"] && new Date(1000 * Number(headers["crdt-expires"]));
    deadline.textContent = expires ? `Expires ${expires.toLocaleString([], { dateStyle: "medium", timeStyle: "long" })}` : "No expiry";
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
  async function load() {
    if (!q) return replace(content, notice('Ctrl+Enter runs the query. A selector looks like `{"status": "open", "total": {"$gt": 100}}`.'));
    // The query stays a text, so that its numbers keep their digits.
    const comma = /^\s*\{\s*\}/.test(q) ? "" : ",";
    const body = bookmark ? q.replace(/\}\s*$/, () => `${comma}"bookmark":${JSON.stringify(bookmark)}}`) : q;
    /** @type {{docs: {name: string, value: Json}[], bookmark: string | null, count?: number, sum?: Record<string, Json>, parts?: string[]}} */
    const { docs, bookmark: next, count, sum = {}, parts = [] } = (await ask("query", signal, body)).json;
    const totals = [`${counted(docs.length, "document")} on this page`];
    if (count !== undefined) totals.push(`${count.toLocaleString("en")} in all`);
    totals.push(...Object.entries(sum).map(([field, total]) => `sum of ${field}: ${total}`));
    const pages = pager(totals.join(" · "), bookmark && address("query", { q }), next && address("query", { q, bookmark: next }));
    const rows = docs.map(({ name, value }, index) => [documentLink(name), new Tree().draw(`match${index}`, value)]);
    const omitted = partsNotice("This result leaves out:", parts, (prefix) => address("documents", { prefix }));
    replace(content, omitted, pages, rows.length > 0 ? table(["Name", "Value"], rows) : notice("No matches to show."));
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
    const facts = {
      Host: status.name,
      State: status.ready ? element("span", "good", "ready") : element("span", "error", "not ready"),
      Data: status.state.replace("_", " "),
      Documents: status.documents.toLocaleString("en"),
      "Open conflicts": status.conflicts.open.toLocaleString("en"),
      Version: status.version,
    };
    const rows = memberRows(status);
    const titles = ["Member", "State", "Lag", "Documents behind", "Address", "Last error"];
    const parts = [
      element("dl", "", ...Object.entries(facts).map(([term, fact]) => element("div", "card", element("dt", "", term), element("dd", "", fact)))),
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
