"""Pauses a worker and stops the nodes for longer than a lease. The arguments are the pool and the number of nodes."""

import contextlib
import signal
import sys
import time
from pathlib import Path

from celery import chord, uuid
from celery.exceptions import TimeLimitExceeded
from kombu.exceptions import OperationalError
from shop import LEASE, app, early, echo, send_after, start_after
from support import LONG, TIMEOUT, ask, equal, log, net, raises, records, start_worker, wait_for

POOL, NODES = sys.argv[1], range(int(sys.argv[2]))
SLOTS = 0 if POOL == "solo" else 3  # A blocked solo worker receives nothing, so its tasks wait for a countdown instead.
COUNTDOWN = 0.1 if SLOTS else 10
TIME_LIMIT = 5 if LONG else 3
inspect = app.control.inspect(["main@test"], timeout=TIMEOUT)


def runs(results):
    return [len(records("run", id=result.id)) for result in results]


def hold_tasks(file, *blockers):
    """Fill the pool until a file exists, and return tasks that the worker has received but cannot start yet."""
    fillers = [start_after.s(file).set(ignore_result=True) for _ in range(SLOTS - len(blockers))]
    running = [blocker.delay() for blocker in [*blockers, *fillers][:SLOTS]]
    wait_for(lambda: len(records("blocked", file=file)) == len(running))
    held = [
        task.apply_async([1], countdown=countdown, time_limit=TIME_LIMIT, ignore_result=True)
        for countdown in (None if SLOTS else COUNTDOWN, COUNTDOWN)
        for task in (early, echo)
    ]
    wait_for(lambda: all(records("received", id=result.id) for result in held))
    return held


def queued():
    return [job["value"] for job in net.queue("celery.celery").items()]


def await_single_runs(results):
    wait_for(lambda: all(runs(results)) and not queued())
    equal(runs(results), [1] * len(results))


def pause():
    """A worker that resumes starts none of the tasks that another consumer has claimed in the meantime."""
    held = hold_tasks("resumed")
    worker.send_signal(signal.SIGSTOP)
    with app.connection() as connection:
        for _ in held:
            wait_for(lambda: connection.default_channel.basic_get("celery"))
        Path("resumed").touch()
        worker.send_signal(signal.SIGCONT)
        wait_for(lambda: not any(get()["main@test"] for get in (inspect.scheduled, inspect.reserved, inspect.active)))
        equal(runs(held), [0] * len(held))
    await_single_runs(held)


@contextlib.contextmanager
def nodes(begin, end):
    for node in NODES:
        ask(f"{begin} {node}")
    yield
    for node in NODES:
        ask(f"{end} {node}")
    ask("ready")


def outage(begin, end):
    """Tasks and chains wait for the nodes, outside of their time limits. Callers that have set a limit do not."""
    file, successor = begin + ".done", echo.si("next").set(task_id=uuid())
    held = hold_tasks(file, start_after.s(file).set(time_limit=2 * TIME_LIMIT) | successor, send_after.s(file))
    with nodes(begin, end):
        over = time.monotonic() + LEASE + COUNTDOWN + TIME_LIMIT + 1.5
        time.sleep(LEASE)
        Path(file).touch()
        raises(OperationalError, "", echo.apply_async, [1], queue="unserved", timeout=0.2)
        unserved = echo.si(1).set(queue="unserved")
        raises(OperationalError, "", chord([unserved], unserved.clone()).apply_async, timeout=0.2)
        assert time.monotonic() < over + 15, "apply_async has ignored its timeout"
        wait_for(lambda: not SLOTS or len(records("refused", file=file)) == 2)
        time.sleep(max(over - time.monotonic(), 0))
        equal(runs(held), [0] * len(held))
    await_single_runs([*held, successor] if SLOTS else held)


def time_limits():
    """With a quorum, a time limit ends its task and frees its slot."""
    for result in [start_after.apply_async(["never"], time_limit=0.2) for _ in range(SLOTS + 1)]:
        raises(TimeLimitExceeded, "", result.get, TIMEOUT)


def shutdown():
    """A worker that stops while it acknowledges tasks leaves each task that it has not started in the queue."""
    held = hold_tasks("stopping")
    with nodes("pause", "resume"):
        Path("stopping").touch()
        time.sleep(COUNTDOWN + 0.5)  # lets the worker send the acknowledgements
        worker.terminate()
        time.sleep(0.5)
    equal(worker.wait(TIMEOUT), 0)
    for result, count in zip(held, runs(held), strict=True):
        equal(count + sum(result.id in value for value in queued()), 1)


echo.apply_async([0], ignore_result=True)  # creates the queue, for which the worker's timeout may be too short
worker = start_worker("main", POOL, "--without-mingle", "--task-events")
wait_for(lambda: records("run") and inspect.ping())
log("pause")
pause()
for commands in [("kill", "launch"), ("pause", "resume")] if LONG else [("kill", "launch")]:
    log(f"outage: {commands[0]}")
    outage(*commands)
if POOL == "prefork":
    log("time limits")
    time_limits()
log("shutdown")
shutdown()
