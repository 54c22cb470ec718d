"""Child processes that cannot outlive their parent.

A pool has threads, so forking it could copy a lock in the locked state. It therefore forks one process at its start,
the fork server, which has a single thread. For each child, the fork server forks a reaper, which forks the child.

Neither of them runs handlers, so they can always react when the parent asks to kill a child or has died. The reaper
kills the child. On Linux, it adopts the child's orphans, and kills those of an interrupted job. The fork server then
kills the child's process group.
"""

import contextlib
import math
import os
import selectors
import signal
import socket
import sys
import time
import traceback
from collections.abc import Callable
from typing import NoReturn

from ._orphans import ORPHAN_TIMEOUT, JobStart, kill_orphans
from ._runtime import select_sockets
from ._signals import STOP_SIGNALS, stop_on_signals

NOT_STARTED = "could not be started"  # begins the exit reason of a child that never ran

_PARENT_CHECK_INTERVAL = 0.5  # seconds; the parent's sockets stay open after its death if it has forked elsewhere
_REAPER_TIMEOUT = 2 * ORPHAN_TIMEOUT  # seconds; a reaper waits for its child, and then for the orphans
_PR_SET_PDEATHSIG, _PR_SET_CHILD_SUBREAPER = 1, 36  # see prctl(2)


class ChildProcess:
    """The parent's ends of two non-blocking connections.

    channel leads to the child. lifeline leads to the reaper and the fork server, which kill the child when the parent
    shuts it down, and send the exit reason on it.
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
        """Start to kill the child, its process group, and the processes that its current job has started."""
        with contextlib.suppress(OSError):
            self.lifeline.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        self.kill()
        self.channel.close()
        self.lifeline.close()


class ForkServer:
    """The parent's handle of a fork server. Each child calls main with its end of the channel, and then exits."""

    def __init__(self, main: Callable[[socket.socket, JobStart], object]) -> None:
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

    def __init__(self, control: socket.socket, parent: int, main: Callable[[socket.socket, JobStart], object]) -> None:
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
                self._kill_child(pid)
            while self._lifelines and select_sockets({self._woken.fileno(): selectors.EVENT_READ}, _REAPER_TIMEOUT):
                self._woken.recv(4096)
                self._reap()
            for pid in self._lifelines:
                _kill_group(pid)

    def _kill_child(self, reaper: int) -> None:
        self._killed.add(reaper)
        with contextlib.suppress(OSError):
            self._lifelines[reaper].shutdown(socket.SHUT_RD)  # The reaper waits for this.
        os.kill(reaper, signal.SIGCONT)  # It may have been stopped with the child's process group.

    def _serve(self) -> bool:
        """Handle the next events, and return false if the parent has closed the fork server."""
        pids = {line.fileno(): pid for pid, line in self._lifelines.items() if pid not in self._killed}
        wanted = dict.fromkeys([self._control.fileno(), self._woken.fileno(), *pids], selectors.EVENT_READ)
        ready = select_sockets(wanted, _PARENT_CHECK_INTERVAL)
        for fd in ready & pids.keys():
            self._kill_child(pids[fd])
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
        reaper, job_start = os.getpid(), JobStart()
        if (child := _fork_or_report(lifeline)) is None:
            return
        if not child:
            lifeline.close()
            _run_and_exit(lambda: self._run_child(channel, reaper, job_start))
        channel.close()
        code = _supervise_child(child, lifeline)
        with contextlib.suppress(ChildProcessError):
            os.waitpid(-1, os.WNOHANG)  # This raises if there are no orphans, which saves the search.
            kill_orphans(job_start)
        _report_exit(lifeline, _describe_exit(code))

    def _run_child(self, channel: socket.socket, reaper: int, job_start: JobStart) -> None:
        _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
        channel.set_inheritable(False)
        for number in (*STOP_SIGNALS, signal.SIGCHLD):
            signal.signal(number, signal.SIG_DFL)
        if os.getppid() == reaper:
            with stop_on_signals(None):  # systemd signals all processes of a service, but only the parent may react.
                self._main(channel, job_start)

    def _reap(self) -> None:
        with contextlib.suppress(ChildProcessError):
            while (exited := os.waitpid(-1, os.WNOHANG))[0]:
                pid, status = exited
                if pid in self._lifelines:
                    self._killed.discard(pid)
                    _kill_group(pid)
                    _report_exit(self._lifelines.pop(pid), _describe_exit(os.waitstatus_to_exitcode(status)))


def _fork_or_report(lifeline: socket.socket) -> int | None:
    try:
        return os.fork()
    except OSError as e:
        _report_exit(lifeline, f"{NOT_STARTED}: {e}")
        return None


def _supervise_child(child: int, lifeline: socket.socket) -> int:
    """Reap processes until the child exits, and return its exit code. Kill the child when the lifeline is shut down."""
    woken, wake = os.pipe()  # for SIGCHLD; it stays open until the reaper exits
    os.set_blocking(wake, False)
    signal.set_wakeup_fd(wake, warn_on_full_buffer=False)
    wanted, deadline = dict.fromkeys([woken, lifeline.fileno()], selectors.EVENT_READ), math.inf
    while time.monotonic() < deadline:
        while (exited := os.waitpid(-1, os.WNOHANG))[0]:
            if exited[0] == child:
                return os.waitstatus_to_exitcode(exited[1])
        ready = select_sockets(wanted, ORPHAN_TIMEOUT)
        if woken in ready:
            os.read(woken, 4096)
        if lifeline.fileno() in ready:
            del wanted[lifeline.fileno()]
            os.kill(child, signal.SIGKILL)
            deadline = time.monotonic() + ORPHAN_TIMEOUT
    return -signal.SIGKILL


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
