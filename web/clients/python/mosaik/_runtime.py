"""The operations that differ between blocking code and asyncio.

The protocol is written once, as coroutines that wait only through a Runtime. AsyncioRuntime suspends them in the event
loop. BlockingRuntime blocks the thread instead, so its coroutines never suspend, and run_blocking can run them without
an event loop.
"""

import abc
import asyncio
import contextlib
import contextvars
import math
import os
import select
import selectors
import threading
import time
import types
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterator, Mapping
from typing import Any, Protocol, cast

from ._greenlets import killed_by_fork, run_confined, stop_if_copied

POLL_INTERVAL = 0.1  # seconds between checks of a stop condition that cannot interrupt a wait
_MAX_CHECK_GAP = 0.2  # seconds between two checks of a LagMeter; the rest of a longer gap is lag
_MAX_LAG = 30.0  # seconds that a LagMeter reports in total, so that an overloaded program still ends
_WALL_CLOCK_INTERVAL = 1.0  # seconds between checks of the wall clock, which can jump during a wait


class Stopwatch:
    """Measures the time since its creation.

    It takes the larger of two readings, because the wall clock can be set back and the monotonic clock can stop while
    the host is suspended.
    """

    def __init__(self) -> None:
        self.monotonic, self.wall = time.monotonic(), time.time()

    def elapsed(self) -> float:
        return max(time.monotonic() - self.monotonic, time.time() - self.wall)

    def postpone(self, seconds: float) -> None:
        """Move the start forward, but not into the future."""
        seconds = min(seconds, self.elapsed())
        self.monotonic += seconds
        self.wall += seconds


class LagMeter:
    """Measures for how long the program has kept a task or a thread from running.

    A short timeout must exclude that time, or else a busy program would leave a lock held although its servers respond.
    The owner calls check at least once in each POLL_INTERVAL.
    """

    def __init__(self) -> None:
        self._checked_at, self._left = time.monotonic(), _MAX_LAG

    def check(self) -> float:
        """Return the seconds of lag since the previous check."""
        lag = min(max(time.monotonic() - self._checked_at - _MAX_CHECK_GAP, 0), self._left)
        self._left -= lag
        self.skip()
        return lag

    def skip(self) -> None:
        """Ignore the time since the previous check, in which the owner has waited for something else."""
        self._checked_at = time.monotonic()


class Flag(threading.Event):
    """An event that is also set at its deadline, and whenever one of its parents is set.

    The deadline needs no thread or timer, so it also holds while the code that would postpone it is blocked.

    Each job has several flags, for which a thread rarely waits. So a flag replaces all methods of threading.Event, and
    only a waiter creates a lock.
    """

    _flag = False
    deadline = math.inf  # on the time.monotonic clock
    _wall_deadline = math.inf

    def __init__(self, *parents: Flag) -> None:
        self.listeners: set[Callable[[], object]] = set()
        self._parents = parents
        for parent in parents:
            parent.listeners.add(self.set)

    def detach(self) -> None:
        """Stop following the parents, so that they do not keep this flag alive."""
        for parent in self._parents:
            parent.listeners.discard(self.set)
        self._parents = ()

    def expire_after(self, start: Stopwatch, seconds: float) -> None:
        """Set the deadline to the time at which a stopwatch shows seconds."""
        self.deadline, self._wall_deadline = start.monotonic + seconds, start.wall + seconds

    def next_check(self) -> float:
        """Return the time.monotonic time at which a waiter must call is_set again."""
        at = self.deadline
        if self._wall_deadline < math.inf:
            at = min(at, time.monotonic() + _WALL_CLOCK_INTERVAL)
        for parent in self._parents:
            at = min(at, parent.next_check())
        return at

    def set(self) -> None:
        self._flag = True
        if self.listeners:
            for listener in list(self.listeners):
                listener()

    def clear(self) -> None:
        self._flag = False

    def is_set(self) -> bool:
        if self._flag:
            return True
        if self.deadline < math.inf and (time.monotonic() >= self.deadline or time.time() >= self._wall_deadline):
            self.set()
        for parent in self._parents:
            if parent.is_set() and not self._flag:
                self.set()
        return self._flag

    def wait(self, timeout: float | None = None) -> bool:
        until = math.inf if timeout is None else time.monotonic() + timeout
        asleep = threading.Lock()
        asleep.acquire()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # The flag was set twice.
                asleep.release()

        self.listeners.add(wake)
        try:
            while not self.is_set():
                now = time.monotonic()
                if now >= until:
                    return False
                asleep.acquire(timeout=min(max(min(until, self.next_check()) - now, 0), threading.TIMEOUT_MAX))
            return True
        finally:
            self.listeners.discard(wake)


