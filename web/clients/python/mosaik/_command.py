"""The command "python -m mosaik"."""

from __future__ import annotations

import argparse
import asyncio
import importlib
import inspect
import logging
import os
import re
import signal
import sys
from collections.abc import Sequence
from typing import Any

from ._blocking import connect
from ._encoding import parse_duration
from ._errors import Error, logger
from ._network import connect_async
from ._signals import stop_on_signals

_RELEASE_TIME = 2.0  # seconds at the end of the grace period in which killed jobs are released
_EXIT_TIME = 0.2  # seconds at the very end in which the process exits


def run_command(arguments: Sequence[str] | None = None) -> None:
    """Run a process pool until SIGINT or SIGTERM. The exit code is 2 for invalid arguments, and 1 if the pool fails."""
    parser, worker = _parsers()
    flags = parser.parse_args(arguments)
    if bool(flags.log) != bool(flags.group) or (flags.queue and (flags.order_by or flags.start)):
        worker.error("--log requires --group, and --group, --order-by and --start require --log")
    handler = _load_handler(worker, flags.handler)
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
    source.add_argument("--queue", metavar="NAME", help="the queue")
    source.add_argument("--log", metavar="NAME", help="the log")
    add = worker.add_argument
    add("--group", metavar="NAME", help="the worker group of the log")
    add("--order-by", metavar="FIELD", default="", help="process items with the same value of this field in order")
    add("--start", metavar="POSITION", default="", help="where a new worker group starts (default: oldest)")
    add("--processes", metavar="N", type=int, default=os.cpu_count() or 1, help="(default: the number of CPUs)")
    add("--max-jobs-per-child", metavar="N", type=int, help="replace a child process after this many jobs")
    add("--timeout", metavar="TIME", type=_seconds, help="kill a handler after this time (default: no limit)")
    add("--lease", metavar="TIME", type=_seconds, default=30.0, help="the lease of each job (default: 30)")
    add("--grace-period", metavar="TIME", type=_seconds, default=25.0, help="from SIGTERM to the exit (default: 25)")
    add("--url", default="", help="the servers, separated by commas (default: $MOSAIK_WEB_URL)")
    add("--token-file", metavar="FILE", default="", help="(default: $MOSAIK_WEB_TOKEN_FILE, or $MOSAIK_WEB_TOKEN)")
    add("--ca-file", metavar="FILE", default="", help="(default: $MOSAIK_WEB_CA_FILE)")
    return parser, worker


def _seconds(text: str) -> float:
    if not re.fullmatch(r"(\d+(\.\d+)?(ms|s|m|h))+|\d+(\.\d+)?", text := text.strip()):
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration such as 30 or 1m30s")
    return parse_duration(text) if text[-1].isalpha() else float(text)


def _load_handler(parser: argparse.ArgumentParser, name: str) -> Any:
    module, _, attribute = name.partition(":")
    if not module or not attribute or module.startswith(".") or "/" in module or module.endswith(".py"):
        parser.error(f"the handler must have the form MODULE:HANDLER, such as shop.tasks:send, not {name!r}")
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
    return handler


def _run_worker(flags: argparse.Namespace, handler: Any) -> None:
    asynchronous = inspect.iscoroutinefunction(handler)
    net: Any = (connect_async if asynchronous else connect)(
        flags.url, token_file=flags.token_file, ca_file=flags.ca_file
    )
    if flags.queue is not None:
        source = net.queue(flags.queue)
    else:
        source = net.log(flags.log).workers(flags.group, order_by=flags.order_by, start=flags.start)
    grace = flags.grace_period
    with stop_on_signals(None, lambda: _limit_lifetime(grace - _EXIT_TIME)) as stop:
        logger.info("running %s in up to %d processes", flags.handler, flags.processes)
        running = source.run_pool(
            handler,
            processes=flags.processes,
            max_jobs_per_child=flags.max_jobs_per_child,
            lease=flags.lease,
            timeout=flags.timeout,
            grace_period=grace - min(_RELEASE_TIME, grace / 2),
            stop=stop,
        )
        if asynchronous:
            asyncio.run(running)


def _limit_lifetime(seconds: float) -> None:
    """Exit after some time, whatever the process is waiting for. The fork server then kills the children."""
    signal.signal(signal.SIGALRM, lambda *_: os._exit(0))
    signal.setitimer(signal.ITIMER_REAL, max(seconds, 0.001))
