// Ann removes a card and takes that back, while Bob edits it. Node.js and the browser run the same steps.

export const EDITED = { id: "k", title: "please buy milk today", done: true, likes: 1 };

/** Returns the cards of both users, and the value of Ann's earlier handle. The function must not use its module's scope. */
export async function restoreCard({ create, load, text, counter }, isInserted) {
  const card = { id: "k", title: text("buy milk today"), done: false, likes: counter(0) };
  const ann = await create({ cards: isInserted ? [] : [card] });
  if (isInserted) {
    ann.insert("/cards", card);
  }
  const [bob, history, handle] = [await load(ann.save()), ann.undoManager(), ann.at("/cards/0")];
  handle.remove();
  history.undo();
  bob.splice("/cards/0/title", 0, 0, "please ");
  bob.set("/cards/0/done", !bob.value.cards[0].done);
  bob.add("/cards/0/likes", 1);
  ann.import(bob.save());
  bob.import(ann.save());
  return [ann.value.cards, bob.value.cards, handle.value];
}
