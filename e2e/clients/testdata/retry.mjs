// Adds 1 to each key in the arguments with a new client, and prints the sum or the effect of the error.

import { connect } from "./mosaik.mjs";

Object.defineProperty(crypto, "randomUUID", { value: undefined }); // as on a page that was not loaded over TLS

for (const key of process.argv.slice(2)) {
  const sum = connect().map("counts").add(key);
  console.log(String(await sum.catch((e) => e.effect ?? e)));
}
