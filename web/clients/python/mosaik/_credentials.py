"""The token and the certificate authorities of a client, which can change while it runs."""

import base64
import json
import math
import os
import pathlib
import re
import ssl
import time
from collections.abc import Awaitable, Callable

from ._errors import logger
from ._openssl import openssl_lock
from ._runtime import cancelable

TokenFunction = Callable[[], str | Awaitable[str]]

_MAX_TOKEN_FILE_BYTES = 1 << 20
# The grammar of token files is the same as in the server; see docs/reference/security.md.
_MIN_TOKEN_LENGTH = 16
_BLANKS = r"(?:[^\S\x1c-\x1f]|\ufeff)*"  # Unicode's white space, and the byte-order marks of joined files
_COMMENT_OR_BLANK = re.compile(_BLANKS + "(?:#.*)?")
_TOKEN_LINE = re.compile(_BLANKS + r"""(["']?)([A-Za-z0-9._~+/-]+=*)\1""" + _BLANKS)
_DECORATED = re.compile(r"^[._~+/-]{2}|=$")  # a separator, "//old", or a variable without a value
_OPENSSL_BASE64 = re.compile(r"[A-Za-z0-9+/]{42}[A-Za-z0-9]=")
_GENERATED = re.compile(  # standard Base64, which includes hexadecimal, a UUID, or a JWT
    r"[A-Za-z0-9+/]{32,}=*|[0-9A-Fa-f]{8}(?:-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}|eyJ[\w-]+\.[\w-]+\.[\w-]+"
)
_URL_SAFE_WITH_DIGIT = re.compile(r"(?=.*\d)[\w-]{32,}=*")


class Token:
    """The bearer token. One from a function or a file is read again after a server has rejected it.

    There is no lock, because a fork could copy it in the locked state. Concurrent requests can only cost an extra read.
    """

    def __init__(self, token: str | TokenFunction | None, file: str | os.PathLike[str], in_url: str | None) -> None:
        if token and file:
            raise ValueError("pass either token or token_file, not both")
        self.value = ""
        self.accepted = False  # a request has succeeded, so a rejection most likely means that the token has expired
        self._source = token if callable(token) else None
        self._stale = self._source is not None
        self._read_at = time.time()
        if token is not None:
            self.value = "" if callable(token) else _checked_token(token, "the argument token")
        elif file:
            self._use_file(os.fspath(file))
        elif in_url is not None:
            self.value = _checked_token(in_url, "the token in the URL")
        elif (path := os.environ.get("MOSAIK_WEB_TOKEN_FILE")) is not None:
            if not path:
                raise ValueError("MOSAIK_WEB_TOKEN_FILE is empty; set it to the path of a token file, or unset it")
            self._use_file(path)
        elif (value := os.environ.get("MOSAIK_WEB_TOKEN")) is not None:
            self.value = _checked_token(value, "MOSAIK_WEB_TOKEN")

    def _use_file(self, path: str) -> None:
        self._source, self.value = (lambda: _read_token(path)), _read_token(path)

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
    except LookupError, TypeError, ValueError:
        return math.inf


def _read_token(path: str) -> str:
    """Return the first token of a token file. Errors omit the text of a line, because it may be a secret."""
    try:
        with open(path, "rb") as file:
            data = file.read(_MAX_TOKEN_FILE_BYTES + 1)
    except OSError as e:
        raise ValueError(f"cannot read the token file: {e}") from e
    prefix = f"cannot use the token file {path}"
    if len(data) > _MAX_TOKEN_FILE_BYTES:
        raise ValueError(f"{prefix}: it exceeds {_MAX_TOKEN_FILE_BYTES} bytes")
    try:
        text = data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as e:
        number = e.object.count(b"\n", 0, e.start) + 1
        raise ValueError(f"{prefix}: line {number}: the text is not UTF-8; save it as UTF-8") from None
    lines = enumerate(re.split(r"\r\n?|\n", text), 1)
    entries = [(number, line) for number, line in lines if not _COMMENT_OR_BLANK.fullmatch(line)]
    if not entries:
        raise ValueError(f"{prefix}: it has no token")
    several = len(entries) > 1
    rule = (
        "in a file with several entries, a token is a UUID, a JWT, "
        "or a random string of at least 32 hexadecimal or Base64 characters"
        if several
        else f"a token is a random string of at least {_MIN_TOKEN_LENGTH} letters, digits and -._~+/"
    )
    for number, line in entries:
        token = _token_in(line)
        if not token or (several and not _is_unmistakable(token)):
            raise ValueError(
                f"{prefix}: line {number} is not a token or a # comment on its own line; {rule}, "
                'like the output of "openssl rand -hex 32"'
            )
    return _token_in(entries[0][1])


def _token_in(line: str) -> str:
    """Return the token of a line, or "" if the line is not a token. Only Base64 may look decorated."""
    token = match[2] if (match := _TOKEN_LINE.fullmatch(line)) else ""
    is_commented_out = token.startswith("//") and len(token) % 4 in (1, 2)  # two more characters than Base64 has
    may_be_base64 = (_has_both_cases(token) or _OPENSSL_BASE64.fullmatch(token)) and not is_commented_out
    return token if len(token) >= _MIN_TOKEN_LENGTH and (may_be_base64 or not _DECORATED.search(token)) else ""


def _is_unmistakable(token: str) -> bool:
    """Report whether a token has a form that labels do not have."""
    return bool(_GENERATED.fullmatch(token) or (_URL_SAFE_WITH_DIGIT.fullmatch(token) and _has_both_cases(token)))


def _has_both_cases(text: str) -> bool:
    return text not in (text.lower(), text.upper())


def _checked_token(text: str, origin: str) -> str:
    token = text.strip()
    if not token:
        raise ValueError(f"{origin} is empty; provide a token, or omit it if the server needs none")
    if re.search(r"[\x00-\x1f\x7f]", token):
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
