"""Runs features with the blocking client; see main.go. It reads a name from each line, and prints the result."""

import functools
import json
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from itertools import batched, islice, takewhile
from typing import Any

import mosaik

config = json.loads(sys.argv[1])
value, keys, workers = config["value"], config["keys"], config["workers"]
size, messages = config["elements"], config["messages"]
first, middle = value["id"], size // 2
records = [
    {"id": f"k{i:08}", "name": f"customer {i}", "city": "Lisbon", "amount": 7 * i, "note": ""} for i in range(size)
]
many = {record["id"]: record for record in records[1 : len(keys) + 1]}

net = mosaik.connect(config["url"], config["token"])
m, counters, members, vec = net.map("map"), net.map("counters"), net.set("set"), net.list("vec")
cell, queue, log, appended = net.cell("cell"), net.queue("queue"), net.log("log"), net.log("appended")
stream = net.stream("python")
received = stream.items()
threads = ThreadPoolExecutor(workers)


def note(record: Any) -> int:
    return len(record["note"])


def count(items: Iterable[object]) -> int:
    return sum(1 for _ in items)


def then(_: object, result: int) -> int:
    """Return the count of the second of two operations."""
    return result


def hold(lease: AbstractContextManager[object]) -> int:
    with lease:
        return 1


def update_together() -> int:
    def updater(_: int) -> int:
        return count(counters.update("hot", lambda n: n + 1) for _ in range(config["changes"]))

    return sum(threads.map(updater, range(workers)))


def contents(events: Iterator[mosaik.Event]) -> int:
    return sum(event.kind == "put" for event in takewhile(lambda event: event.kind != "ready", events))


def watch_puts() -> int:
    events = m.follow_key(first)
    contents(events)
    return sum(then(m.put(first, value), note(next(events).new)) for _ in range(config["changes"]))


def consume(total: int, run: Callable[..., None], items: Callable[[Any], int], **options: int) -> int:
    """Run a consumer until it has handled total items, and let it finish them."""
    stop, lock, handled = threading.Event(), threading.Lock(), 0

    def handle(work: object) -> None:
        nonlocal handled
        with lock:
            handled += items(work)
            if handled >= total:
                stop.set()

    run(handle, stop=stop, **options)
    return handled


def publish() -> int:
    receiving = threads.submit(count, islice(received, messages))
    for _ in range(messages):
        stream.send(records[1])
    return receiving.result()


def span(appended: Any) -> int:
    return int(appended.last - appended.first + 1)


@functools.cache
def connect_redis(port: str) -> Any:
    import redis  # It is installed only for the comparison.

    client: Any = redis.Redis("127.0.0.1", int(port))
    client.mset({key: json.dumps(record) for key, record in many.items()})
    return client


def get_from_redis(port: str) -> int:
    return count(filter(None, map(json.loads, connect_redis(port).mget(keys))))


features: dict[str, Callable[[], int]] = {
    "map put": lambda: note(m.put(first, value).value),
    "map get": lambda: note(m.get(first)),
    "map put, 100 keys": lambda: int(m.txn(put=many).ok),
    "map get, 100 keys": lambda: count(filter(None, m.get_many(keys))),
    "map add": lambda: int(counters.add("sum") > 0),
    "map update, contended": update_together,
    "map ephemeral entry": lambda: hold(m.put_ephemeral("ephemeral", value)),
    "map list": lambda: count(m.items()),
    "map watch, contents": lambda: contents(m.follow()),
    "map watch, 10 puts": watch_puts,
    "set add and remove": lambda: then(members.add("x"), int(members.remove("x"))),
    "set list": lambda: count(members.items()),
    "vec push and pop": lambda: then(vec.append(value), note(vec.pop(last=True).value)),
    "vec insert and remove": lambda: then(vec.insert(middle, value), note(vec.delete(middle).value)),
    "vec list": lambda: count(vec.items()),
    "cell put and get": lambda: then(cell.put(value), note(cell.get())),
    "once get": lambda: note(net.once("once").get()),
    "lock and unlock": lambda: hold(net.lock("lock")),
    "keyed lock and unlock": lambda: hold(net.keyed_lock("keyedlock", "x")),
    "queue push and remove": lambda: then(queue.push(value, key="x"), note(queue.delete("x").value)),
    "queue list": lambda: count(queue.items()),
    "queue workers": lambda: consume(messages, net.queue("jobs").run_pool, lambda _: 1, workers=workers),
    "log append": lambda: span(appended.append(value)),
    "log append, batches": lambda: sum(
        span(appended.append_batch(batch)) for batch in batched(records, config["batch"], strict=False)
    ),
    "log read": lambda: count(log.read()),
    "log cursor": lambda: consume(size, log.cursor("c").run, len, batch_size=config["batch"]),
    "log workers": lambda: consume(messages, net.log("tasks").workers("w").run_pool, lambda _: 1, workers=workers),
    "stream publish and receive": publish,
    "function call": lambda: len(net.call("Go member", value["note"])),
}

threading.Thread(target=net.serve, args=("Python", lambda argument: argument), daemon=True).start()
for line in sys.stdin:
    name = json.loads(line)
    start = time.perf_counter()
    try:
        got = get_from_redis(name.removeprefix("redis ")) if name.startswith("redis ") else features[name]()
        print(json.dumps({"count": got, "seconds": time.perf_counter() - start}), flush=True)
    except mosaik.Error as error:
        print(json.dumps({"error": str(error)}), flush=True)
