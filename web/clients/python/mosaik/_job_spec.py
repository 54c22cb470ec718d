"""The description of a job to enqueue."""

import dataclasses
from collections.abc import Mapping
from typing import Any

from ._encoding import duration_string


@dataclasses.dataclass(frozen=True)
class JobSpec:
    """A job for Job.done_and_enqueue. The fields mean the same as the arguments of Queue.push and Queue.push_unique."""

    value: Any
    key: Any = None  # random by default
    priority: Any = 0
    delay: float = 0
    unique: bool = False
    unique_for: float = 0


def job_body(job: JobSpec) -> dict[str, Any]:
    """Return a job in the API's form."""
    body = {"value": job.value, "unique": job.unique, "delay": duration_string(max(job.delay, 0))}
    body["unique_for"] = duration_string(job.unique_for)
    if job.key is not None:
        body["key"] = job.key
    if job.priority != 0:  # The server's default also fits priorities that are strings.
        body["priority"] = job.priority
    return body


def trace_headers(trace: Mapping[str, str] | None) -> dict[str, str]:
    if not trace:
        return {}
    return {name: trace[name] for name in ("traceparent", "tracestate", "baggage") if name in trace}
