"""A WSGI application that uses the client while it is loaded, and responds to /USER with that user's data."""

from collections.abc import Callable
from typing import Any

import mosaik

users = mosaik.connect(timeout=10).map("users")
users.get("user0", strong=True)


def application(environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    data = users.get(environ["PATH_INFO"][1:])
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [data.encode()]
