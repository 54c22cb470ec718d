"""The Kombu transport."""

import contextlib
import functools
import inspect
import math
import os
import time
import uuid
from collections.abc import Callable
from typing import Any

from celery import current_app
from celery.exceptions import ImproperlyConfigured
from celery.signals import task_received
from celery.worker.consumer import Gossip, Mingle
from kombu import Consumer
from kombu.transport import TRANSPORT_ALIASES, base, virtual
from kombu.utils import json

from .._encoding import encoded
from .._errors import Error, logger
from .._keys import random_key
from .._request import Request
from .._runtime import process_id
from ._claims import Claims, Lease
from ._gate import Gate
from ._inbox import Inbox
from ._outbox import Outbox, Outgoing
from ._publishers import Patience, call, in_task, patience
from ._routing import outbox_of, writes
from ._store import MAX_VALUE_BYTES, SCHEMES, open_store, too_large
from ._subscriptions import MAX_SPLIT_BYTES, UUID, Subscription, is_private, log_of
from ._time_limits import postpone_time_limits

_MIN_LEASE, _DEFAULT_LEASE, _MAX_LEASE = 1, 30, 3600  # seconds

# Workers exchange revoked tasks and heartbeats only on the transports in these sets.
Mingle.compatible_transports.add("mosaik")
Gossip.compatible_transports.add("mosaik")

# "celery report" opens broker_url without broker_transport, and then selects the transport by the scheme.
for _scheme in SCHEMES:
    TRANSPORT_ALIASES.setdefault(_scheme, "mosaik.celery:Transport")


def _on_task_received(sender: Any, request: Any, **_: Any) -> None:
    if isinstance(request.message.channel, Channel):
        request.message.channel.guard(sender, request)


task_received.connect(_on_task_received)


def _is_broadcast(exchange: str) -> bool:
    """Report whether an exchange sends each task to all running workers, of which there may be none."""
    return any(q.exchange.name == exchange and q.exchange.type == "fanout" for q in current_app.amqp.queues.values())


def _check_isolation(client: Any) -> None:
    """Reject the settings that would keep an application's tasks apart with another transport."""
    scheme, separator, _ = (client.hostname or "").partition("://")
    if separator and scheme not in SCHEMES:
        raise ImproperlyConfigured(
            f"broker_url ({scheme}://) names another broker, but broker_transport selects mosaik; remove one of them"
        )
    if client.transport_options.get("global_keyprefix") and "prefix" not in client.transport_options:
        raise ImproperlyConfigured(
            'global_keyprefix does not separate applications on mosaik; set the transport option "prefix" instead'
        )


def _queues_being_declared() -> list[str]:
    """Return the shared queues of the consumer that is declaring its queues in this thread, if any.

    Kombu passes them to a transport one at a time, so they are read from the caller's frame.
    """
    frame = inspect.currentframe()
    while frame and not (frame.f_code.co_name == "declare" and isinstance(frame.f_locals.get("self"), Consumer)):
        frame = frame.f_back
    return [
        q.name
        for q in (frame.f_locals["self"].queues if frame else ())
        if q.name and not (q.no_declare or q.exclusive or UUID.search(q.name) or is_private(q.name, {}))
    ]


class Message(virtual.Message):  # type: ignore[misc]
    lease: Lease | None = None  # None if the message needs no acknowledgement


