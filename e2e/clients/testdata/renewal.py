"""Keeps a call and a subscription open while their token ends; see TestTimelyRenewal."""

import base64
import threading

import mosaik
from support import equal

net = mosaik.connect(token_file="token", timeout=60)
events = net.follow("streams/notes")
equal(next(events).kind, "ready")
results: list[int] = []
caller = threading.Thread(target=lambda: results.append(net.call("renew", 0)), daemon=True)
caller.start()
equal(next(e.kind for e in events if e.kind in ("item", "gap")), "item")
caller.join()
equal(results, [1])

# A streaming call does not start with a token that is about to expire.
tokens = ["new", "old." + base64.urlsafe_b64encode(b'{"exp":1}').decode() + ".signature"]
net = mosaik.connect(token=tokens.pop, timeout=60)
net.status()
equal(list(net.call_stream("count", 2)), [0, 1])
equal(tokens, [])
