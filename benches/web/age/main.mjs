// Plots the costs of a shop against its age. `benches/web/README.md` has the command.
//
// Three hosts on loopback serve 20 products, 200 carts and the last 1,000 orders. The script sends 1,000 requests per
// second for 17 minutes, each to a random host. At the end, each host must have the values that the script has
// computed.
//
// Of 100 requests:
//
// - 73 read a product.
// - 10 increment a counter, with an idempotency key.
// - 5 sell or replenish stock (a bounded counter), with an idempotency key.
// - 5 replace a cart.
// - 2 create a session with a ten-second TTL, 2 create an order, and 2 delete the oldest order.
// - 1 queries the orders of a customer.
//
// Every 2,500 requests, two new browser clients and a new Yjs editor visit. One host restarts every 50,000 requests,
// and is killed for every second restart. Another is unreachable from request 400,000 to 500,000. Idempotency keys are
// retained for 10 seconds and tombstones for 20. Idle documents are evicted after 10 seconds.
//
// Each point is the mean of 50,000 requests. Memory and file sizes are measured on the host that never stops. Written
// bytes and CPU time are totals for all three hosts. The plot shades the outage.

import { writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { startCluster } from "./cluster.mjs";
import { plot } from "./plot.mjs";
import { Shop } from "./shop.mjs";

const PERIODS = 20;
/** The third host is away from the start of the first of these periods to the start of the second. */
const AWAY = [8, 10];
const [CUSTOMERS, REQUESTS_PER_VISIT] = [50, 2500];
const COSTS = ["memory, MB", "files, MB", "written per request, kB", "CPU per request, µs"];

const { values: options } = parseArgs({
  options: {
    host: { type: "string" },
    requests: { type: "string", default: "1000000" },
    rate: { type: "string", default: "1000" },
    port: { type: "string", default: "21400" },
    svg: { type: "string" },
  },
});
const [requests, rate, port] = [options.requests, options.rate, options.port].map(Number);
const periodLength = requests / PERIODS;
if (!options.host || !(requests > 0 && rate > 0 && port > 0) || periodLength % 100 !== 0) {
  console.error("usage: node age/main.mjs --host PROGRAM [--requests MULTIPLE_OF_2000] [--rate PER_SECOND] [--port FIRST] [--svg FILE]");
  process.exit(2);
}

const retention = ["--keep-keys", "10", "--keep-tombstones", "20", "--rest-after", "10"];
const hosts = await startCluster(options.host, port, [...retention, "--yjs", "pages/", "--max-rate", "1000000"]);
const [steady, restarting, absent] = hosts;
const shop = new Shop(hosts);

/** @type {(numbers: number[]) => number} */
const sum = (numbers) => numbers.reduce((all, number) => all + number, 0);
/** @type {(cost: "cpu" | "written") => number} */
const total = (cost) => sum(hosts.map((host) => host.totals()[cost]));
/** @type {(label: string, figures: number[]) => void} */
const print = (label, figures) => console.log(`| ${label} | ${figures.map((figure) => Number(figure.toPrecision(3))).join(" | ")} |`);

/** @param {number} period */
async function disturb(period) {
  if (period === AWAY[0]) await absent.stop("SIGKILL");
  if (period === AWAY[1]) await absent.start();
  await restarting.stop(period % 2 ? "SIGTERM" : "SIGKILL");
  await restarting.start();
}

/**
 * Serves the requests of a period, and returns its costs and its rate.
 * @param {number} period
 */
async function serve(period) {
  const [begun, cpu, written] = [performance.now(), total("cpu"), total("written")];
  const sizes = { memory: 0, files: 0, count: 0 };
  let visits = Promise.resolve();
  let next = 0;
  const customer = async () => {
    for (let sent = next++; sent < periodLength; sent = next++) {
      // The customers send at the same moments, so that a busy machine hardly changes the number of commits.
      await sleep(Math.max(0, begun + (1000 * (sent - (sent % CUSTOMERS))) / rate - performance.now()));
      const number = period * periodLength + sent;
      if (number % REQUESTS_PER_VISIT === 0) visits = visits.then(() => shop.visit(number));
      if (sent % 1000 === 0) {
        sizes.memory += steady.residentBytes() / 1e6;
        sizes.files += steady.fileBytes() / 1e6;
        sizes.count++;
      }
      await shop.request(number);
    }
  };
  await Promise.all([disturb(period), ...Array.from({ length: CUSTOMERS }, customer)]);
  await visits;
  const perRequest = [(total("written") - written) / 1000, total("cpu") - cpu].map((cost) => cost / periodLength);
  return [sizes.memory / sizes.count, sizes.files / sizes.count, ...perRequest, (1000 * periodLength) / (performance.now() - begun)];
}

await shop.fill();
console.log(`| requests | ${COSTS.join(" | ")} | requests per second |\n|${"---:|".repeat(COSTS.length + 2)}`);
/** @type {number[][]} */
const rows = [];
for (let period = 0; period < PERIODS; period++) {
  rows.push(await serve(period));
  print(((period + 1) * periodLength).toLocaleString("en"), rows[period]);
}
print("end over the first tenth", rows[PERIODS - 1].map((figure, at) => figure / rows[PERIODS / 10 - 1][at]));
if (options.svg) {
  const shaded = AWAY.map((period) => period / PERIODS);
  writeFileSync(options.svg, plot(COSTS.map((title, at) => [title, rows.map((row) => row[at])]), requests, shaded));
}
await shop.check();
console.log(`\nAll hosts have the right values. Clients repeated ${shop.repeats} requests.`);
process.exit(0);
