"""The encoding of names, keys, values and durations in requests and responses."""

from __future__ import annotations

import json
import math
import re
import urllib.parse
from typing import Any

from ._errors import Error

_TEXT_PARAMETERS = ("source", "prefix", "order_by")
_UNRESERVED = re.compile(r"[A-Za-z0-9_.~-]*")
_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))
_CONVERTED_NAME = re.compile(r'[{,]"(?:-?[0-9][0-9.e+-]*|true|false|null)":')  # may come from a key that is not a str


def query_string(query: dict[str, Any]) -> str:
    """Encode the parameters of a request, whose names need no quoting. Most values need none either."""
    if all(type(value) is str and _UNRESERVED.fullmatch(value) for value in query.values()):
        return "&".join([f"{name}={value}" for name, value in query.items()])
    return urllib.parse.urlencode(query, doseq=True)


def quoted(name: str) -> str:
    """Return a name as a path segment."""
    return urllib.parse.quote(name, safe="")


def position_path(position: int) -> str:
    """Return the path suffix for a list position. A string such as "clear" would select another route."""
    if not re.fullmatch(r"[-+]?[0-9]+", str(position)):
        raise Error("invalid_argument", f"position must be an integer, not {position!r}", field="position")
    return f"/{position}"


def key_string(key: Any) -> str:
    """Return a key or an element in the form used in a query."""
    if key is None:
        raise Error("invalid_argument", "the key is None", field="key")
    return plain_text(key)


def plain_text(value: Any) -> str:
    """Return a string unchanged, and any other value as JSON."""
    return value if isinstance(value, str) else encoded(value).decode()


def encoded(value: Any) -> bytes:
    """Return a value as JSON. Raise TypeError or ValueError if JSON cannot represent it."""
    text = _ENCODER.encode(value)
    if _CONVERTED_NAME.search(text):
        json.loads(text, object_pairs_hook=_check_names)
    return text.encode()


def _check_names(members: list[tuple[str, object]]) -> None:
    if len(dict(members)) < len(members):
        raise ValueError('two keys of a dict have the same form in JSON, such as 1 and "1"')


def milliseconds(seconds: float) -> int:
    """Round a duration. Only 0 becomes 0, which means "no limit" or "the default"."""
    return round(seconds * 1000) or (int(math.copysign(1, seconds)) if seconds else 0)


def duration_string(seconds: float) -> str:
    return f"{milliseconds(seconds)}ms"


def parse_duration(text: str) -> float:
    """Return the seconds of a Go duration such as "1m30s"."""
    units = {"h": 3600, "m": 60, "s": 1, "ms": 1e-3, "us": 1e-6, "µs": 1e-6, "ns": 1e-9}
    return sum(float(number) * units[unit] for number, unit in re.findall(r"([0-9.]+)([^0-9.]+)", text))


def parameters(**values: Any) -> dict[str, Any]:
    """Return the query parameters that are set. Numbers are durations in seconds. Only a key may be empty."""
    query = {}
    for name, value in values.items():
        if name in _TEXT_PARAMETERS and not isinstance(value, (str, type(None))):
            raise Error("invalid_argument", f"{name} must be a string, not {type(value).__name__}", field=name)
        if value or name == "key":
            if isinstance(value, bool):
                query[name] = "true"
            else:
                query[name] = duration_string(value) if isinstance(value, (int, float)) else value
    return query


def consistency(strong: bool) -> str:
    """Return the value of the parameter "strong". If it were omitted, the server could fall back to a stale read."""
    return "true" if strong else "false"
