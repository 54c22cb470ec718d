"""Counts the finished members of a chord."""

from typing import Any

from .._encoding import quoted
from ._store import Store

_MIN_TTL = 7 * 24 * 3600  # seconds for which an unfinished chord is kept, even if results expire earlier
_FINISHED_TTL = 3600  # seconds for which a finished chord ignores its members; later ones find no size
_MAX_DELETES = 1000  # keys of a transaction


class Chord:
    """The keys of one chord in the map "chords". All methods except grow are idempotent.

    size     the number of members, which Celery sets before it sends the last one
    header   the structure of the results, if the chord has nested groups
    part/ID  the position and the result of a finished member
    count    the number of parts, minus the members that were added later
    sender   the member that sends the callback, and "" once it has done so
    """

    def __init__(self, store: Store, group_id: str, expires: float | None) -> None:
        self._store, self._prefix = store, quoted(str(group_id)) + "/"
        self._count, self._sender = self._prefix + "count", self._prefix + "sender"
        self._ttl = max(expires, _MIN_TTL) if expires else 0

    def open(self) -> None:
        """Prepare the chord, which may have finished earlier with the same ID."""
        chords = self._store.map("chords")
        chords.txn(expect={self._sender: ""}, delete=[self._sender])
        chords.add(self._count, 0, self._ttl)  # The additions of a transaction cannot set a TTL.

    def put(self, name: str, value: object) -> None:
        self._store.map("chords").put(self._prefix + name, value, self._ttl)

    def grow(self) -> None:
        self._store.map("chords").add(self._count, -1, self._ttl)

    def add_part(self, task_id: str, index: int | None, result: str) -> bool:
        """Count a member once, and return whether it must send the callback.

        The sender gets True until it calls finish, so its redelivery completes the chord after a crash.
        """
        chords, part = self._store.map("chords"), f"{self._prefix}part/{task_id}"
        added = chords.txn(
            absent=[self._sender, part], add={self._count: 1}, put={part: [index, result]}, ttl=self._ttl
        )
        if added.ok or added.value == part:
            count = chords.get(self._count, 0)
            if count != chords.get(self._prefix + "size"):
                return False
            chords.txn(expect={self._count: count}, absent=[self._sender], put={self._sender: task_id}, ttl=self._ttl)
        return bool(chords.get(self._sender) == task_id)

    def read(self) -> dict[str, Any]:
        return {key.removeprefix(self._prefix): value for key, value in self._store.map("chords").items(self._prefix)}

    def finish(self, names: list[str]) -> None:
        """Record that the callback was sent, and delete the keys that read has returned."""
        chords, keys = self._store.map("chords"), [self._prefix + name for name in names if name != "sender"]
        for i in range(0, len(keys), _MAX_DELETES):
            chords.txn(put={self._sender: ""}, delete=keys[i : i + _MAX_DELETES], ttl=_FINISHED_TTL)
