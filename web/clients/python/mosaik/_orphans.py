"""Kills the processes that an interrupted job has started, but not the daemons of earlier jobs. This needs Linux."""

import contextlib
import glob
import math
import mmap
import os
import signal
import struct
import sys
import time

ORPHAN_TIMEOUT = 1.0  # seconds to wait for killed processes, which may be stuck in the kernel

# Processes are ordered by their start time in clock ticks, and within one tick by their pid.
_START_ORDER = struct.Struct("dd")


class JobStart:
    """When a child's current job started. The child writes it to shared memory, and the child's reaper reads it."""

    def __init__(self) -> None:
        self._memory = mmap.mmap(-1, _START_ORDER.size)
        self.clear()

    def record(self) -> None:
        if sys.platform == "linux":
            tick, last_pid = int(time.clock_gettime(time.CLOCK_BOOTTIME) * os.sysconf("SC_CLK_TCK")), 0
            with contextlib.suppress(OSError, ValueError, IndexError), open("/proc/loadavg", "rb", 0) as file:
                last_pid = int(file.read().split()[4])
            self._memory[:] = _START_ORDER.pack(tick, last_pid)

    def clear(self) -> None:
        """Record that no job is running."""
        self._memory[:] = _START_ORDER.pack(math.inf, 0)

    def precedes(self, tick: int, pid: int) -> bool:
        """Return whether a job is running, and started before the given process."""
        return _START_ORDER.unpack(self._memory) < (tick, pid)


def kill_orphans(job_start: JobStart) -> None:
    """Kill the children of this process, and then the children that it adopts from them.

    A child is spared if it is in another process group, and that group has a member from before the current job.
    """
    deadline, found = time.monotonic() + ORPHAN_TIMEOUT, True
    while found and time.monotonic() < deadline:
        found = False
        for pid in _find_orphans(job_start):
            with contextlib.suppress(ChildProcessError, PermissionError):
                if not os.waitpid(pid, os.WNOHANG)[0]:
                    os.kill(pid, signal.SIGKILL)
                found = True
        time.sleep(0.002)


def _find_orphans(job_start: JobStart) -> list[int]:
    groups: dict[int, int] = {}  # by the pid of a child
    spared: set[int] = set()
    for path in glob.glob("/proc/[0-9]*"):
        with contextlib.suppress(OSError, IndexError), open(f"{path}/stat", "rb", 0) as file:  # It may have exited.
            fields = file.read().rpartition(b")")[2].split()  # see proc_pid_stat(5)
            pid, parent, group, tick = int(os.path.basename(path)), int(fields[1]), int(fields[2]), int(fields[19])
            if parent == os.getpid():
                groups[pid] = group
            if group != os.getpgrp() and not job_start.precedes(tick, pid):
                spared.add(group)
    return [pid for pid, group in groups.items() if group not in spared]
