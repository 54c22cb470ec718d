"""Maintains the state of other libraries across forks and jobs. It only uses libraries that the program has loaded."""

import atexit
import concurrent.futures
import contextlib
import gc
import io
import logging
import os
import sys
import threading
from collections.abc import Iterator
from typing import Any

from ._errors import logger
from ._runtime import Runtime, process_id

_inherited_connections: list[object] = []  # never freed, because a destructor could end the parent's session
_UNCHANGED = contextlib.nullcontext()


def _django_db() -> Any:
    """Return the module django.db, or None if the program does not use it."""
    db = sys.modules.get("django.db")
    return db if hasattr(db, "close_old_connections") and sys.modules["django.conf"].settings.configured else None


def close_old_connections() -> None:
    """Close this thread's broken and expired database connections, as Django does before and after a request."""
    if db := _django_db():
        try:
            db.close_old_connections()
        except Exception:
            logger.exception("cannot close Django's database connections")


def usable_connections(runtime: Runtime) -> contextlib.AbstractContextManager[None]:
    """Call close_old_connections before and after a blocking handler."""
    db = None if runtime.suspends else _django_db()
    # A cursor runs in its caller's thread, whose open transaction Django would abort, as in a TestCase.
    # An unused alias is skipped, because its driver may be missing.
    if not db or any(getattr(w, "in_atomic_block", False) for w in db.connections.all(initialized_only=True)):
        return _UNCHANGED
    return _closing_old_connections()


@contextlib.contextmanager
def _closing_old_connections() -> Iterator[None]:
    owner = process_id()
    close_old_connections()
    try:
        yield
    finally:
        if owner == process_id():  # A forked child would end the parent's session.
            close_old_connections()


async def close_old_async_connections() -> None:
    """Do the same in the thread that runs Django's asynchronous queries."""
    if _django_db() and (sync := sys.modules.get("asgiref.sync")):
        await sync.sync_to_async(close_old_connections)()


def detach_from_parent() -> None:
    """Make a forked child forget the exit handlers, the threads and the Django connections of its parent."""
    atexit._clear()  # They may remove files that the parent still uses.
    _forget_executor_threads()
    if not (db := _django_db()):
        return
    for wrapper in db.connections.all():
        if wrapper.vendor == "sqlite" and wrapper.is_in_memory_db():
            continue
        pools = getattr(wrapper, "_connection_pools", {})
        _inherited_connections.append((wrapper.connection, pools.copy()))
        with contextlib.suppress(Exception), open(os.devnull) as null:  # An inherited cursor must fail.
            os.dup2(null.fileno(), wrapper.connection.fileno(), inheritable=False)
        wrapper.connection = None
        pools.clear()
    if cache := sys.modules.get("django.core.cache"):
        cache.close_caches()


def _forget_executor_threads() -> None:
    if sync := sys.modules.get("asgiref.sync"):  # sync_to_async would wait forever for a thread of the parent.
        with contextlib.suppress(AttributeError):  # The attributes are not documented.
            sync.SyncToAsync.single_thread_executor = concurrent.futures.ThreadPoolExecutor(1)
            sync.SyncToAsync.context_to_thread_executor.clear()
            sync.AsyncToSync.executors = sync.Local()


def flush_buffers() -> None:
    """Flush all logging handlers and open files."""
    for reference in logging._handlerList[::-1]:  # type: ignore[attr-defined]
        with contextlib.suppress(Exception):
            reference().flush()
    kinds = {id(io.TextIOWrapper), id(io.BufferedWriter), id(io.BufferedRandom)}  # A class may be unhashable.
    for file in [candidate for candidate in gc.get_objects() if id(type(candidate)) in kinds]:
        with contextlib.suppress(Exception):
            if file.writable() and file.seekable():  # A pipe or a socket could block.
                file.flush()


def finalize_child() -> None:
    """Do what the interpreter does at a normal exit, without destroying the objects of the parent."""
    if any(not thread.daemon and thread is not threading.current_thread() for thread in threading.enumerate()):
        flush_buffers()  # The child is killed if a thread does not end.
    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    flush_buffers()
    if sentry := sys.modules.get("sentry_sdk"):
        sentry.flush()
    logging.shutdown()
