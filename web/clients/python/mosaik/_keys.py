"""Idempotency keys, and the slots that they name.

A slot serves one write at a time and numbers its writes, so the servers keep only its latest outcome. All clients of a
process share the slots, because a program may connect for each write.
"""

import os

from ._runtime import Stopwatch, process_id

_SLOT_LIFETIME = 300.0  # seconds; it limits the unused sequence numbers that a collection tracks
_MAX_SLOT_SCOPES = 4096


def random_key() -> str:
    """Return a new random identifier."""
    return os.urandom(16).hex()


class _Slot:
    def __init__(self, scope: str) -> None:
        self.scope, self.name, self.sequence = scope, random_key(), 0
        self.owner, self.age = process_id(), Stopwatch()


_free_slots: dict[str, list[_Slot]] = {}  # by scope; it has no lock, because a fork could leave one locked


def _take_slot(scope: str) -> _Slot:
    while True:
        try:
            slot = _free_slots[scope].pop()
        except LookupError:
            return _Slot(scope)
        if slot.owner == process_id() and slot.age.elapsed() < _SLOT_LIFETIME:
            return slot


class WriteKey:
    """The idempotency key of one write. Several consecutive requests can share it."""

    def __init__(self, may_use_slot: bool = True) -> None:
        self.text = "" if may_use_slot else random_key()
        self.owner = process_id()  # the only process that may send it
        self.in_slot = False  # the attempts ask the server to use the slot
        self.sent = False  # an attempt has started
        self.uncertain = False  # an attempt without a response may have been applied
        self._slot: _Slot | None = None

    def assign(self, scope: str) -> None:
        """Choose a key that names a slot of the scope, unless the key is already chosen."""
        if self.text:
            return
        slot = self._slot = _take_slot(scope)
        slot.sequence += 1
        self.text, self.in_slot = f"mosaik-slot.{slot.name}.{slot.sequence}.{random_key()[:16]}", True

    def leave_slot(self, pinned: bool) -> None:
        """Make this an ordinary key. For a pinned write, only the form of the key selects the slot."""
        self.in_slot = False
        if pinned:
            self.text = "plain." + self.text

    def discard_slot(self) -> None:
        """Keep later writes from using the slot."""
        self._slot = None

    def release(self) -> None:
        """Let another write use the slot. The key must not be sent afterwards."""
        slot, self._slot = self._slot, None
        if slot:
            if len(_free_slots) > _MAX_SLOT_SCOPES:
                _free_slots.clear()
            _free_slots.setdefault(slot.scope, []).append(slot)
