"""What a queue records about an attempt: its worker, and the traceback of its failure."""

import os
import re
import socket
import traceback

from ._errors import error_message

_MAX_FAILURE_SIZE = 1023  # bytes that a queue keeps of a message, a newline and a traceback
_MAX_TRACE_ENTRY = 320  # bytes of one frame or cause
_MAX_CAUSES = 3
_MAX_WORKER_NAME = 128  # bytes
_CLIENT_PATH = __file__.removesuffix("_failures.py")  # the package's directory, or the single file


def worker_header() -> dict[str, str]:
    """Return the header that names this process in a claim."""
    host, pid = re.sub(r"[^!-~]", "?", socket.gethostname()), f":{os.getpid()}"
    return {"Mosaik-Worker": host[: _MAX_WORKER_NAME - len(pid)] + pid}


def failure_traceback(error: object, message: str) -> str:
    """Return the application's last frame, and as many of the innermost frames as a queue keeps beside the message."""
    if not isinstance(error, BaseException):
        return ""
    trace, room = "", _MAX_FAILURE_SIZE - len(message.encode())
    entries = ["\n" + _truncated(entry, _MAX_TRACE_ENTRY) for entry in _trace_entries(error, _MAX_CAUSES)]
    own = max((i for i, entry in enumerate(entries) if _is_application_frame(entry)), default=0)
    for start in range(len(entries), -1, -1):
        longer = "".join(entries[own : min(own + 1, start)] + entries[start:])
        if len(longer.encode()) > room:
            break
        trace = longer
    return trace.removeprefix("\n")


def _is_application_frame(entry: str) -> bool:
    match = re.match(r'\s*File "([^"]*)', entry)
    return bool(match and "-packages" not in match[1] and not match[1].startswith(("<", os.path.dirname(os.__file__))))


def _trace_entries(error: BaseException, causes: int) -> list[str]:
    """Describe the frames outside this client, and then the cause or the first member of an exception group."""
    entries = [
        f'  File "{frame.filename}", line {frame.lineno}, in {frame.name}\n    {frame.line or ""}'.rstrip()
        for frame in traceback.extract_tb(error.__traceback__)
        if not frame.filename.startswith(_CLIENT_PATH)
    ]
    is_group = any(kind.__name__ == "BaseExceptionGroup" for kind in type(error).__mro__)
    cause = error.exceptions[0] if is_group else error.__cause__  # type: ignore[attr-defined]
    if cause is not None and causes:
        entries += ["Caused by " + _summary(cause), *_trace_entries(cause, causes - 1)]
    return entries


def _summary(error: BaseException) -> str:
    return " ".join(line.strip() for line in error_message(error).splitlines())


def _truncated(text: str, size: int) -> str:
    return text.encode(errors="replace")[:size].decode(errors="ignore")
