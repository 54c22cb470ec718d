"""Maps, sets, lists, cells and streams. The blocking classes wrap these.

".ci/clients fix" copies the docstrings of the public methods from the blocking classes, so edit them there.
"""

import contextlib
import dataclasses
import time
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from typing import Any

from ._admission import Lane
from ._encoding import consistency, duration_string, encoded, parameters, position_path, quoted
from ._errors import Error, is_missing, logger
from ._events import Event, subscribe
from ._limits import Permit, blocks_event_loop
from ._locks import AsyncEntryLease
from ._request import Delivery, Request
from ._transport import Transport

_CONSUMER_WAIT = 10.0  # seconds that one attempt of a send waits for a consumer that starts late
_MAX_TURN_WAIT = 1.0  # seconds after which an update tries out of turn, because another one's function may be blocked
_URL_TOO_LONG = (414, 431)  # the statuses of nginx and of Go


@dataclasses.dataclass(frozen=True)
class Outcome:
    """The result of a write. docs/reference/collections.md defines value and ok for each write.

    duplicate reports that an earlier write for the same step was applied instead; see Job.step.
    """

    value: Any
    ok: bool
    version: int
    duplicate: bool = dataclasses.field(default=False, compare=False, repr=False)


class AsyncCollection:
    _has_steps = True

    def __init__(self, transport: Transport, kind: str, name: str) -> None:
        self._transport, self.name, self._path = transport, name, kind + "/" + quoted(name)

    async def _read(self, default: Any, strong: bool, path: str = "", **query: Any) -> Any:
        try:
            return await self._transport.ask(
                Request("GET", self._path + path, parameters(strong=consistency(strong), **query))
            )
        except Error as e:
            if is_missing(e):
                return default
            raise

    async def _write(
        self, method: str, path: str = "", body: bytes = b"", headers: dict[str, str] | None = None, **query: Any
    ) -> Outcome:
        result = await self._transport.ask(Request(method, self._path + path, parameters(**query), body, headers or {}))
        return Outcome(result["value"], result["ok"], result["version"], result.get("duplicate", False))

    async def _pages(self, part: str, strong: bool, **query: Any) -> AsyncGenerator[Any]:
        while True:
            page = await self._transport.ask(
                Request("GET", self._path, parameters(strong=consistency(strong), **query))
            )
            for element in page[part]:
                yield element
            if "next" not in page:
                return
            query["after"] = page.get("cursor", page["next"])

    async def clear(self) -> Outcome:
        """Remove all elements. The result's value is the number removed."""
        return await self._write("POST", "/clear")

    def follow(self, changes: bool = False, *, availability: bool = False) -> AsyncGenerator[Event]:
        """Yield the current contents and then each change. See Network.follow."""
        return subscribe(self._transport, [self._path], changes, availability)


def _checked_lease(lease: float) -> float:
    """Reject a lease that the server would silently replace with its default or its maximum."""
    if not 0.1 <= lease <= 3600:
        raise Error("invalid_argument", f"lease must be from 0.1 to 3600 seconds, not {lease}", field="lease")
    return lease


def _lease_path(token: str, action: str) -> str:
    return f"/leases/{quoted(token)}/{action}"


