"""The unread events of a subscription to a stream with the policy KeepLatest."""

import collections
from typing import Any

_MAX_UNREAD_EVENTS = 1 << 17
_MAX_UNREAD_SIZE = 1 << 26  # characters of JSON


class UnreadEvents:
    """A queue in which an item takes the position of the unread item with the same slot.

    An item does not overtake a gap or a change in the availability of its stream.
    """

    def __init__(self) -> None:
        self._events: collections.OrderedDict[object, tuple[dict[str, Any], int]] = collections.OrderedDict()
        self._barriers: collections.Counter[str] = collections.Counter()  # events other than items, by path
        self._size = 0

    def __len__(self) -> int:
        return len(self._events)

    def is_full(self) -> bool:
        return len(self._events) >= _MAX_UNREAD_EVENTS or self._size >= _MAX_UNREAD_SIZE

    def put(self, event: dict[str, Any], size: int) -> None:
        of = event["of"]
        if event["kind"] != "item":
            self._barriers[of] += 1
        key = (of, self._barriers[of], event["slot"]) if "slot" in event else object()
        if key in self._events:
            self._size -= self._events[key][1]
        self._events[key] = event, size
        self._size += size

    def take(self) -> dict[str, Any]:
        _, (event, size) = self._events.popitem(last=False)
        self._size -= size
        return event
