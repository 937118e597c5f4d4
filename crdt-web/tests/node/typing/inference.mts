// A read keeps its type through callbacks, destructuring and generic functions.

import { type Conflict, type Handle, type Place } from "crdt-web";
import { useItems, useValue } from "crdt-web/react";
import { type Board, type Card, at, column, doc, id, takes, useState } from "./board.mjs";

{ const handle = doc.at(`/cards/${id}`); takes<Handle<Card>>(handle); takes<Place<Card>>(handle); takes<Handle>(handle); }
{ const handle = doc.at("/draft"); takes<Place<Card>>(handle); takes<Place>(handle); takes<Place<Board>>(doc); }
useState(doc.get(`/cards/${id}/tags`))[0].map((tag) => tag.length);
doc.get(`/cards/${id}/tags`).map((tag) => tag.length);
doc.get(`/cards/${id}/due`)?.split("-").map((part) => Number(part));
doc.get(`/cards/${id}`).steps?.filter((step) => step.done);
{ const { tags, steps = [] } = doc.get(`/cards/${id}`); tags.map((tag) => steps.find((step) => step.id === tag)); }
{ const [first] = doc.get(`/columns/${column}`); first.tags.map((tag) => tag); }
(useValue(doc, `/cards/${id}/steps`) ?? []).map((step) => step.id);
useValue(doc.at(`/cards/${id}`), "/tags")?.map((tag) => tag);
doc.at(`/cards/${id}`).value?.tags.map((tag) => tag);
useItems(doc, `/columns/${column}`).map((item) => item.get("/tags").map((tag) => tag));
Object.values(doc.get(`/teams/${id}`)).map((cards) => cards.map((one) => one.title));
Object.entries(doc.get(`/names/${id}`)).map(([, name]) => name.split(" ").map((word) => word));
Array.from(new Set(doc.get(`/cards/${id}/tags`)), (tag) => tag.length);
structuredClone(doc.get(`/cards/${id}`)).tags.map((tag) => tag);
(await Promise.resolve(doc.get(`/cards/${id}`))).tags.map((tag) => tag);
{ const shape = doc.get(`/shapes/${id}`); takes("points" in shape ? shape.points.map(([x]) => x) : shape.radius); }
takes({ open: 1, done: 2 }[doc.get(`/cards/${id}/state`)]);
{ const read = <T,>(item: Handle<T>) => item.value; read(doc.at(`/cards/${id}`))?.tags.map((tag) => tag); }
takes<Record<Conflict["reason"], number>>({ overwritten: 1, removed: 2, repeated: 3, reused: 4, unchecked: 5 });
takes<Conflict[]>(doc.conflicts().filter(({ reason }) => reason === "reused"));
{ const tagsOf = <T,>(one: { tags: T }) => one.tags; tagsOf(doc.get(`/cards/${id}`)).map((tag) => tag.length); }
{ const first = <T,>(one: { tags: T[] }) => one.tags[0]; first(doc.get(`/cards/${id}`)).trim(); }
{ const values = <T,>(all: Record<string, T>) => Object.values(all); values(doc.get(`/names/${id}`))[0].trim(); }
{ const one = doc.get(`/list/${at}`) ?? doc.get(`/cards/${id}`); one.tags.map((tag) => tag); }
{ const { tags } = { ...doc.get(`/cards/${id}`) }; tags.map((tag) => tag); }
doc.change(() => doc.get(`/cards/${id}`)).tags.map((tag) => tag);
{ const same = <T,>(one?: T | null) => one; same(doc.get(`/cards/${id}`))?.tags.map((tag) => tag); }
{ const { title: name, ...rest } = doc.get(`/cards/${id}`); rest.tags.map((tag) => tag + name); }
(doc.get(`/cards/${id}/steps`) ?? doc.get(`/cards/${id}/tags`)).map((one) => one);
{ const { value } = doc.at(`/cards/${id}`); value?.tags.map((tag) => tag); }