class AsyncMap(AsyncCollection):
    """The asyncio form of Map."""

    async def get(self, key: Any, default: Any = None, strong: bool = True) -> Any:
        """Return the value of a key, or default if the key does not exist. With strong=False the value may be stale."""
        return await self._read(default, strong, key=self._transport.encoder.key(key))

    async def get_many(self, keys: Iterable[Any], default: Any = None, strong: bool = True) -> list[Any]:
        """Return the values of several keys at one point in time, in the same order, with default for a missing key.

        The keys must fit into a URL, and the entries into 4 MiB.
        """
        if isinstance(keys, str):
            raise TypeError("keys must be a list of keys, not a string")
        texts = [self._transport.encoder.key(key) for key in keys]
        query = parameters(keys=encoded(texts).decode(), strong=consistency(strong))
        try:
            page = await self._transport.ask(Request("GET", self._path, query))
        except Error as e:
            if e.status not in _URL_TOO_LONG:
                raise
            raise Error("invalid_argument", "the keys do not fit into a URL; read fewer keys", field="keys") from e
        entries, missing = iter(page["entries"]), set(page.get("missing", ()))
        return [default if i in missing else next(entries)["value"] for i in range(len(texts))]

    async def put(self, key: Any, value: Any, ttl: float = 0) -> Outcome:
        """Set the value of a key. If ttl is not 0, the entry expires after that many seconds."""
        return await self._write(
            "PUT", "", self._transport.encoder.value(value), key=self._transport.encoder.key(key), ttl=ttl
        )

    def put_ephemeral(self, key: Any, value: Any, wait: float | None = 0, lease: float = 30.0) -> AsyncEntryLease:
        """Return a lease for an "async with" statement, which creates the entry and removes it at the end of the block.

        If the key still exists after wait seconds, an Error with the code "aborted" is raised. None means no limit. If
        this process crashes, the entry is removed 2 seconds after its lease expires.

        Change the value with EntryLease.update. Any other write to the entry ends the lease, and the next renewal sets
        lost. Leaving the block raises the same errors as for Network.lock.
        """
        query = parameters(key=self._transport.encoder.key(key), lease=lease)
        kind = f"entry {key!r} in the map"
        return AsyncEntryLease(
            self._transport, self.name, self._path, query, wait, kind, self._transport.encoder.value(value)
        )

    async def put_leased(self, key: Any, value: Any, lease: float) -> str:
        """Create an entry with a lease that the program renews, and return the token that identifies the lease.

        The lease lasts from 0.1 to 3600 seconds; count it from the start of the call. The entry is removed 2 seconds
        after the lease expires. If the key exists, an Error with the code "aborted" is raised. Any process can use the
        token, which is not a fencing token.
        After an Error with the effect "unknown", an entry without an owner can block the key until it is removed.
        """
        transport, query = (
            self._transport,
            parameters(key=self._transport.encoder.key(key), lease=_checked_lease(lease)),
        )

        async def release(grant: Mapping[str, Any]) -> None:
            path = self._path + _lease_path(grant["id"], "release")
            await transport.clean_up(Request("POST", path))

        path = self._path + "/ephemeral"
        grant, _ = await transport.claim(
            path, query, time.monotonic(), release, body=self._transport.encoder.value(value)
        )
        return str(grant["id"])

    async def update_leased(self, token: str, value: Any) -> None:
        """Replace the value of an entry from put_leased without extending its lease. See extend_lease for errors."""
        path = self._path + _lease_path(token, "update")
        await self._transport.ask(Request("POST", path, body=self._transport.encoder.value(value)))

    async def extend_lease(self, token: str, lease: float) -> None:
        """Restart the lease of an entry from put_leased. This causes no event, and works when disks are full.

        If the lease has ended, or the entry was overwritten or deleted, the Error has the code "aborted". Then stop
        acting as the owner, and call release_lease to free the key sooner. That call can also raise "aborted", which
        the program can ignore.
        """
        path, query = self._path + _lease_path(token, "extend"), parameters(lease=_checked_lease(lease))
        await self._transport.ask(Request("POST", path, query, delivery=Delivery.REPEATABLE, lane=Lane.RENEWAL))

    async def release_lease(self, token: str) -> None:
        """Remove an entry from put_leased. If the lease has already ended, the Error has the code "aborted"."""
        await self._transport.ask(Request("POST", self._path + _lease_path(token, "release"), lane=Lane.RELEASE))

    async def add(self, key: Any, amount: Any = 1, ttl: float = 0) -> Any:
        """Add to a number, and return the sum."""
        return (
            await self._write(
                "POST", "/add", self._transport.encoder.value(amount), key=self._transport.encoder.key(key), ttl=ttl
            )
        ).value

    async def update(self, key: Any, change: Callable[[Any], Any]) -> Any:
        """Atomically replace a value with change(value), and return the new value.

        change receives None if the key has no value. It is called again if another write interferes. After such a
        conflict, the updates of the key in this process take turns, and each waits up to 1 s for its turn.
        """
        limits, runtime = self._transport.cluster.limits(), self._transport.runtime
        turn = Permit(f"updates of {self._path} {self._transport.encoder.key(key)}", 1)
        # After a conflict, the updates of this process take turns, because only one of them could succeed.
        is_contended = limits.count(turn.name) > 0
        try:
            while True:
                if is_contended and not (turn.granted or blocks_event_loop(runtime)):
                    if not turn.wakeup:
                        limits.request(runtime, turn)
                    await limits.wait(runtime, turn, time.monotonic() + _MAX_TURN_WAIT, None)
                applied, value = await self._try_update(key, change)
                if applied:
                    return value
                is_contended = True
        finally:
            limits.release(turn)

    async def _try_update(self, key: Any, change: Callable[[Any], Any]) -> tuple[bool, Any]:
        """Return whether the update was applied, and its result."""
        try:
            current = await self._transport.send(
                Request("GET", self._path, parameters(key=self._transport.encoder.key(key), strong=True))
            )
            # A proxy that compresses the response marks the ETag as weak.
            old, condition = current.value, {"If-Match": current.exchange.headers.get("etag", "").removeprefix("W/")}
        except Error as e:
            if not is_missing(e):
                raise
            old, condition = None, {"If-None-Match": "*"}
        if condition == {"If-Match": ""}:
            raise Error("failed_precondition", "the response has no ETag: the proxy must pass this header on")
        try:
            new = change(old)
        except Exception:  # The cause may be the step's own write in an earlier attempt.
            first = await self._swap(key, None, {"If-Match": '"none"'}) if self._transport.is_step else None
            if first:
                return True, first.value
            raise
        written = await self._swap(key, new, condition)
        return bool(written), written.value if written and self._transport.is_step else new

    async def _swap(self, key: Any, value: Any, condition: dict[str, str]) -> Outcome | None:
        """Send the write of an update. Return None if its condition fails."""
        try:
            return await self._write(
                "PUT",
                "",
                self._transport.encoder.value(value),
                condition,
                key=self._transport.encoder.key(key),
                update=self._transport.is_step,
            )
        except Error as e:
            if e.status != 412 or e.effect != "none":
                raise
            return None

    async def txn(
        self,
        *,
        expect: Mapping[Any, Any] | None = None,
        absent: Iterable[Any] = (),
        add: Mapping[Any, float] | None = None,
        put: Mapping[Any, Any] | None = None,
        delete: Iterable[Any] = (),
        ttl: float = 0,
    ) -> Outcome:
        """Write and delete several keys atomically, if the keys in expect have those values and none in absent exists.

        If a condition fails, nothing is written, the result's ok is false, and its value is the key of that condition.
        add has numbers to add to the values of keys. ttl applies to the entries in put.
        """
        if isinstance(absent, str) or isinstance(delete, str):
            raise TypeError("absent and delete must be lists of keys, not strings")
        expiry = {"ttl": duration_string(ttl)} if ttl else {}
        conditions = [{"key": key, "value": value} for key, value in (expect or {}).items()]
        body = {
            "if": conditions + [{"key": key, "absent": True} for key in absent],
            "add": [{"key": key, "value": value} for key, value in (add or {}).items()],
            "put": [{"key": key, "value": value, **expiry} for key, value in (put or {}).items()],
            "delete": list(delete),
        }
        try:
            return await self._write("POST", "/txn", self._transport.encoder.value(body))
        except Error as e:
            if e.status != 412 or e.effect != "none":
                raise
            return Outcome(e._body.get("key"), False, 0)

    async def delete(self, key: Any) -> Outcome:
        """Remove a key. The result's ok reports whether the key existed."""
        return await self._write("DELETE", key=self._transport.encoder.key(key))

    async def delete_prefix(self, prefix: str) -> Outcome:
        """Atomically remove the keys that start with a non-empty prefix. The result's value is their number."""
        return await self._write("POST", "/delete-prefix", prefix=prefix)

    async def items(self, prefix: str = "", strong: bool = True) -> AsyncGenerator[tuple[Any, Any]]:
        """Yield (key, value) pairs in key order."""
        async for entry in self._pages("entries", strong, prefix=prefix):
            yield entry["key"], entry["value"]

    def follow_key(self, key: Any, changes: bool = False, *, availability: bool = False) -> AsyncGenerator[Event]:
        """Yield the value of a key and then its changes. See Network.follow."""
        return subscribe(
            self._transport, [self._path + "/" + quoted(self._transport.encoder.key(key))], changes, availability
        )

    def follow_prefix(self, prefix: str, changes: bool = False, *, availability: bool = False) -> AsyncGenerator[Event]:
        """Yield the entries whose keys start with a prefix, and then their changes. See Network.follow."""
        if not isinstance(prefix, str):
            raise Error("invalid_argument", f"prefix must be a string, not {type(prefix).__name__}", field="prefix")
        return subscribe(self._transport, [self._path + "/prefix/" + quoted(prefix)], changes, availability)


