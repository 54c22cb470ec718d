// Replaces the CA file and the token of a running client; see TestCredentialsChange.
import { renameSync, writeFileSync } from "node:fs";
import { connect } from "./mosaik.mjs";
import { all, equal, fails } from "./support.mjs";

writeFileSync("accepted", "the-first-test-token");
writeFileSync("token", "\ufeffthe-first-test-token\r\n");
const queue = connect("", { tokenFile: "token" }).queue("jobs");
await fails("unavailable", "none", "", () => queue.stats());
renameSync("next.pem", "ca.pem");
await queue.clear();
await queue.push("");
const stop = new AbortController();

/** Let the token expire, and provide the next one a little later. */
function handle() {
  writeFileSync("accepted", "the-second-test-token");
  setTimeout(() => writeFileSync("token", "\ufeffthe-second-test-token\r\n", "utf16le"), 300);
  stop.abort();
}

await queue.runPool(handle, { workers: 2, signal: stop.signal });
equal(await all(queue.items()), []);

const tokens = ["the-second-test-token", "the-first-test-token"];
const stats = (/** @type {any} */ token) => connect("", { token }).queue("jobs").stats();
await stats(async () => tokens.pop());
await fails("unauthenticated", "none", "", () => stats(() => "wrong"));
