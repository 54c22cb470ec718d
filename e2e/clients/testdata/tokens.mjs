// Connects with the sources of a token on each line of input, and prints the response or the error; see tokens_test.go.
import { createInterface } from "node:readline";
import { connect } from "./mosaik.mjs";

const url = process.env.MOSAIK_WEB_URL;
for await (const line of createInterface({ input: process.stdin })) {
  const { query, token, result, file, env } = JSON.parse(line);
  process.env = { ...env };
  try {
    const net = connect(url + query, { token: result === null ? token : () => result, tokenFile: file });
    console.log(await net.map("m").get("k"));
  } catch (e) {
    console.log(e.code === "invalid_argument" ? e.message : e.code);
  }
}
