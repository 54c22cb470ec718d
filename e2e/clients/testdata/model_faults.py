"""The floods and the outages of the model."""

import asyncio
import functools
import math
import threading
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

import mosaik
from model_steps import Lock, is_unclaimed
from model_support import (
    BLOCKING,
    CALL_TIME,
    HOUR,
    PLAN,
    SEED,
    STOP_TIME,
    TICK,
    Actor,
    Consumer,
    Step,
    call,
    check,
    driver,
    hold,
    ledger,
    log,
    net,
    observer,
    pause,
    pause_until,
    promptly,
    released,
    until,
    within,
)

FLOOD_SIZE: int = PLAN["floodSize"]
FLOOD_TIME = 2.0  # for which a flood lasts at least
EXPIRY = 4.0  # the time limit of the waits in a flood with the variant "expire"
BULK_TIME = FLOOD_SIZE * 0.005  # is added to a limit for all calls of a flood, which need that much CPU time

flooding = threading.Event()  # all waits of the flood have started


class Flood:
    """More waits than descriptors. One for each delay is patient, and the others are canceled or expire."""

    def __init__(self, step: Step) -> None:
        self._step, count = step, len(step.delays)
        self.patient_numbers = [(i + 1) * FLOOD_SIZE // count - 1 for i in range(count)]
        self._patient: list[Actor] = []
        self._others: list[Actor] = []

    async def start(self, wait: Callable[[int, float], Coroutine[Any, Any, object]]) -> None:
        """Call wait with each number and its time limit, and let the flood last for a while."""

        async def run(number: int, limit: float) -> None:
            if BLOCKING:
                flooding.wait()  # Busy threads would delay the start of the others until the first waits have expired.
            try:
                await wait(number, limit)
            except mosaik.Error as e:
                if limit == math.inf or e.code not in ("aborted", "deadline_exceeded"):
                    raise

        for number in range(FLOOD_SIZE):
            if number in self.patient_numbers:
                self._patient.append(Actor(functools.partial(run, number, math.inf)))
            elif self._step.variant == "expire":
                self._others.append(Actor(functools.partial(run, number, EXPIRY)))
            else:
                self._others.append(Actor(functools.partial(run, number, math.inf), self._step.cancel))
        log("the flood has started")
        flooding.set()
        self._expiry = driver.now + EXPIRY
        await driver.sleep(FLOOD_TIME)

    async def end_others(self) -> None:
        if self._step.variant == "cancel":
            log("cancel the flood")
            for actor in self._others:
                actor.cancel()
        limit = STOP_TIME + BULK_TIME + (max(self._expiry - driver.now, 0) if self._step.variant == "expire" else 0)
        await within(limit, "rule 4", "the flood", asyncio.gather(*(actor.ended() for actor in self._others)))

    async def await_patient(self) -> None:
        limit = CALL_TIME + 3 * TICK * len(self._patient)  # They may need three requests each, one after the other.
        patient = asyncio.gather(*(actor.future for actor in self._patient))
        await within(limit, "rule 2", "the waits whose objects are available", patient)


def as_wait(limit: float) -> float | None:
    return None if limit == math.inf else limit


async def flood_lock(step: Step, variant: str = "plain") -> None:
    """Wait for one lock, whose holder must be able to write and release."""
    lock, flood = Lock(variant, "flood", step.key), Flood(step)
    release = await lock.occupy()
    await flood.start(lambda _, limit: lock.use(ledger.write, as_wait(limit)))
    await promptly("a write during a flood", Actor(ledger.write).future)
    await flood.end_others()
    await release()
    await flood.await_patient()


async def flood_key(step: Step) -> None:
    await flood_lock(step, "keyed")


async def flood_keys(step: Step) -> None:
    """Wait for different keys. Only the keys of the patient waiters become free, and the Go test holds the rest."""
    flood = Flood(step)
    locks = {number: Lock("keyed", "", f"{step.key}/{number}") for number in flood.patient_numbers}
    releases = await asyncio.gather(*(lock.occupy() for lock in locks.values()))

    async def wait(number: int, limit: float) -> None:
        if number in locks:
            return await locks[number].use(ledger.write)
        await hold(net.keyed_lock("keys", f"{SEED}/held/{number}", as_wait(limit), HOUR), lambda _: pause(0))
        check(False, "rule 1", f"the key {number} has two holders")

    await flood.start(wait)
    await asyncio.gather(*(release() for release in releases))
    await flood.await_patient()
    await flood.end_others()


async def empty_queue(name: str, bound: int = 0) -> mosaik.AsyncQueue:
    await observer.configure_collection("queue", name, bound=bound)
    await observer.queue(name).clear()
    return observer.queue(name)


async def flood_jobs(step: Step) -> None:
    """Wait for jobs. Some arrive during the flood, and the rest when only patient waiters are left."""
    queue, flood, taken = await empty_queue("flood0"), Flood(step), list[str]()

    async def handle(job: Any) -> None:
        taken.append(job.key)

    async def take(_: int, limit: float) -> None:
        if job := await call(net.queue("flood0").take(limit, HOUR)):
            await hold(job, handle)

    async def push() -> None:
        await promptly("the pushes", asyncio.gather(*(queue.push(0) for _ in step.delays)))

    await flood.start(take)
    await push()
    await promptly("the wait for the jobs", until(lambda: len(taken) >= len(step.delays)))
    check(len(set(taken)) == len(taken), "rule 1", f"a job was taken twice: {taken}")
    await flood.end_others()
    await push()
    await flood.await_patient()
    await released("a job after a flood", driver.now, lambda: is_unclaimed("flood0"))


async def flood_results(step: Step) -> None:
    """Wait for results, of which only those of the patient waiters arrive."""
    queue, flood = await empty_queue("flood0"), Flood(step)
    keys = [f"{step.key}/{n}" if n in flood.patient_numbers else f"{step.key}/late{n % 20}" for n in range(FLOOD_SIZE)]
    await asyncio.gather(*(queue.push(0, key, delay=HOUR if "late" in key else 0) for key in set(keys)))
    await flood.start(lambda number, limit: call(net.queue("flood0").result(keys[number], as_wait(limit))))
    consumer = Consumer(lambda _: ledger.write())
    actor = Actor(lambda: consumer.run_pool("flood0", workers=4))
    await flood.await_patient()
    await consumer.shut_down("a pool during a flood", actor)
    await flood.end_others()


async def flood_pushes(step: Step) -> None:
    """Push into two full queues, whose handlers must be able to write. Finally, the bounds are removed."""
    names, flood, pushed = ["flood0", "flood1"], Flood(step), set[str]()
    queues = [await empty_queue(name, bound=4) for name in names]

    async def push(number: int, _: float) -> None:
        await call(net.queue(names[number % 2]).push_unique(0, f"{step.key}/{number}"))
        pushed.add(f"{step.key}/{number}")

    await flood.start(push)
    consumer = Consumer(lambda _: ledger.write())
    actor = Actor(lambda: consumer.run_pool("flood0", workers=4))
    await within(2 * CALL_TIME, "rule 2", "the handlers of a full queue", until(lambda: len(consumer.completed) > 4))
    await consumer.shut_down("a pool during a flood", actor)
    if step.variant == "cancel":
        await flood.end_others()
    for name in names:
        await promptly("removing a bound", observer.configure_collection("queue", name, bound=0))
    await flood.end_others()
    await flood.await_patient()
    handled: list[Any] = consumer.completed
    lost = pushed - {job.key for job in handled} - {job["key"] for queue in queues async for job in queue.items()}
    check(not lost, "exactly once", f"lost jobs: {lost}")


class Outage:
    """The quorum is lost when all steps have called begin, and is restored when all have called end."""

    def __init__(self) -> None:
        self.began = threading.Event()
        self._ended = threading.Event()
        self._prepared = self._finished = 0

    async def begin(self, step: Step) -> None:
        """Return at a random moment of the outage, before or after the servers have detected it."""
        self._prepared += 1
        if self._prepared == len(PLAN["outage"]):
            await driver.ask("lose quorum")
            log("the quorum is lost")
            self.began.set()
        await until(self.began.is_set)
        await asyncio.sleep(4 * step.start)

    async def end(self) -> None:
        self._finished += 1
        if self._finished == len(PLAN["outage"]):
            await driver.ask("restore quorum")
            log("the quorum is restored")
            self._ended.set()
        await until(self._ended.is_set)


outage = Outage()


async def may_fail(work: Awaitable[object]) -> None:
    """Rule 4 limits only the time. Without a quorum, a call may end with an error."""
    try:
        await work
    except mosaik.Error as e:
        log(f"a call has failed in the outage: {e}")


async def check_stale_read(key: str) -> None:
    reader = Actor(lambda: call(net.map("data").get(key, strong=False)))
    value = await promptly("a stale read without a quorum", reader.future)
    check(value in (None, 1), "exactly once", f"{key} is {value}")


async def flood_writes(step: Step) -> None:
    """Write without a quorum, beside stale reads."""
    key, flood = await Actor(ledger.write).future, Flood(step)
    await outage.begin(step)
    await flood.start(lambda *_: ledger.write())
    await check_stale_read(key)
    if step.variant == "cancel":
        await flood.end_others()
    await outage.end()
    await flood.end_others()
    await flood.await_patient()


async def outage_writes(step: Step) -> None:
    """Write continuously in one task for each delay, so that the outage hits writes in flight."""
    key = await Actor(ledger.write).future

    async def write(delay: float) -> None:
        while not outage.began.is_set():
            await ledger.write()
            await pause(delay / 10)
        await ledger.write()

    writers = asyncio.gather(*(Actor(functools.partial(write, delay)).future for delay in step.delays))
    await outage.begin(step)
    await check_stale_read(key)
    await outage.end()
    await within(CALL_TIME + BULK_TIME, "rule 2", "the writes after an outage", writers)


async def abort_in_outage(step: Step, what: str, work: Callable[[], Awaitable[object]], ready: list[object]) -> None:
    """Start work, lose the quorum when ready has an element, and cancel the work."""
    victim = await Actor.cancelable(step, lambda: may_fail(work()))
    await until(lambda: ready or victim.future.done())
    await outage.begin(step)
    await victim.abort(f"{what} without a quorum")
    await outage.end()


async def outage_holder(step: Step) -> None:
    entered: list[object] = []

    async def block(held: object) -> None:
        entered.append(held)
        await pause_until(outage.began.is_set)
        await ledger.write()

    await abort_in_outage(step, "a holder", lambda: hold(net.keyed_lock("keys", step.key, lease=HOUR), block), entered)


async def outage_waiter(step: Step) -> None:
    async def wait() -> None:
        await hold(net.keyed_lock("keys", step.key, lease=HOUR), lambda _: pause(0))

    async with observer.keyed_lock("keys", step.key, lease=HOUR):
        await abort_in_outage(step, "a waiter", wait, [True])


async def outage_take(step: Step) -> None:
    async def take() -> None:
        await call(net.queue("idle").take(math.inf, HOUR))

    await abort_in_outage(step, "a take", take, [True])


async def outage_result(step: Step) -> None:
    async def wait() -> None:
        await call(net.queue("idle").result(step.key, timeout=0.5))

    await observer.queue("idle").push(0, step.key, delay=HOUR)
    await outage.begin(step)
    waiter = Actor(lambda: may_fail(wait()))
    await within(0.5 + STOP_TIME, "rule 4", "a result with a timeout and without a quorum", waiter.future)
    await outage.end()


async def stop_in_outage(step: Step, what: str, run: Callable[[Consumer], Awaitable[None]]) -> None:
    """Stop a consumer that is idle, or whose handler returns during the outage."""
    consumer = Consumer(lambda _: pause_until(outage.began.is_set))
    actor = Actor(lambda: may_fail(run(consumer)))
    await (until(lambda: consumer.started) if step.variant == "busy" else driver.sleep(0.3))
    await outage.begin(step)
    await consumer.shut_down(f"{what} ({step.variant}) without a quorum", actor)
    await outage.end()


async def outage_pool(step: Step) -> None:
    if step.variant == "busy":
        await observer.queue("busy").push(0)
    await stop_in_outage(step, "a pool", lambda consumer: consumer.run_pool(step.variant, workers=2))


async def outage_cursor(step: Step) -> None:
    name = f"{step.variant}{SEED}"
    await observer.log("outage").append(0)
    if step.variant == "cancel":
        consumer = Consumer(lambda _: pause(HOUR))
        return await abort_in_outage(step, "a cursor", lambda: consumer.run_cursor("outage", name), consumer.started)
    if step.variant == "idle":
        await observer.log("outage").cursor(name).seek("next")
    await stop_in_outage(step, "a cursor", lambda consumer: consumer.run_cursor("outage", name))


async def outage_lease(step: Step) -> None:
    """Lose a short lease, and let a second task enter the same lock object before the first has left."""
    lock, tokens, leave = net.keyed_lock("keys", step.key, lease=1), list[int](), threading.Event()

    async def block(held: Any) -> None:
        token, first = held.token, not tokens
        check(first or token > tokens[0], "rule 1", f"the token {token} follows {tokens}")
        tokens.append(token)
        await pause_until(leave.is_set)
        check(held.token == token, "rule 1", f"the token of a holder has changed from {token} to {held.token}")
        is_replaced = first and len(tokens) > 1  # Otherwise a renewal after the outage may have kept the lease.
        check(not is_replaced or held.lost.is_set(), "rule 1", "the first holder does not see that its lease is lost")

    first = Actor(lambda: may_fail(hold(lock, block)))
    await until(lambda: tokens)
    await outage.begin(step)
    await driver.sleep(1.5)
    second = Actor(lambda: may_fail(hold(lock, block)))
    await outage.end()
    end = driver.now + 1
    await until(lambda: len(tokens) > 1 or driver.now > end)  # The client may let the second task wait for the first.
    leave.set()
    await within(3 * CALL_TIME, "rule 2", "the holders of a short lease", asyncio.gather(first.future, second.future))