class AsyncFlag:
    """The read-only asyncio form of an event such as Lease.lost."""

    def __init__(self, flag: Flag) -> None:
        self._flag = flag

    def is_set(self) -> bool:
        """Return whether the flag is set."""
        return self._flag.is_set()

    async def wait(self, timeout: float | None = None) -> bool:
        """Wait until the flag is set or timeout seconds have passed, and return whether it is set."""
        return await ASYNCIO.wait_flag(self._flag, math.inf if timeout is None else timeout)


class Latch(Protocol):
    """A one-time event for one waiter, which is cheaper than a Flag. With asyncio, it belongs to one event loop."""

    def set(self) -> None:
        """Wake the waiter. It must be called at most once."""

    def wait(self) -> Awaitable[bool]:
        """Return true once the latch is set. A thread also returns false after a second."""


class _BlockingLatch:
    """Unlike a threading.Event, a plain lock stays usable if a signal handler raises during the wait."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._lock.acquire()

    def set(self) -> None:
        self._lock.release()

    async def wait(self) -> bool:
        try:
            return self._lock.acquire(timeout=1)
        finally:
            stop_if_copied()


class _AsyncLatch:
    """A plain future takes half the CPU time of an asyncio.Event."""

    def __init__(self) -> None:
        self._future: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

    def set(self) -> None:
        if not self._future.done():  # The cancellation of the waiter cancels it.
            self._future.set_result(True)

    def wait(self) -> Awaitable[bool]:
        return self._future


class Runtime(abc.ABC):
    """Waits and starts concurrent work. Timeouts are in seconds and may be infinite, except in wait_sockets."""

    suspends = False  # its coroutines run in an event loop

    @abc.abstractmethod
    async def wait_sockets(self, wanted: Mapping[int, int], timeout: float) -> set[int]:
        """Return the file descriptors that are ready for their selectors.EVENT_READ or selectors.EVENT_WRITE."""

    @abc.abstractmethod
    async def wait_flag(self, flag: Flag, timeout: float) -> bool:
        """Return whether the flag was set within the timeout."""

    @abc.abstractmethod
    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> Callable[[], Awaitable[None]]:
        """Run work concurrently, and return a function that waits for it to finish."""

    @abc.abstractmethod
    async def run_handler(self, handler: Callable[[], Any], canceled: Flag, *, guarded: bool = False) -> Any:
        """Run the user's code and return its result. Interrupt it when canceled is set, if that is possible.

        guarded means that the handler raises no SystemExit.
        """

    @abc.abstractmethod
    async def shield[T](self, cleanup: Coroutine[Any, Any, T]) -> T:
        """Run a short cleanup to its end, even if the caller is canceled again, which anyio does at every await."""

    @abc.abstractmethod
    def current_task(self) -> object:
        """Return an object that identifies the calling task or thread."""

    @abc.abstractmethod
    def detach(self, work: Callable[[], Coroutine[Any, Any, None]], name: str) -> None:
        """Run work concurrently. Nothing can cancel it, so it must end by itself."""

    @abc.abstractmethod
    def latch(self) -> Latch:
        """Return a latch that is not set."""

    @abc.abstractmethod
    async def let_others_run(self) -> None:
        """Let the tasks or the threads that are ready run first."""

    def spawn_soon(self, work: Callable[[], Coroutine[Any, Any, None]], name: str) -> Callable[[], Awaitable[None]]:
        """Like spawn, but start work within POLL_INTERVAL, unless the returned function was called by then."""
        return self.spawn(work(), name)  # Once busy threads hold the GIL, the start of a thread can take seconds.

    async def sleep(self, seconds: float) -> None:
        await self.wait_flag(Flag(), seconds)


class BlockingRuntime(Runtime):
    async def wait_sockets(self, wanted: Mapping[int, int], timeout: float) -> set[int]:
        try:
            return select_sockets(wanted, timeout)
        finally:
            stop_if_copied()

    async def wait_flag(self, flag: Flag, timeout: float) -> bool:
        try:
            return flag.wait(timeout)
        finally:
            stop_if_copied()

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> Callable[[], Awaitable[None]]:
        thread, owner = _start_thread(lambda: work, name), process_id()

        async def join() -> None:
            if owner == process_id():  # A forked child has only the thread that forked.
                thread.join()
            stop_if_copied()

        return join

    async def run_handler(self, handler: Callable[[], Any], canceled: Flag, *, guarded: bool = False) -> Any:
        with killed_by_fork():
            result = handler()
        if isinstance(result, types.CoroutineType):
            result.close()
            raise TypeError("the handler is a coroutine function: use mosaik.connect_async")
        return _finished_result(result)

    async def shield[T](self, cleanup: Coroutine[Any, Any, T]) -> T:
        return await cleanup

    def detach(self, work: Callable[[], Coroutine[Any, Any, None]], name: str) -> None:
        _start_thread(work, name)

    def latch(self) -> Latch:
        return _BlockingLatch()

    async def let_others_run(self) -> None:
        time.sleep(0)  # noqa: ASYNC251

    def current_task(self) -> object:
        # A thread of a pool runs many tasks, to which web frameworks give separate contexts.
        if _blocking_task.get() is None:
            _blocking_task.set(object())
        return _blocking_task.get(), threading.get_ident()


def _start_thread(work: Callable[[], Coroutine[Any, Any, None]], name: str) -> threading.Thread:
    owner = process_id()

    def run() -> None:
        if owner == process_id():  # Under gevent, a fork also copies a thread that has not started to run.
            run_confined(lambda: run_blocking(work()), restarts=False)
            exit_if_forked(owner)  # Otherwise the timers of suspended greenlets would keep the child alive.

    thread = threading.Thread(target=run, name=name, daemon=True)
    thread.start()
    stop_if_copied()
    return thread


_blocking_task: contextvars.ContextVar[object] = contextvars.ContextVar("mosaik task", default=None)


class _Cleanup(asyncio.Task[Any]):
    """A task that cannot be canceled, so that asyncio.run waits for it."""

    def cancel(self, msg: object = None) -> bool:
        return False


_cleanups: set[asyncio.Task[Any]] = set()  # An event loop has only weak references to its tasks.


def cancelable[T](work: Awaitable[T]) -> Awaitable[T]:
    """Move the user's code out of a task that cannot be canceled, because asyncio.timeout cancels the current task."""
    return asyncio.ensure_future(work) if isinstance(asyncio.current_task(), _Cleanup) else work


