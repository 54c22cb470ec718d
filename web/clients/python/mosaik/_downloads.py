"""Renews the leases of jobs while the response that has claimed them is still arriving."""

import contextlib
import json
import re
import time
from collections.abc import Callable

from ._admission import Lane
from ._encoding import encoded, parameters
from ._errors import Error
from ._request import Delivery, Request
from ._transport import Transport

MAX_BATCH = 64  # claims of a request, and also its completions and its renewals
_LEADING_IDS = re.compile(rb'\s*(?:\{"status":200,"body":)?\{"ids?":\[?("[^"]*"(?:,"[^"]*"(?=[],]))*)')


class JobDownload:
    """Only progress causes renewals, so the jobs of a stalled download expire."""

    def __init__(self, transport: Transport, path: str, lease: float, waiting: Callable[[], list[str]] = list) -> None:
        """waiting returns the IDs of further jobs, whose completions wait for the download."""
        self._transport, self._path, self._lease, self._waiting = transport, path, lease, waiting
        self._renewed_at = 0.0

    def on_progress(self, body: bytearray) -> None:
        """Start the renewals if they are due. body is the part of the response that has arrived."""
        now = time.monotonic()
        self._renewed_at = self._renewed_at or now
        if now - self._renewed_at < self._lease / 4:
            return
        self._renewed_at = now
        match = _LEADING_IDS.match(body)
        ids = (json.loads(b"[" + match[1] + b"]") if match else []) + self._waiting()
        for i in range(0, len(ids), MAX_BATCH):
            self._transport.runtime.spawn(self._renew(ids[i : i + MAX_BATCH]), "mosaik lease")

    async def _renew(self, ids: list[str]) -> None:
        path, body = f"{self._path}/jobs/{ids[0]}/extend", b""
        if len(ids) > 1:
            path, body = self._path + "/jobs/batch", encoded({"worker": "download", "extend": ids})
        query = parameters(lease=self._lease)
        request = Request(
            "POST", path, query, body, delivery=Delivery.REPEATABLE, timeout=self._lease / 2, lane=Lane.RENEWAL
        )
        with contextlib.suppress(Error):  # Claim.confirm reports a lost job.
            await self._transport.send(request)