class AsyncSet(AsyncCollection):
    """The asyncio form of Set."""

    async def has(self, element: Any, strong: bool = True) -> bool:
        """Report whether the set contains an element."""
        return bool(await self._read(False, strong, key=self._transport.encoder.key(element)))

    async def add(self, element: Any, ttl: float = 0) -> bool:
        """Add an element and return whether it is new. If ttl is not 0, it expires after that many seconds."""
        return (await self._write("PUT", key=self._transport.encoder.key(element), ttl=ttl)).ok

    async def remove(self, element: Any) -> bool:
        """Remove an element and return whether it existed."""
        return (await self._write("DELETE", key=self._transport.encoder.key(element))).ok

    def items(self, prefix: str = "", strong: bool = True) -> AsyncGenerator[Any]:
        """Yield the elements in order."""
        return self._pages("elements", strong, prefix=prefix)


class AsyncList(AsyncCollection):
    """The asyncio form of List."""

    async def append(self, value: Any) -> Outcome:
        """Add an element at the end."""
        return await self._write("POST", "", self._transport.encoder.value(value))

    async def get(self, position: int, default: Any = None, strong: bool = True) -> Any:
        """Return the element at a position, or default if there is none."""
        return await self._read(default, strong, position_path(position))

    async def put(self, position: int, value: Any) -> Outcome:
        """Replace the element at a position."""
        return await self._write("PUT", position_path(position), self._transport.encoder.value(value))

    async def insert(self, position: int, value: Any) -> Outcome:
        """Insert an element before a position."""
        return await self._write("POST", position_path(position), self._transport.encoder.value(value))

    async def delete(self, position: int) -> Outcome:
        """Remove the element at a position."""
        return await self._write("DELETE", position_path(position))

    async def pop(self, last: bool = False) -> Outcome:
        """Remove the first or last element. The result's ok is false if the list was empty."""
        return await self._write("POST", "/pop", last=last)

    def items(self, strong: bool = True) -> AsyncGenerator[Any]:
        """Yield the elements in order."""
        return self._pages("elements", strong)


