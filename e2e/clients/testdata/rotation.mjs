// Uses each kind of request until its input ends, and exits at the first failure; see TestRotateAllCredentials.
import { createInterface } from "node:readline";
import { connect } from "./mosaik.mjs";
import { equal, waitUntil } from "./support.mjs";

const name = process.argv[2];
const net = connect(undefined, { timeout: 60_000 });
const counts = { write: 0, tail: 0, work: 0, stream: 0 };
let restarting = false;
let finishing = false;

async function write() {
  for (; !finishing; counts.write++) {
    equal(await net.call("slow", counts.write), counts.write);
    await net.map("counts").add(name);
    await net.log(name).append(counts.write);
    await net.queue(name).push(counts.write);
  }
}

async function tail() {
  for await (const item of net.log(name).tail({ start: "oldest" })) equal(item.value, counts.tail++);
}

async function stream() {
  let previous;
  for await (const { kind, value } of net.follow(["streams/ticks"])) {
    if (kind !== "item") continue;
    if (previous !== undefined && !restarting) equal(value, previous + 1);
    previous = value;
    counts.stream++;
  }
}

/** @param {{signal: AbortSignal}} held */
async function run(held) {
  const writer = write();
  tail();
  stream();
  net.queue(name).runPool(() => void counts.work++, { workers: 1 });
  for await (const line of createInterface({ input: process.stdin })) {
    const before = Object.values(counts);
    await waitUntil(() => Object.values(counts).every((n, i) => n > before[i] + 1));
    restarting ||= line === "restarts";
    console.log("ok");
  }
  finishing = true;
  await writer;
  await waitUntil(async () => {
    const { ready, delayed, taken, failed } = await net.queue(name).stats();
    return counts.tail === counts.write && ready + delayed + taken + failed === 0;
  });
  equal([await net.map("counts").get(name), counts.work, held.signal.aborted], [counts.write, counts.write, false]);
}

await net.lock(name, run, { lease: 15_000 });
process.stdout.write(JSON.stringify(counts) + "\n", () => process.exit(0));
