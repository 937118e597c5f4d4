import { standardKeymap } from "@codemirror/commands";
import { EditorView, keymap } from "@codemirror/view";
import { text, type Document, type Handle, type UndoManager } from "crdt-web";
import { collaborate } from "crdt-web/codemirror";
import { useDocument, useItems, usePresence, useStatus, useText, useUndo, useValue } from "crdt-web/react";
import { memo, StrictMode, useEffect, useRef } from "react";
import { createRoot } from "react-dom/client";

// A field names the column, so two users who move one card at the same time still have one card.
type Card = { title: string; column: string };
type Board = { cards: Card[]; note: string };

const COLUMNS = ["To do", "Doing", "Done"];
const address = `ws://${import.meta.env.VITE_HOST ?? "localhost:8080"}/replicas/board`;
const name = new URLSearchParams(location.search).get("name") ?? "Guest";
// Only CSS puts a card into its column. With another parent element, its field would lose the focus.
const place = (column = "") => ({ gridColumn: COLUMNS.indexOf(column) + 1, order: COLUMNS.indexOf(column) });

function App() {
  const { document: board, error } = useDocument<Board>(address, { initial: { cards: [], note: text("Notes: ") } });
  const { undo, redo, canUndo, canRedo, manager } = useUndo(board);
  const others = usePresence(board, { name });
  const status = useStatus(board);
  const cards = useItems(board, "/cards");
  if (!board) return <p>{error?.message ?? `Connecting to ${address}`}</p>;
  return (
    <>
      <header>
        <h1>Board</h1>
        <output>{status?.state} · {others.length + 1} here</output>
        <button onClick={undo} disabled={!canUndo}>Undo</button>
        <button onClick={redo} disabled={!canRedo}>Redo</button>
      </header>
      <section aria-label="Cards">
        {COLUMNS.map((column) => <h2 key={column} style={place(column)}>{column}</h2>)}
        {cards.map((card) => <CardView key={card.id} card={card} undo={manager} />)}
        {COLUMNS.map((column) => (
          <button key={column} style={place(column)} onClick={() => board.insert("/cards", { title: text(), column })}>
            Add a card to “{column}”
          </button>
        ))}
      </section>
      <Note board={board} undo={manager} />
    </>
  );
}

const CardView = memo(({ card, undo }: { card: Handle<Card>; undo?: UndoManager }) => (
  <article style={place(useValue(card, "/column"))}>
    <input aria-label="Title" placeholder="Title" ref={useText(card, "/title", { undo })} />
    <select aria-label="Column" value={useValue(card, "/column")} onChange={(e) => card.set("/column", e.target.value)}>
      {COLUMNS.map((column) => <option key={column}>{column}</option>)}
    </select>
    <button onClick={() => card.remove()}>Remove</button>
  </article>
));

function Note({ board, undo }: { board: Document<Board>; undo?: UndoManager }) {
  const parent = useRef<HTMLElement>(null);
  useEffect(() => {
    const extensions = [collaborate(board, "/note", { undo }), keymap.of(standardKeymap), EditorView.lineWrapping];
    const view = new EditorView({ parent: parent.current!, extensions });
    return () => view.destroy();
  }, [board, undo]);
  return <aside aria-label="Note" ref={parent} />;
}

createRoot(document.querySelector("main")!).render(<StrictMode><App /></StrictMode>);
