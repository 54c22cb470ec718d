// Writes the keys in the arguments, then writes to two maps with slashes in their names and prints both outcomes.
import assert from "node:assert/strict";
import { connect } from "./mosaik.mjs";

const net = connect();
for (const key of process.argv.slice(2)) {
  await net.map("users").put(key, "value");
  assert.equal(await net.map("users").get(key, { strong: true }), "value");
}
for (const name of ["shop/users", "shop/../roles"]) {
  try {
    await net.map(name).put("ann", "admin");
    console.log("stored");
  } catch (e) {
    console.log(e.code);
  }
}
