// Makes one call of the TypeScript client for each line of JSON. `run.py` describes the lines.

import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";

const library = await import(pathToFileURL(process.argv[2]));
const clients = new Map();
const streams = [];

function revive(_, value) {
  if (value?.$big) return BigInt(value.$big);
  if (value?.$mango) return new library.Mango(value.$mango);
  if (value?.$operation) return library[value.$operation[0]](...value.$operation.slice(1));
  if (value?.$edit) return (document) => value.$edit.forEach((step) => edit(document, ...step));
  if (value?.$below) {
    const [key, limit, then] = value.$below;
    return (document) => ((document[key].length ?? document[key]) < limit ? then(document) : undefined);
  }
  if (value?.$copy) return (document) => ({ ...document, ...value.$copy });
  // A reviver would remove a key that becomes `undefined`.
  for (const key of value?.$undefined ?? []) value[key] = undefined;
  delete value?.$undefined;
  return value;
}

function edit(root, verb, path, value) {
  const steps = [path].flat();
  const key = steps.pop();
  const document = steps.reduce((part, step) => part[step], root);
  if (verb === "set") document[key] = value;
  else if (verb === "raise") document[key] = (document[key] ?? 0) + value;
  else if (verb === "push") document[key].push(value);
  else if (verb === "swap") [document[key], document[value]] = [document[value], document[key]];
  else if (Array.isArray(document)) document.splice(key, 1);
  else delete document[key];
}

function replace(_, value) {
  if (value instanceof library.Page) {
    return { docs: [...value], bookmark: value.bookmark, ...(value.incomplete && { incomplete: true }) };
  }
  if (value instanceof Map) return Object.fromEntries(value);
  return typeof value === "bigint" ? { $big: String(value) } : value;
}

async function call(db, { call: name, arguments: given, options }) {
  if (name === "next") return (await streams[given[0]].next()).value;
  if (name === "count_with_mark") return [await db.count(...given), db.incomplete];
  const method = name.replace(/_(.)/, (_, letter) => letter.toUpperCase());
  const result = await db[method](...given, ...(Object.keys(options).length > 0 ? [options] : []));
  return name.startsWith("follow") ? streams.push(result) - 1 : (result ?? null);
}

for await (const text of createInterface({ input: process.stdin })) {
  const line = JSON.parse(text, revive);
  if (!clients.has(line.client)) {
    clients.set(line.client, new library.Client(line.urls, line.token, { timeoutMs: 1000 * line.timeout }));
  }
  const db = clients.get(line.client).session(line.cookie);
  call(db, line)
    .then((result) => ({ result }), (error) => ({ ...error, error: error.name, text: error.message }))
    .then((reply) => console.log(JSON.stringify({ ...reply, id: line.id, cookie: db.token }, replace)));
}
