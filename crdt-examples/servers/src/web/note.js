// The shared note: a text field, and behind it the carets of others and the changes from other regions.

import { bindText } from "./crdt-web/index.js";
import { REGIONS } from "./document.js";
import { HIGHLIGHT, find, highlight } from "./elements.js";

/** @import { Patch, UndoManager } from "./crdt-web/index.js" */
/** @import { Shared } from "./document.js" */
/** @typedef {{ from: number, to: number, time: number }} Insertion */

/**
 * @param {HTMLElement} sheet
 * @param {Shared} shared
 * @param {{ region: string, undo: UndoManager, onError: (error: Error) => void }} options
 */
export function showNote(sheet, shared, { region, undo, onError }) {
  /** @type {HTMLTextAreaElement} */
  const field = find("textarea", sheet);
  field.ariaLabel = `Note in ${REGIONS.get(region)}`;
  bindText(shared, "/note", field, { undo, onError });

  /** @type {Insertion[]} */
  let merged = [];
  const draw = () => {
    merged = merged.filter(({ from, to, time }) => from < to && performance.now() - time < HIGHLIGHT);
    drawMarks(sheet, field.value, merged, selections(shared));
  };
  shared.observe("/note", ({ patches, isLocal }) => {
    merged = patches.reduce((ranges, patch) => afterPatch(ranges, patch, isLocal), merged);
    draw();
  });
  shared.presence.subscribe(draw);
  field.addEventListener("input", draw);
  new ResizeObserver(draw).observe(sheet);
  draw();

  // The caret stays after the focus has left, because one visitor plays all regions.
  const share = () => {
    // During a composition, the field has characters that the document lacks.
    if (document.activeElement === field && field.value === shared.value.note) {
      const ends = [field.selectionStart, field.selectionEnd];
      const [anchor, head] = field.selectionDirection === "backward" ? ends.reverse() : ends;
      shared.presence.set({ region, anchor: shared.anchor("/note", anchor), head: shared.anchor("/note", head) });
    }
  };
  document.addEventListener("selectionchange", share);
  for (const type of ["focus", "input", "compositionend"]) {
    field.addEventListener(type, share);
  }
}

/**
 * Returns the insertions of other regions at their places after a patch.
 * @param {Insertion[]} ranges
 * @param {Patch} patch
 * @param {boolean} isLocal
 * @returns {Insertion[]}
 */
function afterPatch(ranges, patch, isLocal) {
  if (patch.op !== "text") {
    return [];
  }
  const { index, remove, insert } = patch;
  const shift = insert.length - remove;
  const parts = ranges.flatMap(({ from, to, time }) => [
    { from, to: Math.min(to, index), time },
    { from: Math.max(from, index + remove) + shift, to: to + shift, time },
  ]);
  if (!isLocal) {
    parts.push({ from: index, to: index + insert.length, time: performance.now() });
  }
  return parts.filter(({ from, to }) => from < to);
}

/**
 * Returns the selections of the other replicas. Their presence can be any value.
 * @param {Shared} shared
 */
function selections(shared) {
  return shared.presence.others.flatMap(({ value }) => {
    const [anchor, head] = [shared.resolve(value?.anchor), shared.resolve(value?.head)];
    if (!anchor || !head || !REGIONS.has(value.region)) {
      return [];
    }
    return [{ region: String(value.region), anchor: anchor.index, head: head.index }];
  });
}

/**
 * A text field does not tell where its characters are. An invisible copy with the same line breaks does.
 * @param {HTMLElement} sheet
 * @param {string} text
 * @param {Insertion[]} merged
 * @param {ReturnType<typeof selections>} others
 */
function drawMarks(sheet, text, merged, others) {
  // The last character gives an empty last line its height.
  const copy = new Text(`${text}\u200b`);
  find(".copy", sheet).replaceChildren(copy);
  const origin = sheet.getBoundingClientRect();
  /** @type {(className: string, from: number, to: number) => HTMLElement[]} */
  const boxes = (className, from, to) => {
    const range = new Range();
    range.setStart(copy, Math.min(from, text.length));
    range.setEnd(copy, Math.min(to, copy.length));
    return [...range.getClientRects()].map(({ x, y, width, height }) => {
      const box = Object.assign(document.createElement("span"), { className });
      const size = { left: x - origin.x, top: y - origin.y, width, height };
      Object.entries(size).forEach(([name, pixels]) => box.style.setProperty(name, `${pixels}px`));
      return box;
    });
  };

  const marks = [];
  for (const { from, to, time } of merged) {
    for (const box of boxes("merged", from, to)) {
      highlight(box, performance.now() - time);
      marks.push(box);
    }
  }
  for (const { region, anchor, head } of others) {
    const selection = anchor === head ? [] : boxes("selection", Math.min(anchor, head), Math.max(anchor, head));
    // An empty range has no box on an empty line, so the caret is the left edge of the next character.
    const caret = boxes("caret", head, head + 1).slice(0, 1);
    for (const box of caret) {
      box.dataset.name = REGIONS.get(region);
      box.classList.toggle("leftwards", parseFloat(box.style.left) > origin.width - 80);
    }
    for (const box of [...selection, ...caret]) {
      box.dataset.of = region;
      marks.push(box);
    }
  }
  find(".marks", sheet).replaceChildren(...marks);
}
