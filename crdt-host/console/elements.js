// The building blocks of the views. A string always becomes a text node.

/** @typedef {Node | string} Child */

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string | Partial<HTMLElementTagNameMap[Tag]>} properties A string is the class.
 * @param {Child[]} children
 */
export function element(tag, properties, ...children) {
  const node = document.createElement(tag);
  Object.assign(node, typeof properties === "string" ? { className: properties } : properties);
  node.append(...children);
  return node;
}

/** @param {string} text */
export const badge = (text, tone = "") => element("span", `badge ${tone}`, text);

/** The host's messages have code in backquotes. @param {string} text */
export const notice = (text, tone = "muted") =>
  element("p", `notice ${tone}`, ...text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? element("code", "", part) : part)));

/** @param {number} count @param {string} noun */
export const counted = (count, noun) => `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;

/** @param {string[]} titles @param {Child[][]} rows */
export function table(titles, rows, className = "") {
  const head = element("tr", "", ...titles.map((title) => element("th", { scope: "col" }, title)));
  const body = rows.map((cells) => element("tr", "", ...cells.map((cell) => element("td", "", cell))));
  return element("div", "card", element("table", className, element("thead", "", head), element("tbody", "", ...body)));
}

/**
 * @param {string} label @param {HTMLInputElement | HTMLTextAreaElement} field
 * @param {string} action @param {(value: string) => void} submit
 */
export function form(label, field, action, submit) {
  Object.assign(field, { id: "field", spellcheck: false, autocapitalize: "off", autocomplete: "off" });
  const node = element("form", "", element("label", "", label, field), element("button", { id: "submit" }, action));
  node.onsubmit = (event) => {
    event.preventDefault();
    submit(field.value);
  };
  node.onkeydown = (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) node.requestSubmit();
  };
  return node;
}

/**
 * Records one end of a selection by its path from the nearest element with an id. The result finds that position among
 * new elements, unless the text before it has changed.
 * @param {Node} node @param {number} offset
 * @returns {() => [Node, number] | null}
 */
function markPosition(node, offset) {
  /** @type {number[]} */
  const path = [];
  let base = node;
  while (base.parentNode && !(base instanceof Element && base.id)) {
    path.unshift([...base.parentNode.childNodes].findIndex((child) => child === base));
    base = base.parentNode;
  }
  return () => {
    const start = base instanceof Element ? document.getElementById(base.id) : document;
    const found = path.reduce((parent, index) => parent?.childNodes[index], /** @type {Node | null | undefined} */ (start));
    if (!found || found.nodeValue?.slice(0, offset) !== node.nodeValue?.slice(0, offset)) return null;
    return found instanceof Text || offset <= found.childNodes.length ? [found, offset] : null;
  };
}

/** Returns a function that selects the same text again, if its elements were replaced. */
function markSelection() {
  const selection = getSelection();
  if (!selection?.anchorNode || !selection.focusNode || selection.isCollapsed) return null;
  const { anchorNode, focusNode } = selection;
  const marks = [markPosition(anchorNode, selection.anchorOffset), markPosition(focusNode, selection.focusOffset)];
  return () => {
    if (anchorNode.isConnected && focusNode.isConnected) return;
    const [anchor, focus] = marks.map((find) => find());
    if (anchor && focus) selection.setBaseAndExtent(...anchor, ...focus);
  };
}

/**
 * Replaces the children. The focus and the selection move to the new elements with the same ids.
 * @param {HTMLElement} parent @param {Child[]} children
 */
export function replace(parent, ...children) {
  const focused = document.activeElement?.id;
  const selectAgain = markSelection();
  parent.replaceChildren(...children);
  if (focused) document.getElementById(focused)?.focus({ preventScroll: true });
  selectAgain?.();
}
