/**
 * Client for the HTTP API of a mosaik network. It runs in browsers and in Node.js 26 or later, and has no dependencies.
 *
 *     import { connect } from "./mosaik.mjs";
 *
 *     const net = connect(["http://host1:7070", "http://host2:7070", "http://host3:7070"]);
 *     await net.map("visits").add("home");
 *     for await (const event of net.map("visits").follow()) {  // the current entries, then all changes
 *       console.log(event.kind, event.key, event.new);
 *     }
 *
 * Values are encoded as JSON; a Number stays a Number, and other integers outside the safe range are BigInts.
 * Durations are in milliseconds. Reads are linearizable by default. A request that fails temporarily is retried at the
 * next server until its timeout, and takes effect at most once.
 *
 * The manual is docs/clients/javascript.md.
 */
import { Cell, List, MosaikMap, MosaikSet, Stream } from "./collections.mjs";
import { AlreadyFinishedError, hasCode, JobFailedError, LogFullError, MosaikError, PermanentError, Snooze, StepReusedError, TrimmedError } from "./errors.mjs";
import { Queue } from "./jobs.mjs";
import { Cursor, Log, Workers } from "./log.mjs";
import { connect, Network } from "./network.mjs";
export { AlreadyFinishedError, Cell, connect, Cursor, hasCode, JobFailedError, List, Log, LogFullError, MosaikError, MosaikMap, MosaikSet, Network, PermanentError, Queue, Snooze, StepReusedError, Stream, TrimmedError, Workers, };
