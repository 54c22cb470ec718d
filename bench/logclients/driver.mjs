// Runs workloads in Node.js; see main.go. It reads a task from each line of its input, and prints the result.

import assert from "node:assert/strict";
import { createInterface } from "node:readline";

/** @typedef {{row: number}} Item */

/**
 * @typedef {{system: string, url: string, token: string, kind: string, source: string, consumer: string, tasks: number,
 *   backlog: number, item: Item, warmup: number, seconds: number}} Task
 */

const batchSize = 1000;

/** Counts items, and measures the interval that follows the warm-up. signal is aborted at the end of that interval. */
class Meter {
  #controller = new AbortController();
  #deadline = 0;
  /** @type {{total: number, time: number, cpu: NodeJS.CpuUsage} | undefined} */
  #start;
  /** @type {Set<number>} */
  #rows = new Set();
  signal = this.#controller.signal;
  total = 0;
  /** @type {{items: number, seconds: number, cpu: number} | undefined} */
  result;

  add(count = 1) {
    this.total += count;
    const [now, exhausted] = [performance.now() / 1000, this.total === task.backlog];
    this.#deadline ||= now + task.warmup;
    if (this.result || (now < this.#deadline && !exhausted)) return;
    if (!this.#start) {
      this.#start = { total: this.total, time: now, cpu: process.cpuUsage() };
      this.#deadline = now + task.seconds;
      if (!exhausted) return;
    }
    const { total, time, cpu } = this.#start;
    const { user, system } = process.cpuUsage(cpu);
    this.result = { items: this.total - total, seconds: now - time, cpu: (user + system) / 1e6 };
    this.#controller.abort();
  }

  /**
   * Count a batch, which must continue the previous one.
   * @param {Item[]} values
   */
  addOrdered(values) {
    values.forEach((value, i) => assert.equal(value.row, this.total + i));
    this.add(values.length);
  }

  /**
   * Count an item, which must not have been counted before.
   * @param {Item} value
   */
  addUnique(value) {
    if (this.#rows.has(value.row)) throw new Error(`got row ${value.row} twice`);
    this.#rows.add(value.row);
    this.add();
  }
}

/** @type {Task} the task in progress */
let task;
/** @type {Meter} the meter of that task */
let meter;

/**
 * Call append in concurrent tasks until the measurement ends.
 * @param {() => Promise<unknown>} append
 */
async function repeat(append) {
  const loop = async () => {
    while (!meter.result) {
      await append();
      meter.add();
    }
  };
  await Promise.all(Array.from({ length: task.tasks }, loop));
}

async function runMosaik() {
  const net = (await import("./mosaik.mjs")).connect(task.url, { token: task.token });
  const [log, signal] = [net.log(task.source), meter.signal];
  if (task.kind === "append") {
    await repeat(() => log.append(task.item));
  } else if (task.kind === "cursor") {
    const cursor = log.cursor(task.consumer);
    await cursor.run((batch) => meter.addOrdered(batch.map((item) => item.value)), { batchSize, signal });
  } else {
    const source = task.kind === "queue" ? net.queue(task.source) : log.workers(task.consumer);
    await source.runPool((job) => meter.addUnique(job.value), { workers: task.tasks, signal });
  }
}

/** @param {import("@nats-io/jetstream").Consumer} consumer */
async function readJetStream(consumer) {
  /** @type {Item[]} */
  let batch = [];
  // The client receives the next batch while it waits for the confirmation.
  for await (const message of await consumer.consume({ max_messages: 2 * batchSize })) {
    batch.push(message.json());
    if (batch.length < batchSize && meter.total + batch.length < task.backlog) continue;
    meter.addOrdered(batch);
    batch = [];
    assert(await message.ackAck());
    if (meter.result) return;
  }
}

/** @param {import("@nats-io/jetstream").Consumer} consumer */
async function workJetStream(consumer) {
  const messages = await consumer.consume({ max_messages: task.tasks });
  const iterator = messages[Symbol.asyncIterator]();
  meter.signal.addEventListener("abort", () => messages.stop());
  const work = async () => {
    for (let next = await iterator.next(); !next.done; next = await iterator.next()) {
      meter.addUnique(next.value.json());
      assert(await next.value.ackAck());
    }
  };
  await Promise.all(Array.from({ length: task.tasks }, work));
}

async function runJetStream() {
  const connection = await (
    await import("@nats-io/transport-node")
  ).connect({
    servers: task.url,
    noAsyncTraces: true, // By default, the client records a stack trace for each request.
  });
  const js = (await import("@nats-io/jetstream")).jetstream(connection, { timeout: 30_000 });
  if (task.kind === "append") {
    await repeat(() => js.publish(task.source, JSON.stringify(task.item)));
  } else {
    const consumer = await js.consumers.get(task.source, task.consumer);
    await (task.kind === "cursor" ? readJetStream : workJetStream)(consumer);
  }
  await connection.close();
}

for await (const line of createInterface({ input: process.stdin })) {
  [task, meter] = [JSON.parse(line), new Meter()];
  await (task.system === "mosaik" ? runMosaik : runJetStream)();
  console.log(JSON.stringify({ total: meter.total, ...meter.result }));
}
