// Each way of writing in each state of a host. No confirmation may come for data that is then lost.

import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, openPage } from "./clients.mjs";
import { updateOf } from "./edits.mjs";
import { becomes, command, eventually, fileWith, newFolder, startCluster, until } from "./hosts.mjs";

const EDIT = "an edit ".repeat(500);
/** The time for a wrong confirmation. A slow machine can miss one, but cannot fail for that. */
const SILENCE_MS = 2500;

const request = (send) => async (_, host, name) => async () => assert.equal(await send(host, name), 200);

const editor = (kind, confirmation) => async (t, host, name) => {
  const client = connect(t, kind, host, { name });
  await new Promise((synced) => client.provider.on("synced", synced));
  return () => new Promise((confirm) => {
    client.type(EDIT);
    confirmation(client, confirm);
  });
};

/** Each way connects, and returns a function that writes. That function resolves only with a confirmation. */
const WAYS = {
  "json/put": request((host, name) => host.status("PUT", `/documents/${name}`, { body: JSON.stringify({ text: EDIT }) })),
  "json/batch": request((host, name) => host.status("POST", "/batch", { body: JSON.stringify([{ method: "PUT", name, body: { text: EDIT } }]) })),
  "pages/post": request((host, name) => host.status("POST", `/yjs/${name}`, { body: updateOf(EDIT) })),
  "pages/hocuspocus": editor("hocuspocus", ({ provider }, confirm) => provider.on("unsyncedChanges", ({ number }) => number === 0 && confirm())),
  "pages/y-websocket": editor("y-websocket", ({ sockets }, confirm) => sockets.at(-1).on("message", (echo) => Buffer.from(echo).includes(EDIT) && confirm())),
  async "json/page"(t, host, name) {
    const page = await openPage(t, host, name, { signal: t.signal });
    return () => {
      page.set("/text", EDIT);
      return page.saved({ on: "server" });
    };
  },
};

const reports = (host, reason) => until(async () => (await host.must("GET", "/status")).includes(reason));
const holders = (name, [oslo, lima]) => `json/ = ${name}\npages/ = ${name}\nhost oslo http://${oslo}\nhost lima http://${lima}\n`;

async function backUp(host) {
  const file = `${newFolder()}/backup`;
  writeFileSync(file, await eventually(() => host.must("GET", "/backup")));
  return file;
}

async function replaceStore(host, backup) {
  await host.stop();
  rmSync(host.data, { recursive: true });
  if (backup) {
    command("restore", "--data", host.data, backup);
  }
  await host.start("/metrics");
}

/**
 * The states of the host lima. The early sockets open between `prepare` and `begin`, if they match `opens`.
 * `end` is the remedy, after the clients have left. The names that match `confirms` must get a confirmation,
 * and those that match `refuses` must not. A name is a way, the value of `--guests`, and "early" or "late".
 */
