"""The stages of features_test.go: stage.py SCENARIO."""

import asyncio
import collections
import contextlib
import sys
import threading

import mosaik
from support import equal, fails

net = mosaik.connect()


def blocking() -> None:
    for kind, name in (("log", "py-lines"), ("log", "py-words"), ("map", "py-counts")):
        net.create_collection(kind, name)
    lines, words, counts = net.log("py-lines"), net.log("py-words"), net.map("py-counts")
    stop, batches = threading.Event(), []
    failures: list[Exception] = [KeyError("crash"), mosaik.Error("unavailable", "an outage")]

    def split(batch: mosaik.Batch) -> None:
        output = [word for line in batch for word in line.value.split()]
        batch.step(words, "words").append_batch(output)
        if failures:
            raise failures.pop()
        batch.step(counts, "counts").txn(add=collections.Counter(output))
        batches.append([line.offset for line in batch])
        if len(batches) == 2:
            threading.Timer(0.2, lines.append, ["end"]).start()  # usually while the stage waits
        elif len(batches) == 3:
            stop.set()

    lines.append_batch(["to be", "or", "not to", "be"])
    try:
        lines.cursor("split").run(split, batch_size=2)
    except KeyError:
        lines.cursor("split").run(split, stop=stop)
    equal(batches, [[1, 2], [3, 4], [5]])
    equal(" ".join(item.value for item in words.read()), "to be or not to be end")
    equal(dict(counts.items()), {"to": 2, "be": 2, "or": 1, "not": 1, "end": 1})
    equal([lines.cursor("split").info()[field] for field in ("lag", "reader")], [0, ""])


def aio() -> None:
    async def main() -> None:
        client, stop = mosaik.connect_async(), asyncio.Event()
        lines, copies = client.log("aio-lines"), client.log("aio-copies")

        async def copy(batch: mosaik.Batch) -> None:
            await batch.step(copies, "copy").append_batch([line.value for line in batch])
            asyncio.get_running_loop().call_later(0.2, stop.set)  # usually while the stage waits

        await lines.append_batch([1, 2])
        await lines.cursor("copy").run(copy, stop=stop)
        equal([item.value async for item in copies.read()], [1, 2])
        equal((await lines.cursor("copy").info())["lag"], 0)

    net.create_collection("log", "aio-lines")
    net.create_collection("log", "aio-copies")
    asyncio.run(main())


def second_write() -> None:
    for name in ("twice-in", "twice-out"):
        net.create_collection("log", name)
    lines, out, stop = net.log("twice-in"), net.log("twice-out"), threading.Event()
    cursor = lines.cursor("copy")

    def loop(batch: mosaik.Batch) -> None:
        for line in batch:
            with contextlib.suppress(mosaik.Error):
                batch.step(out, "loop").append(line.value)
        stop.set()

    def each(batch: mosaik.Batch) -> None:
        for line in batch:
            batch.step(out, f"each {line.offset}").append(line.value)
        batch.step(out, "other").append("end")
        stop.set()

    lines.append_batch(["a", "b"])
    for _ in range(2):  # The first write is new in one run, and a duplicate in the next.
        error = fails("invalid_argument", "none", "", lambda: cursor.run(loop, stop=stop))
        assert "other names" in error.message, error
        equal(cursor.info()["lag"], 2)
        stop.clear()
    cursor.run(each, stop=stop)
    equal([item.value for item in out.read()], ["a", "a", "b", "end"])
    equal(cursor.info()["lag"], 0)


globals()[sys.argv[1]]()
