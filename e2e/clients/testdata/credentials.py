"""Replaces the CA file and the token of a running client; see TestCredentialsChange."""

import threading
from pathlib import Path

import mosaik
from support import equal, fails

accepted, token = Path("accepted"), Path("token")
accepted.write_text("the-first-test-token")
token.write_text("the-first-test-token\r\n", encoding="utf-8-sig")
queue = mosaik.connect(token_file=token).queue("jobs")
fails("unavailable", "none", "", queue.stats)
Path("next.pem").replace("ca.pem")
queue.clear()
queue.push("")
stop = threading.Event()


def handle(job: mosaik.Job) -> None:
    """Let the token expire, and provide the next one a little later."""
    accepted.write_text("the-second-test-token")
    threading.Timer(0.3, lambda: token.write_text("the-second-test-token\r\n", encoding="utf-16")).start()
    stop.set()


queue.run_pool(handle, workers=2, stop=stop)
equal(list(queue.items()), [])

tokens = ["the-second-test-token", "the-first-test-token"]
mosaik.connect(token=tokens.pop).queue("jobs").stats()
fails("unauthenticated", "none", "", mosaik.connect(token=lambda: "wrong").queue("jobs").stats)
