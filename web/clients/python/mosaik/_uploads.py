"""Tells a slow upload from a failed server.

A large request is silent while it crosses a slow link, and the buffers of sockets and proxies hide its progress. So
small probes are hedged in its place, and it is sent again only if a later attempt of a probe overtakes the first.
"""

import contextlib
import time
from collections.abc import Awaitable, Callable

from ._cluster import Cluster
from ._flight import Attempt, Flight
from ._link import HEARTBEAT, MAX_SILENCE
from ._request import Affinity, Request
from ._runtime import Flag


async def probe_upload(
    cluster: Cluster,
    flight: Flight,
    attempt: Attempt,
    upload_time: float,
    stop: Flag,
    send: Callable[[Attempt, Request], Awaitable[bool]],
) -> None:
    """Probe the server of an upload until that ends or the server fails. It runs concurrently with the request.

    upload_time is the expected duration in seconds. send sends a probe, and reports whether its first attempt has won.
    """
    link, index = cluster.link, cluster.servers.index(attempt.exchange.server)
    silence = upload_time - link.hedge_delay()
    if link.is_distant():  # The first probe needs a new connection while the upload overflows the link's queue.
        silence = max(silence, MAX_SILENCE + link.allowance())
    assumes_near = not link.round_trip()  # The first probe of a new client measures the link.
    with contextlib.suppress(Exception):  # If the error persists, the next attempt reports it.
        while attempt in flight.attempts and time.monotonic() < attempt.upload_until:
            probe = Request("GET", "about", hedge_after=silence, stop=stop, affinity=Affinity(index))
            if await send(attempt, probe):
                silence = MAX_SILENCE + link.allowance()  # A lost packet must not restart the upload.
                await cluster.runtime.wait_flag(stop, HEARTBEAT)
            elif assumes_near and link.is_distant():  # The hedge was too early, so another probe gets the time left.
                silence = attempt.started + MAX_SILENCE - time.monotonic()
            else:
                break
            assumes_near = False
    attempt.upload_until = 0
