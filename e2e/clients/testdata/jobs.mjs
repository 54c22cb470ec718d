// Pushes a job and processes jobs: jobs.mjs SECONDS. It prints each attempt and reads its outcome from the input.
import { once } from "node:events";
import { createInterface } from "node:readline";
import { connect, PermanentError, Snooze } from "./mosaik.mjs";

const queue = connect().queue("jobs"),
  lines = createInterface({ input: process.stdin })[Symbol.asyncIterator](),
  input = async () => (await lines.next()).value;

await queue.push("", {
  key: "first",
  trace: { traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01" },
});
await queue.work(
  async (job) => {
    console.log(
      job.key,
      String(job.attempt),
      job.enqueued ? "managed" : "plain",
      job.trace.traceparent?.slice(0, 7) ?? "",
    );
    const action = await input();
    if (action === "fail") throw new Error("bad \ud800 input");
    if (action === "permanent") throw new PermanentError("no such user");
    if (action === "snooze") throw new Snooze(3_600_000);
    if (action === "await loss") {
      if (!job.signal.aborted) await once(job.signal, "abort");
      console.log("lost");
      await input();
    }
  },
  { lease: 1000 * Number(process.argv[2]) },
);
