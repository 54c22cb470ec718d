"""The Kombu transport."""

from __future__ import annotations

import contextlib
import functools
import math
import socket
import time
import uuid
from collections.abc import Iterator
from typing import Any, Callable

from celery.exceptions import ImproperlyConfigured
from celery.signals import task_prerun
from celery.worker.consumer import Gossip, Mingle
from kombu.transport import base, virtual
from kombu.utils import json

from .._attempts import Request, random_key
from .._encoding import encoded
from .._errors import Error, is_temporary, logger
from .._runtime import process_id
from ._claims import Claims, Lease
from ._early_ack import CLAIM_PROPERTY, acknowledge_early
from ._inbox import Inbox
from ._store import MAX_VALUE_BYTES, Store, open_store, too_large
from ._subscriptions import UUID, Subscription, is_private, log_of

_MIN_LEASE, _DEFAULT_LEASE, _MAX_LEASE = 1, 30, 3600  # seconds

# Workers exchange revoked tasks and heartbeats only on the transports in these sets.
Mingle.compatible_transports.add("mosaik")
Gossip.compatible_transports.add("mosaik")

task_prerun.connect(acknowledge_early)


@contextlib.contextmanager
def _reporting_outages(store: Store) -> Iterator[None]:
    """Raise temporary errors as ConnectionError, to which Kombu applies its retry policies."""
    try:
        yield
    except Error as e:
        store.note_failure(e)
        if is_temporary(e):
            raise ConnectionError(str(e)) from e
        if e.status == 401:
            advice = "set MOSAIK_WEB_TOKEN_FILE, or token_file in broker_transport_options"
            raise Error(e.code, f"the broker needs a valid token; {advice}", e.effect, status=e.status) from e
        raise


