// Checks results, follow-up jobs, schedules and the administration of a queue.
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { connect, JobFailedError, PermanentError } from "./mosaik.mjs";

const queue = connect().queue("jobs");
const trace = {
  traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
  tracestate: "a=1",
  baggage: "b=2",
};
const stop = new AbortController();
const pool = queue.runPool(
  async (job) => {
    if (job.value === "chain") await job.doneAndEnqueue([{ value: "last", key: "next" }], { result: "chained" });
    if (job.value === "last" && !isDeepStrictEqual(job.trace, trace))
      throw new PermanentError("the follow-up job has no trace");
    if (job.value === "deep") return JSON.parse("[".repeat(200) + "]".repeat(200));
    return job.value === "object" ? new Map() : job.value === "large" ? "x".repeat(5_000_000) : [job.value];
  },
  { signal: stop.signal },
);
await queue.setPolicy({ resultTTL: 60_000 });
assert.equal((await queue.policy()).resultTTL, 60_000);
assert.deepEqual(await queue.result(await queue.push("a"), { timeout: 30_000 }), ["a"]);
assert.deepEqual(
  [await queue.result(await queue.push("chain", { trace })), await queue.result("next")],
  ["chained", ["last"]],
);
for (const value of ["object", "large", "deep"]) {
  const result = queue.result(await queue.push(value));
  await assert.rejects(result, (e) => e instanceof JobFailedError && e.lastError.includes("result"));
}
await assert.rejects(queue.result("missing"), { code: "not_found" });

await queue.pause();
await queue.push("", { key: "waiting" });
await assert.rejects(queue.result("waiting", { timeout: 50 }), { code: "deadline_exceeded" });
assert.equal((await queue.status("waiting")).state, "ready");
const counts = [await queue.deleteMany(["waiting"]), await queue.retryMany(["missing"]), await queue.purge("failed")];
assert.deepEqual(counts, [1, 0, 3]);
await queue.resume();

await queue.setSchedule("night", "report", { cron: "0 3 * * *", timeZone: "UTC" });
assert.match((await queue.schedules())[0].next, /T03:00:00Z$/);
assert((await queue.pauseSchedule("night")) && (await queue.resumeSchedule("night")));
assert(await queue.deleteSchedule("night"));

for (let i = 0; i < 2; i++) {
  await queue.clear({ forgetCompleted: true });
  assert(await queue.pushUnique("b", { key: "once", uniqueFor: 3_600_000 }));
  assert.deepEqual(await queue.result("once"), ["b"]);
}
stop.abort();
await pool;
console.log("ok");
