"""The cases of rules_linux_test.go: rules.py CASE. Leases last an hour, so a lock that was not released stays held."""

import asyncio
import contextlib
import contextvars
import os
import signal
import sys
import threading
import time
import urllib.request
from collections.abc import Awaitable, Coroutine
from typing import Any
from unittest import mock

import mosaik
from support import equal, fails, wait_until

HOUR = 3600
SOON = 15  # seconds; a busy host needs several, whereas a violation takes the client's timeout of 30 or more
net, blocking, name = mosaik.connect_async(), mosaik.connect(), "py-" + sys.argv[1]


def other_process() -> mosaik.AsyncNetwork:
    """Return a client that does not share the limits, because its list of servers differs."""
    return mosaik.connect_async([os.environ["MOSAIK_WEB_URL"]] * 2)


async def create(*kinds: str, **settings: Any) -> None:
    await asyncio.gather(*(net.create_collection(kind, f"{name}-{kind}", **settings) for kind in kinds))


def key_lock(key: object, client: mosaik.AsyncNetwork = net, wait: float | None = None) -> mosaik.AsyncLease:
    return client.keyed_lock(name + "-keyedlock", key, wait, lease=HOUR)


async def use(lock: mosaik.AsyncLease) -> None:
    async with lock:
        pass


def start(work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
    return asyncio.create_task(work)


async def soon(work: Awaitable[Any]) -> Any:
    task = asyncio.ensure_future(work)
    await asyncio.wait([task], timeout=SOON)
    assert task.done(), f"it has not ended: {task}"
    return task.result()


async def cancel(*tasks: asyncio.Task[Any]) -> None:
    for task in tasks:
        task.cancel()
    await soon(asyncio.wait(tasks))


def open_files() -> None:
    for descriptor in [os.open(os.devnull, os.O_RDONLY) for _ in range(100)]:
        os.close(descriptor)


def revoke(held: Any) -> None:
    """End a lease behind the back of its holder."""
    headers = {"Authorization": "Bearer " + os.environ["MOSAIK_WEB_TOKEN"]}
    url = f"{os.environ['MOSAIK_WEB_URL']}/api/{getattr(held, '_core', held)._claim.path}/release"
    urllib.request.urlopen(urllib.request.Request(url, b"", headers)).close()


async def late_poll() -> None:
    """A canceled poll reaches the server after its withdrawal and after a release, and must not keep the lock."""
    await create("keyedlock")
    holder, lock, sent = await key_lock("k").__aenter__(), key_lock("k", other_process()), asyncio.Event()
    ask, polls = lock._transport.ask, []

    async def reorder(request: Any) -> Any:
        polls.append(request)
        if len(polls) == 1:
            request.key.sent = True
            sent.set()
            await asyncio.sleep(HOUR)
        try:
            return await ask(request)
        finally:
            if len(polls) == 2:
                await holder.__aexit__(None, None, None)
                assert await ask(polls[0])

    with mock.patch.object(lock._transport, "ask", reorder):
        waiter = start(use(lock))
        await soon(sent.wait())
        await cancel(waiter)
    await soon(use(key_lock("k")))


async def canceled_before_poll() -> None:
    """A waiter that is canceled during the probe of its path has nothing to withdraw."""
    cluster = net._transport.cluster
    with mock.patch.object(cluster, "exchange", wraps=cluster.exchange) as exchange:
        waiter = start(use(net.keyed_lock("a/b", "k")))
        await asyncio.sleep(0)
        await cancel(waiter)
    equal([call.args[2] for call in exchange.call_args_list], ["maps%2Fprobe?limit=0"])


async def shared_lock_object() -> None:
    """The loser of a lease neither sees nor releases the grant of the next task."""
    await create("lock")
    lock, entered, left = net.lock(name + "-lock", lease=3), asyncio.Event(), asyncio.Event()

    async def second(old_token: int) -> None:
        async with lock as held:
            entered.set()
            assert lock.token == held.token > old_token and not lock.lost.is_set()
            await left.wait()

    try:
        async with lock as held:
            token = held.token
            revoke(held)
            task = start(second(token))
            await soon(entered.wait())
            await soon(held.lost.wait())
            equal((held.token, lock.token, lock.lost.is_set()), (token, token, True))
        raise AssertionError("the loss was not reported")
    except mosaik.Error as e:
        equal(e.code, "aborted")
    fails("aborted", "none", "", blocking.lock(name + "-lock", wait=0).__enter__)
    left.set()
    await task


def shared_blocking_objects() -> None:
    """The same holds for threads, for a cursor, and for a block that ends in another thread."""
    asyncio.run(create("lock", "log"))
    log = blocking.log(name + "-log")
    log.append(1)

    def check(shared: Any, other: Any) -> None:
        entered, left, failures = threading.Event(), threading.Event(), []

        def second() -> None:
            with shared:
                entered.set()
                left.wait()

        def leave_first() -> None:
            failures.append(fails("aborted", "unknown", "", lambda: shared.__exit__(None, None, None)))

        held = shared.__enter__()
        revoke(held)
        holder, leaver = threading.Thread(target=second, daemon=True), threading.Thread(target=leave_first)
        holder.start()
        wait_until(entered.is_set)
        if isinstance(held, mosaik.Cursor):
            fails("aborted", "none", "", lambda: shared.commit(next(log.read())))
        leaver.start()
        leaver.join()
        equal(len(failures), 1)
        fails("aborted", "none", "", other.__enter__)
        left.set()
        holder.join()
        with other:
            pass

    check(blocking.lock(name + "-lock", lease=HOUR), blocking.lock(name + "-lock", wait=0))
    check(log.cursor("c", lease=HOUR), log.cursor("c", wait=0))


async def lock_waiters() -> None:
    """More waiters than descriptors leave enough for the holder and for the program's files."""
    await create("keyedlock", "map")
    counts = net.map(name + "-map")

    async def increment() -> None:
        async with key_lock("k"):
            await counts.put("n", await counts.get("n", 0) + 1)

    async with key_lock("k"):
        tasks = [start(increment()) for _ in range(1200)]
        await asyncio.sleep(1)
        open_files()
        await soon(counts.put("n", 0))
        await cancel(*tasks[100:-200])
    await asyncio.gather(*tasks[:100], *tasks[-200:])
    equal(await counts.get("n"), 300)


async def order_of_waiters() -> None:
    """Below the limit, the waiters of all processes get a lock in the order of their arrival."""
    await create("keyedlock")
    clients, order, tasks = [net, net, net, other_process()], [], []

    async def record(i: int) -> None:
        async with key_lock("k", clients[i % 4]):
            order.append(i)

    await use(key_lock("k", clients[3]))
    async with key_lock("k"):
        for i in range(24):
            tasks.append(start(record(i)))
            await asyncio.sleep(0.02)
            for _ in range(2):  # These writes take longer than the waiter needs to arrive.
                await use(key_lock("other", clients[i % 4]))
    await asyncio.gather(*tasks)
    equal(order, list(range(24)))


async def many_objects() -> None:
    """Beyond the limit, each wait for a lock, a job or a result still ends when its object is available."""
    await create("keyedlock")
    await create("queue", policy=mosaik.JobPolicy(result_ttl=HOUR))
    queue, other = net.queue(name + "-queue"), other_process()
    await asyncio.gather(*(queue.push(i, key=str(i), delay=HOUR) for i in range(1100)))
    async with key_lock("k", other):
        waits = [start(queue.result(str(i))) for i in range(1100)]
        locked, taking = start(use(key_lock("k"))), start(queue.take(wait=HOUR))
        await asyncio.sleep(1)
        open_files()
        await soon(use(key_lock("free", wait=0)))
    await soon(locked)
    await queue.retry("1099")
    await (await soon(taking)).done("last")
    equal(await soon(waits[-1]), "last")
    equal(await soon(queue.take(wait=0.5)), None)
    await cancel(*waits)


async def contended_lock() -> None:
    """The waiters of other objects do not keep another waiter from the queue of a lock that is never free."""
    await create("keyedlock", "queue")
    other, queue = other_process(), net.queue(name + "-queue")
    await asyncio.gather(*(queue.push(i, key=str(i), delay=HOUR) for i in range(300)))

    async def contend() -> None:
        while True:
            async with key_lock("contended", other):
                await asyncio.sleep(0.5)

    async with key_lock("k"):
        tasks = [start(use(key_lock("k"))) for _ in range(400)] + [start(contend()) for _ in range(6)]
        tasks += [start(queue.result(str(i))) for i in range(300)]
        await asyncio.sleep(1)
        await soon(use(key_lock("contended")))
        await cancel(*tasks)


async def slow_link() -> None:
    """On a slow link, a line of waiters is not served one at a time, and a burst of releases costs no lease."""
    await create("keyedlock", "map")
    await create("queue", policy=mosaik.JobPolicy(result_ttl=HOUR))
    queue, transport = net.queue(name + "-queue"), type(net._transport)
    send = transport._send

    async def delayed(*arguments: Any) -> object:
        await asyncio.sleep(0.5)
        return await send(*arguments)

    await queue.push("job", key="k")
    async with key_lock("k"):
        others = [start(use(key_lock("k"))) for _ in range(200)]
        await asyncio.sleep(1)
        with mock.patch.object(transport, "_send", delayed):
            results = asyncio.gather(*(queue.result("k") for _ in range(100)))
            job = await queue.take()
            assert job
            await job.done("done")
            equal(await soon(results), ["done"] * 100)
            async with net.keyed_lock(name + "-keyedlock", "short", lease=6):
                releases = (net.map(name + "-map").release_lease("invalid") for _ in range(1000))
                await asyncio.gather(*releases, return_exceptions=True)
        await cancel(*others)


def blocks_in_other_contexts() -> None:
    """If it is unknown which of two blocks ends first, both report that the lock may have been lost."""
    asyncio.run(create("lock"))
    lock = blocking.lock(name + "-lock", lease=HOUR)
    revoke(contextvars.copy_context().run(lock.__enter__))
    contextvars.copy_context().run(lock.__enter__)
    for _ in range(2):
        fails("aborted", "unknown", "", lambda: lock.__exit__(None, None, None))
    with blocking.lock(name + "-lock", wait=0):
        pass


async def full_queues() -> None:
    """Pushes that wait for room delay neither other calls to their queue nor the handlers that empty it."""
    await create("map")
    queues = [blocking.create_collection("queue", f"{name}{i}", bound=10).name for i in range(2)]
    patient, stop = mosaik.connect_async(timeout=600), asyncio.Event()
    pushes = asyncio.gather(*(patient.queue(q).push_unique(i, key=q + str(i)) for q in queues for i in range(300)))
    await asyncio.sleep(1)
    equal((await soon(net.queue(queues[0]).stats()))["ready"], 10)

    async def handle(job: mosaik.AsyncJob) -> None:
        await net.map(name + "-map").put(job.key, 1)
        handled.put_nowait(job.key)

    handled: asyncio.Queue[str] = asyncio.Queue()
    await soon(net.map(name + "-map").put("k", 1))
    pools = asyncio.gather(*(net.queue(q).run_pool(handle, workers=4, stop=stop) for q in queues))
    for _ in range(60):
        await soon(handled.get())
    for queue in queues:  # On a busy host, the retries of the other pushes would take a minute.
        await soon(net.configure_collection("queue", queue, bound=0))
    equal(await pushes, [True] * 600)
    stop.set()
    await pools


async def many_holders() -> None:
    """A program cancels more holders than it has descriptors, and all locks are released."""
    await create("keyedlock")
    entered = asyncio.Semaphore(0)

    async def hold(key: int) -> None:
        async with key_lock(key):
            entered.release()
            await asyncio.sleep(HOUR)

    tasks = [start(hold(key)) for key in range(1200)]
    for _ in tasks:
        await entered.acquire()
    await cancel(*tasks)
    await asyncio.gather(*(use(key_lock(key, wait=0)) for key in range(1200)))


async def blocked_loop() -> None:
    """The event loop is blocked for longer than the timeout of a cleanup. The cleanups still release everything."""
    await create("keyedlock", "queue")
    queue, entered = net.queue(name + "-queue"), asyncio.Semaphore(0)
    await queue.push("job")

    async def hang(_: object = None) -> None:
        entered.release()
        await asyncio.sleep(HOUR)

    async def hold(key: int) -> None:
        async with key_lock(key):
            await hang()

    tasks = [start(hold(key)) for key in range(100)]  # Some of their releases are queued.
    tasks.append(start(queue.run_pool(hang, lease=HOUR, grace_period=0.001)))
    for _ in tasks:
        await entered.acquire()
    runtime = net._transport.runtime
    wait_sockets, blocks = runtime.wait_sockets, [3.0]

    async def block_once(*args: Any) -> set[int]:
        if blocks:
            asyncio.get_running_loop().call_soon(time.sleep, blocks.pop())
        return await wait_sockets(*args)

    net._transport.cluster.close()  # The first wait of each cleanup is then for a new connection.
    with mock.patch.object(runtime, "wait_sockets", block_once):
        await cancel(*tasks)
    await asyncio.gather(*(use(key_lock(key, wait=0)) for key in range(100)))
    equal((await queue.stats())["taken"], 0)


async def rejected_release() -> None:
    """A release that the servers reject waits for its turn among many others. That wait does not extend its timeout."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
            while request := await reader.readuntil(b"\r\n\r\n"):
                status, body = 200, b'{"id":"1","lease_ms":3600000,"features":["replicated-idempotency","slots"]}'
                if b"/release" in request:
                    status, body = 503, b'{"code":"unavailable","message":"no quorum","effect":"none"}'
                writer.write(b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body))
        writer.close()

    async def slow_turn(admission: Any, deadline: float) -> bool:
        admission.has_yielded = False
        await asyncio.sleep(1)
        return time.monotonic() < deadline

    server = await asyncio.start_server(respond, "127.0.0.1")
    client = mosaik.connect_async(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
    with (
        mock.patch("mosaik.Admission.resume", autospec=True, side_effect=slow_turn) as turns,
        contextlib.suppress(asyncio.CancelledError),
    ):
        async with key_lock("k", client):
            raise asyncio.CancelledError
    assert 1 <= turns.call_count <= 3, turns.call_count


async def repeated_cancellation() -> None:
    """A task is canceled at every await, as anyio does. It leaves no lock, cursor or job behind."""
    await create("keyedlock", "queue", "log")
    queue, cursor = net.queue(name + "-queue"), net.log(name + "-log").cursor("c", lease=HOUR)
    await queue.push("job")

    async def hold() -> None:
        async with key_lock("k"), await anext(queue.jobs(lease=HOUR)):
            await cursor.run(lambda _: None)

    for step in range(14):
        task = start(hold())
        await asyncio.sleep(0.0002 * 1.7**step)
        while task.cancel():  # noqa: ASYNC110
            await asyncio.sleep(0)
    async with key_lock("k", wait=SOON), net.log(name + "-log").cursor("c", wait=SOON):
        job = await queue.take(wait=SOON)
    equal(job and job.attempt, 1)


def keyboard_interrupt() -> None:
    """An interrupt during the request that releases a lock or completes a job does not leave it held."""
    asyncio.run(create("lock", "queue"))
    cluster, queue = blocking._core._transport.cluster, blocking.queue(name + "-queue")
    exchange, interrupted = cluster.exchange, set()

    def interrupt(server: Any, method: str, target: str, *rest: Any) -> object:
        if (action := target.rpartition("/")[2]) in ("release", "done") and action not in interrupted:
            interrupted.add(action)
            signal.default_int_handler(signal.SIGINT, None)
        return exchange(server, method, target, *rest)

    queue.push("job")
    with mock.patch.object(cluster, "exchange", interrupt):
        for block in blocking.lock(name + "-lock", lease=HOUR), next(queue.jobs(lease=HOUR)):
            with contextlib.suppress(KeyboardInterrupt), block:
                pass
    with blocking.lock(name + "-lock", wait=0):
        equal((interrupted, list(queue.items())), ({"release", "done"}, []))


async def stop_cursor() -> None:
    """A stopped cursor finishes and commits its batch, unless the handler outlasts the grace period."""
    await create("log")
    log, stop = net.log(name + "-log"), asyncio.Event()
    await log.append_batch(range(10))

    async def run(cursor: str, seconds: float) -> int:
        async def handle(_: mosaik.Batch) -> None:
            stop.set()
            await asyncio.sleep(seconds)

        stop.clear()
        await soon(log.cursor(cursor).run(handle, stop=stop))
        return int((await log.cursor(cursor).info())["lag"])

    equal(await run("finishes", 0.5), 0)
    with mock.patch("mosaik.DEFAULT_GRACE_PERIOD", 0.5):
        equal(await run("hangs", HOUR), 10)


async def outage() -> None:
    """Without a quorum, stops and timeouts end on time, and pending writes do not delay stale reads."""
    await create("keyedlock", "map", "queue", "log")
    values, queue, log = net.map(name + "-map"), net.queue(name + "-queue"), net.log(name + "-log")
    await asyncio.gather(values.put("k", "v"), queue.push("job", key="k"), log.append(1))
    stop, entered = threading.Event(), threading.Semaphore(0)

    async def handle(_: object) -> None:
        entered.release()
        await asyncio.to_thread(stop.wait)

    async def hold() -> None:
        async with key_lock("k"):
            entered.release()
            await asyncio.sleep(HOUR)

    def handle_blocking(_: object) -> None:
        entered.release()
        stop.wait()

    stopped = [
        start(queue.run_pool(handle, workers=2, stop=stop)),
        start(log.cursor("busy").run(handle, stop=stop)),
        start(log.cursor("idle").run(lambda _: entered.release(), stop=stop)),
        start(asyncio.to_thread(blocking.log(log.name).cursor("blocking").run, handle_blocking, stop=stop)),
    ]
    canceled = [start(hold()), start(hold()), start(log.cursor("canceled").run(lambda _: entered.release()))]
    for _ in range(6):
        await asyncio.to_thread(entered.acquire)
    await values.put("k", "v")  # The idle cursors commit in the meantime.
    print("ready")
    await asyncio.to_thread(input)
    stop.set()
    timed = asyncio.to_thread(
        fails, "deadline_exceeded", "none", "", lambda: blocking.queue(queue.name).result("k", 0.1)
    )
    await soon(asyncio.gather(*stopped, timed, cancel(*canceled)))
    print("stopped")

    await asyncio.to_thread(input)
    # Each write has its own client, as in a web server that connects for each request.
    writes = [start(mosaik.connect_async(timeout=600).map(values.name).add("n")) for _ in range(1200)]
    await asyncio.sleep(3)
    open_files()
    equal(await soon(values.get("k", strong=False)), "v")
    assert not any(write.done() for write in writes)


if coroutine := globals()[sys.argv[1]]():
    asyncio.run(coroutine)
print("done")