class Channel(virtual.Channel):  # type: ignore[misc]
    """A Kombu channel. The map "bindings" lists the queues and the logs of each exchange."""

    max_priority = 255

    def __init__(self, connection: Transport, **options: Any) -> None:
        super().__init__(connection, **options)
        self._transport, self._store, self._owner = connection, connection.store, process_id()
        self._claims: Claims | None = None

    def prepare_queue_arguments(self, arguments: Any, **options: Any) -> Any:
        return base.to_rabbitmq_queue_arguments(arguments, **options)

    def queue_declare(self, queue: str | None = None, passive: bool = False, **options: Any) -> Any:
        queue = queue or f"amq.gen-{uuid.uuid4()}"
        if is_private(queue, options):
            if UUID.fullmatch(queue):
                raise ImproperlyConfigured("the mosaik transport does not support the backend rpc://; use mosaik://")
            self._transport.private.setdefault(queue, {})
        with _reporting_outages(self._store):
            return super().queue_declare(queue, passive, **options)

    def _new_queue(self, queue: str, **_: Any) -> None:
        if queue not in self._transport.private:
            self._store.create("queue", queue)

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
        with _reporting_outages(self._store):
            return int(self._store.ask(Request(method, self._store.path("queue", queue) + route))[field])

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
                with _reporting_outages(self._store):
                    subscriptions[log] = Subscription(
                        self._store, log, lambda key: queue in kind.lookup(list(table), exchange, key, None)
                    )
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

        with _reporting_outages(self._store):
            bindings = self._store.map("bindings")
            if (list(binding) in bindings.get(exchange, {}).get(kind, ())) != bound:
                bindings.update(exchange, change)

    def basic_publish(self, message: dict[str, Any], exchange: str, routing_key: str, **_: Any) -> None:
        self._inplace_augment_message(message, exchange, routing_key)
        store, text = self._store, json.dumps(message)  # A string keeps the order of keys and the form of numbers.
        body, query = encoded(text), {"priority": self._get_message_priority(message)}
        if len(body) > MAX_VALUE_BYTES:
            raise Error("invalid_argument", too_large("the message", len(body)), status=413)
        with _reporting_outages(store):
            queues, logs = self._route(exchange, routing_key or "")
            for queue in queues:
                store.ask(Request("POST", store.path("queue", queue), query, body))
            for log in logs:
                item = encoded({"routing_key": routing_key, "message": text})
                store.ask(Request("POST", store.path("log", log), body=item))
        if not (queues or logs) and "task" in message["headers"]:
            logger.warning("dropping a task: the exchange %s has no queue for the key %r", exchange, routing_key)

    def _route(self, exchange: str, routing_key: str) -> tuple[list[str], list[str]]:
        """Return the queues and the logs that receive a message."""
        if not exchange:
            if routing_key in self._transport.private:
                raise ImproperlyConfigured(f"the private queue {routing_key} needs an exchange and a routing key")
            return [routing_key], []
        bound = self._store.map("bindings").get(exchange)
        if not bound:
            return [], []
        queues = self.exchange_types[bound["type"]].lookup(bound["queues"], exchange, routing_key, None)
        return sorted(queues), [log for log, prefix in bound["logs"] if routing_key.startswith(prefix)]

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

    def basic_get(self, queue: str, no_ack: bool = False, **_: Any) -> Any:
        if queue in self._transport.private:
            raise NotImplementedError(f"the private queue {queue} supports only consumers")
        with _reporting_outages(self._store):
            lease = self._open_claims().take(queue)
        return self._leased_message(lease, no_ack) if lease else None

    def _leased_message(self, lease: Lease, no_ack: bool) -> Any:
        message = self._decode(lease.queue, lease.grant.get("value"), lease.tag, lease.grant["attempt"] > 1)
        if message is None or no_ack:
            self._settle(lease.tag, "fail" if message is None else "done")
        else:
            message.properties[CLAIM_PROPERTY] = [lease.queue, lease.grant["id"]]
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

    def _settle(self, tag: str, action: str) -> None:
        if self._claims and self._owner == process_id():
            self._claims.settle(tag, action)

    def _open_claims(self) -> Claims:
        if self._claims is None:
            self._claims = Claims(self._store, self._transport.inbox, self._transport.lease, self.qos.prefetch_count)
        return self._claims

    def close(self) -> None:
        super().close()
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
        self.store = open_store(client.transport_options, client.hostname)
        self.lease: float = client.transport_options.get("lease", _DEFAULT_LEASE)
        if not (isinstance(self.lease, (int, float)) and _MIN_LEASE <= self.lease <= _MAX_LEASE):
            raise ImproperlyConfigured(f"lease must be from {_MIN_LEASE} to {_MAX_LEASE} seconds, not {self.lease!r}")
        self.private: dict[str, dict[str, Subscription]] = {}  # by queue and log
        self._owner = process_id()
        self._cleanup = contextlib.ExitStack()

    @functools.cached_property
    def inbox(self) -> Inbox:
        self._cleanup.callback(delattr, self, "inbox")
        return self._cleanup.enter_context(contextlib.closing(Inbox()))

    @property
    def default_connection_params(self) -> dict[str, str]:
        return {}  # Kombu would warn that it uses a default host.

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        return self.store.uri

    def establish_connection(self) -> Any:
        with _reporting_outages(self.store):
            self.store.ask(Request("GET", "about", timeout=self.client.connect_timeout))
        return super().establish_connection()

    def close_connection(self, connection: Any) -> None:
        super().close_connection(connection)
        if self._owner == process_id():  # A forked child shares the parent's poller, and may inherit a held lock.
            self._cleanup.close()

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        loop.add_reader(self.inbox.fileno(), self.inbox.deliver)
        self._cleanup.callback(loop.remove, self.inbox.fileno())

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        inbox, deadline = self.inbox, time.monotonic() + (math.inf if timeout is None else timeout)
        while not inbox.deliver():
            if inbox.fileno() < 0:
                raise ConnectionError("the connection is closed")
            if not inbox.wait(min(deadline - time.monotonic(), 3600)) and time.monotonic() >= deadline:
                raise socket.timeout
