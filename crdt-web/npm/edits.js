// Edits of plain strings. Indices count UTF-16 units.

/**
 * Replaces the range from `from` to `to` with `insert`.
 * @typedef {{ from: number, to: number, insert: string }} Edit
 */

/**
 * Returns the text after an edit.
 * @param {string} text
 * @param {Edit} edit
 */
export const applied = (text, { from, to, insert }) => text.slice(0, from) + insert + text.slice(to);

/**
 * Returns the smallest edit that turns one text into another, or `undefined` if they are equal.
 * @param {string} before
 * @param {string} after
 * @param {number} [caret] Selects among equally small edits, as for "aa" to "aaa". The edit ends near this index of `after`.
 * @returns {Edit | undefined}
 */
export function difference(before, after, caret = after.length) {
  if (before === after) {
    return undefined;
  }
  const most = Math.min(before.length, after.length);
  /** @type {(text: string, from: number, to: number) => string} */
  const fromEnd = (text, from, to) => text.slice(text.length - to, text.length - from);
  let start = equalLength(most, (from, to) => before.slice(from, to) === after.slice(from, to));
  let end = equalLength(most, (from, to) => fromEnd(before, from, to) === fromEnd(after, from, to));
  if (start + end > most) {
    end = Math.min(end, Math.max(most - start, after.length - caret));
    start = most - end;
  }
  if (splitsPair(before, start) || splitsPair(after, start)) {
    start -= 1;
  }
  if (splitsPair(before, before.length - end) || splitsPair(after, after.length - end)) {
    end -= 1;
  }
  return { from: start, to: before.length - end, insert: after.slice(start, after.length - end) };
}

/**
 * Returns the length of the equal part of two texts. Bisection leaves the comparing to the engine, which is many times
 * faster than a loop over characters.
 * @param {number} most
 * @param {(from: number, to: number) => boolean} isEqual
 */
function equalLength(most, isEqual) {
  let [low, high] = [0, most];
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if (isEqual(low, middle)) {
      low = middle;
    } else {
      high = middle - 1;
    }
  }
  return low;
}

/**
 * Whether an index lies between the two units of one character.
 * @param {string} text
 * @param {number} index
 */
const splitsPair = (text, index) => (text.codePointAt(index - 1) ?? 0) > 0xffff;

/**
 * Returns an index after successive edits.
 * @param {number} index
 * @param {Edit[]} edits
 * @param {"left" | "right"} side The index stays on this side of text that is inserted exactly there.
 */
export function mapped(index, edits, side) {
  for (const { from, to, insert } of edits) {
    if (index > to || (index === to && from < to)) {
      index += insert.length - (to - from);
    } else if (index >= from) {
      index = side === "left" ? from : from + insert.length;
    }
  }
  return index;
}

/**
 * Moves an edit behind successive edits of others. Their insertions stay, so the edit can fall into several parts.
 * @param {Edit} edit
 * @param {Edit[]} others
 * @returns {Edit[]} At least one part, in ascending order. All indices refer to the text after `others`.
 */
export function rebased(edit, others) {
  let ranges = [[edit.from, edit.to]];
  for (const { from, to, insert } of others) {
    const growth = insert.length - (to - from);
    ranges = ranges
      .flatMap(([start, end]) => [
        [start, Math.min(end, from)],
        [Math.max(start, to) + growth, end + growth],
      ])
      .filter(([start, end]) => start < end);
  }
  if (ranges.length === 0) {
    const index = mapped(edit.from, others, "left");
    ranges = [[index, index]];
  }
  return ranges.map(([from, to], part) => ({ from, to, insert: part === 0 ? edit.insert : "" }));
}