const STATES = {
  healthy: { confirms: /./ },
  "not ready": {
    options: ({ name }) => (name === "lima" ? { "must-join": true } : {}),
    prepare: ({ oslo, lima }) => oslo.cut().then(() => replaceStore(lima)),
    opens: /page\//,
    begin: ({ lima }) => becomes(() => lima.status("GET", "/ready"), 503),
    confirms: /post|page\/open/,
    refuses: /put|batch/,
    end: ({ oslo }) => oslo.heal(),
  },
  refused: {
    options: () => ({ "keep-tombstones": 1 }),
    async prepare({ oslo, lima }) {
      await oslo.must("PUT", "/documents/old?copies=1", { body: "1" });
      const backup = await backUp(lima);
      await oslo.must("DELETE", "/documents/old?copies=1");
      await becomes(async () => JSON.parse(await oslo.must("POST", "/changes/absent", { body: '["old"]' })).unknown, ["old"]);
      await oslo.cut();
      await replaceStore(lima, backup);
    },
    opens: /page\//,
    begin: ({ oslo, lima }) => oslo.heal().then(() => reports(lima, "store_refused")),
    refuses: /./,
    end: ({ lima }) => replaceStore(lima),
  },
  retired: {
    async begin({ oslo, lima }) {
      await lima.cut();
      await eventually(() => oslo.must("POST", "/admin/retire/lima"));
      await lima.heal();
      await until(async () => (await lima.status("PUT", "/documents/probe", { body: "1" })) >= 400);
    },
    refuses: /./,
  },
  "full disk": { begin: ({ lima }) => lima.cut().then(lima.fillDisk), refuses: /./ },
  "notice of a stop": {
    options: () => ({ "stop-notice": 600 }),
    begin: ({ lima }) => Promise.race([lima.stop("SIGTERM"), reports(lima, "stopping")]),
    confirms: /./,
  },
  stopping: { options: () => ({ "stop-notice": 0.05 }), begin: ({ lima }) => void lima.stop("SIGTERM") },
  "over a quota": {
    options: () => ({ "max-user-bytes": 1000, tokens: TOKENS }),
    token: true,
    guests: ["checked"], // a host with a quota does not start with open pages
    refuses: /./,
  },
  "no holder": {
    options({ name, addresses, placement }) {
      // A second write would empty the file while the first host reads it.
      if (name === "oslo") {
        writeFileSync(placement, holders("oslo lima", addresses));
      }
      return { placement };
    },
    async begin({ oslo, lima, placement }) {
      writeFileSync(placement, holders("oslo", [oslo.address, lima.address]));
      [oslo, lima].forEach((host) => host.reload());
      await becomes(() => lima.status("GET", "/documents/json/any"), 307);
    },
    // A page follows its document to the holder.
    confirms: /page\//,
    refuses: /put|batch|post|pages.*late/,
  },
};

const TOKENS = fileWith("");
const TOKEN = command("token", "--tokens", TOKENS, "ann", "*=write");

async function cross(t, state, guests) {
  const placement = fileWith("");
  const [oslo, lima] = await startCluster(t, ["oslo", "lima"], (name, addresses) => ({ guests, ...state.options?.({ name, addresses, placement }) }));
  oslo.token = lima.token = state.token && TOKEN;
  const cluster = { oslo, lima, placement };
  await state.prepare?.(cluster);

  const leaving = new AbortController();
  const clients = { signal: leaving.signal, after: (close) => leaving.signal.addEventListener("abort", close) };
  t.after(() => leaving.abort());
  const open = (time) => Object.entries(WAYS).map(([way, start]) => {
    const name = `${way}/${guests}/${time}`;
    return { name, opened: start(clients, lima, name) };
  });
  const early = open("early");
  await Promise.all(early.filter(({ name }) => state.opens?.test(name) ?? true).map(({ opened }) => opened));
  await state.begin?.(cluster);

  const writers = [...early, ...open("late")];
  const confirmed = [];
  for (const { name, opened } of writers) {
    opened.then((write) => write()).then(() => leaving.signal.aborted || confirmed.push(name), () => {});
  }
  const missing = () => writers.map(({ name }) => name).filter((name) => !confirmed.includes(name));
  await becomes(() => missing().filter((name) => state.confirms?.test(name)), []);
  await sleep(missing().length > 0 ? SILENCE_MS : 0);
  await lima.stop();
  leaving.abort();
  assert.deepEqual(confirmed.filter((name) => state.refuses?.test(name)), []);

  await lima.start("/live");
  await state.end?.(cluster);
  for (const name of confirmed) {
    await until(async () => (name.startsWith("json/") ? (await oslo.object(name)).text : await oslo.text(name)) === EDIT);
  }
}

describe("states", { concurrency: true }, () => {
  for (const [title, state] of Object.entries(STATES)) {
    for (const guests of state.guests ?? ["open", "checked"]) {
      test(`${title}, with ${guests} pages`, (t) => cross(t, state, guests));
    }
  }
});
