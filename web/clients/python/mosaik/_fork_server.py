"""Child processes that cannot outlive their parent.

A pool has threads, so forking it could copy a lock in the locked state. It therefore forks one process at its start,
the fork server, which has a single thread and forks all children. The fork server runs no handlers, so it can always
kill them: each child with its process group, when the parent asks for that or has died.

A process can leave its group, so each child has a reaper between itself and the fork server. On Linux, the reaper
adopts the orphans of that child. The fork server adopts them only when the reaper dies, and then kills them.
"""

from __future__ import annotations

import contextlib
import glob
import os
import selectors
import signal
import socket
import sys
import time
import traceback
from collections.abc import Container
from typing import Callable, NoReturn

from ._runtime import select_sockets
from ._signals import STOP_SIGNALS, stop_on_signals

NOT_STARTED = "could not be started"  # begins the exit reason of a child that never ran

_PARENT_CHECK_INTERVAL = 0.5  # seconds; the parent's sockets stay open after its death if it has forked elsewhere
_ORPHAN_TIMEOUT = 1.0  # seconds to wait for killed orphans, which may be stuck in the kernel
_PR_SET_PDEATHSIG, _PR_SET_CHILD_SUBREAPER = 1, 36  # see prctl(2)


class ChildProcess:
    """The parent's ends of two non-blocking connections.

    channel leads to the child. lifeline leads to the fork server, which kills the child when the parent shuts it down,
    and sends the exit reason on it.
    """

    def __init__(self, channel: socket.socket, lifeline: socket.socket) -> None:
        self.channel, self.lifeline = channel, lifeline
        channel.setblocking(False)
        lifeline.setblocking(False)

    def has_exited(self) -> bool:
        return bool(select_sockets({self.lifeline.fileno(): selectors.EVENT_READ}, 0))

    def exit_reason(self) -> str:
        """Return a phrase such as "exited with code 2". The child must have exited."""
        with contextlib.suppress(OSError):
            if reason := self.lifeline.recv(1024):
                return reason.decode(errors="replace").partition("\n")[0]  # A second line describes the reaper.
        return "was lost with the fork server"

    def kill(self) -> None:
        """Start to kill the child and its descendants."""
        with contextlib.suppress(OSError):
            self.lifeline.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        self.kill()
        self.channel.close()
        self.lifeline.close()


class ForkServer:
    """The parent's handle of a fork server. Each child calls main with its end of the channel, and then exits."""

    def __init__(self, main: Callable[[socket.socket], object]) -> None:
        if not hasattr(os, "fork"):
            raise ValueError("processes needs os.fork, which this platform lacks: use workers")
        self._control, theirs = socket.socketpair()
        parent = os.getpid()
        flush_output()  # Otherwise each child would repeat it.
        with theirs:
            self._pid = os.fork()
            if not self._pid:
                self._control.close()
                _run_and_exit(lambda: _Forker(theirs, parent, main).run())

    def start_child(self) -> ChildProcess:
        """Raise OSError if the fork server has died. This is safe for concurrent use."""
        (channel, their_channel), (lifeline, their_lifeline) = socket.socketpair(), socket.socketpair()
        child = ChildProcess(channel, lifeline)
        with their_channel, their_lifeline:
            try:
                socket.send_fds(self._control, [b"\0"], [their_channel.fileno(), their_lifeline.fileno()])
            except OSError as e:
                child.close()
                raise OSError(f"the fork server of the pool has died: {e}") from e
        return child

    def close(self) -> None:
        """Kill all children, and wait for the fork server."""
        with self._control, contextlib.suppress(OSError):
            self._control.shutdown(socket.SHUT_RDWR)
        with contextlib.suppress(ChildProcessError):  # The program may reap its children itself.
            os.waitpid(self._pid, 0)


