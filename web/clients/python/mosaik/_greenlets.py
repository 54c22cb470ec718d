"""Keeps the claims of a process out of its forked children, also if gevent has made its threads greenlets.

A fork copies only the calling thread, but it copies all greenlets. The copy of a pool would repeat its parent's
requests, and would get the same claims. So the client confines its greenlets to their process.

In the child, a thread of the client is suspended forever, because its cleanup would release what the parent holds. A
greenlet of the program that runs a consumer starts it again, because the parent may never run its own greenlets again,
like the master of Gunicorn.
"""

import contextlib
import dataclasses
import os
import sys
from collections.abc import Callable, Iterator
from typing import Any

_NO_PROCESS = 0  # Unlike the parent's pid, this one cannot be reused for a descendant.


@dataclasses.dataclass
class _Confinement:
    pid: int  # of the process that may run the greenlet
    restarts: bool  # in another process, it starts again instead of being suspended
    handlers: int = 0  # that it is running; they can nest


class _Restart(BaseException):
    """Unwinds the copy of a consumer. Each wait and each request of its cleanup raises this again."""


_confined: dict[Any, _Confinement] = {}  # by greenlet


def _current_greenlet() -> Any:
    """Return the calling greenlet, or None unless gevent has replaced the threads."""
    monkey = sys.modules.get("gevent.monkey")
    return sys.modules["gevent"].getcurrent() if monkey and monkey.is_module_patched("threading") else None


def run_confined(work: Callable[[], object], restarts: bool) -> None:
    """Call work. If another greenlet forks meanwhile, the child calls it again if restarts is set, or never returns."""
    current = _current_greenlet()
    if current is None or current in _confined:  # The outermost call decides.
        work()
        return
    try:
        while True:
            _confined[current] = _Confinement(os.getpid(), restarts)
            with contextlib.suppress(_Restart):
                work()
                return
    finally:
        del _confined[current]


def stop_if_copied() -> None:
    """Do not return if the caller is a confined greenlet of another process. Call this after each wait."""
    confinement = _confined.get(_current_greenlet()) if _confined else None
    if not confinement or confinement.pid == os.getpid():
        return
    if confinement.restarts:
        raise _Restart
    while True:
        with contextlib.suppress(BaseException):
            sys.modules["gevent"].get_hub().switch()
        # gevent wakes the main greenlet to end the process, as after SIGINT or sys.exit in another greenlet.
        if _current_greenlet().parent is None:
            os._exit(0)


@contextlib.contextmanager
def killed_by_fork() -> Iterator[None]:
    """Mark the call of a handler, which a child must kill, because the program's code never calls stop_if_copied."""
    stop_if_copied()
    confinement = _confined.get(_current_greenlet()) or _Confinement(_NO_PROCESS, restarts=False)
    confinement.handlers += 1
    try:
        yield
    finally:
        confinement.handlers -= 1
        stop_if_copied()


def _confine_to_parent() -> None:
    forker = _confined.get(_current_greenlet())
    for confinement in _confined.values():
        confinement.pid = os.getpid() if confinement is forker else _NO_PROCESS
        if forker and confinement is not forker:  # The child of a pool or of a handler must not take further jobs.
            confinement.restarts = False
    if any(confinement.handlers > 0 for confinement in _confined.values()):
        _kill_handlers_at_next_wait()


def _kill_handlers_at_next_wait() -> None:
    """Kill the copied handlers as soon as gevent's hub runs. A child that only calls exec runs none of their code.

    gevent.kill would be too late, because the hub first resumes the greenlets whose waits have already ended.
    """
    settrace, hub = sys.modules["greenlet"].settrace, sys.modules["gevent"].get_hub()

    def on_switch(event: str, origin_and_target: tuple[Any, Any]) -> None:
        if origin_and_target[1] is hub:
            settrace(previous)
            for greenlet, confinement in list(_confined.items()):
                if confinement.handlers > 0 and confinement.pid == _NO_PROCESS:
                    confinement.handlers = 0  # A further fork must not kill it again.
                    greenlet.throw()  # This returns when the greenlet waits or is suspended.
        if previous:
            previous(event, origin_and_target)

    previous = settrace(on_switch)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_confine_to_parent)
