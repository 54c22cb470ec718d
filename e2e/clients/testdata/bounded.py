"""Checks that a bounded queue loses neither a job nor a dead letter. The queue "mails" has room for one job."""

import threading
from collections.abc import Callable

import mosaik

queue, impatient = mosaik.connect().queue("mails"), mosaik.connect(timeout=1).queue("mails")


def code_of(call: Callable[[], object]) -> str:
    try:
        call()
    except mosaik.Error as e:
        return e.code
    return "none"


queue.push("", key="first")
assert code_of(lambda: impatient.push("")) == "resource_exhausted"
queue.push("", key="urgent", priority=1, evict=True)
assert [job["key"] for job in queue.items()] == ["urgent"]

threading.Timer(0.2, lambda: queue.delete("urgent")).start()
assert queue.push_unique("", "dead")
assert not queue.push_unique("", "dead")
with next(iter(queue.jobs())):
    raise mosaik.PermanentError("rejected")
assert code_of(lambda: queue.push_unique("", "dead")) == "already_exists"
assert queue.status("dead")["state"] == "failed"
print("ok")
