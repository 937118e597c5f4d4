// The document of the demo. `regions.rs` writes its first content.

/**
 * @typedef {object} Card
 * @property {string} title
 * @property {number} column With a field for the column, two concurrent moves still leave one card.
 * @property {string} [lastMove] A description. A conflict has only the fields that lost, so this one names the card.
 */
/** @typedef {import("./crdt-web/index.js").Document<{ note: string, stock: number, cards: Card[] }>} Shared */

export const COLUMNS = ["To do", "Doing", "Done"];

/** The names of the regions by their ids. */
export const REGIONS = new Map([
  ["tokyo", "Tokyo"],
  ["london", "London"],
  ["sao-paulo", "São Paulo"],
]);

/**
 * Describes the moves that lost against a concurrent change. Edits of the note and sales never lose.
 * @param {Shared} shared
 */
export function lostMoves(shared) {
  return shared.conflicts("/cards").flatMap(({ at, value, reason }) => {
    if (reason === "removed") {
      return [`${/** @type {Partial<Card> | null} */ (value)?.lastMove ?? "A region edited a card"}, but the card was deleted.`];
    }
    return at.endsWith("/lastMove") ? [`${value}, but a later move won.`] : [];
  });
}
