"""The steps of the model that run while the servers respond."""

import asyncio
import functools
import math
from collections.abc import Awaitable, Callable
from typing import Any

import mosaik
from model_support import (
    BLOCKING,
    CALL_TIME,
    HOUR,
    PLAN,
    SEED,
    Actor,
    Consumer,
    Step,
    call,
    can_enter,
    check,
    driver,
    hold,
    ledger,
    net,
    observer,
    pause,
    pause_until,
    promptly,
    proxied,
    released,
    until,
    within,
)

_LANES = 6  # the number of keys in an ordered worker group
_LONG_WAIT = 1.5  # exceeds the first poll of a wait through the proxy
_LARGE_ITEMS, _LARGE_SIZE = 12, 900_000  # so that the items that follow a pool's first takes exceed one batch
_FORK_ITEMS = 80

# These probes are repeated at the end of the seed, because an abandoned request can obtain a grant late.
probes: dict[str, Callable[[], Awaitable[bool]]] = {}


class Lock:
    """The lock of a step, which checks rule 1. With the variant "shared", all holders use one lock object."""

    def __init__(self, variant: str, name: str, key: str) -> None:
        self.what, self.tokens, self.held = f"the lock {key}", [0], False
        self._variant, self._name, self._key = variant, name, key
        self._shared = self._open(net, None)
        probes[self.what] = self.is_free

    def _open(self, client: Any, wait: float | None) -> Any:
        if self._variant == "keyed":
            return client.keyed_lock("keys", self._key, wait=wait, lease=HOUR)
        return client.lock(self._name, wait=wait, lease=HOUR)

    async def is_free(self) -> bool:
        return await can_enter(self._open(observer, 0))

    async def use(self, work: Callable[[], Awaitable[object]], wait: float | None = None, client: Any = net) -> None:
        async def block(held: Any) -> None:
            token = held.token
            check(not self.held, "rule 1", f"{self.what} has two holders")
            check(token > self.tokens[-1], "rule 1", f"{self.what} has the token {token} after {self.tokens[-1]}")
            self.tokens.append(token)
            self.held = True
            try:
                await work()
            finally:
                self.held = False
            check(held.token == token and not held.lost.is_set(), "rule 1", f"the grant of {self.what} has changed")

        await hold(self._shared if self._variant == "shared" else self._open(client, wait), block)

    async def occupy(self) -> Callable[[], Awaitable[None]]:
        """Acquire the lock, and return a function that makes the holder write and release it."""
        leave, holders = asyncio.Event(), len(self.tokens)

        async def work() -> None:
            await pause_until(leave.is_set)
            await ledger.write()

        async def release() -> None:
            leave.set()
            await promptly(f"the holder of {self.what}", holder.future)

        holder = Actor(lambda: self.use(work))
        await promptly(f"acquiring {self.what}", until(lambda: len(self.tokens) > holders or holder.future.done()))
        return release


async def is_unclaimed(queue: str) -> bool:
    return not (await observer.queue(queue).stats())["taken"]


async def writes(step: Step) -> None:
    """Write and read, and cancel a further write after each delay."""

    async def write_and_read() -> None:
        key = await ledger.write()
        strong, stale = await call(net.map("data").get(key)), await call(net.map("data").get(key, strong=False))
        check(strong == 1 and stale in (None, 1), "exactly once", f"{key} is {strong}, and {stale} in a stale read")

    for delay in step.delays:
        writer, victim = Actor(write_and_read), await Actor.cancelable(step, ledger.write)
        await asyncio.sleep(delay / 10)
        await victim.abort("a write")
        await promptly("a write with its reads", writer.future)


async def appends(step: Step) -> None:
    """Append concurrently, and cancel one of the appends after each delay. Each item is only at its offset."""
    log, offsets = net.log("appends"), {}

    async def append(value: str) -> None:
        offsets[value] = (await call(log.append(value))).first

    start = (await observer.log("appends").info())["next"]
    for i, delay in enumerate(step.delays):
        first, canceled, *others = [functools.partial(append, f"{i}/{n}") for n in range(8)]
        writers = [Actor(first)]
        victim = await Actor.cancelable(step, canceled)
        writers += map(Actor, others)
        await asyncio.sleep(delay / 10 if i % 2 else 0)
        await victim.abort("an append")
        await promptly("the other appends", asyncio.gather(*(writer.future for writer in writers)))
    items = [(item.value, item.offset) async for item in observer.log("appends").read(start)]
    is_exact = len(dict(items)) == len(items) and offsets.items() <= set(items)
    check(is_exact, "exactly once", f"the log has {items}, but the appends have returned {offsets}")


