// Adds 1 to each key in the arguments with a new client, and prints the sum or the effect of the error.

delete globalThis.crypto; // as in Node.js 18
const { connect } = await import("./mosaik.mjs");

for (const key of process.argv.slice(2)) {
  const sum = connect().map("counts").add(key);
  console.log(String(await sum.catch((e) => e.effect ?? e)));
}
