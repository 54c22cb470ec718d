"""The clock, the checks and the actors of the model. model_linux_test.go generates its plan.

A step runs in the event loop, observes the cluster with the asyncio client, and starts actors. An actor is the user's
code. It is written as a coroutine for both clients, and never suspends with the blocking one.
"""

import asyncio
import contextlib
import dataclasses
import inspect
import itertools
import json
import os
import queue
import signal
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from types import FrameType
from typing import Any

import mosaik

Work = Callable[[], Coroutine[Any, Any, Any]]

PLAN = json.loads(sys.argv[1])
SEED: int = PLAN["seed"]
BLOCKING: bool = PLAN["mode"] == "blocking"

HOUR = 3600.0  # the duration of leases, so that a leaked lease never expires
TICK = 0.1
RELEASE_TIME = 2.0  # rule 3
STOP_TIME = 3.0  # rule 4
CALL_TIME = 5.0  # for rule 2; a waiter beyond the limit of long polls checks its object every 3 s

# With this timeout, a call that waits for an unrelated call misses its limit by far.
observer = mosaik.connect_async(timeout=120)
net: Any = mosaik.connect(timeout=120) if BLOCKING else observer
# See modelProxy for what happens to the requests of this client.
proxied: Any = (mosaik.connect if BLOCKING else mosaik.connect_async)(PLAN["proxy"], timeout=120)


@dataclasses.dataclass
class Step:
    kind: str
    variant: str
    cancel: str
    start: float
    delays: list[float]

    @property
    def key(self) -> str:
        return f"{SEED}/{self.kind}-{self.variant}"


class Driver:
    """The connection to the Go test. now is a time in seconds that excludes the delays of a busy host."""

    def __init__(self) -> None:
        self.now = 0.0
        self._requests: dict[str, asyncio.Future[None]] = {}

    def _read(self) -> None:
        for line in os.read(0, 4096).decode().splitlines():
            self._requests.pop(line).set_result(None)

    async def ask(self, request: str) -> None:
        self._requests[request] = asyncio.get_running_loop().create_future()
        os.write(1, f"{request}\n".encode())
        await self._requests[request]

    async def run(self) -> None:
        asyncio.get_running_loop().add_reader(0, self._read)
        while True:
            await self.ask("tick")
            self.now += TICK

    async def sleep(self, seconds: float) -> None:
        end = self.now + seconds
        await until(lambda: self.now >= end)


driver = Driver()
_started = time.monotonic()


def log(text: str) -> None:
    os.write(1, f"{driver.now:.1f} s ({time.monotonic() - _started:.3f} s real): {text}\n".encode())


class ViolationError(Exception):
    """Ends a step after its violation was reported."""


def check(condition: object, rule: str, problem: str) -> None:
    if not condition:
        log(f"VIOLATION of {rule}: {problem}")
        raise ViolationError


async def until(condition: Callable[[], object]) -> None:
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(0.01)


async def within[T](limit: float, rule: str, what: str, work: Awaitable[T]) -> T:
    """Return the result of work, and report a violation if it takes too long."""
    future, deadline = asyncio.ensure_future(work), driver.now + limit + TICK
    while not (await asyncio.wait([future], timeout=TICK))[0]:
        check(driver.now <= deadline, rule, f"{what} did not end within {limit:.1f} s")
    return future.result()


async def promptly[T](what: str, work: Awaitable[T]) -> T:
    return await within(CALL_TIME, "rule 2", what, work)


async def released(what: str, since: float, is_free: Callable[[], Awaitable[bool]]) -> None:
    """Check rule 3. Only a probe that starts after the limit can fail."""
    while True:
        late = driver.now > since + RELEASE_TIME + TICK
        if await promptly(f"the probe of {what}", is_free()):
            return
        check(not late, "rule 3", f"{what} is still held {RELEASE_TIME} s after its holder or waiter has left")
        await asyncio.sleep(0.05)


