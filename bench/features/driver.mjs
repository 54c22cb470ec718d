// Runs features in Node.js; see main.go. It reads a name from each line of its input, and prints the result.

import { createInterface } from "node:readline";
import { connect } from "./mosaik.mjs";

/** @typedef {{id: string, note: string}} Value */

/**
 * @type {{url: string, token: string, value: Value, keys: string[], elements: number, messages: number,
 *   workers: number, batch: number, changes: number}}
 */
const { url, token, value, keys, elements, messages, workers, batch, changes } = JSON.parse(process.argv[2]);
const [first, middle] = [value.id, elements / 2];
const records = Array.from({ length: elements }, (_, i) => {
  return { id: `k${String(i).padStart(8, "0")}`, name: `customer ${i}`, city: "Lisbon", amount: 7 * i, note: "" };
});
const many = Object.fromEntries(records.slice(1, keys.length + 1).map((record) => [record.id, record]));

const net = connect(url, { token });
const [map, counters, set, vec] = [net.map("map"), net.map("counters"), net.set("set"), net.list("vec")];
const [cell, queue, log, appended] = [net.cell("cell"), net.queue("queue"), net.log("log"), net.log("appended")];
const stream = net.stream("node");
const received = stream.items();

/** @param {Value} record */
const note = (record) => record.note.length;
/** @param {{value: Value}} outcome */
const previous = (outcome) => note(outcome.value);
/** @param {{first: number, last: number}} span */
const length = (span) => span.last - span.first + 1;

/** @param {AsyncIterable<unknown>} items */
async function count(items) {
  let total = 0;
  for await (const _ of items) total++;
  return total;
}

/**
 * Add up the counts of consecutive runs.
 * @param {number} times
 * @param {(i: number) => Promise<number>} run
 */
async function repeat(times, run) {
  let total = 0;
  for (let i = 0; i < times; i++) total += await run(i);
  return total;
}

async function updateTogether() {
  const update = () => counters.update("hot", (n) => n + 1).then(() => 1);
  const counts = await Promise.all(Array.from({ length: workers }, () => repeat(changes, update)));
  return counts.reduce((a, b) => a + b);
}

async function contents() {
  let total = 0;
  for await (const { kind } of map.follow()) {
    if (kind === "ready") break;
    if (kind === "put") total++;
  }
  return total;
}

async function watchPuts() {
  const events = map.followKey(first);
  while ((await events.next()).value?.kind !== "ready");
  const total = await repeat(changes, () =>
    map.put(first, value).then(async () => note((await events.next()).value?.new)),
  );
  await events.return();
  return total;
}

/**
 * Run a consumer until it has reported total items, and let it finish them.
 * @param {number} total
 * @param {(add: (count: number) => void, signal: AbortSignal) => Promise<unknown>} run
 */
async function consume(total, run) {
  const stop = new AbortController();
  let handled = 0;
  await run((count) => {
    handled += count;
    if (handled >= total) stop.abort();
  }, stop.signal);
  return handled;
}

async function publish() {
  const receiving = repeat(messages, async () => Number(!(await received.next()).done));
  await repeat(messages, () => stream.send(records[1]).then(() => 1));
  return receiving;
}

/** @type {Record<string, () => Promise<number>>} */
const features = {
  "map put": () => map.put(first, value).then(previous),
  "map get": () => map.get(first).then(note),
  "map put, 100 keys": async () => Number((await map.txn({ put: many })).ok),
  "map get, 100 keys": async () => (await map.getMany(keys)).filter(Boolean).length,
  "map add": async () => Number((await counters.add("sum")) > 0),
  "map update, contended": updateTogether,
  "map ephemeral entry": () => map.putEphemeral("ephemeral", value, () => 1),
  "map list": () => count(map.items()),
  "map watch, contents": contents,
  "map watch, 10 puts": watchPuts,
  "set add and remove": () => set.add("x").then(() => set.remove("x").then(Number)),
  "set list": () => count(set.items()),
  "vec push and pop": () => vec.append(value).then(() => vec.pop({ last: true }).then(previous)),
  "vec insert and remove": () => vec.insert(middle, value).then(() => vec.delete(middle).then(previous)),
  "vec list": () => count(vec.items()),
  "cell put and get": () => cell.put(value).then(() => cell.get().then(note)),
  "once get": () => net.once("once").get().then(note),
  "lock and unlock": () => net.lock("lock", () => 1),
  "keyed lock and unlock": () => net.keyedLock("keyedlock", "x", () => 1),
  "queue push and remove": () => queue.push(value, { key: "x" }).then(() => queue.delete("x").then(previous)),
  "queue list": () => count(queue.items()),
  "queue workers": () =>
    consume(messages, (add, signal) => net.queue("jobs").runPool(() => add(1), { workers, signal })),
  "log append": () => appended.append(value).then(length),
  "log append, batches": () =>
    repeat(elements / batch, (i) => appended.appendBatch(records.slice(i * batch, (i + 1) * batch)).then(length)),
  "log read": () => count(log.read()),
  "log cursor": () =>
    consume(elements, (add, signal) => log.cursor("c").run((items) => add(items.length), { batchSize: batch, signal })),
  "log workers": () => {
    const group = net.log("tasks").workers("w");
    return consume(messages, (add, signal) => group.runPool(() => add(1), { workers, signal }));
  },
  "stream publish and receive": publish,
  "function call": () => net.call("Go member", value.note).then((echo) => echo.length),
};

void net.serve("Node.js", (argument) => argument);
for await (const line of createInterface({ input: process.stdin })) {
  const start = performance.now();
  const result = await features[JSON.parse(line)]().then(
    (count) => ({ count, seconds: (performance.now() - start) / 1000 }),
    (error) => ({ error: String(error) }),
  );
  console.log(JSON.stringify(result));
}
