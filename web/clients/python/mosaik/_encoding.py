"""The encoding of names, keys, values and durations in requests and responses."""

import functools
import json
import math
import re
import urllib.parse
from typing import Any

from ._errors import Error

MAX_CACHED_PATHS = 256  # for each function of a path; most calls repeat a recent path
_TEXT_PARAMETERS = ("source", "prefix", "order_by")
_UNRESERVED = re.compile(r"[A-Za-z0-9_.~-]*")
_DECODER = json.JSONDecoder()
_CONVERTED_NAME = re.compile(r'[{,]"(?:-?[0-9][0-9.e+-]*|true|false|null)":')  # may come from a key that is not a str


def query_string(query: dict[str, Any]) -> str:
    """Encode the parameters of a request, whose names need no quoting. Most values need none either."""
    pairs = []
    for name, value in query.items():
        if type(value) is not str or not _UNRESERVED.fullmatch(value):
            return urllib.parse.urlencode(query, doseq=True)
        pairs.append(f"{name}={value}")
    return "&".join(pairs)


def quoted(name: str) -> str:
    """Return a name as a path segment."""
    return urllib.parse.quote(name, safe="")


@functools.lru_cache(MAX_CACHED_PATHS)
def path_target(path: str) -> str:
    """Return the part of a path that names the collection, the function or the stream."""
    return "/".join(path.split("/", 2)[:2])


def position_path(position: int) -> str:
    """Return the path suffix for a list position. A string such as "clear" would select another route."""
    if not re.fullmatch(r"[-+]?[0-9]+", str(position)):
        raise Error("invalid_argument", f"position must be an integer, not {position!r}", field="position")
    return f"/{position}"


class Encoder:
    """Encodes the values and the keys of a program. It is safe for concurrent use if the class of the program is."""

    def __init__(self, kind: type[json.JSONEncoder] | None = None) -> None:
        if kind is not None and not (isinstance(kind, type) and issubclass(kind, json.JSONEncoder)):
            raise TypeError(f"encoder must be a subclass of json.JSONEncoder, not {kind!r}")
        self._json = (kind or json.JSONEncoder)(ensure_ascii=False, allow_nan=False, separators=(",", ":"))

    def value(self, value: Any) -> bytes:
        """Return a value as JSON. Raise TypeError or ValueError if JSON cannot represent it."""
        text = self._json.encode(value)
        if _CONVERTED_NAME.search(text):
            json.loads(text, object_pairs_hook=_check_names)
        return text.encode()

    def key(self, key: Any) -> str:
        """Return a key or an element in the form used in a query."""
        if key is None:
            raise Error("invalid_argument", "the key is None", field="key")
        return self.text(key)

    def text(self, value: Any) -> str:
        """Return a value as JSON, but without quotes if that is a string, as for a UUID."""
        if isinstance(value, str):
            return value
        text = self.value(value).decode()
        return str(json.loads(text)) if text.startswith('"') else text


encoded = Encoder().value  # for the client's own values


def decoded(data: bytearray) -> Any:
    """Return the value of a JSON text in UTF-8. Raise ValueError if it is invalid."""
    text = data.decode("utf-8", "surrogatepass").strip(" \t\r\n")
    value, end = _DECODER.raw_decode(text)  # json.loads takes twice as long for a small response.
    if end < len(text):
        raise json.JSONDecodeError("Extra data", text, end)
    return value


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
    """Return the value of the parameter "strong". Without it, a server of v0.15 may return stale data."""
    return "true" if strong else "false"
