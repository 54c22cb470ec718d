// Replaces the CA file and the token of a running client; see TestCredentialsChange.
import { renameSync, writeFileSync } from "node:fs";
import { connect } from "./mosaik.mjs";
import { all, equal, fails } from "./support.mjs";

writeFileSync("accepted", "first");
writeFileSync("token", "\ufefffirst\r\n");
const queue = connect("", { tokenFile: "token" }).queue("jobs");
await fails("unavailable", "none", "", () => queue.stats());
renameSync("next.pem", "ca.pem");
await queue.clear();
await queue.push("");
const stop = new AbortController();

/** Let the token expire, and provide the next one a little later. */
function handle() {
  writeFileSync("accepted", "second");
  setTimeout(() => writeFileSync("token", "\ufeffsecond\r\n", "utf16le"), 300);
  stop.abort();
}

await queue.runPool(handle, { workers: 2, signal: stop.signal });
equal(await all(queue.items()), []);

const tokens = ["second", "first"];
const stats = (/** @type {any} */ token) => connect("", { token }).queue("jobs").stats();
await stats(async () => tokens.pop());
await fails("unauthenticated", "none", "", () => stats(() => "wrong"));
