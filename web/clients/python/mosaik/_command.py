"""The command "python -m mosaik"."""

import argparse
import asyncio
import atexit
import contextlib
import importlib
import logging
import math
import os
import pathlib
import re
import signal
import sys
from collections.abc import Sequence
from typing import Any

from ._blocking import connect
from ._callables import check_callable, is_async
from ._encoding import parse_duration
from ._errors import Error, logger
from ._network import connect_async
from ._shutdown import RELEASE_TIME
from ._signals import stop_on_signals

_EXIT_TIME = 0.2  # seconds at the end of the grace period in which the process exits


def run_command(arguments: Sequence[str] | None = None) -> None:
    """Run a process pool until SIGINT or SIGTERM. The exit code is 2 for invalid arguments, and 1 if the pool fails."""
    parser, worker = _parsers()
    flags = parser.parse_args(arguments)
    if bool(flags.log) != bool(flags.group) or (flags.queue and (flags.order_by or flags.start)):
        worker.error("--log requires --group, and --group, --order-by and --start require --log")
    if hasattr(signal, "SIGALRM"):
        # After the program's exit handlers, Python resets signal handlers, and _limit_lifetime would kill the process.
        atexit.register(signal.signal, signal.SIGALRM, signal.SIG_IGN)
    handler = _load_function(worker, flags.handler, 1)
    for hook in ("on_child_start", "on_child_exit"):
        if getattr(flags, hook) is not None:
            setattr(flags, hook, _load_function(worker, getattr(flags, hook), 0))
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s [%(process)d] %(message)s")
    try:
        _run_worker(flags, handler)
    except (Error, OSError, ValueError) as e:
        worker.exit(2 if isinstance(e, ValueError) else 1, f"{worker.prog}: {e}\n")
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)


def _parsers() -> tuple[argparse.ArgumentParser, argparse.ArgumentParser]:
    parser = argparse.ArgumentParser(prog="python -m mosaik")
    summary = "Run the jobs of a queue or the items of a log in child processes."
    worker = parser.add_subparsers(dest="command", required=True).add_parser(
        "worker", help=summary, description=summary, epilog="A TIME is in seconds, or has a unit as in 1m30s."
    )
    worker.add_argument("handler", metavar="MODULE:HANDLER", help="the function that is called with each job")
    source = worker.add_mutually_exclusive_group(required=True)
    source.add_argument("--queue", metavar="NAME", action=_Once, help="the queue")
    source.add_argument("--log", metavar="NAME", action=_Once, help="the log")
    add = worker.add_argument
    add("--group", metavar="NAME", action=_Once, help="the worker group of the log")
    add(
        "--order-by",
        metavar="FIELD",
        action=_Once,
        default="",
        help="process items with the same value of this field in order",
    )
    add("--start", metavar="POSITION", default="", help="where a new worker group starts (default: oldest)")
    add("--processes", metavar="N", type=int, default=_usable_cpus(), help="(default: the number of usable CPUs)")
    add("--max-jobs-per-child", metavar="N", type=int, help="replace a child process after this many jobs")
    add("--on-child-start", metavar="MODULE:HOOK", action=_Once, help="called in each child before its first job")
    add("--on-child-exit", metavar="MODULE:HOOK", action=_Once, help="called in each child that exits normally")
    add("--timeout", metavar="TIME", type=_seconds, help="kill a handler after this time (default: no limit)")
    add("--lease", metavar="TIME", type=_seconds, default=30.0, help="the lease of each job (default: 30)")
    add("--grace-period", metavar="TIME", type=_seconds, default=25.0, help="from SIGTERM to the exit (default: 25)")
    add("--url", action=_Once, default="", help="the servers, separated by commas (default: $MOSAIK_WEB_URL)")
    add("--token-file", metavar="FILE", default="", help="(default: $MOSAIK_WEB_TOKEN_FILE, or $MOSAIK_WEB_TOKEN)")
    add("--ca-file", metavar="FILE", default="", help="(default: $MOSAIK_WEB_CA_FILE)")
    return parser, worker


