// Three replicas of one document in one page. Each is linked to the node of its region.

import { Cards } from "./cards.js";
import { open } from "./crdt-web/index.js";
import { REGIONS, lostMoves } from "./document.js";
import { announce, count, create, find, highlight, write } from "./elements.js";
import { showNote } from "./note.js";

/** @import { Shared } from "./document.js" */
/** @typedef {{ name: string, is_offline: boolean, behind: number, sent: number }} Status */

/** The milliseconds between two looks at the servers and the panels. */
const INTERVAL = 300;
const token = location.hash.slice(1);
/** The number of the latest request. An earlier answer would set a switch back. */
let requests = 0;
/** The number of orders to the servers that have no answer yet. */
let orders = 0;
/** Whether the panels differed at the last look. */
let wasDifferent = false;

/**
 * Asks the server of the demo for the status of the regions.
 * @param {string} path
 * @param {object} [order]
 * @returns {Promise<Status[]>}
 */
async function ask(path, order) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const answer = await fetch(path, order ? { method: "POST", headers, body: JSON.stringify(order) } : { headers });
  if (!answer.ok) {
    throw new Error(await answer.text());
  }
  return answer.json();
}

/** @type {(state: string, title: string, detail: string) => void} */
function showVerdict(state, title, detail) {
  find("#verdict").dataset.state = state;
  write(find("#verdict strong"), title);
  write(find("#verdict span"), detail);
}

/** @param {unknown} error */
const showError = (error) => showVerdict("error", "The demo does not work", error instanceof Error ? error.message : String(error));

/** Opens the replica of a region, and returns its panel. @param {[string, string]} region its id and its name */
async function openRegion([id, name]) {
  /** @type {Shared} */
  const shared = await open(`/regions/${id}`, { token, storage: false });
  // The first content comes from one node, so another node can be empty at its first start.
  await new Promise((resolve) => (shared.value ? resolve(undefined) : shared.observe(resolve)));
  const section = create("region");
  section.dataset.region = id;
  section.ariaLabel = name;
  find("h2", section).textContent = name;

  const undo = shared.undoManager();
  showNote(find(".sheet", section), shared, { region: id, undo, onError: showError });
  new Cards(find(".cards", section), shared, name);
  showStock(section, shared);
  showUndo(section, undo);
  shared.subscribe(() => drawConflicts(find(".conflicts", section), lostMoves(shared)));

  /** @type {HTMLInputElement} */
  const offline = find(".offline input", section);
  offline.ariaLabel = `${name} offline`;
  offline.addEventListener("change", async () => {
    requests += 1;
    orders += 1;
    await ask(`/regions/${id}`, { is_offline: offline.checked }).catch(showError);
    orders -= 1;
  });
  drawConflicts(find(".conflicts", section), lostMoves(shared));
  return { id, name, section, shared, offline };
}

/** @type {(section: HTMLElement, shared: Shared) => void} */
function showStock(section, shared) {
  const output = find("output", section);
  output.textContent = String(shared.value.stock);
  shared.observe("/stock", ({ isLocal }) => {
    output.textContent = String(shared.value.stock);
    if (isLocal) {
      announce(`${shared.value.stock} in stock`);
    } else {
      highlight(output);
    }
  });
  find(".sell", section).addEventListener("click", () => shared.add("/stock", -1));
}

/** @type {(section: HTMLElement, undo: import("./crdt-web/index.js").UndoManager) => void} */
function showUndo(section, undo) {
  // A button with `disabled` would lose the focus.
  const draw = () => {
    find(".undo", section).ariaDisabled = String(!undo.canUndo);
    find(".redo", section).ariaDisabled = String(!undo.canRedo);
  };
  undo.subscribe(draw);
  draw();
  find(".undo", section).addEventListener("click", () => undo.undo());
  find(".redo", section).addEventListener("click", () => undo.redo());
  section.addEventListener("keydown", (event) => {
    // The note has these keys from `bindText`, and the field for a new card from the browser.
    const isInField = /** @type {Element} */ (event.target).matches("textarea, .add input");
    if ((event.ctrlKey || event.metaKey) && /^[yz]$/i.test(event.key) && !isInField) {
      event.preventDefault();
      undo[event.shiftKey || event.key === "y" ? "redo" : "undo"]();
    }
  });
}

/** @type {(box: HTMLElement, conflicts: string[]) => void} */
function drawConflicts(box, conflicts) {
  const list = find("ul", box);
  if (list.textContent !== conflicts.join("")) {
    box.hidden = conflicts.length === 0;
    find("h3", box).textContent = count(conflicts.length, "conflict");
    list.replaceChildren(...conflicts.map((textContent) => Object.assign(document.createElement("li"), { textContent })));
    announce(conflicts.join(" "));
  }
}

/** @typedef {Awaited<ReturnType<typeof openRegion>>} Region */

/** @type {(region: Region, status: Status) => void} */
function drawStatus({ section, shared, offline }, { is_offline, behind, sent }) {
  offline.checked = is_offline;
  const size = sent < 1e6 ? `${Math.round(sent / 1000)} kB` : `${(sent / 1e6).toFixed(1)} MB`;
  const figures = is_offline ? `${count(behind, "update")} behind` : `${size} sent`;
  write(find(".figures", section), shared.status.state === "online" ? figures : "no link to its server");
}

/** Compares the values that the panels show. @param {Region[]} regions */
function drawVerdict(regions) {
  const offline = regions.filter(({ offline }) => offline.checked).map(({ name }) => name);
  const subject = `${new Intl.ListFormat("en").format(offline)} ${offline.length > 1 ? "are" : "is"} offline`;
  const values = regions.map(({ shared }) => JSON.stringify(shared.value, ["note", "stock", "cards", "title", "column"]));
  const isDifferent = new Set(values).size > 1;
  if (!isDifferent) {
    showVerdict("same", "All regions agree", offline.length > 0 ? `${subject}. Edit something now.` : "Each edit reaches the others at once.");
  } else if (offline.length > 0) {
    showVerdict("different", "The regions differ", `${subject}. The changes merge when the links are back.`);
  } else if (wasDifferent) {
    // One look can fall between a key and its arrival.
    showVerdict("different", "The regions differ", "Changes are on their way.");
  }
  wasDifferent = isDifferent;
}

/** @param {Region[]} regions */
async function refresh(regions) {
  const request = (requests += 1);
  const isSettled = orders === 0;
  const all = await ask("/status");
  if (isSettled && request === requests) {
    for (const region of regions) {
      all.filter(({ name }) => name === region.id).forEach((status) => drawStatus(region, status));
    }
    drawVerdict(regions);
  }
}

async function run() {
  // The answer has a clear reason if the address has no token.
  await ask("/status");
  const regions = await Promise.all([...REGIONS].map(openRegion));
  find("#regions").append(...regions.map(({ section }) => section));
  for (;;) {
    await refresh(regions).catch(showError);
    await new Promise((resolve) => setTimeout(resolve, INTERVAL));
  }
}

// A new start of the demo prints an address that differs only in its token.
addEventListener("hashchange", () => location.reload());
run().catch(showError);
