// Reads and handles fit the types that programs give them, also with type parameters.

import { type At, type Conflict, type Document, type Found, type Handle, type Json, type Path } from "crdt-web";
import { useValue } from "crdt-web/react";
import { type Board, type Card, at, card, column, doc, id, input, takes, useState } from "./board.mjs";

{ const handle = doc.at(`/cards/${id}/due`); takes<Handle<string | undefined>>(handle); }
{ const handle = doc.at("/draft"); takes<Handle<Card | undefined>>(handle); }
{ const handle = doc.at("/draft"); takes<Handle<{ title: string }>>(handle); }
takes<Document<{ list: Card[] }>>(doc);
doc.items(`/columns/${column}`).indexOf(doc.at("/list/0"));
doc.items(`/columns/${column}`).forEach((item) => takes<Handle<Card>>(item));
doc.at(`/list/${at}`).moveTo(doc.at(`/columns/${column}`));
(at ? doc.at(`/list/${at}`) : doc.at("/draft")).set("/title", "a");
useState(doc.at(`/list/${at}`))[1](doc.at("/draft"));
useState(doc.get(`/cards/${id}`))[1](card);
useState(() => doc.get(`/cards/${id}`))[1](card);
useState(doc.get(`/cards/${id}/owner`))[1](null);
useState(useValue(doc, `/cards/${id}/title`) ?? "")[1]("a");
{ const copy = { ...doc.get(`/cards/${id}`) }; delete copy.due; takes<Card>(copy); }
doc.get(`/columns/${column}`).concat(card).includes(card);
doc.get(`/cards/${id}/tags`).map((tag: string) => tag.length);
[id].flatMap((key) => doc.get(`/cards/${key}/tags`)).map((tag) => tag.length);
takes<Card[]>([id].map((key) => doc.get(`/cards/${key}`)));
takes(<K extends keyof Card>(key: K): Card[K] => doc.get(`/cards/${id}/${key}`));
takes(<K extends keyof Card>(key: K): Card[K] | undefined => doc.at(`/cards/${id}/${key}`).value);
takes(<K extends keyof Card>(key: K, value: Card[K]) => doc.at(`/cards/${id}`).set(`/${key}`, value));
takes(<K extends string>(key: K) => doc.get(`/cards/${key}`).title);
takes(<K extends string>(key: K) => doc.at(`/cards/${key}`).value?.title);
takes(<T,>(list: Handle<T[]>): T | undefined => list.at(`/${at}`).value);
takes(<T,>(list: Handle<T[]>): readonly Handle<T>[] => list.items());
takes(<T,>(item: Handle<T>): T | undefined => item.value);
takes(<T,>(item: Handle<T>): T | undefined => useValue(item));
takes(<T,>(all: Document<Record<string, T>>, value: T) => all.set(`/${id}`, value));
takes(<T, P extends string>(all: Document<T>, path: Path<T, P>): Found<T, P> | undefined => useValue(all, path));
takes(<P extends string>(path: Path<Board, P>): Handle<At<Board, P>> => doc.at(path));
takes((tags: At<Board, `/cards/${string}/tags`>) => tags.map((tag) => tag));
takes<ReturnType<typeof doc.get<"/draft">>>(card);
takes((lost: Conflict): "overwritten" | "removed" | "repeated" | "reused" | "unchecked" => lost.reason);
doc.conflicts().map(({ reason }) => ({ overwritten: 1, removed: 2, repeated: 3, reused: 4, unchecked: 5 })[reason]);
{ const same = <T extends { title: string }>(one?: T | null) => one; same(doc.get(`/cards/${id}`))?.tags.concat("a"); }
{ const same = <T,>(one: T | false) => one; useState(same(doc.get(`/cards/${id}/title`)))[1]("a"); }
{ const same = <T,>(one: T | { value: T }) => one as T; useState(same(doc.get(`/cards/${id}`)))[1](card); }
{ const title = input.value || doc.get(`/cards/${id}/title`); title.trim(); }
doc.set(`/cards/${id}`, { ...doc.get(`/list/${at}`), title: "a" });
doc.set("/draft", { ...doc.get(`/list/${at}`), title: "a" });
takes<Card & { id: string }>({ ...doc.get(`/list/${at}`), id });
takes<{ likes: string }>({ ...doc.get(`/list/${at}`), likes: "a" });
takes<{ state: "new" }>({ ...doc.get(`/list/${at}`), state: "new" });
takes<Json>({ ...doc.get(`/names/${id}`), a: "a" });
takes<string | Card | undefined>({ ...useValue(doc, `/list/${at}`)!, title: "a" });
takes<string[]>([...doc.get(`/cards/${id}/tags`), "a"]);
takes(async (): Promise<Card> => doc.get(`/cards/${id}`));
takes(async (): Promise<Card> => ({ ...doc.get(`/cards/${id}`), title: "a" }));
takes<() => void>(() => doc.get(`/cards/${id}`));
takes(<T,>() => doc.get(`/cards/${id}`) as T);
takes(<T,>(path: string): T => doc.get(path));
takes(<T,>(path: string): T => useValue(doc, path));
takes(<T,>(path: string): Handle<T> => doc.at(path));
takes(<T,>(any: Document): T => any.get(`/a/${id}`));
takes(<T,>(any: Document): Handle<T> => any.at(`/a/${id}`));
takes(<T,>(all: Document<{ rows: { data: T }[] }>): { data: T } => all.get(`/rows/${at}`));
takes(<T,>(all: Document<{ rows: { data: T }[] }>): T => all.get(`/rows/${at}`).data);
takes(<T,>(all: Document<{ rows: { data: T }[] }>): Handle<{ data: T }> => all.at(`/rows/${at}`));
takes(<K extends keyof Card>(key: K): Card[K] => doc.get(`/cards/${id}`)[key]);
takes(<K extends keyof Card>(key: K, value: Card[K]) => { const copy = doc.get(`/cards/${id}`); copy[key] = value; });
takes(doc.items(`/columns/${column}`).map((item): string => item.get("/title")));
takes(<K extends keyof Card>(key: K): Card[K] => useValue(doc, `/cards/${id}/${key}`));
takes(<K extends string>(key: K) => useValue(doc, `/cards/${key}`).title);
