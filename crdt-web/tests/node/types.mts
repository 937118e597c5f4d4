// Only the compiler reads this program.

import { type At, type Document, type Found, type Handle, type Json, type Path, bindText, open } from "crdt-web";
import { collaborate } from "crdt-web/codemirror";
import { useDocument, useItems, usePresence, useText, useValue } from "crdt-web/react";

type Card = { title: string; done: boolean; tags: string[] };
type Outline = { name: string; children: Outline[] };
type Board = {
  cards: Record<string, Card>;
  list: Card[];
  byNumber: Record<number, Card>;
  columns: { c1: Card[]; c2: Card[] };
  point: [number, number];
  outline: Outline;
  extra: Record<string, unknown>;
  json: Json;
};
type Shown = { name: string; slide: number };

declare const doc: Document<Board>, untyped: Document, card: Card, input: HTMLInputElement;
declare const id: string, at: number, rest: string, branded: string & { brand: "id" }, field: keyof Card;
const meeting = await open<Board, Shown>(id);

doc.set(`/cards/${id}`, card);
doc.set(`/cards/${branded}/title`, "x");
doc.set(`/cards/${input.dataset.id}/title`, "x");
doc.set(`/cards/new-${at}/tags/${at}`, "x");
doc.set(`/cards/${id}/${field}`, card[field]);
doc.set(`/list/${id}/done`, true);
doc.set(`/list/${input.dataset.at}/done`, true);
doc.set(`/list/${untyped.value}/done`, true);
doc.set(`/list/id=${id}/done`, true);
doc.set(`/byNumber/${at}/done`, true);
doc.set(`/point/${at}`, 1);
doc.set(`/json/${id}/a/${at}`, 1);
doc.insert(`/columns/c${at}`, card);
doc.insert(`/columns/${id}`, card);
doc.get(`/cards/${id}`).title satisfies string;
doc.get(`/extra/${id}`) satisfies string;
doc.at(`/list/${at}`) satisfies Handle<Card>;
useValue(doc, `/cards/${id}/title`) satisfies string | undefined;
untyped.set(`/any/${id}`, 1);
[doc, meeting] satisfies Document[];
doc.at("/list") satisfies Handle;
meeting satisfies Document<Board>;
bindText(meeting, `/cards/${id}/title`, input);
usePresence(meeting, { name: "Ann" })[0].value.slide satisfies number;
usePresence<Shown>(doc, { name: "Ann" })[0].value.slide satisfies number;
usePresence(doc)[0].value.anything satisfies number;

// A variable can hold several steps.
doc.set(rest, 1);
doc.set(`/${rest}`, 1);
doc.set(`${rest}/title`, "x");
doc.set(`${doc.at("/list/0").path}/title`, "x");
doc.set(`/outline${rest}/name`, "x");
doc.set(`/cards/${id}${rest}`, "x");
doc.set(`/list/${at}${rest}`, "x");
doc.set(`/cards/${id}/${rest}`, "x");

export function withKey<Key extends keyof Card>(key: Key, value: Card[Key]): Card[Key] {
  doc.set(`/cards/${id}/${key}`, value);
  doc.merge(`/cards/${id}/${key}`, value);
  doc.at(`/cards/${id}/${key}`) satisfies Handle<Card[Key]>;
  return doc.get(`/cards/${id}/${key}`);
}

export function withColumn<Key extends "c1" | "c2">(key: Key): readonly Handle<Card>[] {
  doc.insert(`/columns/${key}`, card);
  doc.at(`/columns/${key}/${at}`).set("/done", true);
  return doc.items(`/columns/${key}`);
}

export function withType<T>(any: Document<T>, list: Handle<T[]>, value: T): T {
  any.set(`/cards/${id}`, card);
  any.insert(`/lists/${id}`, card);
  any.set(rest, card);
  list.set(`/${at}`, value);
  return list.get(`/${at}`);
}

export function withPath<T, P extends string>(any: Document<T>, path: Path<T, P>, value: At<T, P>): Found<T, P> {
  any.set(path, value);
  return any.get(path);
}

// @ts-expect-error: wrong value
doc.set(`/cards/${id}/title`, 3);
// @ts-expect-error: wrong field
doc.set(`/cards/${id}/titel`, "x");
// @ts-expect-error: wrong value
doc.set(`/cards/${id}`, 3);
// @ts-expect-error: wrong field
doc.set(`/cards/${branded}/titel`, "x");
// @ts-expect-error: wrong value
doc.set(`/list/${at}/done`, "yes");
// @ts-expect-error: wrong value
doc.set(`/list/id=${id}/done`, "yes");
// @ts-expect-error: wrong field
doc.set(`/lst/${at}/done`, true);
// @ts-expect-error: wrong value
doc.set(`/byNumber/${at}/done`, 1);
// @ts-expect-error: wrong result
doc.get(`/cards/${id}/title`) satisfies number;
// @ts-expect-error: wrong field
doc.at(`/cards/${id}`).set("/titel", 1);
// @ts-expect-error: wrong field
doc.at("/cards").remove(`/${id}/titel`);
// @ts-expect-error: wrong value
doc.insert(`/cards/${id}/tags`, 1);
// @ts-expect-error: wrong value
doc.merge(`/cards/${id}`, { done: 1 });
// @ts-expect-error: wrong kind
doc.add(`/cards/${id}/title`, 1);
// @ts-expect-error: wrong field
useValue(doc, `/cards/${id}/titel`);
// @ts-expect-error: wrong kind
useItems(doc, `/cards/${id}/title`);
// @ts-expect-error: wrong kind
useText(doc.at("/list"), `/${at}/done`);
// @ts-expect-error: wrong kind
bindText(doc, `/cards/${id}/done`, input);
// @ts-expect-error: wrong field
collaborate(doc, `/cards/${id}/titel`);
// @ts-expect-error: wrong result
doc.get("/list/0") satisfies Card;
// @ts-expect-error: wrong value
meeting.presence.set({ name: 3, slide: 1 });
// @ts-expect-error: wrong field
meeting.presence.update({ nmae: "Ann" });
// @ts-expect-error: wrong value
usePresence(meeting, { slide: "1" });
// @ts-expect-error: wrong result
usePresence(useDocument<Board, Shown>(id).document)[0].value.name satisfies number;
// @ts-expect-error: wrong result
usePresence(doc, { name: "Ann" })[0].value.name satisfies number;