async def subscription(step: Step) -> None:
    """Follow a counter that is incremented after each delay, and cancel the subscription."""
    seen: list[int] = []

    def record(event: mosaik.Event) -> None:
        if event.new is not None:
            check(not seen or event.new >= seen[-1], "exactly once", f"a subscription got {event.new} after {seen}")
            seen.append(event.new)

    async def follow() -> None:
        events = net.map("data").follow_key(step.key)
        if BLOCKING:
            for event in events:
                record(event)
        else:
            async for event in events:
                record(event)

    subscriber = await Actor.cancelable(step, follow)
    for delay in step.delays:
        await asyncio.sleep(delay)
        await promptly("a write", observer.map("data").add(step.key))
    await promptly("the wait for an event", until(lambda: len(step.delays) in seen or subscriber.future.done()))
    await subscriber.abort("a subscription")


async def contend(step: Step) -> None:
    """Let one task for each delay hold a lock for that time, and cancel a further one."""
    lock = Lock(step.variant, "contend", step.key)

    async def work(delay: float) -> None:
        await ledger.write()
        await pause(delay)

    users = [Actor(functools.partial(lock.use, functools.partial(work, delay))) for delay in step.delays]
    victim = await Actor.cancelable(step, lambda: lock.use(ledger.write))
    await asyncio.sleep(step.delays[0])
    await victim.abort(f"a user of {lock.what}")
    everyone = asyncio.gather(*(user.future for user in users))
    await within(CALL_TIME * len(users), "rule 2 or 3", f"the other users of {lock.what}", everyone)


async def abandon(step: Step) -> None:
    """Cancel the user of a lock after each delay: while it acquires, holds, releases, waits or gets a handover."""
    lock = Lock(step.variant, "abandon", step.key)
    for i, delay in enumerate(step.delays):
        situation = ("holder", "brief holder", "next holder", "waiter")[(SEED + i) % 4]
        release = await lock.occupy() if situation in ("next holder", "waiter") else None
        work = functools.partial(pause, 0 if situation == "brief holder" else HOUR)
        victim = await Actor.cancelable(step, functools.partial(lock.use, work))
        handover = asyncio.ensure_future(release()) if release and situation == "next holder" else None
        await asyncio.sleep(delay)
        since = await victim.abort(f"a {situation} of {lock.what}")
        if release:
            await (handover or release())
            since = driver.now
        await released(lock.what, since, lock.is_free)


async def order(step: Step) -> None:
    """Check that a few waiters get a lock in the order of their arrival. The first needs a second poll."""
    lock, served = Lock("keyed", "", step.key), list[int]()

    async def work(number: int) -> None:
        served.append(number)

    # Otherwise the first waiter would need a new connection and a further request to get its place.
    await promptly(f"acquiring {lock.what}", Actor(lambda: lock.use(ledger.write, client=proxied)).future)
    release, waiters = await lock.occupy(), []
    for number in range(3):
        use = functools.partial(lock.use, functools.partial(work, number), client=net if number else proxied)
        waiters.append(Actor(use).future)
        await driver.sleep(_LONG_WAIT / 3)
    await release()
    await promptly(f"the waiters of {lock.what}", asyncio.gather(*waiters))
    check(served == sorted(served), "rule 2", f"the waiters were served in the order {served}")


async def claim(step: Step) -> None:
    """Push a job for a take or a pool, and cancel that after each delay."""
    queue, what = observer.queue("claim"), "a job of the queue claim"
    probes[what] = lambda: is_unclaimed("claim")

    async def handle(job: Any) -> None:
        await pause_until(job.canceled.is_set)
        raise RuntimeError("the job was canceled")

    async def work() -> None:
        if step.variant == "pool":
            await Consumer(handle).run_pool("claim", workers=2, grace_period=0)
        else:
            await hold(await call(net.queue("claim").take(math.inf, HOUR)), lambda _: pause(HOUR))

    for i, delay in enumerate(step.delays):
        victim, key = await Actor.cancelable(step, work), f"{step.key}/{i}"
        await asyncio.sleep(step.delays[i - 1])
        push = asyncio.ensure_future(queue.push(i, key))
        await asyncio.sleep(delay)
        since = await victim.abort(f"a {step.variant}")
        await promptly("a push", push)
        await released(what, since, probes[what])
        check((await queue.delete(key)).ok, "exactly once", f"the job {key} is lost")


