"""The exceptions of the client. All of them can be pickled, so they pass through multiprocessing."""

import contextvars
import logging
import traceback
from typing import Any

_is_logging = contextvars.ContextVar("mosaik is logging", default=False)  # A task of a handler inherits it.


class _ClientLogger(logging.LoggerAdapter[logging.Logger]):
    """Drops the records that a handler causes while it handles one of the client's, because they would recurse."""

    def log(self, level: int, msg: object, *args: object, **options: Any) -> None:
        if not _is_logging.get():
            with _is_logging.set(True):
                self.logger.log(level, msg, *args, stacklevel=2, **options)


logger = _ClientLogger(logging.getLogger("mosaik"))

_MAX_ERROR_LENGTH = 2000  # characters of an error message that are sent; a queue keeps 1,024 bytes


class Error(Exception):
    """A request failed.

    code is a gRPC and Connect error code, such as "not_found", "invalid_argument" or "unavailable". effect reports
    whether the request changed anything: "none", "applied" (a function ran and returned the error) or "unknown". field
    names the invalid part of the request, if known. status is the HTTP status, or 0 if no server responded.
    """

    __module__ = "mosaik"

    def __init__(self, code: str, message: str, effect: str = "none", field: str = "", status: int = 0) -> None:
        super().__init__(message)
        self.code, self.message, self.effect, self.field, self.status = code, message, effect, field, status
        self._body: dict[str, Any] = {}  # the server's response

    def __reduce__(self) -> tuple[Any, ...]:
        return _restore_error, (type(self), self.args), self.__dict__


class TrimmedError(Error):
    """A log has removed items before they were read. lost is their number, and oldest is the first remaining offset."""

    __module__ = "mosaik"

    def __init__(self, message: str, lost: int, oldest: int) -> None:
        super().__init__("out_of_range", message, status=410)
        self.lost, self.oldest = lost, oldest


class LogFullError(Error):
    """A log has no room for an append. The message names the remedy, or the slowest consumer."""

    __module__ = "mosaik"


class StepReusedError(Error):
    """A step was used for two writes. The attempt fails, even if the handler catches this.

    If one attempt uses a step twice, the job is retried according to its policy; only a write that has raised an error
    may be repeated. If a retry uses a step with another method or other keys, the job becomes a dead letter.
    """

    __module__ = "mosaik"
    _permanent = False


class AlreadyFinishedError(Error):
    """The job, item or batch of a step was finished before and its outcomes are gone, as after a seek.

    Catch this to skip the finished work. Otherwise a job becomes a dead letter, and Cursor.run ends.
    """

    __module__ = "mosaik"


class JobFailedError(Error):
    """The job whose result was requested is a dead letter. last_error and traceback describe its last attempt."""

    __module__ = "mosaik"

    def __init__(self, key: Any, last_error: str, traceback: str = "") -> None:
        super().__init__("unknown", f"the job {key} has failed: {last_error}", "applied")
        self.last_error, self.traceback = last_error, traceback


def _restore_error(kind: type[Error], args: tuple[Any, ...]) -> Error:
    """Unpickle an error without calling its constructor, whose parameters differ from args."""
    return kind.__new__(kind, *args)


class PermanentError(Exception):
    """Raise this while processing a job to make the job a dead letter without further attempts."""

    __module__ = "mosaik"


class Snooze(Exception):
    """Raise this while processing a job to postpone the job by delay seconds. The attempt does not count."""

    __module__ = "mosaik"

    def __init__(self, delay: float) -> None:
        super().__init__(delay)
        self.delay = delay


def response_error(status: int, body: Any) -> Error:
    """Return the error that a response describes. The response may come from a proxy."""
    body = body if isinstance(body, dict) else {}
    message = body.get("message") or f"the server responded with HTTP status {status}"
    if status == 404 and str(message).startswith("unknown path "):
        message = f"the server does not support this operation, and may need an upgrade: {message}"
    effect = body.get("effect") or ("none" if status < 500 else "unknown")
    code = body.get("code", "unavailable" if status in (502, 503, 504) else "unknown")
    kinds = {"log_full": LogFullError, "already_finished": AlreadyFinishedError, "step_reused": StepReusedError}
    kind: type[Error] = next((kind for field, kind in kinds.items() if body.get(field)), Error)
    error = kind(code, message, effect, body.get("field", ""), status)
    error._body = body
    return error


def is_temporary(error: Error) -> bool:
    """Report whether a later request can succeed without any change to the request or the configuration."""
    return error.status in (429, 499, 502, 503, 504) or error.code == "unavailable" or "renewable" in error._body


def is_interruption(error: BaseException | None) -> bool:
    """Report whether an exception is a cancellation or a timeout, which a cleanup must not delay for long."""
    if isinstance(error, Error):
        return is_temporary(error) or error.code == "deadline_exceeded"
    return isinstance(error, TimeoutError) or not (error is None or isinstance(error, Exception))


def is_full(error: Error) -> bool:
    """Report whether a write was rejected without effect for lack of disk space or memory, which others may have."""
    return error.effect == "none" and bool(error._body.get("disk_full") or error._body.get("memory_full"))


def is_missing(error: Error) -> bool:
    """Report whether the collection exists but the element does not."""
    return error.status == 404 and bool(error.field)


def needs_split(error: Error) -> bool:
    """Report whether the write for a batch has failed, but may succeed for smaller batches."""
    return bool(error._body.get("batch_overlap")) or error.status == 413


def is_permanent(error: object) -> bool:
    """Report whether a handler's exception makes its job a dead letter."""
    if isinstance(error, StepReusedError):
        return error._permanent
    cause = getattr(error, "__cause__", None)
    return isinstance(error, (PermanentError, AlreadyFinishedError)) or isinstance(cause, AlreadyFinishedError)


def may_be_outage(error: Error) -> bool:
    """Report whether a 404 may be caused by an outage: no visible node has the collection, or a proxy has no server.

    Only the message distinguishes the first case from a deleted collection.
    """
    return error.status == 404 and ("code" not in error._body or error.message.startswith("no node has "))


def log_failure(message: str, error: BaseException, *arguments: object) -> None:
    """Log an exception at the level that error trackers report, even if its traceback cannot be formatted."""
    try:
        logger.error(message, *arguments, exc_info=(type(error), error, error.__traceback__))
    except Exception:
        logger.error(message + ": %s", *arguments, error_message(error))


def error_message(error: object) -> str:
    """Describe an exception or a message in a form that the server accepts."""
    if isinstance(error, BaseException):
        try:
            error = "".join(traceback.format_exception_only(type(error), error)).strip()
        except Exception:  # Its __getattr__ may raise KeyError, for example.
            error = type(error).__name__
    return str(error)[:_MAX_ERROR_LENGTH].encode(errors="replace").decode()  # replaces lone surrogates
