// A JSON value as a tree. Only open branches have elements, and long values come in portions.

import { badge, counted, element, replace } from "./elements.js";

/** @import { Json, Kinds } from "./requests.js" */

const PORTION = { items: 100, characters: 500 };
/** Small branches start open, until the tree has about this many rows. */
const OPEN_ROWS = 150;
const SMALL_BRANCH = 20;

/** @param {Json} value */
function brief(value) {
  if (typeof value === "string") return JSON.stringify(value.length > 24 ? `${value.slice(0, 24)}…` : value);
  if (Array.isArray(value)) return "[…]";
  return value && typeof value === "object" ? "{…}" : String(value);
}

/** Remembers the open branches and the portions, so that a new value keeps the reader's place. */
export class Tree {
  /** @type {Map<string, boolean>} */
  #open = new Map();
  /** @type {Map<string, number>} */
  #portions = new Map();
  #rows = 0;

  /**
   * @param {string} id Unique in the page, and without a slash.
   * @param {Json} value @param {Kinds} kinds
   */
  draw(id, value, kinds = {}, isOpen = false) {
    this.#rows = 0;
    if (!this.#open.has(id)) this.#open.set(id, isOpen);
    return element("div", "tree", this.#node(id, "", value, kinds));
  }

  /**
   * @param {string} id The id of the tree, and the pointer of the value.
   * @param {string} label @param {Json} value @param {Kinds} kinds
   * @returns {HTMLElement}
   */
  #node(id, label, value, kinds) {
    this.#rows += 1;
    const kind = kinds[id.replace(/^[^/]*/, "")];
    const mark = kind ? badge(kind) : "";
    if (typeof value === "string") {
      const start = (/** @type {number} */ count) => [label, element("span", "string", JSON.stringify(value.slice(0, count))), mark];
      return Object.assign(this.inPortions(id, value.length, "characters", start), { id });
    }
    if (value === null || typeof value !== "object") return element("div", { id }, label, element("span", "scalar", String(value)), mark);
    const isList = Array.isArray(value);
    const entries = Object.entries(value);
    if (entries.length === 0) return element("div", { id }, label, isList ? "[]" : "{}", mark);

    const first = entries.slice(0, 3).map(([key, item]) => (isList ? "" : `${key.slice(0, 24)}: `) + brief(item));
    const preview = element("span", "preview", ` ${first.join(", ")}${entries.length > 3 ? ", …" : ""}`);
    const size = isList ? `[${counted(entries.length, "item")}]` : `{${counted(entries.length, "key")}}`;
    const open = this.#open.get(id) ?? (entries.length <= SMALL_BRANCH && this.#rows < OPEN_ROWS);
    const branch = element("details", { open }, element("summary", { id }, label, element("span", "muted", size, preview), mark));
    const child = (/** @type {[string, Json]} */ [key, item]) => {
      const step = key.replaceAll("~", "~0").replaceAll("/", "~1");
      return this.#node(`${id}/${step}`, `${key || '""'}: `, item, kinds);
    };
    const fill = () => {
      this.#open.set(id, branch.open);
      if (branch.open && branch.children.length === 1) {
        branch.append(this.inPortions(id, entries.length, "items", (count) => entries.slice(0, count).map(child)));
      }
    };
    branch.ontoggle = fill;
    fill();
    return branch;
  }

  /**
   * Shows the start of something long, and a button that doubles it.
   * @param {string} id @param {number} length @param {keyof PORTION} unit
   * @param {(count: number) => (Node | string)[]} start
   */
  inPortions(id, length, unit, start) {
    const box = element("div", "");
    const fill = () => {
      const portions = this.#portions.get(id) ?? 1;
      const count = portions * PORTION[unit];
      const onclick = () => {
        this.#portions.set(id, 2 * portions);
        fill();
      };
      const more = () => element("button", { id: `more-${id}`, onclick }, `Show more of ${length.toLocaleString("en")} ${unit}`);
      replace(box, ...start(count), count < length ? more() : "");
    };
    fill();
    return box;
  }
}