def _start_cleanup[T](work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
    task: asyncio.Task[T] = _Cleanup(work, loop=asyncio.get_running_loop(), name=name)
    _cleanups.add(task)
    task.add_done_callback(_forget_cleanup)
    return task


def _keep_loop_open(cleanup: asyncio.Task[Any]) -> None:
    """Make asyncio.run wait for a cleanup that has lost its caller.

    asyncio.run waits only for the tasks that it has canceled, and anyio starts cleanups after that. But it then closes
    all asynchronous generators, so an open one waits in its place.
    """

    async def guard() -> AsyncGenerator[None]:
        try:
            yield
        finally:
            if not cleanup.done():
                await asyncio.wait([cleanup])

    def dismiss(_: object) -> None:
        if not opened.ag_running:  # Otherwise asyncio.run is closing it.
            run_blocking(opened.aclose())

    opened = cast("types.AsyncGeneratorType[None, None]", guard())
    run_blocking(anext(opened))
    cleanup.add_done_callback(dismiss)


def _forget_cleanup(task: asyncio.Task[Any]) -> None:
    _cleanups.discard(task)
    if not task.cancelled():
        task.exception()  # The caller may be gone, and asyncio would log the exception.


def _resolve[T](future: asyncio.Future[T], result: T) -> None:
    if not future.done():
        future.set_result(result)


class AsyncioRuntime(Runtime):
    suspends = True

    def detach(self, work: Callable[[], Coroutine[Any, Any, None]], name: str) -> None:
        _start_cleanup(work(), name)

    def latch(self) -> Latch:
        return _AsyncLatch()

    async def let_others_run(self) -> None:
        await asyncio.sleep(0)

    async def shield[T](self, cleanup: Coroutine[Any, Any, T]) -> T:
        task = _start_cleanup(cleanup, "mosaik cleanup")
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError:
            _keep_loop_open(task)
            raise
        return task.result()

    def current_task(self) -> object:
        try:
            return asyncio.current_task()
        except RuntimeError:  # Another thread reads the attributes of a lock.
            return None

    async def wait_sockets(self, wanted: Mapping[int, int], timeout: float) -> set[int]:
        loop = asyncio.get_running_loop()
        woken: asyncio.Future[int | None] = (
            loop.create_future()
        )  # has the first ready descriptor, or None at the timeout
        timer, watched = loop.call_later(timeout, _resolve, woken, None), []
        try:
            for fd, events in wanted.items():
                (loop.add_reader if events == selectors.EVENT_READ else loop.add_writer)(fd, _resolve, woken, fd)
                watched.append(fd)
        except NotImplementedError:  # The default event loop of Windows cannot watch sockets.
            while not woken.done() and not select_sockets(wanted, 0):  # noqa: ASYNC110
                await asyncio.sleep(0.002)
        else:
            if (ready := await woken) is not None and len(watched) == 1:
                return {ready}
        finally:
            timer.cancel()
            for fd in watched:
                (loop.remove_reader if wanted[fd] == selectors.EVENT_READ else loop.remove_writer)(fd)
        return select_sockets(wanted, 0)  # Sockets can become ready while other tasks delay this one.

    async def wait_flag(self, flag: Flag, timeout: float, task: asyncio.Future[Any] | None = None) -> bool:
        """The end of task also ends the wait."""
        loop, until = asyncio.get_running_loop(), time.monotonic() + timeout
        woken: asyncio.Future[None] = loop.create_future()

        def resume(_: object = None) -> None:
            _resolve(woken, None)

        def wake() -> None:
            # Another thread or a signal handler must interrupt the loop's wait, which takes two system calls.
            if running_loop() is loop and asyncio.current_task():
                resume()
            else:
                loop.call_soon_threadsafe(resume)

        if task:
            task.add_done_callback(resume)
        flag.listeners.add(wake)
        try:
            while not flag.is_set():
                now = time.monotonic()
                if now >= until or (task and task.done()):
                    return False
                timer = loop.call_later(min(until, flag.next_check(), now + 3600) - now, resume)
                try:
                    await woken
                finally:
                    timer.cancel()
                woken = loop.create_future()
            return True
        finally:
            flag.listeners.discard(wake)

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> Callable[[], Awaitable[None]]:
        task = asyncio.create_task(work, name=name)

        async def join() -> None:
            await asyncio.wait([task])  # Unlike "await task", this does not pass a cancellation on.

        return join

    def spawn_soon(self, work: Callable[[], Coroutine[Any, Any, None]], name: str) -> Callable[[], Awaitable[None]]:
        started: list[Callable[[], Awaitable[None]]] = []
        timer = asyncio.get_running_loop().call_later(POLL_INTERVAL, lambda: started.append(self.spawn(work(), name)))

        async def join() -> None:
            timer.cancel()
            if started:
                await started[0]()

        return join

    async def run_handler(self, handler: Callable[[], Any], canceled: Flag, *, guarded: bool = False) -> Any:
        awaitable = handler()
        # An eager task would raise SystemExit from its constructor.
        if guarded and isinstance(awaitable, types.CoroutineType) and not canceled.is_set():
            task = _start_at_once(awaitable)
        elif isinstance(awaitable, Awaitable):
            task = asyncio.ensure_future(awaitable)
        else:
            return _finished_result(awaitable)
        if not task.done():
            try:
                await self.wait_flag(canceled, math.inf, task)
            finally:
                if task.cancel():
                    await asyncio.wait([task])
        try:
            return _finished_result(task.result())
        except asyncio.CancelledError as e:
            raise HandlerCanceledError("the handler was canceled") from e


def _start_at_once[T](work: Coroutine[Any, Any, T]) -> asyncio.Future[T]:
    """Run a task up to its first wait, which saves a turn of the event loop, unless the program has a task factory."""
    loop = asyncio.get_running_loop()
    return loop.create_task(work) if loop.get_task_factory() else asyncio.Task(work, loop=loop, eager_start=True)


def _finished_result(result: object) -> object:
    """Return the result of a handler. Raise TypeError if it is code that has yet to run."""
    if isinstance(result, (types.CoroutineType, types.GeneratorType, types.AsyncGeneratorType)):
        raise TypeError(f"the handler returned {result!r} without running it")
    return result


class HandlerCanceledError(Exception):
    """An asyncio handler ended with CancelledError. Unlike that exception, this one does not stop its worker."""


BLOCKING, ASYNCIO = BlockingRuntime(), AsyncioRuntime()


def running_loop() -> asyncio.AbstractEventLoop | None:
    return asyncio.events._get_running_loop()  # It is exported, and unlike get_running_loop, it raises no exception.


def run_blocking[T](work: Awaitable[T]) -> T:
    """Run a coroutine that waits only through BlockingRuntime, and return its result."""
    try:
        work.__await__().send(None)
    except StopIteration as returned:
        result: T = returned.value
        return result
    raise RuntimeError("a coroutine of the blocking client was suspended")


def run_consumer(start: Callable[[], Awaitable[None]]) -> None:
    """Run a pool or a cursor like run_blocking. If gevent continues the caller in a forked child, start a new one."""
    run_confined(lambda: run_blocking(start()), restarts=True)


def iterate_blocking[T](items: AsyncGenerator[T]) -> Iterator[T]:
    """Yield the items of an asynchronous generator that waits only through BlockingRuntime."""
    try:
        while True:
            try:
                item = run_blocking(anext(items))
            except StopAsyncIteration:
                return
            yield item
    finally:
        with contextlib.suppress(RuntimeError):  # A signal handler has raised while the generator was running.
            run_blocking(items.aclose())


def select_sockets(wanted: Mapping[int, int], timeout: float) -> set[int]:
    """Block until one of the file descriptors is ready, and return those that are."""
    if not wanted:
        time.sleep(timeout)
        return set()
    if hasattr(select, "poll"):  # A selector takes several times as long.
        poller = select.poll()
        for fd, events in wanted.items():
            poller.register(fd, select.POLLIN if events == selectors.EVENT_READ else select.POLLOUT)
        return {fd for fd, _ in poller.poll(math.ceil(max(timeout, 0) * 1000))}
    with selectors.SelectSelector() as selector:
        for fd, events in wanted.items():
            selector.register(fd, events)
        return {key.fd for key, _ in selector.select(timeout)}


def is_readable(fd: int) -> bool:
    """Report whether a file descriptor can be read without blocking."""
    if not hasattr(select, "poll"):
        return bool(select_sockets({fd: selectors.EVENT_READ}, 0))
    poller = select.poll()
    poller.register(fd, select.POLLIN)
    return bool(poller.poll(0))


_forks = 0  # number of forks since this module was imported


def _count_fork() -> None:
    global _forks
    _forks += 1


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_count_fork)


def process_id() -> tuple[int, int]:
    """Identify this process. A descendant can get the same pid, and a fork in C code does not run Python's hooks."""
    return os.getpid(), _forks


def exit_if_forked(owner: tuple[int, int]) -> None:
    """End the child of a handler that has forked and has ended in both processes. The parent has the claim."""
    if owner != process_id():
        os._exit(0)
