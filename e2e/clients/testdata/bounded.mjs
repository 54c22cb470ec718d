// Checks that a bounded queue loses neither a job nor a dead letter. The queue "mails" has room for one job.
import assert from "node:assert/strict";
import { connect, JobFailedError, PermanentError } from "./mosaik.mjs";

const queue = connect().queue("mails");
await queue.push("", { key: "first" });
await assert.rejects(connect(undefined, { timeout: 1000 }).queue("mails").push(""), { code: "resource_exhausted" });
await queue.push("", { key: "urgent", priority: 1, evict: true });
assert.equal((await queue.status("first")).state, "unknown");

setTimeout(() => queue.delete("urgent"), 200);
assert(await queue.pushUnique("", { key: "dead" }));
assert(!(await queue.pushUnique("", { key: "dead" })));
const stop = new AbortController();
const pool = queue.runPool(() => Promise.reject(new PermanentError("rejected")), { signal: stop.signal });
await assert.rejects(queue.result("dead"), JobFailedError);
stop.abort();
await pool;
await assert.rejects(queue.pushUnique("", { key: "dead" }), { code: "already_exists", message: /"dead"/ });
assert.equal((await queue.status("dead")).state, "failed");
console.log("ok");
