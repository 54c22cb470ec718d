// A test for Jest with its default settings, which .ci/clients runs against the installed package.
const { once } = require("node:events");
const fs = require("node:fs");
const http = require("node:http");
const { connect, MosaikError } = require("mosaik-client");

test("reads a token file and a value, also with fake timers", async () => {
  const server = http.createServer((request, response) =>
    response.end(JSON.stringify([request.headers.authorization])),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  fs.writeFileSync("token", "the-token-of-this-test");
  const map = connect(`http://127.0.0.1:${server.address().port}`, { tokenFile: "token" }).map("m");
  try {
    expect(await map.get("k")).toStrictEqual(["Bearer the-token-of-this-test"]);
    await expect(map.put("k", NaN)).rejects.toBeInstanceOf(MosaikError);
    jest.useFakeTimers();
    expect(await map.get("k")).toStrictEqual(["Bearer the-token-of-this-test"]);
  } finally {
    jest.useRealTimers();
    server.close();
    server.closeAllConnections();
  }
}, 60_000);

test("the bundler has renamed no export", () => {
  for (const [name, value] of Object.entries(require("mosaik-client"))) expect(value.name).toBe(name);
});

test("an export can be replaced", () => {
  const client = require("mosaik-client");
  jest.spyOn(client, "connect").mockReturnValue("mock");
  expect(client.connect()).toBe("mock");
});