async def can_enter(lock: contextlib.AbstractAsyncContextManager[object]) -> bool:
    try:
        async with lock:
            return True
    except mosaik.Error as e:
        if e.code != "aborted":
            raise
        return False


# Actors use the following functions, which work with both clients.


async def call(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def pause(seconds: float) -> None:
    if BLOCKING:
        time.sleep(seconds)  # noqa: ASYNC251
    else:
        await asyncio.sleep(seconds)


async def pause_until(condition: Callable[[], object]) -> None:
    while not condition():
        await pause(0.02)


async def hold(lock: Any, block: Callable[[Any], Awaitable[object]]) -> None:
    if BLOCKING:
        with lock as held:
            await block(held)
    else:
        async with lock as held:
            await block(held)


def _run_blocking(work: Coroutine[Any, Any, Any]) -> Any:
    try:
        work.send(None)
    except StopIteration as returned:
        return returned.value
    raise AssertionError("a blocking actor was suspended")


class Ledger:
    """Each write adds 1 to its own key, so a repetition leaves a larger value."""

    prefix = f"{SEED}/writes/"

    def __init__(self) -> None:
        self.acknowledged: set[str] = set()
        self._numbers = itertools.count()

    def new_key(self) -> str:
        return f"{self.prefix}{next(self._numbers)}"

    async def write(self, target: Any = None, key: str = "") -> str:
        key = key or self.new_key()
        await call((net.map("data") if target is None else target).add(key))
        self.acknowledged.add(key)
        return key

    async def verify(self) -> None:
        acknowledged = set(self.acknowledged)
        stored = {key: value async for key, value in observer.map("data").items(self.prefix)}
        lost, repeated = acknowledged - stored.keys(), [key for key, value in stored.items() if value != 1]
        check(not lost and not repeated, "exactly once", f"lost writes: {sorted(lost)}, repeated writes: {repeated}")


ledger = Ledger()


class Actor:
    """Runs work in a task, or in a thread with the blocking client. how is the means of its cancellation."""

    def __init__(self, work: Work, how: str = "") -> None:
        self.interrupt = False  # the main thread has yet to raise KeyboardInterrupt
        self._work, self._how, self._loop = work, how, asyncio.get_running_loop()
        self._cancel: Callable[[], object] = lambda: self.future.cancel()
        self.future: asyncio.Future[Any] = self._loop.create_future() if BLOCKING else asyncio.create_task(self._run())
        if how == "interrupt":
            main_thread.actors.put(self)
        elif BLOCKING:
            threading.Thread(target=self.run_in_thread, daemon=True).start()

    @staticmethod
    async def cancelable(step: Step, work: Work) -> Actor:
        if BLOCKING:
            await main_thread.reserve()
        return Actor(work, step.cancel)

    async def _run(self) -> Any:
        if self._how == "timeout":
            async with asyncio.timeout(None) as timeout:
                self._cancel = lambda: timeout.reschedule(0)
                return await self._work()
        return await self._work()

    def run_in_thread(self) -> None:
        try:
            try:
                result = _run_blocking(self._work())
            finally:
                self._how, self.interrupt = "ended", False
        except KeyboardInterrupt:
            self._loop.call_soon_threadsafe(self.future.cancel)
        except BaseException as e:
            self._loop.call_soon_threadsafe(self.future.set_exception, e)
        else:
            self._loop.call_soon_threadsafe(self.future.set_result, result)

    def cancel(self) -> None:
        if self._how == "interrupt":
            self.interrupt = True
            self._signal()
        elif self._how != "ended" and not self.future.done():
            self._cancel()
            if self._how == "anyio":  # anyio cancels the task in each turn of the event loop.
                self._loop.call_soon(self.cancel)

    def _signal(self) -> None:
        if not self.future.done():
            if self.interrupt:
                signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
            self._loop.call_later(0.005, self._signal)

    async def ended(self) -> None:
        """Wait for the end of a canceled actor, and raise any exception but the cancellation."""
        await asyncio.wait([self.future])
        with contextlib.suppress(asyncio.CancelledError, asyncio.TimeoutError):
            self.future.result()

    async def abort(self, what: str) -> float:
        """Cancel the actor, check that it ends on time, and return the time of the cancellation."""
        since = driver.now
        log(f"cancel {what}")
        self.cancel()
        await within(STOP_TIME, "rule 4", f"{what}, which was canceled,", self.ended())
        return since


class MainThread:
    """Runs one blocking actor at a time, because only the main thread gets KeyboardInterrupt."""

    def __init__(self) -> None:
        self.actors: queue.SimpleQueue[Actor] = queue.SimpleQueue()
        self._current: Actor | None = None
        self._reserved = False

    async def reserve(self) -> None:
        await until(lambda: not self._reserved)
        self._reserved = True

    def run(self) -> None:
        signal.signal(signal.SIGUSR1, self._interrupt)
        sys.unraisablehook = self._repeat
        while True:
            self._current = self.actors.get()
            self._current.run_in_thread()
            self._current, self._reserved = None, False

    def _interrupt(self, _: int, frame: FrameType | None) -> None:
        """Interrupt the client or a pause. The model's own records must stay consistent, so the signal is repeated."""
        if not (frame and self._current and self._current.interrupt):
            return
        if "importlib" in frame.f_code.co_filename:
            return  # CPython can leak its import lock, as when the first getaddrinfo imports the codec for host names.
        if frame.f_code is pause.__code__ or not frame.f_code.co_filename.rpartition("/")[2].startswith("model"):
            self._current.interrupt = False
            log(f"KeyboardInterrupt in {frame.f_code.co_name}, line {frame.f_lineno}")
            raise KeyboardInterrupt

    def _repeat(self, ignored: sys.UnraisableHookArgs) -> None:
        if self._current and ignored.exc_type is KeyboardInterrupt:  # Python ignores an exception of a finalizer.
            self._current.interrupt = True
        else:
            sys.__unraisablehook__(ignored)


main_thread = MainThread()


class Consumer:
    """Records the handlers of a pool or a cursor, and stops it."""

    def __init__(self, handle: Callable[[Any], Awaitable[object]]) -> None:
        self.stop = threading.Event()
        self.started: list[object] = []
        self.completed: list[object] = []  # the handler has not raised
        self._ended: list[float] = []
        self._handle = handle
        self.handler = (lambda work: _run_blocking(self._run(work))) if BLOCKING else self._run

    async def _run(self, work: object) -> object:
        self.started.append(work)
        try:
            result = await self._handle(work)
            self.completed.append(work)
            return result
        finally:
            self._ended.append(driver.now)

    async def work_on(self, source: Any, **options: Any) -> None:
        """Run a pool for a queue or a worker group."""
        await call(source.run_pool(self.handler, lease=HOUR, stop=self.stop, **options))

    async def run_pool(self, name: str, **options: Any) -> None:
        await self.work_on(net.queue(name), **options)

    async def run_workers(self, log_name: str, name: str, **options: Any) -> None:
        await self.work_on(net.log(log_name).workers(name), **options)

    async def run_cursor(self, log_name: str, name: str) -> None:
        await call(net.log(log_name).cursor(name, lease=HOUR).run(self.handler, batch_size=2, stop=self.stop))

    async def shut_down(self, what: str, actor: Actor) -> None:
        """Set stop, and check rule 4."""
        since = driver.now
        log(f"stop {what}")
        self.stop.set()
        while not (await asyncio.wait([actor.future], timeout=TICK))[0]:
            running = len(self.started) > len(self._ended)
            on_time = driver.now <= max([since, *self._ended]) + STOP_TIME + TICK
            check(running or on_time, "rule 4", f"{what} did not end within {STOP_TIME} s of its stop and its handlers")
        actor.future.result()
