"""Client for the HTTP API of a mosaik network. Requires Python 3.15 and only the standard library.

    import mosaik

    net = mosaik.connect("http://host1:7070,http://host2:7070,http://host3:7070")
    net.map("visits").add("home")
    for event in net.map("visits").follow():      # the current entries, then all changes
        print(event.kind, event.key, event.new)

connect_async returns the same interface for asyncio.

Values are encoded with the json module, and durations are in seconds. Reads are linearizable by default. A request that
fails temporarily is retried at the next server until its timeout, and takes effect at most once. All objects can be
shared between threads, and a forked process opens its own connections.

The manual is docs/clients/python.md.
"""

from ._blocking import Network, connect
from ._blocking_collections import Cell, List, Map, Set, Stream
from ._blocking_jobs import Job, Queue
from ._blocking_leases import EntryLease, Lease
from ._blocking_log import Cursor, Log, Workers
from ._claimed_job import AsyncJob
from ._collections import AsyncCell, AsyncList, AsyncMap, AsyncSet, AsyncStream, Outcome
from ._command import run_command  # noqa: F401
from ._config import CollectionInfo, JobPolicy
from ._errors import (
    AlreadyFinishedError,
    Error,
    JobFailedError,
    LogFullError,
    PermanentError,
    Snooze,
    StepReusedError,
    TrimmedError,
)
from ._events import Event
from ._job_spec import JobSpec
from ._jobs import AsyncQueue
from ._locks import AsyncEntryLease, AsyncLease
from ._log import AsyncCursor, AsyncLog, AsyncWorkers, Batch, LogItem, Span
from ._network import AsyncNetwork, connect_async
from ._runtime import AsyncFlag

__all__ = [
    "AlreadyFinishedError",
    "AsyncCell",
    "AsyncCursor",
    "AsyncEntryLease",
    "AsyncFlag",
    "AsyncJob",
    "AsyncLease",
    "AsyncList",
    "AsyncLog",
    "AsyncMap",
    "AsyncNetwork",
    "AsyncQueue",
    "AsyncSet",
    "AsyncStream",
    "AsyncWorkers",
    "Batch",
    "Cell",
    "CollectionInfo",
    "Cursor",
    "EntryLease",
    "Error",
    "Event",
    "Job",
    "JobFailedError",
    "JobPolicy",
    "JobSpec",
    "Lease",
    "List",
    "Log",
    "LogFullError",
    "LogItem",
    "Map",
    "Network",
    "Outcome",
    "PermanentError",
    "Queue",
    "Set",
    "Snooze",
    "Span",
    "StepReusedError",
    "Stream",
    "TrimmedError",
    "Workers",
    "connect",
    "connect_async",
]

if __name__ == "__main__":  # In the single file. The handler's module imports it again, and must get the same classes.
    __import__("mosaik").run_command()
