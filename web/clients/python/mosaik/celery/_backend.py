"""The Celery result backend."""

import base64
import contextlib
import contextvars
import functools
import itertools
import math
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from celery import exceptions, states
from celery.backends.base import KeyValueStoreBackend
from celery.canvas import maybe_signature
from celery.result import GroupResult, ResultSet, allow_join_result, result_from_tuple
from celery.utils.functional import _regen
from kombu.exceptions import EncodeError, OperationalError
from kombu.utils.encoding import bytes_to_str

from .._encoding import encoded, parameters
from .._errors import Error, is_missing, is_temporary, logger
from .._request import Request
from ._chords import Chord
from ._publishers import call, chord_patience
from ._store import MAX_VALUE_BYTES, open_store, too_large
from ._waiting import MAX_WATCHED, watch

Meta = dict[str, Any]  # the state of a task, with its result

_BINARY = "base64:"  # precedes a stored value that is not text
_PEEK_TIMEOUT = 1.0  # seconds for a read before or after a wait

# While it waits, Celery reads the states of a task's parents at each interval. The watch serves those reads.
_watched: contextvars.ContextVar[Mapping[str, str | None]] = contextvars.ContextVar("watched")


class Backend(KeyValueStoreBackend):  # type: ignore[misc]
    """The result backend for the URL mosaik://. It is safe for concurrent use.

    It has the options of Transport, which result_backend_transport_options can override.
    """

    key_t = staticmethod(bytes_to_str)
    supports_autoexpire = supports_failure_expires = supports_native_join = supports_result_compression = is_async = (
        True
    )

    def __init__(self, app: Any, url: str | None = None, **options: Any) -> None:
        super().__init__(app, url=url, **options)
        conf, own = app.conf, app.conf.result_backend_transport_options or {}
        inherited = conf.broker_transport_options if "mosaik" in str(conf.broker_transport) else {}
        self._store = open_store({**inherited, **own}, url, None if "url" in own else conf.broker_url)
        self._last_sent = ""

    def __reduce__(self, args: tuple[Any, ...] = (), kwargs: Any = None) -> Any:
        return super().__reduce__(args, {**(kwargs or {}), "url": self.url, "expires": self.expires})

    def as_uri(self, include_password: bool = False) -> str:
        return self._store.uri

    def prepare_expires(self, value: Any, type: Any = None) -> Any:
        seconds = super().prepare_expires(value, type)
        return float(seconds) if isinstance(seconds, str) else seconds

    def exception_safe_to_retry(self, exc: Exception) -> bool:
        return isinstance(exc, Error) and is_temporary(exc)

    def encode(self, data: object) -> str:
        """Serialize data as text. Celery records an EncodeError as the failure of the task."""
        return _checked(self._serialize(data))

    def _serialize(self, data: object) -> str:
        payload = super().encode(data)
        return payload if isinstance(payload, str) else _BINARY + base64.b64encode(payload).decode()

    def decode(self, payload: Any) -> Any:
        binary = isinstance(payload, str) and payload.startswith(_BINARY)
        return super().decode(base64.b64decode(payload[len(_BINARY) :]) if binary else payload)

    def get(self, key: str) -> Any:
        watched: Mapping[str, str | None] = _watched.get({})
        return watched[key] if key in watched else self._store.map("results").get(key)

    def mget(self, keys: Iterable[str]) -> list[Any]:
        return [self.get(key) for key in keys]

    def set(self, key: str, value: str) -> None:
        self._store.map("results").put(key, value, self.expires or 0)

    def delete(self, key: str) -> None:
        self._store.map("results").delete(key)

    def _write_meta[T](
        self, write: Callable[[str], T], task_id: str, result: Any, state: str, traceback: Any, request: Any
    ) -> T:
        """Pass an encoded state to write, which is repeated through outages. Raise EncodeError if it is too large."""
        try:
            text = self._fit({**self._get_result_meta(result, state, traceback, request), "task_id": task_id})
        except EncodeError as e:
            if state not in states.EXCEPTION_STATES:
                raise
            # Celery would record nothing if the failure itself cannot be stored.
            meta = self._get_result_meta(self.prepare_exception(e), state, None, None)
            text = self.encode({**meta, "task_id": task_id, "children": []})
        return self._store.retry(lambda: write(text))

    def _fit(self, full: Meta) -> str:
        """Encode a state, with as much of Celery's own metadata as the size limit allows."""
        meta, text = full, self._serialize(full)
        while (size := len(encoded(text))) > MAX_VALUE_BYTES:
            if children := meta.get("children"):
                meta = {**meta, "children": children[: len(children) // 2]}
            elif meta.get("args") or meta.get("kwargs"):  # result_extended adds them.
                meta = {**full, "args": None, "kwargs": None}
            else:
                raise EncodeError(too_large("the result", size))
            text = self._serialize(meta)
        if omitted := [name for name in full if meta[name] is not full[name]]:
            logger.warning("the result of the task %s is too large for all its %s", meta["task_id"], ", ".join(omitted))
        return text

    def _store_result(
        self, task_id: str, result: Any, state: str, traceback: Any = None, request: Any = None, **_: Any
    ) -> Any:
        key = self.get_key_for_task(task_id)
        ttl = self.app.conf.get("result_failure_expires") if state == states.FAILURE else None
        query = parameters(key=key, ttl=self.expires if ttl is None else self.prepare_expires(ttl))

        def write(value: str) -> None:
            """Write the state unless the task has succeeded. The first state of a task needs one request."""
            path, condition = self._store.path("map", "results"), {"If-None-Match": "*"}
            while True:
                try:
                    self._store.ask(Request("PUT", path, query, encoded(value), condition))
                    return
                except Error as e:
                    if e.status != 412:
                        raise
                current, condition = self._read(key)
                if current and self.decode(current)["status"] == states.SUCCESS:
                    return

        self._write_meta(write, task_id, result, state, traceback, request)
        return result

    def _read(self, key: str, timeout: float | None = None) -> tuple[str | None, dict[str, str]]:
        """Return a value, and the precondition that it has not changed."""
        path = "maps/" + self._store.name("results")
        try:
            response = self._store.send(Request("GET", path, parameters(key=key, strong=True), timeout=timeout))
        except Error as e:
            if not is_missing(e):
                raise
            return None, {"If-None-Match": "*"}
        etag = response.exchange.headers.get("etag")
        return response.value, {"If-Match": etag} if etag else {}

    def on_task_call(self, producer: Any, task_id: str) -> None:
        self._last_sent = task_id

    def wait_for_pending(self, result: Any, callback: Any = None, propagate: bool = True, **options: Any) -> Any:
        parents = [task.id for parent in result._parents() for task in _tasks(parent) if not task._cache]
        for _, meta in self._wait([result.id], parents if propagate else [], **options):
            result._maybe_set_cache(meta)
            if meta["status"] != states.SUCCESS and options.get("on_interval"):
                options["on_interval"]()  # The exception of a parent takes precedence.
        return result.maybe_throw(propagate=propagate, callback=callback)

    def iter_native(self, result: Any, **options: Any) -> Iterator[tuple[str, Any]]:
        pending: dict[str, list[Any]] = {}
        for task in _tasks(result):
            if not task._cache:
                pending.setdefault(task.id, []).append(task)
        members = {member.id: member for member in result.results if not isinstance(member, ResultSet)}
        yield from ((task_id, member._cache) for task_id, member in members.items() if task_id not in pending)
        for task_id, meta in self._wait(pending, [], **options):
            for task in pending[task_id]:
                task._maybe_set_cache(dict(meta))
            if task_id in members:
                yield task_id, members[task_id]._cache
        yield from ((member.id, list(member.results)) for member in result.results if isinstance(member, ResultSet))

    def _wait(
        self,
        task_ids: Iterable[str],
        parents: list[str],
        timeout: float | None = None,
        interval: float | None = None,
        on_message: Callable[[Meta], object] | None = None,
        on_interval: Callable[[], object] | None = None,
        **_: Any,
    ) -> Iterator[tuple[str, Meta]]:
        """Yield the final state of each task, or raise Celery's TimeoutError."""
        self._ensure_not_eager()
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        pending = {self.get_key_for_task(task_id): task_id for task_id in task_ids}
        latest: dict[str, str | None] = dict.fromkeys(map(self.get_key_for_task, parents))

        def observe(key: str, value: str | None) -> Iterator[tuple[str, Meta]]:
            previous, latest[key] = latest.get(key), value
            if key in pending and value and value != previous:
                meta = self.decode_result(value)
                if on_message:
                    on_message(meta)
                if meta["status"] in states.READY_STATES:
                    del latest[key]
                    yield pending.pop(key), meta

        # A read is cheaper than an event stream, but the task that was sent last is probably unfinished.
        if len(pending) == 1 and self._last_sent not in pending.values() and self._store.is_known("map", "results"):
            [key] = pending
            yield from observe(key, self._peek(key))
        while pending and time.monotonic() < deadline:
            keys = list(dict.fromkeys(itertools.islice(itertools.chain(pending, latest), MAX_WATCHED)))
            with contextlib.closing(watch(self._store, keys, interval or 0.5, deadline)) as changes:
                for change in changes:
                    if change:
                        yield from observe(*change)
                    elif on_interval:
                        context = contextvars.copy_context()
                        context.run(_watched.set, latest)
                        context.run(on_interval)
                    if pending.keys().isdisjoint(keys):
                        break
        for key in list(pending):  # A finished task never times out, however short the timeout is.
            yield from observe(key, self._peek(key))
            if key in pending:
                raise exceptions.TimeoutError("The operation timed out.")

    def _peek(self, key: str) -> str | None:
        try:
            return self._read(key, _PEEK_TIMEOUT)[0]
        except Error as e:
            self._store.note_failure(e)
            if not (is_temporary(e) or e.status == 404):
                raise
            return None

    def _chord(self, group_id: str) -> Chord:
        return Chord(self._store, group_id, getattr(self, "chord_expires", self.expires))

    def apply_chord(self, header_result_args: Any, body: Any, **_: Any) -> None:
        group_id, members = header_result_args
        chord = self._chord(group_id)
        self._prepare_chord(chord.open)
        # A generator must stay lazy, so its results are flat.
        if not isinstance(members, _regen) and any(isinstance(member, GroupResult) for member in members):
            header = self.encode(self.app.GroupResult(group_id, members).as_tuple())
            self._prepare_chord(lambda: chord.put("header", header))

    def set_chord_size(self, group_id: str, chord_size: int) -> None:
        self._prepare_chord(lambda: self._chord(group_id).put("size", chord_size))

    def _prepare_chord(self, write: Callable[[], None]) -> None:
        """Run a write that is part of sending a chord, and wait or fail as its messages would."""
        try:
            call(self._store, write, chord_patience())
        except ConnectionError as e:  # Kombu converts only the errors of a transport.
            raise OperationalError(str(e)) from e

    def add_to_chord(self, group_id: str, result: Any) -> None:
        self._chord(group_id).grow()

    def on_chord_part_return(self, request: Any, state: str, result: Any, **_: Any) -> None:
        if not (request.group and request.id):
            return
        chord = self._chord(request.group)
        add_part = functools.partial(chord.add_part, request.id, request.group_index)
        if not self._write_meta(add_part, request.id, self.encode_result(result, state), state, None, None):
            return
        stored, callback = self._store.retry(chord.read), maybe_signature(request.chord, app=self.app)
        if stored.get("sender") != request.id:  # A concurrent delivery of this member has finished the chord.
            return
        step = "Join"
        try:
            results = self._chord_results(stored)
            step = "Callback"
            callback.delay(results)
        except Exception as e:
            logger.exception("the chord %s has failed", request.group)
            error = e if isinstance(e, exceptions.ChordError) else exceptions.ChordError(f"{step} error: {e!r}")
            self.chord_error_from_stack(callback, error)
        self._store.retry(lambda: chord.finish(list(stored)))

    def _chord_results(self, stored: Mapping[str, Any]) -> Any:
        if "header" in stored:
            with allow_join_result():
                header = result_from_tuple(self.decode(stored["header"]), self.app)
                return header.join_native(timeout=self.app.conf.result_chord_join_timeout)
        parts = [
            (math.inf if value[0] is None else value[0], self.decode_result(value[1]))
            for name, value in stored.items()
            if name.startswith("part/")
        ]
        if len(parts) < stored["size"]:
            raise exceptions.ChordError("the results of some members have expired")
        parts.sort(key=lambda part: (part[0], part[1]["date_done"] or ""))
        for _, meta in parts:
            if meta["status"] in states.PROPAGATE_STATES:
                cause = meta["result"]
                raise exceptions.ChordError(f"Dependency {meta['task_id']} raised {cause!r}") from cause
        return [meta["result"] for _, meta in parts]


def _checked(text: str) -> str:
    if (size := len(encoded(text))) > MAX_VALUE_BYTES:
        raise EncodeError(too_large("the result", size))
    return text


def _tasks(result: Any) -> list[Any]:
    """Return the results of the single tasks in a result, which may be a nested group."""
    return [task for member in result.results for task in _tasks(member)] if isinstance(result, ResultSet) else [result]