class Channel(virtual.Channel):  # type: ignore[misc]
    """A Kombu channel. The map "bindings" lists the queues and the logs of each exchange."""

    Message = Message
    max_priority = 255

    def __init__(self, connection: Transport, **options: Any) -> None:
        super().__init__(connection, **options)
        self._transport, self._store, self._owner = connection, connection.store, process_id()
        self._claims: Claims | None = None
        self._gate: Gate | None = None

    def prepare_queue_arguments(self, arguments: Any, **options: Any) -> Any:
        return base.to_rabbitmq_queue_arguments(arguments, **options)

    def queue_declare(self, queue: str | None = None, passive: bool = False, **options: Any) -> Any:
        queue = queue or f"amq.gen-{uuid.uuid4()}"
        if is_private(queue, options):
            if UUID.fullmatch(queue):
                raise ImproperlyConfigured("the mosaik transport does not support the backend rpc://; use mosaik://")
            self._transport.private.setdefault(queue, {})
        return call(self._store, functools.partial(super().queue_declare, queue, passive, **options))

    def _new_queue(self, queue: str, **_: Any) -> None:
        if queue not in self._transport.private and not self._store.is_known("queue", queue):
            self._store.create("queue", queue)  # During an outage, only this request waits for its timeout.
            self._store.create_all("queue", _queues_being_declared())

    def _has_queue(self, queue: str, **_: Any) -> bool:
        return queue in self._transport.private or self._store.exists("queue", queue)

    def _size(self, queue: str) -> int:
        try:
            return self._count(queue, "GET", "/jobs/stats", "ready")
        except Error as e:
            if e.status != 403:
                raise
            return 0  # Every declaration asks for the size, which the token of a producer may not read.

    def _purge(self, queue: str) -> int:
        return self._count(queue, "POST", "/jobs/ready/purge", "value")

    def _count(self, queue: str, method: str, route: str, field: str) -> int:
        if queue in self._transport.private:
            return 0
        store = self._store
        return int(call(store, lambda: store.ask(Request(method, store.path("queue", queue) + route)))[field])

    def queue_delete(self, queue: str, if_unused: bool = False, if_empty: bool = False, **_: Any) -> None:
        if if_empty and self._size(queue):
            return
        for exchange, routing_key, _arguments in list(self.state.queue_bindings(queue)):
            self.queue_unbind(queue, exchange, routing_key)
        self.state.queue_bindings_delete(queue)
        if queue in self._transport.private:
            for subscription in self._transport.private.pop(queue).values():
                subscription.stop()
        elif not queue.endswith(".pidbox") and self._has_queue(queue):
            self._purge(queue)

    def queue_bind(self, queue: str, exchange: str | None = None, routing_key: str = "", **options: Any) -> None:
        exchange = exchange or "amq.direct"
        if self.state.has_binding(queue, exchange, routing_key):
            return
        kind, subscriptions = self.typeof(exchange), self._transport.private.get(queue)
        if subscriptions is None:
            self._store_binding(exchange, "queues", kind.prepare_bind(queue, exchange, routing_key, None), True)
        else:
            log, prefix = log_of(exchange, routing_key)
            table = self.get_table(exchange)
            if log not in subscriptions:

                def matches(key: str) -> bool:
                    return queue in kind.lookup(list(table), exchange, key, None)

                subscriptions[log] = call(self._store, lambda: Subscription(self._store, log, matches))
            self._store_binding(exchange, "logs", (log, prefix), True)
        super().queue_bind(queue, exchange, routing_key, **options)

    def queue_unbind(self, queue: str, exchange: str | None = None, routing_key: str = "", **options: Any) -> None:
        exchange = exchange or "amq.direct"
        if queue not in self._transport.private:
            binding = self.typeof(exchange).prepare_bind(queue, exchange, routing_key, None)
            self._store_binding(exchange, "queues", binding, False)
        super().queue_unbind(queue, exchange, routing_key, **options)

    def _store_binding(self, exchange: str, kind: str, binding: tuple[Any, ...], bound: bool) -> None:
        def change(stored: Any) -> Any:
            stored = stored or {"queues": [], "logs": []}
            others = [other for other in stored[kind] if other != list(binding)]
            return {**stored, "type": self.typeof(exchange).type, kind: [*others, binding] if bound else others}

        def update() -> None:
            bindings = self._store.map("bindings")
            if (list(binding) in bindings.get(exchange, {}).get(kind, ())) != bound:
                bindings.update(exchange, change)

        call(self._store, update)

    def basic_publish(
        self, message: dict[str, Any], exchange: str, routing_key: str, timeout: float | None = None, **_: Any
    ) -> None:
        if not exchange and routing_key in self._transport.private:
            raise ImproperlyConfigured(f"the private queue {routing_key} needs an exchange and a routing key")
        self._inplace_augment_message(message, exchange, routing_key)
        store, text = self._store, json.dumps(message)  # A string keeps the order of keys and the form of numbers.
        outgoing = Outgoing(exchange or "", routing_key or "", text, self._get_message_priority(message))
        is_event = bool(exchange) and exchange == current_app.conf.event_exchange
        is_control = outgoing.exchange.endswith(".pidbox")
        size, limit = len(encoded(text)), MAX_SPLIT_BYTES if is_event or is_control else MAX_VALUE_BYTES
        if size > limit:
            raise Error("invalid_argument", too_large("the message", size, limit), status=413)
        # The child process of a task could exit before its outbox is empty.
        if (is_event and not in_task()) or (is_control and "ticket" in message["headers"]):
            self._transport.open_outbox().put(outgoing)
            return
        limits = patience() if timeout is None else Patience(timeout)
        pending = call(store, lambda: writes(store, [outgoing]), limits)
        for write in pending:
            call(store, write, limits)
        if not pending and "task" in message["headers"] and not _is_broadcast(exchange):
            raise Error(
                "invalid_argument",
                f"the task was not sent, because the exchange {exchange} has no queue for the key {routing_key!r};"
                " declare that queue in task_queues, or correct the route",
            )

    def guard(self, consumer: Any, request: Any) -> None:
        """Let a task that a worker has received from this channel start only while the channel holds its claim."""
        if self._gate is None:
            self._gate = Gate(consumer, self._open_claims(), self._transport.inbox)
            if consumer.hub:
                postpone_time_limits(consumer.pool, consumer.hub, self._store)
        self._gate.guard(request, request.message.lease)

    def basic_consume(
        self, queue: str, no_ack: bool, callback: Callable[[Any], object], consumer_tag: str, **_: Any
    ) -> None:
        def deliver(message: Any) -> bool:
            if message is not None:
                callback(message)
            return message is not None

        self._consumers.add(consumer_tag)
        self._tag_to_queue[consumer_tag] = queue
        if queue not in self._transport.private:
            self._open_claims().consume(queue, lambda lease: deliver(self._leased_message(lease, no_ack)))
        for subscription in self._transport.private.get(queue, {}).values():
            subscription.start(self._transport.inbox, lambda text: deliver(self._decode(queue, text, random_key())))

    def basic_cancel(self, consumer_tag: str) -> None:
        self._consumers.discard(consumer_tag)
        queue = self._tag_to_queue.pop(consumer_tag, None)
        if queue is None or self._owner != process_id():
            return
        for subscription in self._transport.private.get(queue, {}).values():
            subscription.stop()
        if self._claims:
            self._claims.cancel(queue)
        if self._gate:
            self._gate.on_cancel()

    def basic_get(self, queue: str, no_ack: bool = False, **_: Any) -> Any:
        if queue in self._transport.private:
            raise NotImplementedError(f"the private queue {queue} supports only consumers")
        lease = call(self._store, lambda: self._open_claims().take(queue))
        return self._leased_message(lease, no_ack) if lease else None

    def _leased_message(self, lease: Lease, no_ack: bool) -> Any:
        message = self._decode(lease.queue, lease.grant.get("value"), lease.tag, lease.grant["attempt"] > 1)
        if message is None or no_ack:
            self._settle(lease.tag, "fail" if message is None else "done")
        else:
            message.lease = lease
        return message

    def _decode(self, queue: str, text: Any, tag: str, redelivered: bool = False) -> Any:
        try:
            payload = json.loads(text)
            payload["properties"]["delivery_tag"] = tag
            payload["properties"]["delivery_info"]["redelivered"] = redelivered
            return self.Message(payload, channel=self)
        except (AttributeError, KeyError, TypeError, ValueError) as e:
            logger.error("skipping an entry of the queue %s that is not a Kombu message: %r", queue, e)
            return None

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        self._settle(delivery_tag, "done")

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        self._settle(delivery_tag, "return" if requeue else "done")

    def basic_recover(self, requeue: bool = False) -> None:
        self._open_claims().return_all()

    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False) -> None:
        self.qos.prefetch_count = prefetch_count
        if self._claims:
            self._claims.set_prefetch(prefetch_count)
        if self._gate:  # The pool may have grown.
            self._gate.wake()

    def _settle(self, tag: str, action: str) -> None:
        if self._claims and self._owner == process_id():
            self._claims.settle(tag, action)

    def _open_claims(self) -> Claims:
        if self._claims is None:
            self._claims = Claims(self._store, self._transport.inbox, self._transport.lease, self.qos.prefetch_count)
        return self._claims

    def close(self) -> None:
        super().close()
        if self._gate and self._owner == process_id():
            self._gate.close()
        claims, self._claims = self._claims, None
        if claims:
            claims.close()


