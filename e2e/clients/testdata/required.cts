// A CommonJS program in TypeScript that uses the installed package. .ci/clients compiles and runs it.
import { connect, type MosaikMap } from "mosaik-client";
import type { Network } from "mosaik-client" with { "resolution-mode": "import" };

// Both forms have the same types.
export const net: Network = connect("http://127.0.0.1:1");

const names: MosaikMap<string> = net.map("names");
// @ts-expect-error The value is not a string.
export const typesOnly = () => names.put("ann", 1);
