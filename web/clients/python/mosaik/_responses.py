"""Turns what an attempt has received into a value or an error."""

import ssl
from typing import Any

from ._encoding import decoded
from ._errors import Error
from ._http import Exchange, Server

_CERT_HAS_EXPIRED = 10  # a verification error of OpenSSL


def no_response(server: Server, cause: OSError) -> Error:
    """Return the error for a request that got no response."""
    advice = ""
    if isinstance(cause, ssl.SSLCertVerificationError):
        expired = cause.verify_code == _CERT_HAS_EXPIRED
        advice = "; renew the server's certificate" if expired else "; pass the CA's certificate as ca_file"
    error = Error("unavailable", f"no response from {server.url}: {cause}{advice}")
    error.__cause__ = cause
    return error


def parse_response(exchange: Exchange) -> tuple[int, Any]:
    """Return the status and the decoded body of a complete response."""
    status, text = exchange.status, exchange.body
    if 300 <= status < 400:
        location = exchange.headers.get("location", "another URL")
        return status, {"message": f"the request was redirected to {location}; connect to that server"}
    try:
        if "mosaik-deferred" in exchange.headers:  # The status follows the heartbeats.
            result = decoded(text)
            if result.get("replicated"):
                exchange.headers = {**exchange.headers, "mosaik-idempotency": "replicated"}
            return result["status"], result.get("body")
        return status, None if status == 204 else decoded(text)
    except ValueError as e:
        if status < 300:
            raise ConnectionError(f"the response is incomplete or is not JSON: {bytes(text[:80])!r}") from e
        return status, {"message": text.decode(errors="replace")[:500]}  # an error page from a proxy
