"""Steps: the writes of a handler that happen once."""

import contextlib
import copy
import dataclasses
import hashlib
import threading
from collections.abc import Iterator
from typing import Any

from ._cluster import Cluster
from ._errors import AlreadyFinishedError, Error, PermanentError, StepReusedError, is_missing, needs_split
from ._request import Delivery, Request, Response
from ._runtime import process_id
from ._transport import Transport


@dataclasses.dataclass
class _StepUse:
    """The latest write with a step."""

    digest: bytes
    in_flight: int = 0
    decided: bool = False  # a write has received the outcome
    unknown: bool = False  # a write may have been applied


class StepUses:
    """The steps of one attempt. A "with" statement encloses the handler. It is safe for concurrent use.

    A collection cannot tell a second write with a step from the first write of a retry, and would drop it.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._uses: dict[str, _StepUse] = {}
        self._owner: object = None  # the process in which the handler is running
        self.possible_outcomes = 0  # while there are any, a batch must stay whole
        self.error: Error | None = None  # of the first reuse

    def __enter__(self) -> None:
        self._owner = process_id()

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        with self._lock if self._owner == process_id() else contextlib.nullcontext():  # A fork may copy a held lock.
            self._owner = None
        if error is None or (isinstance(error, Exception) and not isinstance(error, PermanentError)):
            self.check()

    def check(self) -> None:
        """Raise an Error if the attempt must fail."""
        if self.error:
            raise self.error

    def bind[T](self, target: T, query: dict[str, str]) -> T:
        """Return a collection or a log whose writes have the step that query describes."""
        if not getattr(type(getattr(target, "_core", target)), "_has_steps", False):
            advice = "; the name of the step is the second argument" if isinstance(target, str) else ""
            raise TypeError(f"the target of a step must be a collection or a log, not {type(target).__name__}{advice}")
        bound: Any = copy.copy(target)
        if hasattr(bound, "_core"):  # a blocking wrapper
            bound._core = self.bind(bound._core, query)
        else:
            bound._transport = StepTransport(bound._transport.cluster, query, self)
        result: T = bound
        return result

    @contextlib.contextmanager
    def use(self, query: dict[str, str], url: str, request: Request) -> Iterator[None]:
        """Enclose a write. Raise an Error if another write has its step."""
        name, update = str(query["step"]), _is_update(request)
        batch = query.get("first_offset") != query.get("last_offset")
        head = repr((url, request.method, request.path, request.query)).encode()
        digest = hashlib.sha256(head if update else head + request.body).digest()
        with self._lock:
            if self._owner != process_id():
                message = 'a step needs a handler, or the "with" block of a job, that is running in this process'
                raise Error("failed_precondition", message)
            use = self._uses.setdefault(name, _StepUse(digest))
            # An equal write after a success may come from a loop that intends both.
            unused_or_failed = not use.in_flight and not use.decided
            if not (unused_or_failed and (use.digest == digest or not use.unknown)):
                error = _reuse_error(name, batch)
                self.error = self.error or error
                raise error
            use.digest = digest
            use.in_flight += 1
            self.possible_outcomes += 1
        decided, unknown, rejected = False, True, False
        try:
            yield
            decided = True
        except Error as e:
            unknown = e.effect != "none"
            decided = not unknown and (is_missing(e) or (e.status == 412 and not update))
            rejected = needs_split(e) or isinstance(e, AlreadyFinishedError)
            if isinstance(e, StepReusedError):
                e._permanent = True
                self.error = self.error or e
            raise
        finally:
            with self._lock:
                use.in_flight -= 1
                use.decided |= decided
                use.unknown |= unknown
                self.possible_outcomes -= rejected


def _is_update(request: Request) -> bool:
    """Report whether a write comes from Map.update, so that its body depends on the current value."""
    return "If-Match" in request.headers or "If-None-Match" in request.headers


def _reuse_error(name: str, batch: bool) -> Error:
    advice = (
        "its first write counts for the whole batch, so a corrected handler must write the rest of this batch with "
        "other names"
        if batch
        else "keep that name for the first write, and give each further write its own"
    )
    message = f"not applied: the attempt has already used the step {name!r} for another write; {advice}"
    return StepReusedError("invalid_argument", message)


class StepTransport(Transport):
    """Sends the write of the step that query describes."""

    is_step = True

    def __init__(self, cluster: Cluster, query: dict[str, str], uses: StepUses) -> None:
        super().__init__(cluster)
        self._query, self._uses = query, uses

    async def send(self, request: Request) -> Response:
        if request.method == "GET":
            return await super().send(request)
        with self._uses.use(self._query, self.cluster.servers[0].url, request):
            query = {**request.query, **self._query}
            return await super().send(dataclasses.replace(request, query=query, delivery=Delivery.REPEATABLE))
