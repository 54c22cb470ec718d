// Measures one Node.js system; see main.go. With the argument "plain" or "kept", it is the worker of that queue.

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";

const { SYSTEM, RUN, JOBS, SAMPLES, QUIET, REDIS_PORT, LEADER_URL, MOSAIK_WEB_URL, OTHER_FOLLOWER_URL } = process.env;
const [jobs, payload, concurrency] = [Number(JOBS), "x".repeat(200), 100];

async function mosaik() {
  const net = (await import("./mosaik.mjs")).connect();
  const [plain, kept] = [net.queue("plain" + RUN), net.queue("kept" + RUN)];
  return {
    async fill() {
      await net.createCollection("queue", plain.name);
      await net.createCollection("queue", kept.name, { policy: { resultTTL: 600_000 } });
      let left = jobs;
      const produce = async () => {
        while (left-- > 0) await plain.push(payload);
      };
      await Promise.all(Array.from({ length: 32 }, produce));
    },
    call: async () => kept.result(await kept.push(payload), { timeout: 60_000 }),
    work: (queue, handle) => net.queue(queue + RUN).runPool((job) => handle(job.value), { workers: concurrency }),
  };
}

async function bullmq() {
  const { Queue, QueueEvents, Worker } = await import("bullmq");
  const connection = { host: "127.0.0.1", port: Number(REDIS_PORT) };
  let kept, events;
  return {
    async fill() {
      const job = { name: "job", data: payload, opts: { removeOnComplete: true } };
      await new Queue("plain" + RUN, { connection }).addBulk(Array(jobs).fill(job));
      [kept, events] = [new Queue("kept" + RUN, { connection }), new QueueEvents("kept" + RUN, { connection })];
      await events.waitUntilReady();
    },
    call: async () => (await kept.add("job", payload)).waitUntilFinished(events, 60_000),
    work: (queue, handle) => new Worker(queue + RUN, async (job) => handle(job.data), { connection, concurrency }),
  };
}

/** Return the result of measure, which runs while a worker serves the queue through the node at url. */
async function withWorker(queue, url, measure) {
  const worker = fork(process.argv[1], [queue], { env: { ...process.env, MOSAIK_WEB_URL: url } });
  try {
    return await measure(worker);
  } finally {
    worker.kill();
    await once(worker, "exit"); // Otherwise it could take jobs of the next measurement.
  }
}

/** Wait until the first node leads all collections. */
async function awaitLeader() {
  while (/^mosaik_groups_leads\{.*\} 0$/m.test(await (await fetch(LEADER_URL + "/metrics")).text()))
    await setTimeout(100);
}

/** Return the median time from a push to its result, in milliseconds. */
async function medianLatency(samples, pause) {
  for (let i = 0; i < 10; i++) await system.call();
  await awaitLeader();
  const latencies = [];
  for (let i = 0; i < Number(samples); i++) {
    await setTimeout(pause);
    const start = performance.now();
    assert.equal(await system.call(), payload.length);
    latencies.push(performance.now() - start);
  }
  return latencies.sort((a, b) => a - b)[latencies.length >> 1];
}

const system = await { mosaik, bullmq }[SYSTEM]();
if (process.argv[2]) {
  const first = Math.ceil(jobs / 10);
  let [count, start] = [0, 0];
  process.on("disconnect", () => process.exit());
  await system.work(process.argv[2], (value) => {
    if (++count === first) start = performance.now();
    if (count === jobs) process.send((1000 * (jobs - first)) / (performance.now() - start));
    return value.length;
  });
} else {
  await system.fill();
  await awaitLeader();
  const [rate] = await withWorker("plain", MOSAIK_WEB_URL, (worker) => once(worker, "message"));
  const [together, quiet] = await withWorker("kept", MOSAIK_WEB_URL, async () => [
    await medianLatency(SAMPLES, 5),
    await medianLatency(QUIET, 11_000),
  ]);
  const apart = await withWorker("kept", OTHER_FOLLOWER_URL, () => medianLatency(SAMPLES, 5));
  console.log(rate, together, apart, quiet);
  process.exit();
}
