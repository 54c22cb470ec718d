// The program of TestWrappedFetchFailsOver. It has a TCP load balancer, whose open connections go silent.
import { once } from "node:events";
import { createConnection, createServer } from "node:net";
import { connect } from "./mosaik.mjs";
import { equal } from "./support.mjs";

const original = fetch;
globalThis.fetch = (url, options) => original(url, { ...options });

const backend = new URL(process.env.MOSAIK_WEB_URL);
const sockets = [];
const balancer = createServer((client) => {
  const server = createConnection(backend.port, backend.hostname);
  sockets.push(
    client.on("error", () => {}),
    server.on("error", () => {}),
  );
  client.pipe(server).pipe(client);
});
await once(balancer.listen(0, "127.0.0.1"), "listening");

const texts = connect(`https://127.0.0.1:${balancer.address().port}`).map("texts");
await texts.put("key", "value");
for (const socket of sockets) socket.unpipe();
equal(await texts.get("key"), "value");
process.exit();
