// The client of TestSlowLink and the tests of uploads: slowlink.mjs transfer|failover.
import { connect } from "./mosaik.mjs";
import { equal, fails } from "./support.mjs";

const large = "x".repeat(600_000); // takes 5 s

if (process.argv[2] === "failover") {
  await connect("", { timeout: 30_000 }).map("texts").put("large", large);
} else {
  const net = connect();
  net._transport.timeout = net._transport.cluster.timeout = 5000; // Shorten the default.
  const texts = net.map("texts");
  const transfer = () => Promise.all([texts.get("stored"), texts.put("large", large), texts.put("small", "x")]);
  const [stored] = await net.lock("nightly", transfer, { lease: 6000 });
  equal(stored, large);
  await fails("unavailable", "unknown", "", () => connect("", { timeout: 3000 }).map("texts").put("late", large));
}
