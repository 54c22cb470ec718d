// The client of TestFailover: failover.mjs NAME. NAME is its key in the map and the lock, and the name of its queue.
import { connect } from "./mosaik.mjs";
import { all, equal, input, waitUntil } from "./support.mjs";

const writes = 9;
const name = process.argv[2];
const net = connect();
const [counts, queue, stop] = [net.map("counts"), net.queue(name), new AbortController()];
const /** @type {number[]} */ seen = [];
const /** @type {string[]} */ runs = [];
let pause = 0;

async function subscribe() {
  for await (const event of counts.followKey(name, { signal: stop.signal }))
    if (event.kind === "put") seen.push(event.new);
}

/** @param {() => Promise<unknown>} action */
async function timed(action, start = performance.now()) {
  const result = await action();
  pause = Math.max(pause, performance.now() - start);
  return result;
}

const drained = async () => (await all(queue.items())).length === 0;

await counts.put(name, 0);
const running = [subscribe(), queue.runPool((job) => runs.push(job.key), { signal: stop.signal })];
await queue.push("", { key: "before" });
await waitUntil(() => seen.length && runs.length && drained());
await net.keyedLock("locks", name, async () => {
  console.log("waiting");
  await input();
  const began = performance.now();
  await timed(() => queue.push("", { key: "during" }));
  equal(await timed(() => counts.add(name)), 1);
  await timed(() => waitUntil(() => runs.length > 1 && seen.length > 1), began);
  for (let n = 2; n <= writes; n++) {
    equal(await timed(() => counts.add(name)), n);
    equal(await timed(() => counts.get(name)), n);
  }
});
await waitUntil(() => seen.at(-1) === writes && drained());
console.log(`longest pause ${Math.round(pause)}ms`);

await input();
stop.abort();
await Promise.all(running);
equal([await counts.get(name), seen, runs], [writes, [...Array(writes + 1).keys()], ["before", "during"]]);
equal(await drained(), true);