class AsyncCell(AsyncCollection):
    """The asyncio form of Cell."""

    async def get(self, default: Any = None, strong: bool = True) -> Any:
        """Return the value, or default if there is none."""
        return await self._read(default, strong)

    async def put(self, value: Any) -> Outcome:
        """Set the value."""
        return await self._write("PUT", "", self._transport.encoder.value(value))

    async def add(self, amount: Any = 1) -> Any:
        """Add to a number, and return the sum."""
        return (await self._write("POST", "/add", self._transport.encoder.value(amount))).value

    async def clear(self) -> Outcome:
        """Remove all elements. The result's value is the number removed."""
        return await self._write("DELETE")


class AsyncStream:
    """The asyncio form of Stream."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport, self.name, self._path = transport, name, "streams/" + quoted(name)

    async def send(self, item: Any) -> None:
        """Publish an item. This waits until the stream has a consumer. It does not fail over once the item is sent."""
        request = Request(
            "POST",
            self._path,
            body=self._transport.encoder.value(item),
            delivery=Delivery.PINNED,
            server_timeout=_CONSUMER_WAIT,
        )
        await self._transport.ask(request)

    def follow(self) -> AsyncGenerator[Event]:
        """Yield items and gaps as events. See Network.follow."""
        return subscribe(self._transport, [self._path], False)

    async def items(self) -> AsyncGenerator[Any]:
        """Yield the items that are published from now on.

        A warning is logged when items are lost or the stream has no producer.
        """
        async with contextlib.aclosing(self.follow()) as events:
            async for event in events:
                if event.kind == "item":
                    yield event.value
                elif event.kind == "gap":
                    logger.warning(
                        "%s items of the stream %s are missing: %s", event.lost or "some", self.name, event.why
                    )
                elif event.kind == "offline":
                    logger.warning("waiting for the stream %s: %s", self.name, event.why)
