"""The blocking interface of locks and ephemeral entries."""

import threading
from types import TracebackType
from typing import Any, cast

from ._locks import AsyncEntryLease, AsyncLease, attribute, shallow_copy
from ._runtime import run_blocking


class Lease:
    """A lock or an ephemeral entry. See Network.lock and Map.put_ephemeral.

    token is a fencing token, greater than all earlier tokens: the protected resource should reject lower tokens. lost
    is a threading.Event that is set when another process may hold the lock or the key.

    Threads can share a lock. Each "with" statement gets its own Lease, whose token and lost belong to that block.
    """

    token: int = attribute(lambda self: self._core.token)
    lost: threading.Event = attribute(lambda self: self._core.lost._flag)

    def __init__(self, core: AsyncLease) -> None:
        self._core, self.name = core, core.name

    def __enter__(self) -> Lease:
        held = shallow_copy(self)
        held._core = run_blocking(self._core.__aenter__())
        return held

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        run_blocking(self._core.__aexit__(kind, error, trace))


class EntryLease(Lease):
    """The lease of an ephemeral entry. See Map.put_ephemeral."""

    _core: AsyncEntryLease

    def __enter__(self) -> EntryLease:
        return cast(EntryLease, super().__enter__())

    def update(self, value: Any) -> None:
        """Replace the entry's value, and keep the lease. If the lease has ended, the Error has the code "aborted"."""
        run_blocking(self._core.update(value))
