// Executes the requests of the failover test with the JavaScript client. workload_test.go describes them.

import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

const { connect } = await import(process.argv[2]);
const net = connect(process.argv[3]);
const [registers, counters, jobs] = [net.map("registers"), net.map("counters"), net.queue("jobs")];
const releases = new Map();

// Fencing tokens are BigInts, which JSON.stringify rejects.
const respond = (id, value) => console.log(`{"id":${id},"value":${value ?? 0}}`);

function acquire({ id, key }) {
  return new Promise((resolve, reject) => {
    const hold = (held) =>
      new Promise((release) => {
        releases.set(id, () => (releases.delete(id), release(), released));
        resolve(held.token);
      });
    const released = key ? net.keyedLock("accounts", key, hold) : net.lock("leader", hold);
    released.catch(reject);
  });
}

const operations = {
  get: (r) => registers.get(r.key),
  put: async (r) => (await registers.put(r.key, r.value)).value,
  swap: async (r) => Number((await registers.txn({ expect: { [r.key]: r.old }, put: { [r.key]: r.value } })).ok),
  add: (r) => counters.add(r.key),
  count: (r) => counters.get(r.key),
  push: async (r) => void (await jobs.push(r.value)),
  acquire,
  release: (r) => releases.get(r.value)(),
};

jobs.runPool(async (job) => (respond(0, job.value), setTimeout(20)), { workers: 4 });
for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  operations[request.op](request).then(
    (value) => respond(request.id, value),
    (error) => console.log(JSON.stringify({ id: request.id, error: String(error) })),
  );
}
