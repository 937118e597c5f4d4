// The board: cards in three columns, which move by pointer and by keyboard.

import { COLUMNS } from "./document.js";
import { announce, create, find, highlight, write } from "./elements.js";

/** @import { Handle, Patch } from "./crdt-web/index.js" */
/** @import { Card, Shared } from "./document.js" */

export class Cards {
  #shared;
  #region;
  #lists;
  /**
   * The shown cards, in the order of the document's list.
   * @type {{ card: Handle<Card>, item: HTMLElement }[]}
   */
  #shown = [];

  /**
   * @param {HTMLElement} parent
   * @param {Shared} shared
   * @param {string} region the name of the region
   */
  constructor(parent, shared, region) {
    this.#shared = shared;
    this.#region = region;
    this.#lists = COLUMNS.map((title) => {
      const column = create("column");
      find("h3", column).textContent = title;
      find("ul", column).ariaLabel = title;
      find(".board", parent).append(column);
      return find("ul", column);
    });
    /** @type {HTMLInputElement} */
    const input = find(".add input", parent);
    find(".add", parent).addEventListener("submit", (event) => {
      event.preventDefault();
      shared.insert("/cards", { title: input.value, column: 0 });
      input.value = "";
    });
    shared.observe("/cards", ({ patches, isLocal }) => {
      const merged = isLocal ? [] : changedItems(this.#shown.length, patches);
      this.#draw();
      this.#shown.filter((_, index) => merged[index]).forEach(({ item }) => highlight(item));
    });
    this.#draw();
  }

  #draw() {
    const focused = /** @type {HTMLElement} */ (document.activeElement);
    const panel = this.#lists.find((list) => list.contains(focused))?.closest("section");
    const known = new Map(this.#shown.map(({ card, item }) => [card.id, item]));
    this.#shown = this.#shared.items("/cards").map((card) => ({ card, item: known.get(card.id) ?? this.#create(card) }));
    for (const { card, item } of this.#shown) {
      const title = String(card.value?.title);
      write(find(".title", item), title);
      find(".title", item).ariaLabel = title;
      find(".remove", item).ariaLabel = `Delete ${title}`;
    }
    this.#lists.forEach((list, column) => {
      const items = this.#shown.filter(({ card }) => card.value?.column === column).map(({ item }) => item);
      if (items.length !== list.children.length || items.some((item, index) => list.children[index] !== item)) {
        list.replaceChildren(...items);
      }
    });
    // A moved element loses the focus. After a removal, Ctrl+Z must still reach the region.
    if (panel && focused !== document.activeElement) {
      (focused.isConnected ? focused : panel).focus({ preventScroll: true });
    }
  }

  /** @param {Handle<Card>} card */
  #create(card) {
    const item = create("card");
    const remove = () => {
      announce(`${this.#region} deleted “${card.value?.title}”`);
      card.remove();
    };
    find(".remove", item).addEventListener("click", remove);
    find(".title", item).addEventListener("pointerdown", (event) => this.#drag(card, item, event));
    item.addEventListener("keydown", (event) => {
      const column = this.#lists.findIndex((list) => list.contains(item));
      const row = [...this.#lists[column].children].indexOf(item);
      /** @type {(column: number, row: number) => void} */
      const moveTo = (column, row) => {
        if (column in this.#lists && row >= 0) {
          this.#move(card, column, this.#lists[column].children[row]);
        }
      };
      const action = {
        ArrowLeft: () => moveTo(column - 1, row),
        ArrowRight: () => moveTo(column + 1, row),
        ArrowUp: () => moveTo(column, row - 1),
        ArrowDown: () => item.nextElementSibling && moveTo(column, row + 2),
        Delete: remove,
        Backspace: remove,
      }[event.key];
      if (action && !event.altKey && !event.metaKey) {
        event.preventDefault();
        action();
      }
    });
    return item;
  }

  /**
   * Moves a card to a column, before another card or to the end.
   * @param {Handle<Card>} card
   * @param {number} column
   * @param {Element | undefined} before
   */
  #move(card, column, before) {
    const others = this.#shown.filter((shown) => shown.card.id !== card.id);
    const index = others.findIndex(({ item }) => item === before);
    const lastMove = `${this.#region} moved “${card.value?.title}” to ${COLUMNS[column]}`;
    this.#shared.change(() => {
      if (card.value?.column !== column) {
        card.merge("", { column, lastMove });
      }
      card.moveTo("/cards", index < 0 ? others.length : index);
    });
    const row = [...this.#lists[column].children].findIndex((item) => item.contains(document.activeElement));
    announce(`${lastMove}, position ${row + 1}`);
  }

  /**
   * Follows the pointer. This works with a mouse, a pen and a finger.
   * @param {Handle<Card>} card
   * @param {HTMLElement} item
   * @param {PointerEvent} start
   */
  #drag(card, item, start) {
    if (start.button !== 0) {
      return;
    }
    const ending = new AbortController();
    /** @type {(type: "pointermove" | "pointerup" | "pointercancel", listener: (event: PointerEvent) => void) => void} */
    const on = (type, listener) =>
      addEventListener(type, (event) => event.pointerId === start.pointerId && listener(event), { signal: ending.signal });
    const end = () => {
      ending.abort();
      item.classList.remove("dragged");
      item.style.translate = "";
    };
    on("pointermove", ({ pageX, pageY }) => {
      const [x, y] = [pageX - start.pageX, pageY - start.pageY];
      if (item.classList.contains("dragged") || Math.hypot(x, y) > 4) {
        item.classList.add("dragged");
        item.style.translate = `${x}px ${y}px`;
      }
    });
    on("pointercancel", end);
    on("pointerup", ({ clientX, clientY }) => {
      const isDragged = item.classList.contains("dragged");
      const under = document.elementFromPoint(clientX, clientY);
      const column = this.#lists.findIndex((list) => list.parentElement?.contains(under));
      end();
      // Another region can delete the card during the drag.
      if (isDragged && column >= 0 && card.value) {
        const isBelow = (/** @type {DOMRect} */ { y, height }) => y + height / 2 > clientY;
        const others = [...this.#lists[column].children].filter((other) => other !== item);
        find(".title", item).focus();
        this.#move(card, column, others.find((other) => isBelow(other.getBoundingClientRect())));
      }
    });
  }
}

/**
 * Returns for each item of a list whether the patches have inserted, moved or edited it.
 * @param {number} length the length of the list before the patches
 * @param {readonly Patch[]} patches
 */
function changedItems(length, patches) {
  const changed = Array.from({ length }, () => false);
  for (const patch of patches) {
    const [index, ...inside] = patch.at.split("/").slice(1).map(Number);
    if (patch.op === "move" && patch.at === "") {
      changed.splice(patch.from, 1);
      changed.splice(patch.to, 0, true);
    } else if (patch.at === "") {
      return [];
    } else if (patch.op === "insert" && inside.length === 0) {
      changed.splice(index, 0, true);
    } else if (patch.op === "remove" && inside.length === 0) {
      changed.splice(index, 1);
    } else {
      changed[index] = true;
    }
  }
  return changed;
}