class _Once(argparse.Action):
    """Rejects a second value, which would replace the first one."""

    def __call__(self, parser: argparse.ArgumentParser, flags: object, value: object, flag: str | None = None) -> None:
        if getattr(flags, self.dest) not in (self.default, value):
            advice = {"queue": ": run one command for each queue", "url": ": separate the servers with commas"}
            parser.error(f"{flag} can be given only once{advice.get(self.dest, '')}")
        setattr(flags, self.dest, value)


def _usable_cpus(root: pathlib.Path = pathlib.Path("/")) -> int:
    """Return the number of CPUs that the affinity mask and the quotas of this process's cgroups allow."""
    count = os.process_cpu_count() or 1
    try:
        groups = re.findall(r"(?m)^\d+:(|[^:]*\bcpu\b[^:]*):/(.*)", (root / "proc/self/cgroup").read_text())
    except OSError, ValueError:
        return count
    for controllers, path in groups:
        files = ("cpu.cfs_quota_us", "cpu.cfs_period_us") if controllers else ("cpu.max",)  # cgroup v1 or v2
        for group in (path, *pathlib.Path(path).parents):
            directory = root / "sys/fs/cgroup" / controllers / group
            with contextlib.suppress(OSError, ValueError):  # "max" and -1 mean that there is no quota.
                quota, period = map(int, " ".join((directory / file).read_text() for file in files).split())
                if quota > 0:
                    count = min(count, math.ceil(quota / period))
    return count


def _seconds(text: str) -> float:
    if not re.fullmatch(r"(\d+(\.\d+)?(ms|s|m|h))+|\d+(\.\d+)?", text := text.strip()):
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration such as 30 or 1m30s")
    return parse_duration(text) if text[-1].isalpha() else float(text)


def _load_function(parser: argparse.ArgumentParser, name: str, arguments: int) -> Any:
    module, _, attribute = name.partition(":")
    if not module or not attribute or module.startswith(".") or "/" in module or module.endswith(".py"):
        parser.error(f"a handler or a hook must have the form MODULE:NAME, such as shop.tasks:send, not {name!r}")
    try:
        handler: Any = importlib.import_module(module)
    except ModuleNotFoundError as e:
        if not f"{module}.".startswith(f"{e.name}."):  # The traceback shows which import of the module has failed.
            raise
        parser.error(f"there is no module {module} in the current directory or on the Python path")
    for part in attribute.split("."):
        handler = getattr(handler, part, None)
    if not callable(handler):
        parser.error(f"the module {module} has no function {attribute}")
    try:
        check_callable(name, handler, arguments)
    except TypeError as e:
        parser.error(str(e))
    return handler


def _run_worker(flags: argparse.Namespace, handler: Any) -> None:
    asynchronous = is_async(handler)
    net: Any = (connect_async if asynchronous else connect)(
        flags.url, token_file=flags.token_file, ca_file=flags.ca_file
    )
    if flags.queue is not None:
        source = net.queue(flags.queue)
    else:
        log = net.log(flags.log)
        source = log.workers(flags.group, order_by=flags.order_by, start=flags.start)
    grace = flags.grace_period
    with stop_on_signals(None, lambda: _limit_lifetime(grace - _EXIT_TIME)) as stop:
        logger.info("running %s in up to %d processes", flags.handler, flags.processes)
        running = source.run_pool(
            handler,
            processes=flags.processes,
            max_jobs_per_child=flags.max_jobs_per_child,
            on_child_start=flags.on_child_start,
            on_child_exit=flags.on_child_exit,
            lease=flags.lease,
            timeout=flags.timeout,
            grace_period=grace - min(RELEASE_TIME, grace / 2),
            stop=stop,
        )
        if asynchronous:
            asyncio.run(running)


def _limit_lifetime(seconds: float) -> None:
    """Exit after some time, whatever the process is waiting for. The fork server then kills the children."""
    signal.signal(signal.SIGALRM, lambda *_: os._exit(0))
    signal.setitimer(signal.ITIMER_REAL, max(seconds, 0.001))
