"""The blocking interface of maps, sets, lists, cells and streams."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from ._blocking_leases import EntryLease
from ._collections import AsyncCell, AsyncCollection, AsyncList, AsyncMap, AsyncSet, AsyncStream, Outcome
from ._events import Event
from ._runtime import iterate_blocking, run_blocking


class Collection[C: AsyncCollection]:
    """The methods that all collections have.

    Reads are linearizable: they reflect every write that finished before they started, and they fail without a quorum.
    With strong=False, a read needs no quorum and may return stale data. Each page of a listing is a separate read.
    """

    def __init__(self, core: C) -> None:
        self._core, self.name = core, core.name

    def clear(self) -> Outcome:
        """Remove all elements. The result's value is the number removed."""
        return run_blocking(self._core.clear())

    def follow(self, changes: bool = False, *, availability: bool = False) -> Iterator[Event]:
        """Yield the current contents and then each change. See Network.follow."""
        return iterate_blocking(self._core.follow(changes, availability=availability))


class Map(Collection[AsyncMap]):
    """A replicated map. A key is a string, or the JSON form of the map's Go key type."""

    def get(self, key: Any, default: Any = None, strong: bool = True) -> Any:
        """Return the value of a key, or default if the key does not exist. With strong=False the value may be stale."""
        return run_blocking(self._core.get(key, default, strong))

    def get_many(self, keys: Iterable[Any], default: Any = None, strong: bool = True) -> list[Any]:
        """Return the values of several keys at one point in time, in the same order, with default for a missing key.

        The keys must fit into a URL, and the entries into 4 MiB.
        """
        return run_blocking(self._core.get_many(keys, default, strong))

    def put(self, key: Any, value: Any, ttl: float = 0) -> Outcome:
        """Set the value of a key. If ttl is not 0, the entry expires after that many seconds."""
        return run_blocking(self._core.put(key, value, ttl))

    def put_ephemeral(self, key: Any, value: Any, wait: float | None = 0, lease: float = 30.0) -> EntryLease:
        """Return a lease for a "with" statement, which creates the entry and removes it at the end of the block.

        If the key still exists after wait seconds, an Error with the code "aborted" is raised. None means no limit. If
        this process crashes, the entry is removed 2 seconds after its lease expires.

        Change the value with EntryLease.update. Any other write to the entry ends the lease, and the next renewal sets
        lost. Leaving the block raises the same errors as for Network.lock.
        """
        return EntryLease(self._core.put_ephemeral(key, value, wait, lease))

    def put_leased(self, key: Any, value: Any, lease: float) -> str:
        """Create an entry with a lease that the program renews, and return the token that identifies the lease.

        The lease lasts from 0.1 to 3600 seconds; count it from the start of the call. The entry is removed 2 seconds
        after the lease expires. If the key exists, an Error with the code "aborted" is raised. Any process can use the
        token, which is not a fencing token.
        After an Error with the effect "unknown", an entry without an owner can block the key until it is removed.
        """
        return run_blocking(self._core.put_leased(key, value, lease))

    def update_leased(self, token: str, value: Any) -> None:
        """Replace the value of an entry from put_leased without extending its lease. See extend_lease for errors."""
        run_blocking(self._core.update_leased(token, value))

    def extend_lease(self, token: str, lease: float) -> None:
        """Restart the lease of an entry from put_leased. This causes no event, and works when disks are full.

        If the lease has ended, or the entry was overwritten or deleted, the Error has the code "aborted". Then stop
        acting as the owner, and call release_lease to free the key sooner. That call can also raise "aborted", which
        the program can ignore.
        """
        run_blocking(self._core.extend_lease(token, lease))

    def release_lease(self, token: str) -> None:
        """Remove an entry from put_leased. If the lease has already ended, the Error has the code "aborted"."""
        run_blocking(self._core.release_lease(token))

    def add(self, key: Any, amount: Any = 1, ttl: float = 0) -> Any:
        """Add to a number, and return the sum."""
        return run_blocking(self._core.add(key, amount, ttl))

    def update(self, key: Any, change: Callable[[Any], Any]) -> Any:
        """Atomically replace a value with change(value), and return the new value.

        change receives None if the key has no value. It is called again if another write interferes. After such a
        conflict, the updates of the key in this process take turns, and each waits up to 1 s for its turn.
        """
        return run_blocking(self._core.update(key, change))

    def txn(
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
        return run_blocking(self._core.txn(expect=expect, absent=absent, add=add, put=put, delete=delete, ttl=ttl))

    def delete(self, key: Any) -> Outcome:
        """Remove a key. The result's ok reports whether the key existed."""
        return run_blocking(self._core.delete(key))

    def delete_prefix(self, prefix: str) -> Outcome:
        """Atomically remove the keys that start with a non-empty prefix. The result's value is their number."""
        return run_blocking(self._core.delete_prefix(prefix))

    def items(self, prefix: str = "", strong: bool = True) -> Iterator[tuple[Any, Any]]:
        """Yield (key, value) pairs in key order."""
        return iterate_blocking(self._core.items(prefix, strong))

    def follow_key(self, key: Any, changes: bool = False, *, availability: bool = False) -> Iterator[Event]:
        """Yield the value of a key and then its changes. See Network.follow."""
        return iterate_blocking(self._core.follow_key(key, changes, availability=availability))

    def follow_prefix(self, prefix: str, changes: bool = False, *, availability: bool = False) -> Iterator[Event]:
        """Yield the entries whose keys start with a prefix, and then their changes. See Network.follow."""
        return iterate_blocking(self._core.follow_prefix(prefix, changes, availability=availability))


class Set(Collection[AsyncSet]):
    """A replicated set."""

    def has(self, element: Any, strong: bool = True) -> bool:
        """Report whether the set contains an element."""
        return run_blocking(self._core.has(element, strong))

    def add(self, element: Any, ttl: float = 0) -> bool:
        """Add an element and return whether it is new. If ttl is not 0, it expires after that many seconds."""
        return run_blocking(self._core.add(element, ttl))

    def remove(self, element: Any) -> bool:
        """Remove an element and return whether it existed."""
        return run_blocking(self._core.remove(element))

    def items(self, prefix: str = "", strong: bool = True) -> Iterator[Any]:
        """Yield the elements in order."""
        return iterate_blocking(self._core.items(prefix, strong))


class List(Collection[AsyncList]):
    """A replicated list. Positions start at 0."""

    def append(self, value: Any) -> Outcome:
        """Add an element at the end."""
        return run_blocking(self._core.append(value))

    def get(self, position: int, default: Any = None, strong: bool = True) -> Any:
        """Return the element at a position, or default if there is none."""
        return run_blocking(self._core.get(position, default, strong))

    def put(self, position: int, value: Any) -> Outcome:
        """Replace the element at a position."""
        return run_blocking(self._core.put(position, value))

    def insert(self, position: int, value: Any) -> Outcome:
        """Insert an element before a position."""
        return run_blocking(self._core.insert(position, value))

    def delete(self, position: int) -> Outcome:
        """Remove the element at a position."""
        return run_blocking(self._core.delete(position))

    def pop(self, last: bool = False) -> Outcome:
        """Remove the first or last element. The result's ok is false if the list was empty."""
        return run_blocking(self._core.pop(last))

    def items(self, strong: bool = True) -> Iterator[Any]:
        """Yield the elements in order."""
        return iterate_blocking(self._core.items(strong))


class Cell(Collection[AsyncCell]):
    """A single replicated value."""

    def get(self, default: Any = None, strong: bool = True) -> Any:
        """Return the value, or default if there is none."""
        return run_blocking(self._core.get(default, strong))

    def put(self, value: Any) -> Outcome:
        """Set the value."""
        return run_blocking(self._core.put(value))

    def add(self, amount: Any = 1) -> Any:
        """Add to a number, and return the sum."""
        return run_blocking(self._core.add(amount))


class Stream:
    """A stream of items."""

    def __init__(self, core: AsyncStream) -> None:
        self._core, self.name = core, core.name

    def send(self, item: Any) -> None:
        """Publish an item. This waits until the stream has a consumer. It does not fail over once the item is sent."""
        run_blocking(self._core.send(item))

    def follow(self) -> Iterator[Event]:
        """Yield items and gaps as events. See Network.follow."""
        return iterate_blocking(self._core.follow())

    def items(self) -> Iterator[Any]:
        """Yield the items that are published from now on.

        A warning is logged when items are lost or the stream has no producer.
        """
        return iterate_blocking(self._core.items())
