"""Claims the messages of a channel's queues, renews their leases and settles them.

Threads send all requests, so a busy event loop loses no lease, and an acknowledgement does not block it. An empty queue
has a long poll. The queues with a backlog take turns in batches, which also carry the acknowledgements.
"""

import atexit
import contextlib
import dataclasses
import functools
import math
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from .._admission import Lane
from .._downloads import JobDownload
from .._encoding import encoded, parameters
from .._errors import Error, logger
from .._failures import worker_header
from .._keys import WriteKey, random_key
from .._request import Delivery, Request
from .._runtime import Flag, Stopwatch, process_id, run_blocking
from .._transport import MAX_WAIT
from ._inbox import Inbox
from ._store import Store, is_inaccessible, start_thread

_MAX_BATCH = 64  # claims, completions or renewals of a request
_MAX_UNDELIVERED = 256  # messages that wait for the event loop, even if the prefetch count allows more
_LINGER = 0.005  # seconds for which a batch waits for further acknowledgements
_VALID_SHARE = 0.9  # of a lease, within which a task may start; the rest allows for the handover to the pool
_CLOSE_TIMEOUT = 10.0  # seconds after which closing leaves the remaining leases to expire


@dataclasses.dataclass(eq=False)
class Lease:
    """A message that this process holds."""

    queue: str
    grant: Mapping[str, Any]
    age: Stopwatch  # since the request that obtained or renewed the lease
    tag: str = dataclasses.field(default_factory=random_key)
    action: str = ""  # the request that settles the message, once that is decided
    lost: bool = False
    acknowledging: bool = False  # confirm has sent, or is about to send, the acknowledgement
    acknowledged: bool = False  # confirm has stored it
    withdrawn: bool = False


@dataclasses.dataclass(eq=False)
class _Consumer:
    queue: str
    deliver: Callable[[Lease], bool]
    backlog: int = 1  # estimate of the ready messages; 0 selects the long poll
    empty: Flag = dataclasses.field(default_factory=Flag)  # wakes the long poll
    stop: Flag = dataclasses.field(default_factory=Flag)


