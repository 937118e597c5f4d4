// Helpers for the elements of the page. Everything that a user wrote is shown as text, never as HTML.

/**
 * Returns an element that `index.html` has.
 * @template {HTMLElement} [E=HTMLElement]
 * @param {string} selector
 * @param {ParentNode} within
 */
export function find(selector, within = document) {
  return /** @type {E} */ (within.querySelector(selector));
}

/** @param {string} id the id of a template */
export function create(id) {
  /** @type {HTMLTemplateElement} */
  const template = find(`#${id}`);
  return /** @type {HTMLElement} */ (find("*", template.content).cloneNode(true));
}

/**
 * Changes a text only if it differs, so that a screen reader does not repeat it.
 * @param {Element} element
 * @param {string} text
 */
export function write(element, text) {
  if (element.textContent !== text) {
    element.textContent = text;
  }
}

/** @param {string} text a message for screen readers */
export function announce(text) {
  write(find("#announcement"), text);
}

/** The milliseconds for which a change from another region stands out. */
export const HIGHLIGHT = 5000;

/**
 * Gives an element a background that fades.
 * @param {Element} element
 * @param {number} age the milliseconds since the change
 */
export function highlight(element, age = 0) {
  const keyframes = [0, 0.6].map((offset) => ({ offset, backgroundColor: "var(--merged)" }));
  element.animate(keyframes, { id: "merged", duration: HIGHLIGHT, delay: -age });
}

/** @type {(number: number, noun: string) => string} */
export const count = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;
