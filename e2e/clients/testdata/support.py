"""Assertions for the test scripts."""

import time
from collections.abc import Callable

import mosaik


def equal(got: object, want: object) -> None:
    if got != want:
        raise AssertionError(f"got {got!r}, want {want!r}")


def fails(code: str, effect: str, field: str, do: Callable[[], object]) -> mosaik.Error:
    try:
        do()
    except mosaik.Error as e:
        equal((e.code, e.effect, e.field), (code, effect, field))
        return e
    raise AssertionError(f"no error, want {code}")


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 40
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.02)