class Claims:
    """The leases of one channel. It is safe for concurrent use in the process that created it."""

    def __init__(self, store: Store, inbox: Inbox, lease: float, prefetch: int) -> None:
        self._store, self._inbox, self._lease, self._owner = store, inbox, lease, process_id()
        self._query = parameters(lease=lease)
        self._worker, self._sequence = random_key(), 0  # identify the claims of a batch
        self._closed = Flag()

        self._changed = threading.Condition()  # guards the following fields, and wakes the sender of batches
        self._prefetch, self._claiming, self._closing = prefetch, 0, False
        self._paused = False
        self._consumers: dict[str, _Consumer] = {}  # by queue, in the order of their turns
        self._held: dict[tuple[str, str], Lease] = {}  # by queue and key, until a server has settled them
        self._unacked: dict[str, Lease] = {}  # by tag
        self._undelivered: set[Lease] = set()
        self._settled: list[Lease] = []
        self._helpers: set[threading.Thread] = set()  # of confirm and withdraw; at most one for each slot of the pool

        self._pollers: list[threading.Thread] = []
        self._sender = start_thread("batches", self._send_batches)
        start_thread("leases", self._renew_leases)
        atexit.register(self.close)

    def set_prefetch(self, count: int) -> None:
        with self._changed:
            self._prefetch = count
            self._changed.notify()

    def consume(self, queue: str, deliver: Callable[[Lease], bool]) -> None:
        self.cancel(queue)
        with self._changed:
            consumer = self._consumers[queue] = _Consumer(queue, deliver)
            self._pollers = [thread for thread in self._pollers if thread.is_alive()]
            self._pollers.append(start_thread("poll", lambda: self._poll(consumer)))
            self._changed.notify()

    def cancel(self, queue: str) -> None:
        """Stop claiming from a queue. The messages that were delivered keep their leases."""
        with self._changed:
            if consumer := self._consumers.pop(queue, None):
                consumer.stop.set()
                consumer.empty.set()
            for lease in list(self._unacked.values()):
                if lease.queue == queue and lease in self._undelivered:
                    self.settle(lease.tag, "snooze")

    def take(self, queue: str) -> Lease | None:
        """Claim one message without waiting."""
        grant, age = self._claim(queue, 0, None)
        with self._changed:
            return self._hold(queue, grant, age) if grant else None

    def settle(self, tag: str, action: str) -> None:
        """Schedule the request that ends a lease. Unlike "return", "snooze" does not mark a message as redelivered."""
        with self._changed:
            if lease := self._unacked.pop(tag, None):
                lease.action = action
                self._undelivered.discard(lease)
                self._settled.append(lease)
                if len(self._settled) == 1 or self._batch_is_due():
                    self._changed.notify()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Claim nothing while the event loop may be blocked."""
        with self._changed:
            self._paused = True
        try:
            yield
        finally:
            with self._changed:
                self._paused = False
                self._changed.notify()

    def is_valid(self, lease: Lease) -> bool:
        """Report whether no other worker can have the message."""
        return not (lease.lost or lease.action) and lease.age.elapsed() < self._lease * _VALID_SHARE

    def confirm(self, lease: Lease, acknowledge: bool, callback: Callable[[bool], bool]) -> None:
        """Renew or acknowledge a lease through any outage, and tell callback in the event loop whether it was held."""

        def run() -> None:
            held = not lease.action and (self._acknowledge(lease) if acknowledge else self._renew([lease]))
            if not held:  # This also releases a grant that has replaced the lost one in the meantime.
                self.settle(lease.tag, "snooze")
            self._inbox.put(functools.partial(callback, held))

        lease.acknowledging = acknowledge
        self._start_helper(run)

    def withdraw(self, lease: Lease) -> None:
        """Send a message again if confirm has acknowledged it or will do so, because its task will not start."""
        with self._changed:
            lease.withdrawn = True
            if lease.acknowledged:
                self._start_helper(functools.partial(self._push_again, lease))

    def _start_helper(self, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            finally:
                with self._changed:
                    self._helpers.remove(thread)

        with self._changed:
            thread = start_thread("confirmation", run)
            self._helpers.add(thread)

    def _acknowledge(self, lease: Lease) -> bool:
        # A batch reports a repeated completion as lost. Only an idempotency key tells the two apart after an outage.
        route, key = f"/jobs/{lease.grant['id']}/done", WriteKey()

        def complete() -> bool:
            try:
                self._store.ask(
                    Request("POST", self._store.path("queue", lease.queue) + route, key=key, lane=Lane.NONE)
                )
            except Error as e:
                if e.code != "aborted":
                    raise
                return False
            return True

        completed = self._retry(complete, False)
        key.release()
        if not completed:
            return False
        with self._changed:
            lease.acknowledged, lease.action, withdrawn = True, "done", lease.withdrawn
            self._unacked.pop(lease.tag, None)
            self._forget([lease])
            self._changed.notify()
        if withdrawn:
            self._push_again(lease)
        return True

    def _push_again(self, lease: Lease) -> None:
        push = self._store.writer("queue", lease.queue, lease.grant["value"], priority=lease.grant["priority"])
        self._retry(push, None)

    def return_all(self) -> None:
        with self._changed:
            for tag in list(self._unacked):
                self.settle(tag, "return")

    def close(self) -> None:
        """Send the pending acknowledgements, and return all other messages to their queues."""
        atexit.unregister(self.close)
        if self._owner != process_id():
            return
        deadline = time.monotonic() + _CLOSE_TIMEOUT
        for queue in list(self._consumers):
            self.cancel(queue)
        with self._changed:
            threads = [*self._pollers, *self._helpers]
        for thread in threads:
            thread.join(deadline - time.monotonic())
        with self._changed:
            self.return_all()
            self._closing = True
            self._changed.notify()
        self._sender.join(deadline - time.monotonic())
        self._closed.set()
        if self._held:
            logger.warning("%d messages were not settled, and return when their leases expire", len(self._held))
        if self._helpers:
            logger.warning("%d tasks have not started, but may have been acknowledged", len(self._helpers))

    def _room(self) -> int:
        if self._paused:
            return 0
        allowed = (self._prefetch or math.inf) - len(self._unacked)
        return int(max(min(allowed, _MAX_UNDELIVERED - len(self._undelivered)) - self._claiming, 0))

    def _hold(self, queue: str, grant: Mapping[str, Any], age: Stopwatch) -> Lease | None:
        """Record a grant. Return None if it only replaces an expired lease, so that its task does not run twice."""
        earlier = self._held.get((queue, grant["key"]))
        if earlier and not earlier.action:
            earlier.grant, earlier.age, earlier.lost = grant, age, False
            return None
        lease = Lease(queue, grant, age)
        self._held[queue, grant["key"]] = self._unacked[lease.tag] = lease
        if earlier and earlier.action == "done":
            self.settle(lease.tag, "done")
            return None
        return lease

    def _accept(self, consumer: _Consumer, grants: list[Any], age: Stopwatch, wanted: bool = True) -> None:
        leases = [lease for grant in grants if (lease := self._hold(consumer.queue, grant, age))]
        if wanted and not consumer.stop.is_set():
            self._undelivered.update(leases)
            self._inbox.put(*(functools.partial(self._deliver, consumer, lease) for lease in leases))
            return
        for lease in leases:
            self.settle(lease.tag, "snooze")
            consumer.backlog += 1

    def _deliver(self, consumer: _Consumer, lease: Lease) -> bool:
        with self._changed:
            if lease.lost:
                self.settle(lease.tag, "snooze")
            if lease.action:
                return False
            self._undelivered.remove(lease)
            if len(self._undelivered) == _MAX_UNDELIVERED - _MAX_BATCH:
                self._changed.notify()
        return consumer.deliver(lease)

    def _claim(self, queue: str, wait: float, stop: Flag | None) -> tuple[Any, Stopwatch]:
        transport, path = self._store.transport, self._store.path("queue", queue)

        async def withdraw(grant: Any) -> None:
            await transport.ask(
                Request(
                    "POST", f"{path}/jobs/{grant['id']}/snooze", timeout=transport.withdraw_timeout(), lane=Lane.NONE
                )
            )

        until, renew = time.monotonic() + wait, JobDownload(transport, path, self._lease).on_progress
        return run_blocking(
            transport.claim(path + "/take", self._query, until, withdraw, stop, worker_header(), on_progress=renew)
        )

    def _poll(self, consumer: _Consumer) -> None:
        while consumer.empty.wait() and not consumer.stop.is_set():
            wait = MAX_WAIT * self._store.transport.cluster.poll_stretch()
            claim = functools.partial(self._claim, consumer.queue, wait, consumer.stop)
            grant, age = self._store.retry(claim, consumer.stop)
            if grant is None:
                continue
            with self._changed:
                consumer.backlog = grant.get("ready", 0)
                self._accept(consumer, [grant], age, wanted=self._room() > 0)  # Another queue may have used the room.
                self._schedule(consumer)

    def _schedule(self, consumer: _Consumer) -> None:
        """Choose between batches and the long poll. Without room, a poll would only delay other workers."""
        if consumer.stop.is_set() or (self._room() and not consumer.backlog):
            consumer.empty.set()
        else:
            consumer.backlog = max(consumer.backlog, 1)
            consumer.empty.clear()
            self._changed.notify()

    def _next_consumer(self) -> _Consumer | None:
        return next((c for c in self._consumers.values() if c.backlog), None) if self._room() else None

    def _batch_is_due(self) -> bool:
        """Report whether a batch is full, or can refill half of the prefetch count."""
        refills = self._room() >= min(self._prefetch / 2, _MAX_BATCH) and self._next_consumer() is not None
        return refills or len(self._settled) >= _MAX_BATCH or self._closing

    def _send_batches(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._settled or self._next_consumer() or self._closing)
                self._changed.wait_for(self._batch_is_due, _LINGER)
                if self._closing and not self._settled:
                    return
                settled, self._settled = self._settled, []
                consumer = self._next_consumer()
                if consumer:
                    self._claiming = min(self._room(), consumer.backlog, _MAX_BATCH)
                    self._consumers[consumer.queue] = self._consumers.pop(consumer.queue)
            batches = _batches([lease for lease in settled if lease.action == "done"])
            shared = next((done for done in batches if consumer and done[0].queue == consumer.queue), [])
            for done in batches:
                if done is not shared:
                    self._send_batch(done[0].queue, done, 0)
            for lease in settled:
                if lease.action != "done":
                    self._retry(functools.partial(self._release, lease), None)
                    self._forget([lease])
            if consumer:
                self._refill(consumer, shared)

    def _retry(self, operation: Callable[[], Any], fallback: Any) -> Any:
        """Repeat a request, but return fallback if its queue is inaccessible, because the other queues would wait."""
        try:
            return self._store.retry(operation, self._closed, is_inaccessible)
        except Error as e:
            if not is_inaccessible(e):
                raise
            logger.error("%s", e)
            return fallback

    def _refill(self, consumer: _Consumer, done: list[Lease]) -> None:
        age = Stopwatch()
        response = self._send_batch(consumer.queue, done, self._claiming)
        with self._changed:
            # A paused queue has ready messages, but grants none.
            self._claiming, consumer.backlog = 0, response["ready"] if response["jobs"] else 0
            self._accept(consumer, response["jobs"], age)
            self._schedule(consumer)

    def _send_batch(self, queue: str, done: list[Lease], count: int) -> Any:
        self._sequence += 1
        body = {"take": [self._sequence] * count, "done": [{"id": lease.grant["id"]} for lease in done]}
        response = self._retry(lambda: self._ask(queue, "batch", body), {"jobs": []})
        self._forget(done)
        return response

    def _ask(self, queue: str, route: str, batch: dict[str, Any] | None = None) -> Any:
        path = f"{self._store.path('queue', queue)}/jobs/{route}"
        body = encoded({"worker": self._worker, **batch}) if batch else b""
        request = Request(
            "POST", path, self._query, body, worker_header(), Delivery.REPEATABLE, stop=self._closed, lane=Lane.NONE
        )
        request.on_progress = JobDownload(
            self._store.transport, self._store.path("queue", queue), self._lease
        ).on_progress
        return self._store.ask(request)

    def _release(self, lease: Lease) -> None:
        path = f"{self._store.path('queue', lease.queue)}/jobs/{lease.grant['id']}/{lease.action}"
        request = Request("POST", path, stop=self._closed, lane=Lane.NONE)
        if lease.action == "fail":
            request.query, request.body = parameters(permanent=True), encoded("the job is not a Kombu message")
        try:
            self._store.ask(request)
        except Error as e:
            if e.code != "aborted":
                raise

    def _forget(self, leases: list[Lease]) -> None:
        with self._changed:
            for lease in leases:
                if self._held.get((lease.queue, lease.grant["key"])) is lease:
                    del self._held[lease.queue, lease.grant["key"]]

    def _renew_leases(self) -> None:
        while not self._closed.wait(self._lease / 12):
            with self._changed:
                held = list(self._held.values())
            for batch in _batches([x for x in held if not x.lost and x.age.elapsed() > self._lease / 4]):
                self._renew(batch)

    def _renew(self, leases: list[Lease]) -> bool:
        """Renew the leases of one queue, and report whether all of them are held."""
        age, ids = Stopwatch(), [lease.grant["id"] for lease in leases]
        extended = self._retry(lambda: self._ask(leases[0].queue, "batch", {"extend": ids})["extended"], [])
        with self._changed:
            for lease, sent, ok in zip(leases, ids, extended, strict=False):
                if lease.grant["id"] == sent:
                    lease.age, lease.lost = age, not ok
        if lost := sum(lease.lost and not (lease.action or lease.acknowledging) for lease in leases):
            logger.warning("%d messages of the queue %s have lost their leases", lost, leases[0].queue)
        return bool(extended) and not any(lease.lost for lease in leases)


def _batches(leases: list[Lease]) -> list[list[Lease]]:
    """Split leases into the lists that one request can carry."""
    queues: dict[str, list[Lease]] = {}
    for lease in leases:
        queues.setdefault(lease.queue, []).append(lease)
    return [same[i : i + _MAX_BATCH] for same in queues.values() for i in range(0, len(same), _MAX_BATCH)]
