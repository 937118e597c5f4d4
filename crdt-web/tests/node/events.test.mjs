// Random histories of three users. The values and the events must agree with a fresh read of the Rust object.

import assert from "node:assert/strict";
import { test } from "node:test";
import { counter, create, load, text } from "crdt-web";

const HISTORIES = Number(process.env.HISTORIES ?? 30);
const fresh = (doc, path = "") => JSON.parse(doc.core.value(path) ?? "null") ?? undefined;

/** Applies a patch to a value, as the guide describes it. */
function apply(value, { op, at, ...patch }) {
  const root = { value };
  const steps = ["value", ...at.split("/").slice(1)].map((step) => step.replaceAll("~1", "/"));
  const last = steps.pop();
  const parent = steps.reduce((value, step) => value[step], root);
  const actions = {
    set: () => (parent[last] = structuredClone(patch.value)),
    insert: () => parent.splice(Number(last), 0, structuredClone(patch.value)),
    remove: () => (Array.isArray(parent) ? parent.splice(Number(last), 1) : delete parent[last]),
    move: () => parent[last].splice(patch.to, 0, ...parent[last].splice(patch.from, 1)),
    text: () => (parent[last] = parent[last].slice(0, patch.index) + patch.insert + parent[last].slice(patch.index + patch.remove)),
  };
  actions[op]();
  return root.value;
}

function dice(seed) {
  const roll = (below) => (seed = (seed * 48271) % 2147483647) % below;
  const pick = (all) => all[roll(all.length)];
  const word = () => Array.from({ length: roll(5) }, () => pick(["a", "a", "b", "😀", "é", " "])).join("");
  const some = (depth) => Array.from({ length: roll(4) }, () => value(depth + 1));
  const makers = [
    () => roll(5) + 1,
    word,
    () => text(word()),
    () => counter(roll(5) + 1),
    (depth) => some(depth),
    (depth) => some(depth).map((body, id) => ({ id, body })),
    (depth) => Object.fromEntries(some(depth).map((body) => [pick(["a", "b", "c/", "whole"]), body])),
  ];
  const value = (depth = 0) => makers[roll(depth > 1 ? 4 : makers.length)](depth);
  return { roll, pick, word, value };
}

function places(value, path = "") {
  const below = typeof value === "object" && value ? Object.entries(value) : [];
  return [[path, value], ...below.flatMap(([key, child]) => places(child, `${path}/${key.replaceAll("/", "~1")}`))];
}

function edit(doc, { roll, pick, word, value }, now) {
  const [path, old] = pick(places(now));
  if (path && roll(5) === 0) {
    roll(2) ? doc.remove(path) : doc.set(path, value());
  } else if (Array.isArray(old)) {
    if (old.length > 1 && roll(2)) {
      roll(4) ? doc.move(path, roll(old.length), roll(old.length)) : doc.set(path, old.toReversed());
    } else {
      doc.insert(path, value(), roll(old.length + 1));
    }
  } else if (typeof old === "string") {
    const characters = [...old];
    const from = roll(characters.length + 1);
    doc.splice(path, characters.slice(0, from).join("").length, characters.slice(from, from + roll(3)).join("").length, word());
  } else if (typeof old === "number") {
    doc.add(path, 1);
  } else if (old !== null) {
    doc.set(`${path}/${pick(["a", "b", "whole"])}`, value());
  }
}

function watch(handle) {
  const watched = { handle, value: structuredClone(handle.value) };
  handle.observe(({ patches }) => (watched.value = patches.reduce(apply, watched.value)));
  return watched;
}

for (const isObserved of [true, false]) {
  test(`values and events are right in random histories ${isObserved ? "with" : "without"} observers`, async () => {
    for (let seed = 1; seed <= HISTORIES; seed += 1) {
      const random = dice(seed * 7919);
      const options = { kinds: { "/whole": "whole", "/*/whole": "whole" } };
      const first = await create({ a: [], b: text("one two") }, options);
      const docs = [first, await load(first.save(), options), await load(first.save(), options)];
      const users = docs.map((doc) => ({ doc, watched: isObserved ? [watch(doc.at(""))] : [], undo: isObserved && doc.undoManager() }));
      for (let step = 0; step < 150; step += 1) {
        const { doc, watched, undo } = random.pick(users);
        const [action, where] = [random.roll(12), `seed ${seed}, step ${step}`];
        if (action < 3) {
          doc.import(random.pick(docs).save());
        } else if (action === 3 && undo) {
          random.roll(3) ? undo.undo() : undo.redo();
        } else if (action === 4 && isObserved) {
          watched.push(watch(doc.at(random.pick(places(fresh(doc)))[0])));
        } else if (action === 5) {
          const [path] = random.pick(places(fresh(doc)));
          const seen = doc.change(() => [[1, 2, 3].forEach(() => edit(doc, random, doc.value)), doc.get(path)])[1];
          assert.deepEqual(seen ?? undefined, fresh(doc, path), where);
        } else {
          edit(doc, random, fresh(doc));
        }
        if (isObserved || random.roll(8) === 0) {
          assert.deepEqual(doc.value, fresh(doc), where);
        }
        for (const { handle, value } of watched) {
          assert.deepEqual(value ?? undefined, handle.path === undefined ? undefined : fresh(doc, handle.path), where);
        }
      }
    }
  });
}
