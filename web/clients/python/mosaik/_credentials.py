"""The token and the certificate authorities of a client, which can change while it runs."""

from __future__ import annotations

import base64
import codecs
import json
import math
import os
import pathlib
import re
import ssl
import time
from collections.abc import Awaitable, Iterable
from typing import Callable, Union

from ._errors import logger
from ._openssl import openssl_lock
from ._runtime import cancelable

TokenFunction = Callable[[], Union[str, Awaitable[str]]]

_MAX_TOKEN_BYTES = 1 << 16


class Token:
    """The bearer token. One from a function or a file is read again after a server has rejected it.

    There is no lock, because a fork could copy it in the locked state. Concurrent requests can only cost an extra read.
    """

    def __init__(self, token: str | TokenFunction, file: str | os.PathLike[str], in_urls: Iterable[str]) -> None:
        if token and file:
            raise ValueError("pass either token or token_file, not both")
        self.value = ""
        self.accepted = False  # a request has succeeded, so a rejection most likely means that the token has expired
        self._source = token if callable(token) else None
        self._stale = self._source is not None
        self._read_at = time.time()
        if not callable(token):
            given = "" if file else token or next(filter(None, in_urls), "")
            path = "" if given else os.fspath(file) or os.environ.get("MOSAIK_WEB_TOKEN_FILE", "")
            if path:
                self._source, self.value = (lambda: _read_token(path)), _read_token(path)
            else:
                self.value = (given or os.environ.get("MOSAIK_WEB_TOKEN", "")).strip()

    def reject(self, value: str) -> bool:
        """Record that a server has rejected a value, and return whether the token can change."""
        if self._source and value == self.value:
            self._stale = True
        return self._source is not None

    def renew_early(self) -> None:
        """Make the next request read the token if half of the time from the last read to its expiry has passed."""
        if time.time() >= (self._read_at + _expiry(self.value)) / 2:
            self.reject(self.value)

    def needs_read(self, rejected: str) -> bool:
        """Report whether the token is unknown or was rejected. rejected is the value that has just failed, if any."""
        return self._source is not None and (self._stale or self.value == rejected)

    async def read(self, may_await: bool) -> None:
        """Read the token from its function or its file. Only a failure of the first read is raised."""
        assert self._source
        self._stale = not self.value  # Once there is a token, concurrent requests do not read it as well.
        try:
            value = self._source()
            if may_await and isinstance(value, Awaitable):
                value = await cancelable(value)
            if not isinstance(value, str):
                raise TypeError(f"the token function must return a str, not {type(value).__name__}")
            self.value, self._stale = _checked_token(value, "the result of the token function"), False
            self._read_at = time.time()
        except Exception as e:
            if not self.value:
                raise
            logger.warning("cannot renew the token: %s", e)


def _expiry(token: str) -> float:
    """Return the Unix time at which a JSON Web Token expires, or infinity for any other token."""
    try:
        return float(json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["exp"])
    except (LookupError, TypeError, ValueError):
        return math.inf


def _read_token(path: str) -> str:
    try:
        with open(path, "rb") as file:
            data = file.read(_MAX_TOKEN_BYTES + 1)
    except OSError as e:
        raise ValueError(f"cannot read the token file: {e}") from e
    encoding = "utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
    return _checked_token(data.decode(encoding, errors="replace"), f"the token file {path}")


def _checked_token(text: str, origin: str) -> str:
    token = text.strip()
    if not token:
        raise ValueError(f"{origin} is empty")
    if len(token) > _MAX_TOKEN_BYTES or re.search(r"[\x00-\x1f\x7f\ufffd]", token):
        raise ValueError(f"{origin} must be a single line of text with only the token")
    return token


class Trust:
    """The TLS configuration. A CA file is read again after a certificate was rejected."""

    def __init__(self, ca_file: str | os.PathLike[str], context: ssl.SSLContext | None) -> None:
        self._file = "" if context else os.fspath(ca_file) or os.environ.get("MOSAIK_WEB_CA_FILE", "")
        try:
            self._contents = pathlib.Path(self._file).read_bytes() if self._file else b""
            self.context = context or self._load()
        except OSError as e:
            raise ValueError(f"cannot load the CA certificates in {self._file}: {e}") from e

    def reload(self) -> None:
        """Replace context if the CA file has changed and is valid."""
        try:
            if self._file and (contents := pathlib.Path(self._file).read_bytes()) != self._contents:
                self.context, self._contents = self._load(), contents
        except OSError as e:
            logger.warning("cannot load the CA certificates in %s: %s", self._file, e)

    def _load(self) -> ssl.SSLContext:
        with openssl_lock():
            return ssl.create_default_context(cafile=self._file or None)
