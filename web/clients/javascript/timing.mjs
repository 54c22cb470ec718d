// Clocks, timers and backoff.

import { onAbort } from "./signals.mjs";

/**
 * Wait for some time, or until the signal is aborted. A wait of more than 24 days ends early.
 * @param {number} time @param {AbortSignal} [signal] @returns {Promise<void>}
 */
export function sleep(time, signal) {
  return new Promise((done) => {
    if (signal?.aborted) return done();
    const end = () => {
      clearTimeout(timer);
      forget();
      done();
    };
    const timer = setTimeout(end, Math.min(Math.max(time, 0), 2 ** 31 - 1));
    const forget = onAbort(signal, end);
  });
}

/**
 * Call expire after some time, and return a function that cancels this. If the event loop was blocked, responses that
 * arrived in the meantime are handled first, so that the program's own delay does not count as the server's silence.
 * @param {number} time @param {() => void} expire
 */
export function watchdog(time, expire) {
  if (time >= 2 ** 31) return () => {};
  const delay = Math.max(time, 0); // The caller's deadline may have just passed, and Node.js warns of a negative delay.
  const due = performance.now() + delay;
  let timer = setTimeout(() => (performance.now() > due + 100 ? (timer = setTimeout(expire, 50)) : expire()), delay);
  return () => clearTimeout(timer);
}

export const lagCheckInterval = 100;
const maxCheckGap = 200; // between two checks of a LagMeter; the rest of a longer gap is lag
const maxLag = 30_000; // limits the total of a LagMeter, because a browser can throttle the timers of a hidden tab

/**
 * Measures for how long the event loop was blocked. A short timeout must exclude that time, or else a busy program would
 * leave a lock held although its servers respond. The owner calls check at least once in each lagCheckInterval.
 */
export class LagMeter {
  #checkedAt = performance.now();
  #left = maxLag;

  /** Return the lag since the previous check. */
  check() {
    const lag = Math.min(Math.max(performance.now() - this.#checkedAt - maxCheckGap, 0), this.#left);
    this.#left -= lag;
    this.skip();
    return lag;
  }

  /** Ignore the time since the previous check, in which the owner has waited for something else. */
  skip() {
    this.#checkedAt = performance.now();
  }
}

/**
 * Return a function that returns the time since this call. It takes the larger of two readings, because the wall clock
 * can be set back and the monotonic clock can stop while the host is suspended.
 */
export function stopwatch() {
  const wall = Date.now();
  const monotonic = performance.now();
  return () => Math.max(Date.now() - wall, performance.now() - monotonic);
}

/** Exponential backoff with jitter. After about a second, it logs the reason for the retries once. */
export class Backoff {
  #immediate;
  #next = 50;
  #logged = false;

  /** @param {number} [immediate] the number of retries without a delay */
  constructor(immediate = 0) {
    this.#immediate = immediate;
  }

  /** Return the time until the next attempt. @param {string} reason */
  delay(reason) {
    if (this.#immediate-- > 0) return 0;
    if (this.#next >= 800 && !this.#logged) {
      this.#logged = true;
      console.warn(`${reason}; retrying`);
    }
    const delay = this.#next * (0.5 + Math.random() / 2);
    this.#next = Math.min(2 * this.#next, 1000);
    return delay;
  }
}
