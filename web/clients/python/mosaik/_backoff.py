"""The waits between retries."""

import random

from ._errors import logger


class Backoff:
    """Exponential backoff with jitter. After about a second, it logs the reason for the retries once."""

    def __init__(self, immediate: int = 0, quiet: bool = False) -> None:
        self._immediate, self._next, self._logged = immediate, 0.05, quiet

    def delay(self, reason: object) -> float:
        """Return the seconds until the next attempt."""
        if self._immediate > 0:
            self._immediate -= 1
            return 0
        if self._next >= 0.8 and not self._logged:
            self._logged = True
            logger.warning("%s; retrying", reason)
        delay, self._next = self._next * random.uniform(0.5, 1), min(2 * self._next, 1.0)
        return delay
