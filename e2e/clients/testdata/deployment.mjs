// The clients of deployment_test.go: deployment.mjs SCENARIO.
import { connect } from "./mosaik.mjs";
import { all, equal } from "./support.mjs";

const net = connect();

/** @type {Record<string, () => Promise<void>>} */
const scenarios = {
  // A proxy that compresses JSON makes the ETag weak.
  async gzip() {
    const texts = net.map("gzip");
    let calls = 0;
    await texts.put("k", "a value of more than twenty bytes");
    await texts.update("k", (old) => (equal(++calls, 1), old + "!"));
    equal(await texts.get("k"), "a value of more than twenty bytes!");
  },

  // A worker that blocks the event loop for longer than its lease continues with the next job.
  async busy() {
    const [queue, stop] = [net.queue("busy"), new AbortController()];
    await queue.push(2500);
    await queue.push(0);
    const block = (/** @type {{value: number}} */ { value }) =>
      value ? Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, value) : stop.abort();
    await queue.work(block, { lease: 2000, signal: stop.signal });
    equal(await all(queue.items()), []);
  },

  async subscriber() {
    for await (const event of net.map("m").follow()) console.log(event.kind, event.key);
  },
};

await scenarios[process.argv[2]]();
