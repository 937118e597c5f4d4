// The document and the variables of the programs in this folder.

import type { Document, Json } from "crdt-web";

export interface Card {
  title: string;
  state: "open" | "done";
  tags: string[];
  likes: number;
  owner: string | null;
  due?: string;
  steps?: { id: string; done: boolean }[];
}
export type Circle = { radius: number };
export type Board = {
  cards: Record<string, Card>;
  list: Card[];
  draft: Card;
  columns: { todo: Card[]; done: Card[] };
  teams: Record<string, { todo: Card[]; done: Card[] }>;
  names: Record<string, Record<string, string>>;
  shapes: Record<string, Circle | { points: [number, number][] }>;
  cells: Record<string, string | number>;
  extra: Record<string, Json>;
};

export const doc: Document<Board>, card: Card, input: HTMLInputElement;
export const id: string, at: number, column: "todo" | "done";
export function takes<T>(value: T): void;
export function useState<S>(initial: S | (() => S)): [S, (next: S) => void];
