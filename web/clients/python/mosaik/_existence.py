"""Keeps a running consumer of a log from creating its cursor or worker group again after a deletion."""

import math
import time

from ._errors import Error

_PARAMETER = "existing"
_RETRY_DELAY = 60.0  # seconds without the parameter after a server has rejected it


class Existence:
    """Tracks whether a response has shown that the consumer exists. Later requests then fail if it is missing."""

    def __init__(self) -> None:
        self.confirmed, self._rejected_at = False, -math.inf

    def query(self) -> dict[str, str]:
        """Return the parameters for the next request that could create the consumer."""
        is_supported = time.monotonic() > self._rejected_at + _RETRY_DELAY
        return {_PARAMETER: "true"} if self.confirmed and is_supported else {}

    def note_rejection(self, error: Error) -> bool:
        """Report whether the request must be repeated, because a server of v0.14 has rejected the parameter."""
        rejected = error.status == 400 and error.field == _PARAMETER
        if rejected:
            self._rejected_at = time.monotonic()
        return rejected
