"""Checks and calls the functions that a program passes to a pool."""

import annotationlib
import asyncio
import functools
import inspect
import signal
import threading
from collections.abc import Awaitable, Callable
from typing import Any, NoReturn

from ._runtime import Flag, Runtime, process_id


def _function_of(function: Any) -> Any:
    """Return the function that a partial or a callable object calls."""
    while isinstance(function, functools.partial):
        function = function.func
    return function if inspect.isroutine(function) else type(function).__call__


def is_async(function: object) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(_function_of(function))


def check_callable(name: str, function: object, arguments: int = 1, allow_async: bool = True) -> None:
    """Raise TypeError unless a call with no argument or one argument runs the body of a function."""
    if not callable(function):
        raise TypeError(f"{name} must be a function, not {type(function).__name__}")
    if inspect.isgeneratorfunction(_function_of(function)) or inspect.isasyncgenfunction(_function_of(function)):
        raise TypeError(f"{name} is a generator function, so its body would never run: remove yield")
    if is_async(function) and not allow_async:
        raise TypeError(f"{name} is a coroutine function: use mosaik.connect_async")
    try:
        # A decorator may supply arguments, and an annotation may use a name that only a type checker imports.
        signature = inspect.signature(function, follow_wrapped=False, annotation_format=annotationlib.Format.STRING)
    except TypeError, ValueError:  # Some built-in functions have no signature.
        return
    try:
        signature.bind(*[None] * arguments)
    except TypeError as e:
        raise TypeError(f"{name} must be callable with {'one argument' if arguments else 'no arguments'}: {e}") from e


async def call_guarded(runtime: Runtime, function: Callable[[], object], canceled: Flag) -> object:
    """Call a function, and run the coroutine that it may return.

    Exceptions such as SystemExit, which would stop a worker or an event loop, become a RuntimeError.
    """
    owner = process_id()

    def reraise(error: BaseException) -> NoReturn:
        # If the handler has forked, its child must be able to exit.
        if isinstance(error, Exception) or owner != process_id() or _may_be_sigint(error):
            raise error
        action = f"called sys.exit({error.code!r})" if isinstance(error, SystemExit) else f"raised {error!r}"
        raise RuntimeError(f"the handler {action}") from error

    async def finish(awaitable: Awaitable[object]) -> object:
        try:
            result = await awaitable
            while inspect.iscoroutine(result):
                result = await result
            return result
        except asyncio.CancelledError:
            raise
        except BaseException as e:
            reraise(e)

    def call() -> object:
        try:
            result = function()
            if not isinstance(result, Awaitable):
                return result
            if runtime.suspends:
                return finish(result)
            if threading.current_thread() is threading.main_thread():
                return child_loop(owner).run_until_complete(finish(result))
            return asyncio.run(finish(result))
        except BaseException as e:
            reraise(e)

    return await runtime.run_handler(call, canceled, guarded=True)


def _may_be_sigint(error: BaseException) -> bool:
    return (
        isinstance(error, KeyboardInterrupt)
        and threading.current_thread() is threading.main_thread()
        and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    )


@functools.cache
def child_loop(process: tuple[int, int]) -> asyncio.AbstractEventLoop:
    """Return the event loop that the hooks and jobs of a child process share."""
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    return loop
