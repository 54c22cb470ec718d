// The ephemeral entries of features_test.go.
import assert from "node:assert/strict";
import { connect } from "./mosaik.mjs";
import { equal, fails, waitUntil } from "./support.mjs";

const [net, name] = [connect(), "js ephemeral"];
await net.createCollection("map", name);
const services = net.map(name);

let successor;
const first = await services.putEphemeral("api/1", { port: 80 }, async ({ token, update }) => {
  successor = services.putEphemeral("api/1", 0, (held) => held.token, { wait: Infinity });
  await fails("aborted", "none", "", () => services.putEphemeral("api/1", 2, assert.fail));
  equal(await services.get("api/1"), { port: 80 });
  await update(null);
  equal(await services.get("api/1"), null);
  return token;
});
assert((await successor) > first);
await fails("invalid_argument", "none", "run", () => services.putEphemeral("api/1", 1));
equal(await services.get("api/1"), undefined);

async function overwrite({ signal, update }) {
  await services.put("api/1", "permanent");
  await fails("aborted", "none", "", () => update(1));
  await waitUntil(() => signal.aborted);
}
await fails("aborted", "unknown", "", () => services.putEphemeral("api/1", null, overwrite, { lease: 3000 }));
equal(await services.get("api/1"), "permanent");