class Transport(virtual.Transport):  # type: ignore[misc]
    """The Kombu transport, for the setting broker_transport.

    broker_transport_options accepts the arguments of mosaik.connect, and also "lease" (seconds after which the messages
    of a dead worker return; 30 by default) and "prefix" (of the names of all collections; "celery." by default).
    """

    Channel = Channel
    driver_type = driver_name = "mosaik"
    can_parse_url = True
    connection_errors = (*virtual.Transport.connection_errors, ConnectionError)
    implements = virtual.Transport.implements.extend(
        asynchronous=True, exchange_type=frozenset(["direct", "topic", "fanout"])
    )

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        client.transport_options = {  # "inspect stats" sends the options as JSON.
            name: os.fspath(value) if isinstance(value, os.PathLike) else value
            for name, value in client.transport_options.items()
        }
        _check_isolation(client)
        client.cycle = None  # The store fails over between all URLs, so Kombu must not switch to one of them.
        self.store = open_store(client.transport_options, client.alt or client.hostname)
        self.lease: float = client.transport_options.get("lease", _DEFAULT_LEASE)
        if not (isinstance(self.lease, (int, float)) and _MIN_LEASE <= self.lease <= _MAX_LEASE):
            raise ImproperlyConfigured(f"lease must be from {_MIN_LEASE} to {_MAX_LEASE} seconds, not {self.lease!r}")
        self.private: dict[str, dict[str, Subscription]] = {}  # by queue and log
        self._owner = process_id()
        self._cleanup = contextlib.ExitStack()
        self._outbox: Outbox | None = None

    @functools.cached_property
    def inbox(self) -> Inbox:
        self._cleanup.callback(delattr, self, "inbox")
        return self._cleanup.enter_context(contextlib.closing(Inbox()))

    def open_outbox(self) -> Outbox:
        self._outbox = outbox_of(self.store, process_id())
        return self._outbox

    @property
    def default_connection_params(self) -> dict[str, str]:
        return {}  # Kombu would warn that it uses a default host.

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        return self.store.uri

    def establish_connection(self) -> Any:
        call(self.store, lambda: self.store.ask(Request("GET", "about", timeout=self.client.connect_timeout)))
        return super().establish_connection()

    def close_connection(self, connection: Any) -> None:
        super().close_connection(connection)
        if self._owner == process_id():  # A forked child shares the parent's poller, and may inherit a held lock.
            self._cleanup.close()
        if self._outbox:
            self._outbox.flush()

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        loop.add_reader(self.inbox.fileno(), self.inbox.deliver)
        self._cleanup.callback(loop.remove, self.inbox.fileno())

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        inbox, deadline = self.inbox, time.monotonic() + (math.inf if timeout is None else timeout)
        while not inbox.deliver():
            if inbox.fileno() < 0:
                raise ConnectionError("the connection is closed")
            if not inbox.wait(min(deadline - time.monotonic(), 3600)) and time.monotonic() >= deadline:
                raise TimeoutError
