// Makes one call over TLS. The argument is the CA file.
import { connect } from "./mosaik.mjs";
import { equal } from "./support.mjs";

equal(await connect(undefined, { caFile: process.argv[2] }).status(), {});
