// An application with all hooks. It counts the renders of its cards.

import { forgetAll } from "crdt-web";
import { useDocument, useItems, usePresence, useStatus, useText, useUndo, useValue } from "crdt-web/react";
import { StrictMode, createElement as h, memo } from "react";
import { createRoot } from "react-dom/client";

const Card = memo(({ card }) => {
  const title = useValue(card, "/title");
  window.rendered.push(title);
  return h("li", null, title);
});

function App({ name, token, user, storage = false }) {
  const { document, error } = useDocument(name && `ws://${location.host}/replicas/${name}`, { token, storage });
  const { undo, canUndo } = useUndo(document);
  const title = useValue(document, "/title");
  const others = usePresence(document, user && { user });
  window.doc = document;
  window.seen.push([name, title]);
  return h(
    "div",
    null,
    h("output", null, useStatus(document)?.state ?? error?.message ?? "waiting"),
    h("p", null, others.map(({ value }) => value.user).join()),
    h("input", { value: title ?? "", onChange: ({ target }) => document.set("/title", target.value) }),
    h("textarea", { ref: useText(document?.at("/note")) }),
    h("button", { onClick: undo, disabled: !canUndo }, "Undo"),
    h("b", null, useValue(document, "/cards/0/title")),
    h("ul", null, useItems(document, "/cards").map((card) => h(Card, { key: card.id, card }))),
  );
}

const root = createRoot(document.querySelector("main"));
Object.assign(window, {
  forgetAll,
  rendered: [],
  seen: [],
  show: (properties) => root.render(h(StrictMode, null, properties && h(App, properties))),
});
