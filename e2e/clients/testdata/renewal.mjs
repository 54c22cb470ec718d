// Keeps a call and a subscription open while their token ends; see TestTimelyRenewal.
import { connect } from "./mosaik.mjs";
import { all, equal } from "./support.mjs";

let net = connect(undefined, { tokenFile: "token", timeout: 60_000 });
let result;
for await (const { kind } of net.follow(["streams/notes"])) {
  if (kind === "ready") result = net.call("renew", 0);
  if (kind === "gap") throw new Error("the stream has a gap");
  if (kind === "item") break;
}
equal(await result, 1);

// A streaming call does not start with a token that is about to expire.
const tokens = ["new", `old.${btoa('{"exp":1}')}.signature`];
net = connect(undefined, { token: () => tokens.pop() ?? "", timeout: 60_000 });
await net.status();
equal(await all(net.callStream("count", 2)), [0, 1]);
equal(tokens, []);