class _Forker:
    """The program of the fork server."""

    def __init__(self, control: socket.socket, parent: int, main: Callable[[socket.socket], object]) -> None:
        self._control, self._parent, self._main = control, parent, main
        self._lifelines: dict[int, socket.socket] = {}  # by pid
        self._killed: set[int] = set()
        self._woken, self._wake = socket.socketpair()  # for SIGCHLD

    def run(self) -> None:
        os.setpgid(0, 0)  # The fork server must survive a signal to its parent's process group.
        _prctl(_PR_SET_CHILD_SUBREAPER, 1)  # It reaps what handlers leave behind, also in a container without init.
        null = os.open(os.devnull, os.O_RDONLY)  # A background process that reads from a terminal is stopped.
        os.dup2(null, 0)
        self._wake.setblocking(False)
        signal.set_wakeup_fd(self._wake.fileno(), warn_on_full_buffer=False)
        for number in (*STOP_SIGNALS, signal.SIGCHLD):
            signal.signal(number, lambda *_: None)
        try:
            while os.getppid() == self._parent and self._serve():
                self._reap()
        finally:
            for pid in self._lifelines:
                _kill_child(pid)
            while self._lifelines and select_sockets({self._woken.fileno(): selectors.EVENT_READ}, 1):
                self._woken.recv(4096)
                self._reap()

    def _serve(self) -> bool:
        """Handle the next events, and return false if the parent has closed the fork server."""
        pids = {line.fileno(): pid for pid, line in self._lifelines.items() if pid not in self._killed}
        wanted = dict.fromkeys([self._control.fileno(), self._woken.fileno(), *pids], selectors.EVENT_READ)
        ready = select_sockets(wanted, _PARENT_CHECK_INTERVAL)
        for fd in ready & pids.keys():
            self._killed.add(pids[fd])
            _kill_child(pids[fd])
        if self._woken.fileno() in ready:
            self._woken.recv(4096)
        if self._control.fileno() in ready:
            message, fds, _, _ = socket.recv_fds(self._control, 1, 2)
            if not message:
                return False
            self._fork(socket.socket(fileno=fds[0]), socket.socket(fileno=fds[1]))
        return True

    def _fork(self, channel: socket.socket, lifeline: socket.socket) -> None:
        server = os.getpid()
        with channel:
            if (pid := _fork_or_report(lifeline)) is None:
                return
            if not pid:
                _run_and_exit(lambda: self._run_reaper(channel, lifeline, server))
            self._lifelines[pid] = lifeline

    def _run_reaper(self, channel: socket.socket, lifeline: socket.socket, server: int) -> None:
        os.setpgid(0, 0)
        _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
        _prctl(_PR_SET_CHILD_SUBREAPER, 1)
        signal.set_wakeup_fd(-1)
        for inherited in (self._control, self._woken, self._wake, *self._lifelines.values()):
            inherited.close()
        if os.getppid() != server:
            return
        reaper = os.getpid()
        if (child := _fork_or_report(lifeline)) is None:
            return
        if not child:
            lifeline.close()
            _run_and_exit(lambda: self._run_child(channel, reaper))
        channel.close()
        while (exited := os.wait())[0] != child:
            pass
        with contextlib.suppress(ChildProcessError):
            os.waitpid(-1, os.WNOHANG)  # This raises if there are no orphans, which saves the search.
            _kill_orphans(())
        _report_exit(lifeline, _describe_exit(os.waitstatus_to_exitcode(exited[1])))

    def _run_child(self, channel: socket.socket, reaper: int) -> None:
        _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
        channel.set_inheritable(False)
        for number in (*STOP_SIGNALS, signal.SIGCHLD):
            signal.signal(number, signal.SIG_DFL)
        if os.getppid() == reaper:
            with stop_on_signals(None):  # systemd signals all processes of a service, but only the parent may react.
                self._main(channel)

    def _reap(self) -> None:
        with contextlib.suppress(ChildProcessError):
            while (exited := os.waitpid(-1, os.WNOHANG))[0]:
                pid, status = exited
                if pid in self._lifelines:
                    self._killed.discard(pid)
                    _kill_group(pid)
                    if status:
                        _kill_orphans(self._lifelines)
                    _report_exit(self._lifelines.pop(pid), _describe_exit(os.waitstatus_to_exitcode(status)))


def _fork_or_report(lifeline: socket.socket) -> int | None:
    try:
        return os.fork()
    except OSError as e:
        _report_exit(lifeline, f"{NOT_STARTED}: {e}")
        return None


def _kill_orphans(spared: Container[int]) -> None:
    """Kill the children of this process, and then the children that it adopts from them. This needs Linux."""
    deadline, found = time.monotonic() + _ORPHAN_TIMEOUT, True
    while found and time.monotonic() < deadline:
        found = False
        for pid in [int(os.path.basename(path)) for path in glob.glob("/proc/[0-9]*")]:
            if pid not in spared:
                with contextlib.suppress(ChildProcessError, PermissionError):
                    if not os.waitpid(pid, os.WNOHANG)[0]:  # This raises unless the process is a child.
                        os.kill(pid, signal.SIGKILL)
                    found = True
        time.sleep(0.002)


def _kill_child(pid: int) -> None:
    os.kill(pid, signal.SIGKILL)  # It may not have its own process group yet.
    _kill_group(pid)


def _kill_group(pid: int) -> None:
    with contextlib.suppress(OSError):
        os.killpg(pid, signal.SIGKILL)


def _report_exit(lifeline: socket.socket, reason: str) -> None:
    with lifeline, contextlib.suppress(OSError):
        lifeline.sendall(reason.encode(errors="replace") + b"\n")


def _describe_exit(code: int) -> str:
    if code >= 0:
        return f"exited with code {code}"
    if code == -signal.SIGKILL:
        return "was killed by SIGKILL, possibly because it ran out of memory"
    return f"was killed by signal {-code} ({signal.strsignal(-code)})"


def _run_and_exit(main: Callable[[], object]) -> NoReturn:
    """Run the program of a forked process, which must not return into its parent's code or run its exit handlers."""
    code = 1
    try:
        main()
        code = 0
    except BaseException:
        traceback.print_exc()
    finally:
        flush_output()
        os._exit(code)


def flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):  # It may be None or closed.
            stream.flush()


def _prctl(option: int, value: int) -> None:
    """Set an attribute of this process on Linux. The pool also works without it."""
    if sys.platform == "linux":
        with contextlib.suppress(ImportError, OSError, AttributeError):
            import ctypes  # Some builds of Python lack it.

            ctypes.CDLL(None).prctl(option, ctypes.c_ulong(value), 0, 0, 0)
