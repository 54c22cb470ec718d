"""Completes the message of a task without acks_late before the task starts, so that a crash cannot repeat it.

Celery's own acknowledgement comes too late for that: the worker's event loop sends it while the task is running, and in
the solo pool after the task has returned.
"""

from __future__ import annotations

import functools
from typing import Any

from celery.worker import state

from .._attempts import Delivery, Request
from .._encoding import encoded
from ._store import Store

CLAIM_PROPERTY = "mosaik_claim"  # the queue and the ID of a delivered message; Celery passes properties to its children


def acknowledge_early(task: Any, **_: Any) -> None:
    """Handle the signal task_prerun. The task runs even if its claim is lost, because the worker may have a new one."""
    claim = None if task.acks_late else (task.request.properties or {}).get(CLAIM_PROPERTY)
    if not claim:
        return
    queue, job = claim
    store, body = _broker(task.app), encoded({"worker": "early", "done": [{"id": job}]})

    def complete() -> None:
        store.ask(Request("POST", store.path("queue", queue) + "/jobs/batch", body=body, delivery=Delivery.REPEATABLE))

    store.retry(complete)
    if request := state.requests.get(task.request.id):  # The task runs in the worker, which must stop its renewals.
        request.message.channel.basic_ack(task.request.properties["delivery_tag"])


@functools.lru_cache(maxsize=8)
def _broker(app: Any) -> Store:
    store: Store = app.connection_for_read().transport.store
    return store
