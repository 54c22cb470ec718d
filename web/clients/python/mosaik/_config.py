"""The settings of collections and the retry policy of queues."""

import dataclasses
from collections.abc import Mapping
from typing import Any

from ._encoding import duration_string, milliseconds, parse_duration

_POLICY_DURATIONS = ("backoff", "max_backoff", "failed_ttl", "result_ttl")


@dataclasses.dataclass(frozen=True)
class JobPolicy:
    """How a queue retries failed jobs and keeps dead letters. The queue stores it, so it applies to all workers.

    None and 0 select the default. In configure_collection, None keeps the current value instead.
    """

    max_attempts: int | None = None  # attempts before a job becomes a dead letter; unlimited by default
    backoff: float | None = None  # seconds before the first retry; 1 by default
    max_backoff: float | None = None  # 300 by default
    multiplier: float | None = None  # growth of the backoff per attempt; 2 by default
    jitter: float | None = None  # fraction by which a backoff varies; 0.25 by default
    failed_ttl: float | None = None  # seconds for which dead letters are kept; unlimited by default
    max_failed: int | None = None  # number of dead letters that are kept; docs/reference/jobs.md describes the default
    result_ttl: float | None = None  # seconds for which completed jobs and their results are kept; none by default
    max_result_bytes: int | None = None  # limit of their total size; 64 MiB by default


@dataclasses.dataclass(frozen=True)
class CollectionInfo:
    """A collection that the nodes serve."""

    kind: str  # "map", "set", "vec", "cell", "once", "queue", "lock", "keyedlock" or "log"
    name: str
    source: str  # "runtime", or "flag" if it is given on the nodes' command line
    state: str  # "ready" or "creating"
    quota: int = 0  # bytes; 0 means no limit
    bound: int = 0  # elements; 0 means no limit
    policy: JobPolicy | None = None
    keep_bytes: int = 0  # of a log; 0 means no limit
    keep_for: float = 0  # seconds for which a log keeps an item; 0 means no limit


def policy_body(policy: JobPolicy) -> dict[str, Any]:
    """Return a policy in the form of a queue's route."""
    given = {name: value for name, value in dataclasses.asdict(policy).items() if value is not None}
    return {name: duration_string(value) if name in _POLICY_DURATIONS else value for name, value in given.items()}


def parse_policy(body: Mapping[str, Any]) -> JobPolicy:
    """Parse the policy of a queue's route or of a collection's settings."""
    values = {field.name: body.get(field.name) for field in dataclasses.fields(JobPolicy)}
    for name in _POLICY_DURATIONS:
        if name in body:
            values[name] = parse_duration(body[name])
        elif name + "_ms" in body:
            values[name] = body[name + "_ms"] / 1000
    return JobPolicy(**values)


def config_body(
    quota: int | None, bound: int | None, policy: JobPolicy | None, keep_bytes: int | None, keep_for: float | None
) -> dict[str, Any]:
    """Return the given settings of a collection."""
    limits = {
        "quota": quota,
        "bound": bound,
        "keep_bytes": keep_bytes,
        "keep_for_ms": keep_for and milliseconds(keep_for),
    }
    body: dict[str, Any] = {name: value for name, value in limits.items() if value is not None}
    if policy is not None:
        given = body["policy"] = {
            name: value for name, value in dataclasses.asdict(policy).items() if value is not None
        }
        for name in given.keys() & _POLICY_DURATIONS:
            given[name + "_ms"] = milliseconds(given.pop(name))
    return body


def parse_collection(body: Mapping[str, Any]) -> CollectionInfo:
    known = {field.name: body[field.name] for field in dataclasses.fields(CollectionInfo) if field.name in body}
    if "policy" in known:
        known["policy"] = parse_policy(known["policy"])
    return CollectionInfo(**known, keep_for=body.get("keep_for_ms", 0) / 1000)