async def pool(step: Step) -> None:
    """Push one job for each delay into a bounded queue, and wait for the results while a pool is replaced."""
    await observer.configure_collection("queue", "pool", bound=4)

    async def handle(job: Any) -> object:
        await ledger.write(job.step(net.map("data"), "write"), job.key)
        await pause(job.value)
        return job.key

    async def submit(delay: float) -> None:
        key = ledger.new_key()
        await call(net.queue("pool").push_unique(delay, key))
        result = await call(net.queue("pool").result(key))
        check(result == key and key in ledger.acknowledged, "exactly once", f"the job {key} has the result {result}")

    producers = asyncio.gather(*(Actor(functools.partial(submit, delay)).future for delay in step.delays))
    first, second = Consumer(handle), Consumer(handle)
    actor = Actor(lambda: first.run_pool("pool", workers=3))
    await asyncio.sleep(2 * step.delays[0])
    await first.shut_down("a pool", actor)
    await released("a job of a stopped pool", driver.now, lambda: is_unclaimed("pool"))
    actor = Actor(lambda: second.run_pool("pool", workers=3))
    await within(CALL_TIME * len(step.delays), "rule 2", "the wait for the results", producers)
    await second.shut_down("an idle pool", actor)


async def cursor(step: Step) -> None:
    """Append one item for each delay, stop or cancel the reader, and let a second reader finish."""
    log, keys = observer.log("cursor"), [ledger.new_key() for _ in step.delays]
    probes["the cursor"] = lambda: can_enter(log.cursor("reader", wait=0))
    await log.cursor("reader").seek("next")
    await log.append_batch(keys)

    async def handle(batch: Any) -> None:
        await call(batch.step(net.map("data"), "write").txn(add={item.value: 1 for item in batch}))
        ledger.acknowledged.update([item.value for item in batch])
        await pause(0.1 + step.delays[-1])

    first, second = Consumer(handle), Consumer(handle)
    work = functools.partial(first.run_cursor, "cursor", "reader")
    actor = Actor(work) if step.variant == "stop" else await Actor.cancelable(step, work)
    await asyncio.sleep(3 * step.delays[0])
    if step.variant == "stop":
        await first.shut_down("a cursor", actor)
        check(len(first.completed) == len(first.started), "rule 4", "a stop has interrupted the handler of a cursor")
        since = driver.now
    else:
        since = await actor.abort("a cursor")
    await released("the cursor", since, probes["the cursor"])
    actor = Actor(lambda: second.run_cursor("cursor", "reader"))
    finished = until(lambda: ledger.acknowledged.issuperset(keys) or actor.future.done())
    await within(2 * CALL_TIME, "rule 2", "the second reader of a cursor", finished)
    await second.shut_down("a cursor", actor)


async def workers(step: Step) -> None:
    """Append one item for each delay, and replace the pool of a worker group, which takes that backlog in batches."""
    log, keys = observer.log("workers"), [ledger.new_key() for _ in step.delays]
    group, ordered = (
        log.workers(step.variant, order_by="lane" if step.variant == "ordered" else ""),
        step.variant == "ordered",
    )
    started, finished = set[int](), set[int]()

    async def is_idle() -> bool:
        return not (await group.info())["taken"]

    async def handle(job: Any) -> None:
        n = job.value["n"]
        check(job.attempt == 1 and n not in started, "exactly once", f"item {n} runs again, with attempt {job.attempt}")
        check(not ordered or n < _LANES or n - _LANES in finished, "order", f"item {n} has passed an item of its key")
        started.add(n)
        await ledger.write(job.step(net.map("data"), "write"), keys[n])
        await pause(step.delays[n])
        finished.add(n)

    await group.seek("next")
    probes["an item of a worker group"] = is_idle
    await log.append_batch([{"n": n, "lane": n % _LANES} for n in range(len(keys))])
    first, second = Consumer(handle), Consumer(handle)
    actor = Actor(lambda: first.run_workers("workers", step.variant, workers=8))
    await promptly("the first item", until(lambda: bool(started) or actor.future.done()))
    await asyncio.sleep(2 * step.delays[0])
    await first.shut_down("the pool of a worker group", actor)
    await released("an item of a stopped pool", driver.now, is_idle)
    actor = Actor(lambda: second.run_workers("workers", step.variant, workers=8))
    everything = until(lambda: len(finished) == len(keys) or actor.future.done())
    await within(CALL_TIME * len(keys), "rule 2", "the second pool of a worker group", everything)
    await second.shut_down("the pool of a worker group", actor)
    check(not (await group.info())["lag"], "exactly once", "a finished item was not completed")


