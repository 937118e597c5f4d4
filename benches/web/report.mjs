// Prints the rows of a comparison, and writes them for programs.

import { writeFileSync } from "node:fs";

/**
 * @typedef {object} Row Less is better in each row.
 * @property {string} row
 * @property {string} unit
 * @property {number | null} aim The least wanted factor by which ours is better than the best rival.
 * @property {(number | undefined)[]} figures One for each name.
 */

/** @param {number | undefined} number */
const cell = (number) => (Number.isFinite(number) ? Number(number?.toPrecision(3)) : "–");

/**
 * Prints a table in Markdown, and writes JSON if there is a `file`. The first name is ours.
 * @type {(names: string[], rows: Row[], file?: string) => void}
 */
export function report(names, rows, file) {
  console.log(`| | ${names.join(" | ")} | ours/best | aim |\n|:---|${"---:|".repeat(names.length + 2)}`);
  const records = [];
  for (const { row, unit, aim, figures } of rows) {
    const [ours = NaN, ...others] = figures;
    const rivals = others.flatMap((figure, at) => (figure === undefined ? [] : [/** @type {const} */ ([names[at + 1], figure])]));
    const ratio = rivals.length > 0 ? ours / Math.min(...rivals.map(([, figure]) => figure)) : undefined;
    console.log(`| ${row}, ${unit} | ${[...figures, ratio].map(cell).join(" | ")} | ${aim ? cell(1 / aim) : ""} |`);
    records.push({ row, unit, better: "less", ours, rivals: Object.fromEntries(rivals), aim });
  }
  if (file) {
    writeFileSync(file, `${JSON.stringify(records, null, 2)}\n`);
  }
}
