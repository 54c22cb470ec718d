// A successful job starts a process in its own session, and then its child ends: daemons.mjs SCENARIO.
// The module is also the handler of the child processes.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { createConnection, createServer } from "node:net";
import { connect } from "./mosaik.mjs";
import { all, equal, waitUntil } from "./support.mjs";

let slowExit = false;
const hang = () => new Promise(() => {});

export const onChildExit = () => slowExit && hang();

export default async function ({ key, value: scenario }) {
  if (key === "start") {
    const socket = createConnection("echo.sock");
    await once(socket, "connect");
    spawn("cat", { detached: true, stdio: [socket, socket, "ignore"] });
    socket.destroy();
    slowExit = scenario === "slow-exit";
    return;
  }
  if (scenario === "crash") process.exit(3);
  writeFileSync("hanging", "");
  await hang();
}

const scenario = process.argv[2];
if (scenario) {
  const server = createServer().listen("echo.sock");
  const accepted = once(server, "connection");
  const net = connect();
  await net.createCollection("queue", `node-${scenario}`, { policy: { maxAttempts: 1 } });
  const queue = net.queue(`node-${scenario}`);
  await queue.push(scenario, { key: "start" });
  if (["replace", "crash", "kill"].includes(scenario)) await queue.push(scenario, { key: "next" });
  const stop = new AbortController();
  const options = { processes: 1, maxJobsPerChild: scenario === "replace" ? 1 : 10, gracePeriod: 0 };
  const pool = queue.runPool(new URL(import.meta.url), { ...options, signal: stop.signal });
  await waitUntil(async () => existsSync("hanging") || (await all(queue.items())).every((j) => j.state === "failed"));
  stop.abort();
  await pool;
  const [socket] = await accepted;
  server.close();
  equal((await all(socket.end("x"))).join(""), "x"); // The daemon exits at the end of its input.
}
