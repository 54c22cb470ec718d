// The steps of features_test.go and steps_test.go: steps.mjs SCENARIO. A child process imports the default export.
import assert from "node:assert/strict";
import { AlreadyFinishedError, connect, MosaikError, StepReusedError } from "./mosaik.mjs";
import { all, equal, fails, waitUntil } from "./support.mjs";

const [net, name] = [connect(), "js steps " + (process.argv[2] ?? "jobs")];
const [queue, log, sums] = [net.queue(name + " q"), net.log(name + " l"), net.map(name + " m")];
const create = () =>
  Promise.all(["queue", "log", "map"].map((kind) => net.createCollection(kind, `${name} ${kind[0]}`)));
const ignore = (kind) => (e) => {
  if (!(e instanceof kind)) throw e;
};
let latest;

/** The first attempt ignores the reuse of a step, and the second must get the same outcomes. */
export default async function bill(job) {
  if (typeof job.value === "string") return change(job);
  latest = job;
  const key = await job.id();
  const number = await job.step(sums, "number").add("invoice");
  const paid = await job.step(sums, "pay").txn({ expect: { [key]: 7 }, add: { paid: 1 } });
  const opened = await job.step(sums, "open").update(key, (old) => equal(old, undefined) ?? 7);
  const count = await job.step(sums, "count").update("count", (n = 0) => n + 1);
  equal([number, paid.ok, opened, count], [job.value, false, 7, job.value]);
  if (job.attempt === 1) return job.step(sums, "pay").add("paid").catch(ignore(StepReusedError));
  assert.match(job.lastError, /already used the step "pay"/);
  await sums.put("billed", job.value);
}

/** The retry differs from the first attempt in the way that the job's value names. */
async function change(job) {
  const target = net.map("js steps changed m"); // A child process does not know the scenario.
  const [step, first] = [job.step(target, "write"), job.attempt === 1];
  const key = first || job.value !== "keys" ? job.key : "other";
  await (job.value === "method" && !first ? step.put(key, 1) : step.add(key, job.attempt)).catch(
    ignore(StepReusedError),
  );
  if (job.value === "twice" && !first) await step.add(key, job.attempt).catch(ignore(StepReusedError));
  if (first) throw new Error("crash");
}

async function runUntil(source, processes, condition) {
  const stop = new AbortController();
  const pool = source.runPool(processes ? import.meta.url : bill, { processes, signal: stop.signal });
  await waitUntil(condition);
  stop.abort();
  await pool;
}

const scenarios = {
  async jobs() {
    await create();
    const workers = log.workers("w");
    for (const [number, source, processes] of [
      [1, queue, 1],
      [2, queue],
      [3, workers],
      [4, workers],
    ]) {
      await source.setPolicy({ maxAttempts: 2, backoff: 1 });
      await (source === queue ? queue.push(number, { key: "same" }) : log.append(number));
      await runUntil(source, processes, async () => (await sums.get("billed")) === number);
    }
    await fails("failed_precondition", "none", "", () => latest.step(sums, "late").add("paid"));
    for (const processes of [undefined, 1]) {
      await workers.seek(1);
      await runUntil(workers, processes, async () => (await all(workers.failed()))[0]?.attempts === 1);
    }
    equal(await Promise.all(["invoice", "count", "paid"].map((key) => sums.get(key))), [4, 4, undefined]);
  },

  async stage() {
    await create();
    const [cursor, stop, seen] = [log.cursor("c"), new AbortController(), []];
    await log.appendBatch(Array(12).fill(0));
    const add = (batch) => batch.step(sums, "sum").add("sum", batch.length);
    const crash = async (batch) => {
      seen.push(`${batch[0].offset}+${batch.length}`);
      if (seen.length === 1) await cursor.seek(1); // The step finds that the cursor is lost.
      await add(batch);
      if (batch[0].offset > 1) await add(batch).catch(ignore(StepReusedError));
    };
    for (const batchSize of [5, 2, 100]) await assert.rejects(cursor.run(crash, { batchSize }), StepReusedError);
    const tooLarge = (batch) => add(batch).then(() => Promise.reject(new MosaikError(413, {})));
    await assert.rejects(cursor.run(tooLarge), /6 to 10 cannot be split/);
    await cursor.seek(1);
    await assert.rejects(cursor.run(crash), AlreadyFinishedError);
    equal(seen.join(" "), "1+5 1+5 6+5 6+5 6+5 1+5");
    const finish = async (batch) => {
      await add(batch).catch(ignore(AlreadyFinishedError));
      if (batch.at(-1).offset === 12) stop.abort();
    };
    await cursor.run(finish, { batchSize: 3, signal: stop.signal });
    equal(await sums.get("sum"), 12);
  },

  async changed() {
    await create();
    await queue.setPolicy({ maxAttempts: 3, backoff: 1 });
    for (const processes of [undefined, 1]) {
      for (const kind of ["values", "keys", "method", "twice"]) await queue.push(kind, { key: kind });
      const drained = async () => (await all(queue.items())).every((job) => job.state === "failed");
      await runUntil(queue, processes, drained);
      equal(
        (await all(queue.items()))
          .map((job) => `${job.key} ${job.attempts}`)
          .sort()
          .join(),
        "keys 2,method 2,twice 3",
      );
    }
    equal(await Promise.all(["values", "keys", "method", "twice", "other"].map((key) => sums.get(key))), [
      2,
      2,
      2,
      2,
      undefined,
    ]);
    const write = (batch) =>
      batch
        .step(sums, "write")
        .add(`${Math.random()}`)
        .then(() => Promise.reject(new RangeError()));
    await log.append(1);
    for (const error of [RangeError, StepReusedError]) {
      await assert.rejects(log.cursor("c").run(write), error);
    }
  },

  async hedged() {
    for (const want of [undefined, true]) equal((await log.append(1, { source: "s", sequence: 1 })).duplicate, want);
  },
};
await scenarios[process.argv[2]]?.();
