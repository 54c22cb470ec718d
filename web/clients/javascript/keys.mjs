// Idempotency keys, and the slots that they name.
//
// A slot serves one write at a time and numbers its writes, so the servers keep only its latest outcome. All clients
// share the slots, because a program may connect for each write.

import { randomKey } from "./platform.mjs";
import { stopwatch } from "./timing.mjs";

const slotLifetime = 300_000; // limits the unused sequence numbers that a collection tracks
const maxSlotScopes = 4096;

/** @typedef {{scope: string, name: string, sequence: number, age: () => number}} RetrySlot */

/** @type {Map<string, RetrySlot[]>} by scope */
const freeSlots = new Map();

/** @param {string} scope @returns {RetrySlot} */
function takeSlot(scope) {
  for (;;) {
    const slot = freeSlots.get(scope)?.pop();
    if (!slot) return { scope, name: randomKey(), sequence: 0, age: stopwatch() };
    if (slot.age() < slotLifetime) return slot;
  }
}

/** The idempotency key of one write. Several consecutive requests can share it. */
export class WriteKey {
  text = "";
  inSlot = false; // the attempts ask the server to use the slot
  sent = false; // an attempt has started
  uncertain = false; // an attempt without a response may have been applied
  #mayUseSlot;
  /** @type {RetrySlot | undefined} */
  #slot;

  constructor(mayUseSlot = true) {
    this.#mayUseSlot = mayUseSlot;
  }

  /**
   * Choose the key unless it is already chosen. If it may, it names a slot of the scope.
   * @param {string} scope
   */
  assign(scope) {
    if (this.text) return;
    this.text = randomKey();
    if (!this.#mayUseSlot) return;
    this.#slot = takeSlot(scope);
    this.#slot.sequence++;
    this.text = `mosaik-slot.${this.#slot.name}.${this.#slot.sequence}.${this.text.slice(0, 16)}`;
    this.inSlot = true;
  }

  /**
   * Make this an ordinary key. For a pinned write, only the form of the key selects the slot.
   * @param {boolean} pinned
   */
  leaveSlot(pinned) {
    this.inSlot = false;
    if (pinned) this.text = "plain." + this.text;
  }

  /** Keep later writes from using the slot. */
  discardSlot() {
    this.#slot = undefined;
  }

  /** Let another write use the slot. The key must not be sent afterwards. */
  release() {
    const slot = this.#slot;
    if (!slot) return;
    this.#slot = undefined;
    if (freeSlots.size > maxSlotScopes) freeSlots.clear();
    const free = freeSlots.get(slot.scope) ?? [];
    free.push(slot);
    freeSlots.set(slot.scope, free);
  }
}
