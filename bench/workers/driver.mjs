// Measures one Node.js system; see main.go. With the argument "plain" or "kept", it is the worker of that queue.

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";

const { SYSTEM, RUN, JOBS, SAMPLES, REDIS_PORT } = process.env;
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

/** Return the result of measure, which runs while a worker serves the queue. */
async function withWorker(queue, measure) {
  const worker = fork(process.argv[1], [queue]);
  try {
    return await measure(worker);
  } finally {
    worker.kill();
  }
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
  const [rate] = await withWorker("plain", (worker) => once(worker, "message"));
  const latencies = [];
  await withWorker("kept", async () => {
    for (let i = -10; i < Number(SAMPLES); i++) {
      await setTimeout(5);
      const start = performance.now();
      assert.equal(await system.call(), payload.length);
      if (i >= 0) latencies.push(performance.now() - start);
    }
  });
  console.log(rate, latencies.sort((a, b) => a - b)[latencies.length >> 1]);
  process.exit();
}
