"""Runs tasks, chains and chords while nodes and workers are killed. The argument is the number of rounds."""

import collections
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from celery import chord, signals
from kombu.exceptions import OperationalError
from shop import LEASE, app, block_victim, echo, multiply, run_until
from support import LONG, TIMEOUT, ask, equal, log, messages, raises, records, start_worker, stop, wait_for

POOLS = ("prefork", "threads")
MAX_BACKLOG = 30  # more than the victims prefetch
ROUNDS = int(sys.argv[1])
expected = []  # pairs of a result and its value
published = set()
finished = threading.Event()


@signals.after_task_publish.connect
def on_published(headers, **_):
    published.add(headers["id"])


def produce():
    while not finished.wait(0.25):
        if len(published - {run["id"] for run in records("run")}) > MAX_BACKLOG:
            continue
        n = len(expected)
        expected.append((block_victim.delay(n), n))
        expected.append(((echo.s(n) | multiply.s(2)).delay(), 2 * n))
        expected.append((chord([block_victim.s(n), echo.s(-n)])(echo.s()), [n, -n]))


def wait_for_runs(count, **fields):
    # The result of the producer raises its exception.
    wait_for(lambda: producer.result() if producer.done() else len(records("run", **fields)) >= count)


def wait_for_progress():
    for worker, runs in [(pool, len(records("run", worker=pool))) for pool in POOLS]:
        wait_for_runs(runs + 3, worker=worker)


def run_round(number):
    """Kill a worker of each pool in the middle of a task, and each node in turn."""
    names = {f"victim-{pool}-{number}": pool for pool in POOLS}
    victims = [start_worker(name, pool, "--without-mingle") for name, pool in names.items()]
    for name in names:
        wait_for_runs(1, worker=name, task=block_victim.name)
    for node in range(3):
        log(f"killing node {node}")
        ask(f"kill {node}")
        if node == number % 3:
            for victim in victims:
                victim.kill()
                victim.wait()
        wait_for_progress()
        ask(f"start {node}")


def check_journal():
    workers = collections.defaultdict(list)
    for run in records("run"):
        workers[run["id"]].append(run["worker"])
    equal(published - workers.keys(), set())
    repeated = {task: names for task, names in workers.items() if len(names) > 1}
    assert len(repeated) >= len(POOLS), "the tasks of the victims did not run again"
    for task, names in repeated.items():
        # If a victim dies after it has sent the next task of a chain or chord, the redelivery sends that task again.
        senders = [sent["worker"] for sent in records("sent", id=task)]
        allowed = min(len(senders), 1 + sum(sender.startswith("victim") for sender in senders))
        assert sum(name in POOLS for name in names) <= allowed, f"{task} was sent by {senders} and ran on {names}"
    log(f"{len(workers)} tasks ran, and {len(repeated)} of them ran again after a kill")


survivors = [start_worker(pool, pool) for pool in POOLS]
# The survivors hold these messages through all kills, and for longer than a lease.
expected.append((run_until.delay("end"), None))
expected += [(echo.apply_async([n], countdown=(4 if LONG else 1.2) * LEASE), n) for n in range(500 if LONG else 3)]
wait_for(lambda: len(records("received")) >= len(expected) and len(records("ready")) == len(POOLS))
published.clear()  # The countdowns are not a backlog, and their results show that they ran.
with ThreadPoolExecutor(2) as executor:
    producer, waiter = executor.submit(produce), executor.submit(expected[0][0].get, 3 * TIMEOUT * ROUNDS)
    try:
        for number in range(ROUNDS):
            run_round(number)
        finished.set()
        producer.result()
        for result, value in expected[1:]:
            equal(result.get(timeout=TIMEOUT), value)
    finally:
        finished.set()
        Path("end").touch()
    waiter.result()

wait_for(lambda: not messages())
replies = app.control.ping(limit=len(POOLS), timeout=TIMEOUT)
equal({name for reply in replies for name in reply}, {pool + "@test" for pool in POOLS})
stop(*survivors)
check_journal()
if LONG:  # The error is the response of the remaining node, whichever node was tried last.
    ask("kill 0")
    ask("kill 1")
    raises(OperationalError, "quorum", echo.apply_async, [1], queue="new", retry=False)
