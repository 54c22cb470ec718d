"""Decides whether a task may start, before the pool gets it and its time limit begins.

Celery passes a task to the pool long after it has received the message, and sends an early acknowledgement only while
the task runs. The gate keeps each task until the pool has a free slot. A task with acks_late then needs a valid lease,
and any other task needs a stored acknowledgement. A task whose claim is lost is dropped, because its queue has it.
"""

import collections
import contextlib
import dataclasses
import functools
from collections.abc import Callable
from typing import Any

from celery.concurrency import solo
from celery.exceptions import TaskRevokedError
from celery.worker import state

from .._errors import logger
from ._claims import Claims, Lease
from ._inbox import Inbox


@dataclasses.dataclass(eq=False)
class _Task:
    request: Any
    lease: Lease | None  # None for a broadcast
    execute: Callable[[], Any]  # passes the request to the pool
    in_pool: bool = False
    job: Any = None  # what the prefork pool has returned


@dataclasses.dataclass
class _Slots:
    """The occupancy of a pool, whose tasks outlive their channel when the worker reconnects."""

    wake: Callable[[], None]  # of the latest gate
    tasks: set[_Task] = dataclasses.field(default_factory=set)


class Gate:
    """The tasks of one channel. Tasks may arrive and end in any thread, and start in that of the event loop."""

    def __init__(self, consumer: Any, claims: Claims, inbox: Inbox) -> None:
        self._consumer, self._pool, self._claims, self._inbox = consumer, consumer.pool, claims, inbox
        self._waiting: collections.deque[_Task] = collections.deque()  # bounded by the prefetch count
        self._admitted: set[_Task] = set()  # the tasks of this channel that have a slot
        self._closed = False
        self._slots: _Slots = vars(self._pool).setdefault("_mosaik_slots", _Slots(self.wake))
        self._slots.wake = self.wake

        # The prefork pool runs all callbacks in the event loop, and its worker acquires a semaphore for each task.
        self._in_loop = bool(consumer.hub and self._pool.uses_semaphore)
        self._semaphore = consumer.controller.semaphore if self._in_loop and consumer.controller.pool_putlocks else None

    def guard(self, request: Any, lease: Lease | None) -> None:
        """Intercept the call with which the worker passes a request to the pool."""

        def intercept(pool: Any, **options: Any) -> None:
            del request.execute_using_pool
            self._waiting.append(_Task(request, lease, functools.partial(request.execute_using_pool, pool, **options)))
            self.wake()

        request.execute_using_pool = intercept

    def wake(self) -> None:
        """Admit the waiting tasks for which the pool has slots."""
        if self._in_loop:
            while self._can_admit():
                self._admit()
        elif self._can_admit():  # A task of the solo pool blocks the loop, which must first receive revocations.
            self._inbox.put(self._admit_one)

    def on_cancel(self) -> None:
        """Close the gate if a consumer was canceled for a shutdown, which may be killed before it closes channels."""
        if not self._pool.active:
            self.close()

    def close(self) -> None:
        """Admit no further task, and return the tasks that have a slot but will never start."""
        self._closed = True
        for task in list(self._admitted):
            # The prefork pool discards a job that it has not written to a child, such as one that is being replaced.
            if task.lease and (not task.in_pool or getattr(task.job, "_write_to", True) is None):
                self._claims.withdraw(task.lease)
            # The prefork pool may never report the end of a job that no child has accepted.
            if not (task.in_pool and getattr(task.job, "_accepted", True)):
                self._slots.tasks.discard(task)
        self._admitted.clear()

    def _can_admit(self) -> bool:
        # In Celery 5.5, num_processes of the gevent pool counts only the running greenlets.
        size = self._pool._pool.size if self._pool.is_green else self._pool.num_processes
        has_slot = len(self._slots.tasks) < max(size, 1)
        return bool(self._waiting and has_slot and self._pool.active and not self._closed)

    def _admit_one(self) -> bool:
        if self._can_admit():
            self._admit()
            self.wake()
        return True

    def _admit(self) -> None:
        task = self._waiting.popleft()
        self._admitted.add(task)
        self._slots.tasks.add(task)
        self._decide(task)

    def _decide(self, task: _Task) -> None:
        if self._closed:
            return
        lease, late = task.lease, task.request.task.acks_late
        if lease is None or lease.acknowledged or (late and self._claims.is_valid(lease)):
            self._start(task)
            return

        def on_confirmed(held: bool) -> bool:
            # The loop does not check for a shutdown between this call and its write to a child.
            self._consumer.call_soon(self._decide if held else self._drop_lost, task)
            return True

        self._claims.confirm(lease, not late, on_confirmed)

    def _start(self, task: _Task) -> None:
        request, task.in_pool = task.request, True
        on_success, on_failure, on_timeout = request.on_success, request.on_failure, request.on_timeout

        def ending(callback: Callable[..., Any], *args: Any, **options: Any) -> Any:
            try:
                return callback(*args, **options)
            finally:
                self._free(task)

        def timed_out(soft: bool, timeout: float) -> Any:
            return on_timeout(soft, timeout) if soft else ending(on_timeout, soft, timeout)

        request.on_success = functools.partial(ending, on_success)
        request.on_failure = functools.partial(ending, on_failure)
        request.on_timeout = timed_out
        try:
            with self._claims.paused() if isinstance(self._pool, solo.TaskPool) else contextlib.nullcontext():
                job = task.execute()
            task.job = job if self._in_loop else None
        except TaskRevokedError:
            self._slots.tasks.discard(task)  # The inbox discards its callbacks if the connection closes.
            self._inbox.put(functools.partial(self._drop, task))
        finally:  # The pool has the callbacks now, and a cycle would delay the release of the arguments.
            del request.on_success, request.on_failure, request.on_timeout

    def _drop_lost(self, task: _Task) -> None:
        if not self._closed:
            logger.warning("not starting the task %s, because this worker has lost its claim", task.request.id)
            state.task_ready(task.request)
            self._drop(task)

    def _drop(self, task: _Task) -> bool:
        self._free(task)
        if self._semaphore:
            self._semaphore.release()
        return True

    def _free(self, task: _Task) -> None:
        self._admitted.discard(task)
        self._slots.tasks.discard(task)
        task.job = None
        self._slots.wake()
