// Turns the edit of `update` into a JSON Patch.
//
// A host that gets a whole list must guess its items by their content. So a patch names each item that the client knows.

import { type Json, isObject, pointer } from "./values.js";

type Patch = { op: string; path: string; from?: string; value?: Json }[];
/** For an object or list in the new value, the one that it was in the old value. */
type Origins = (item: Json) => unknown;
/** For the new index of an item, its old one. */
type Sources = Map<number, number>;

const isContainer = (value: unknown): value is Record<string, Json> => isObject(value) || Array.isArray(value);
const idOf = (item: Json): Json => (isObject(item) && !isContainer(item.id) ? (item.id ?? null) : null);
export const same = (a: Json, b: Json): boolean => difference(a, b).length === 0;

/** Maps each object and list of `a` to the one at the same place of `b`. */
export function twins(a: unknown, b: unknown, found = new Map<unknown, unknown>()): Map<unknown, unknown> {
  if (!isContainer(a) || !isContainer(b)) return found;
  for (const key of Object.keys(a)) twins(a[key], b[key], found);
  return found.set(a, b);
}

/** Returns a patch that tests each value which it replaces or removes. Without `origins`, it replaces lists. */
export function difference(old: Json, value: Json, origins?: Origins, path = ""): Patch {
  if (isObject(old) && isObject(value)) {
    return Object.keys({ ...old, ...value }).flatMap((key): Patch => {
      const at = path + pointer(key);
      if (!Object.hasOwn(old, key)) return [{ op: "add", path: at, value: value[key] }];
      if (Object.hasOwn(value, key)) return difference(old[key], value[key], origins, at);
      return [
        { op: "test", path: at, value: old[key] },
        { op: "remove", path: at },
      ];
    });
  }
  const test = { op: "test", path, value: old };
  if (Array.isArray(old) && Array.isArray(value)) {
    if (old.every((item, index) => same(item, value[index]))) {
      return value.slice(old.length).map((item) => ({ op: "add", path: `${path}/-`, value: item }));
    }
    // This test covers all items and their indexes.
    if (origins) return [test, ...editList(old, value, origins, path).filter(({ op }) => op !== "test")];
  }
  return old === value ? [] : [test, { op: "replace", path, value }];
}

/** Edits the known items at their old indexes, and then arranges the list. */
function editList(old: Json[], value: Json[], origins: Origins, path: string): Patch {
  const places = new Map<unknown, number>(old.map((item, at) => [item, at]));
  let sources: Sources = new Map();
  for (const [to, item] of value.entries()) {
    const at = places.get(origins(item));
    places.delete(origins(item));
    if (at !== undefined && idOf(old[at]) === idOf(item)) sources.set(to, at);
  }
  if (hasFixedPlaces(old, value, sources)) sources = new Map(old.map((_, at) => [at, at]));
  const edits = [...sources].flatMap(([to, at]) => difference(old[at], value[to], origins, `${path}/${at}`));
  const moves = slotMoves(old, value, sources, path);
  if (moves.length > 0) return [...edits, ...moves];
  if (needsHost(old, value, sources)) return [...edits, { op: "replace", path, value }];
  const kept = new Set(sources.values());
  return [
    ...edits,
    ...old.flatMap((_, at) => (kept.has(at) ? [] : { op: "remove", path: `${path}/${at}` })).reverse(),
    ...value.flatMap((item, to) => (sources.has(to) ? [] : { op: "add", path: `${path}/${to}`, value: item })),
  ];
}

/** Returns whether the edit has only assigned to indexes, and appended. */
function hasFixedPlaces(old: Json[], value: Json[], sources: Sources): boolean {
  if (value.length < old.length || [...sources].some(([to, at]) => to !== at)) return false;
  const [before, after] = [old.map(canonical), value.map(canonical)];
  const changed = [...old.keys()].filter((at) => !sources.has(at) && before[at] !== after[at]);
  const onlyInserts = after.reduce((at, text) => (text === before[at] ? at + 1 : at), 0) === old.length;
  if (changed.length > 0 && (onlyInserts || slides(before, after) || slides(after, before))) return false;
  // A repeated value, such as that of a free seat, does not tell its item.
  const common = new Set([...repeated(before), ...repeated(after)]);
  const replaced = new Set(changed.map((at) => before[at]));
  return changed.every((at) => {
    const areContainers = isContainer(old[at]) && isContainer(value[at]);
    if (areContainers && (idOf(old[at]) ?? idOf(value[at])) !== null) return idOf(old[at]) === idOf(value[at]);
    return common.has(before[at]) || common.has(after[at]) || !(areContainers || replaced.has(after[at]));
  });
}

/** Recognises a queue that has lost its first value, and has gained another one at its end. */
function slides([first, ...rest]: string[], b: string[]): boolean {
  return rest.join() === b.slice(0, -1).join() && new Set(rest).size > 1 && first !== b[rest.length];
}

/** If items have only changed places with `null`, returns moves that leave the other slots at their indexes. */
function slotMoves(old: Json[], value: Json[], sources: Sources, path: string): Patch {
  const hasOthers = (list: Json[]) => list.filter((item) => item !== null).length !== sources.size;
  if (old.length !== value.length || hasOthers(old) || hasOthers(value)) return [];
  const swaps = [...sources].filter(([to, at]) => at !== to);
  if (swaps.some(([to]) => old[to] !== null)) return [];
  const move = (at: number, to: number) => ({ op: "move", from: `${path}/${at}`, path: `${path}/${to}` });
  return swaps.flatMap(([to, at]) => [move(at, to), move(at < to ? to - 1 : to + 1, at)]);
}

/** Returns whether items have moved, or a new item has an id or can be a copy of a removed one. */
function needsHost(old: Json[], value: Json[], sources: Sources): boolean {
  const marks = (item: Json) => [item, ...(isObject(item) ? Object.entries(item) : [])].map(canonical);
  const kept = new Set(sources.values());
  const common = repeated(old.flatMap(marks));
  const lost = new Set(old.flatMap((item, at) => (kept.has(at) ? [] : marks(item))).filter((m) => !common.has(m)));
  let next = 0; // the old index behind the last known item
  for (const [to, item] of value.entries()) {
    const at = sources.get(to);
    if (at === undefined) {
      const replaces = next < old.length && !kept.has(next);
      if (replaces || idOf(item) !== null || marks(item).some((mark) => lost.has(mark))) return true;
    } else if (at < next) return true;
    else next = at + 1;
  }
  return sources.size === 0;
}

/** Returns one text for equal values. */
function canonical(value: Json): string {
  if (Array.isArray(value)) return `[${value.map(canonical)}]`;
  if (isObject(value)) return `{${Object.entries(value).map(canonical).sort()}}`;
  return typeof value === "string" ? JSON.stringify(value) : String(value);
}

function repeated(texts: string[]): Set<string> {
  const last = new Map(texts.map((text, at) => [text, at]));
  return new Set(texts.filter((text, at) => last.get(text) !== at));
}
