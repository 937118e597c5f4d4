// Each line compiles with version 0.1.2, so it must compile unchanged with later ones.

import { type At, type Conflict, type Handle, type Json, type Path, bindText } from "crdt-web";
import { collaborate } from "crdt-web/codemirror";
import { useItems, useText, useValue } from "crdt-web/react";
import { type Board, type Card, type Circle, card, column, doc, field, id, input, takes, unknown } from "./board.mjs";

useValue(doc, `/cards/${id}/title`).toUpperCase();
{ const { title } = useValue(doc, `/cards/${id}`); takes(title); }
takes(doc.at(`/cards/${id}`).value.title);
doc.items(`/cards/${id}/tags`).map((tag) => tag.value.toUpperCase());
doc.set(`/cards/${id}/state`, input.value);
{ const made = { title: "a", state: "open" }; doc.set(`/cards/${id}`, made); }
doc.set(`/cards/${id}`, { ...card, colour: "red" });
doc.set(`/cards/${id}/${field}`, unknown);
doc.set(`/cards/${id}`, unknown);
doc.set(`/draft/${field}`, unknown);
doc.set(`/cards/${[id, "title"].join("/")}`, "x");
new Date(doc.get(`/cards/${id}/due`));
doc.set(`/cards/${id}/due`, new Date());
doc.set(`/cards/${id}/due`, null);
doc.set(`/cards/${id}/colour`, "red");
doc.merge(`/cards/${id}`, { state: input.value, colour: 1 });
doc.insert(`/columns/${column}`, { title: "a" });
doc.insert(`/cards/${id}/comments`, 1);
doc.add(`/cards/${id}/views`, 1);
doc.remove(`/archive/${id}`);
doc.move(`/archive/${id}`, 0, 1);
doc.splice(`/cards/${id}/note`, 0, 0, "a");
doc.observe(`/archive/${id}`, (change) => change.patches);
bindText(doc.at(`/cards/${id}`), "/note", input);
collaborate(doc, `/cards/${id}/note`);
useText(doc.at(`/cards/${id}`), "/note");
doc.get(`/cards/${id}/colour`).trim();
doc.get(`/cards/${id}`).colour.trim();
takes(doc.get(`/cards/${id}`)[input.name]);
takes(doc.get(`/columns/${column}`)[0].colour);
takes(doc.get(`/columns/${column}/0`).title);
takes(doc.get(`/extra/${id}`).a.b);
takes(doc.get(`/cells/${id}`) * 2);
doc.get(`/cards/${id}/owner`).trim();
input.value = doc.get(`/cards/${id}/likes`);
input.value = doc.get(`/cards/${id}/${field}`);
input.value = useValue(doc, `/draft/${field}`);
takes<Circle>(doc.get(`/shapes/${id}`));
takes<Json>(doc.get(`/cards/${id}`));
takes<"a" | "b">(doc.get(`/cards/${id}/title`));
takes(doc.get(`/cards/${id}/due`) as Date);
takes<Handle<Circle>>(doc.at(`/shapes/${id}`));
{ const handle = doc.at(`/cards/${id}/due`); takes<Handle<string>>(handle); }
doc.at(`/cards/${id}`).set("/state", input.value);
doc.at(`/cards/${id}`).at("/steps").insert("", { id: 1 });
doc.at(`/cards/${id}`).get("/due").trim();
useValue(doc.at(`/cards/${id}`), "/title").trim();
takes(useValue(doc.at(`/cards/${id}`)).title);
useItems(doc, `/columns/${column}`).map((item) => item.value.title);
useItems(doc.at(`/cards/${id}`), "/comments").map((item) => item.value.text);
takes(<K extends keyof Card>(key: K): Card[K] => useValue(doc, `/cards/${id}/${key}`));
takes(<K extends string>(key: K) => useValue(doc, `/cards/${key}`).title);
takes(<K extends string>(key: K) => doc.at(`/cards/${key}`).value.title);
{ const write = <P extends string>(path: Path<Board, P>, value: At<Board, P>) => doc.set(path, value); write(`/cards/${id}/colour`, 1); }
takes<Record<Conflict["reason"], number>>({ overwritten: 1, removed: 2, repeated: 3 });
takes((lost: Conflict): "overwritten" | "removed" | "repeated" => lost.reason);
takes(<T,>(): T => doc.get(`/extra/${id}`));
takes<Card & { id: string }>(doc.get(`/cards/${id}`));
takes<number[]>(doc.get(`/cards/${id}/tags`));
takes<boolean>(doc.get(`/cards/${id}/likes`));