async def long_waits(step: Step) -> None:
    """Let a pool wait for a job, and a caller for its result, for longer than a poll."""
    queue, consumer = proxied.queue("polls"), Consumer(lambda _: ledger.write())
    await observer.queue("polls").push(0, step.key, delay=_LONG_WAIT)
    actor, waiter = Actor(lambda: consumer.work_on(queue, workers=2)), Actor(lambda: call(queue.result(step.key)))
    result = await within(_LONG_WAIT + CALL_TIME, "rule 2", "a long wait for a result", waiter.future)
    await consumer.shut_down("a pool after a long wait", actor)
    is_once = result in ledger.acknowledged and len(consumer.started) == 1
    check(is_once, "exactly once", f"a job has run {len(consumer.started)} times, with the result {result}")


async def bad_items(step: Step) -> None:
    """Append an invalid item among valid ones, once for each delay. The proxy loses the response to its request."""
    log, offsets, invalid = proxied.log("invalid"), {}, list[object]()
    for _ in range(120):  # The servers accept fewer levels.
        invalid = [invalid]

    async def append(value: str) -> None:
        offsets[value] = (await call(log.append(value))).first

    async def append_invalid(value: str) -> None:
        try:
            await call(log.append([value, invalid]))
        except mosaik.Error as e:
            return check(e.code == "invalid_argument", "rule 2", f"an invalid item has failed with {e!r}")
        return check(False, "exactly once", "an invalid item was accepted")

    start = (await observer.log("invalid").info())["next"]
    for i, delay in enumerate(step.delays):
        writers = [Actor(functools.partial(append_invalid if n == 4 else append, f"{i}/{n}")) for n in range(8)]
        await promptly("the appends beside an invalid one", asyncio.gather(*(writer.future for writer in writers)))
        await asyncio.sleep(delay)
    items = [(item.value, item.offset) async for item in observer.log("invalid").read(start)]
    is_exact = len(items) == len(offsets) and set(items) == offsets.items()
    check(is_exact, "exactly once", f"the log has {items}, but the appends have returned {offsets}")


async def large_items(step: Step) -> None:
    """Let a pool work through a backlog of large jobs in a queue or a log. The proxy checks the size of its batches."""
    log, text, runs = observer.log("large"), "x" * _LARGE_SIZE, list[tuple[int, int]]()

    async def handle(job: Any) -> None:
        check(job.value["text"] == text, "exactly once", f"the large item {job.value['n']} has changed")
        runs.append((job.value["n"], job.attempt))

    if step.variant == "log":
        await log.workers("pool").seek("next")
    for n in range(_LARGE_ITEMS):
        await (log.append if step.variant == "log" else observer.queue("large").push)({"n": n, "text": text})
    source = proxied.log("large").workers("pool") if step.variant == "log" else proxied.queue("large")
    consumer = Consumer(handle)
    actor = Actor(lambda: consumer.work_on(source, workers=_LARGE_ITEMS))
    everything = until(lambda: len(runs) >= _LARGE_ITEMS or actor.future.done())
    await within(CALL_TIME * _LARGE_ITEMS, "rule 2", "a pool with large jobs", everything)
    await consumer.shut_down("a pool with large jobs", actor)
    check(sorted(runs) == [(n, 1) for n in range(_LARGE_ITEMS)], "exactly once", f"the runs of large jobs are {runs}")
    if step.variant == "log":
        await log.trim("next")


async def fork(step: Step) -> None:
    """Fork a program with a running pool. The variant is what runs its workers."""
    arguments = ["model_fork.py", step.variant, str(_FORK_ITEMS)]
    program = await asyncio.create_subprocess_exec(PLAN["gevent"], *arguments, stdout=asyncio.subprocess.PIPE)
    lines = (await program.communicate())[0].decode().splitlines()
    is_once = sorted(lines) == sorted(f"{n} 1" for n in range(_FORK_ITEMS))
    check(is_once, "rule 1", f"after a fork, the items and attempts are {lines}")
    check(program.returncode == 0, "rule 2", f"a program that forks has ended with the status {program.returncode}")
