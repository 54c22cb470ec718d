// The unread events of a subscription to a stream with the policy KeepLatest.

import { sleep } from "./timing.mjs";

const maxUnreadEvents = 2 ** 17;
const maxUnreadSize = 2 ** 26; // characters of JSON
const maxBusyTime = 50; // that the caller may use before the event loop gets a turn to read the socket

/**
 * A queue in which an item takes the position of the unread item with the same slot. An item does not overtake a gap or
 * a change in the availability of its stream.
 */
class UnreadEvents {
  /** @type {Map<string | symbol, {event: any, size: number}>} */
  #events = new Map();
  #oldest = this.#events.entries(); // A new iterator would have to skip the deleted entries.
  /** @type {Map<string, number>} the number of events other than items, by path */
  #barriers = new Map();
  #size = 0;

  isEmpty() {
    return this.#events.size === 0;
  }

  isFull() {
    return this.#events.size >= maxUnreadEvents || this.#size >= maxUnreadSize;
  }

  /** @param {any} data @param {number} size */
  put({ slot, ...event }, size) {
    const barriers = this.#barriers.get(event.of) ?? 0;
    if (event.kind !== "item") this.#barriers.set(event.of, barriers + 1);
    const key = slot === undefined ? Symbol() : `${slot} ${barriers} ${event.of}`;
    this.#size += size - (this.#events.get(key)?.size ?? 0);
    this.#events.set(key, { event, size });
  }

  /** Remove and return the oldest event. The queue must not be empty. */
  take() {
    const [key, { event, size }] = /** @type {[string | symbol, any]} */ (this.#oldest.next().value);
    this.#events.delete(key);
    this.#size -= size;
    return event;
  }
}

/**
 * Yield first and the remaining events. Read ahead, so that items are replaced instead of aging in the socket. If the
 * connection fails, throw its error after the unread events, because the next connection resumes after them.
 * @param {any} first @param {AsyncIterable<Record<string, string>>} rest the fields of the remaining events
 * @param {(fields: Record<string, string>) => any} parse returns undefined for an event to skip
 * @param {AbortController} connection @param {AbortSignal} [signal] @returns {AsyncGenerator<any, void, void>}
 */
export async function* latestEvents(first, rest, parse, connection, signal) {
  const unread = new UnreadEvents();
  unread.put(first, 0);
  let ended = false;
  let wake = () => {}; // The queue is never both full and empty, so only one side waits.
  const changed = () => new Promise((done) => (wake = () => done(undefined)));
  const end = () => {
    ended = true;
    wake();
  };
  const readAhead = async () => {
    for await (const fields of rest) {
      const event = parse(fields);
      if (event) unread.put(event, fields.data?.length ?? 0);
      wake();
      while (unread.isFull() && !ended) await changed();
    }
  };
  const reading = readAhead();
  const finished = reading.then(end, end);
  try {
    for (let busy = 0; !signal?.aborted;) {
      if (unread.isEmpty()) {
        if (ended) return await reading;
        await changed();
        continue;
      }
      const [event, started] = [unread.take(), performance.now()];
      wake();
      yield event;
      busy += performance.now() - started;
      if (busy >= maxBusyTime) {
        await sleep(0);
        busy = 0;
      }
    }
  } finally {
    connection.abort();
    end();
    await finished;
  }
}
