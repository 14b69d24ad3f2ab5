"""Explains why a request got no response, and reads when a server wants the next one.

The text of aiohttp's errors is never shown, because it may hold a URL or a header with a secret.
"""

from __future__ import annotations

import errno
import ssl
from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, NamedTuple
from urllib.parse import urlsplit
lazy from email.utils import parsedate_to_datetime

import aiohttp
from aiohttp.http import HttpProcessingError
from yarl import URL

from garage_lite.core.text.message import said
from garage_lite.outgoing.settings import current_settings

FAILURES: Final = (aiohttp.ClientError, HttpProcessingError, OSError)
"""What a request may raise, including TimeoutError. A malformed URL or header is a ValueError."""

RETRY_AFTER_SECONDS_MAX: Final = 6 * 3600
"""A server's request to wait longer must not stop a job."""

_NOT_YET_VALID, _EXPIRED = 9, 10
_WRONG_NAME: Final = (62, 64)
_UNKNOWN_ISSUER: Final = (2, 7, 18, 19, 20, 21)
"""OpenSSL's X509_V_ERR codes."""


class Cause(Enum):
    NAME = auto()
    CONNECTION = auto()
    TIMEOUT = auto()
    CERTIFICATE = auto()
    PROTOCOL = auto()
    """The other side is not the kind of server that the address says."""


class Failure(NamedTuple):
    cause: Cause
    reason: str
    """A clause without a final period."""


class ProxyFailed(aiohttp.ClientConnectionError):
    """The request did not get past the proxy. The message is a `Failure.reason`."""


def describe_failure(host: str, error: BaseException) -> str:
    """Return a sentence for the node's owner."""
    cause, reason = classify(error)
    if cause is Cause.TIMEOUT:
        return said(t"{host} did not respond in time.")
    return said(t"{host} can't be reached: {reason:message}.")


def classify(error: BaseException) -> Failure:
    match error:
        case ProxyFailed():
            return Failure(Cause.CONNECTION, str(error))
        case aiohttp.ClientConnectorDNSError():
            return Failure(Cause.NAME, "the host name was not found")
        case aiohttp.ClientConnectorCertificateError():
            return Failure(Cause.CERTIFICATE, _certificate_reason(error.certificate_error))
        case ssl.SSLCertVerificationError():
            return Failure(Cause.CERTIFICATE, _certificate_reason(error))
        case aiohttp.ClientSSLError():
            reason = "the TLS handshake failed. If it serves plain HTTP, use http://"
            return Failure(Cause.PROTOCOL, reason)
        case aiohttp.ConnectionTimeoutError():
            return Failure(Cause.CONNECTION, "the connection attempt timed out")
        case aiohttp.ClientConnectorError():
            return Failure(Cause.CONNECTION, _connection_reason(error.os_error))
        case TimeoutError():
            return Failure(Cause.TIMEOUT, "the connection attempt timed out")
        case aiohttp.TooManyRedirects():
            return Failure(Cause.PROTOCOL, "it redirects too often")
        case aiohttp.ClientResponseError() | HttpProcessingError():
            return Failure(Cause.PROTOCOL, "it sent no valid HTTP response. Check the port")
        case aiohttp.NonHttpUrlClientError() | ValueError():
            return Failure(Cause.PROTOCOL, "the address is not valid")
    return Failure(Cause.CONNECTION, "it closed the connection before the end of its response")


def proxy_failure(proxy: URL, error: Exception) -> ProxyFailed | None:
    """Explain an error in connecting through a proxy. Return None if it is the server's."""
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return proxy_refusal(proxy, error.status)
    is_proxy = isinstance(
        error, aiohttp.ClientProxyConnectionError | aiohttp.ClientConnectorDNSError
    )
    if isinstance(error, aiohttp.ClientConnectorError) and not is_proxy:
        return None  # the handshake in the tunnel
    return ProxyFailed(
        said(t"the proxy {_address(proxy)} failed: {classify(error).reason:message}")
    )


def proxy_refusal(proxy: URL, status: int) -> ProxyFailed:
    address = _address(proxy)
    if status in (401, 407):
        return ProxyFailed(said(t"the proxy {address} needs a valid username and password"))
    if status >= 500:
        return ProxyFailed(
            said(t"the proxy {address} could not connect to it (HTTP status {status})")
        )
    return ProxyFailed(said(t"the proxy {address} refused the request (HTTP status {status})"))


def retry_after_seconds(headers: Mapping[str, str]) -> int:
    """Return the pause that a response asks for, up to RETRY_AFTER_SECONDS_MAX, or 0.

    A date is compared with the response's own, because this machine's clock may be wrong.
    """
    if not (text := headers.get("Retry-After", "").strip()):
        return 0
    if text.isascii() and text.isdigit():
        return min(int(text.lstrip("0")[:9] or 0), RETRY_AFTER_SECONDS_MAX)
    try:
        pause = parsedate_to_datetime(text) - parsedate_to_datetime(headers.get("Date", ""))
    except ValueError, TypeError, OverflowError:
        return 0
    return max(0, min(int(pause.total_seconds()), RETRY_AFTER_SECONDS_MAX))


def host_of(url: str, otherwise: str = "the server") -> str:
    try:
        return urlsplit(url).hostname or otherwise
    except ValueError:
        return otherwise


def without_secrets(url: str) -> str:
    """Return a URL without its credentials and its query."""
    scheme, separator, rest = url.partition("?")[0].partition("://")
    server, slash, path = rest.partition("/")
    return f"{scheme}{separator}{server.rpartition('@')[2]}{slash}{path}"


def _address(proxy: URL) -> str:
    return f"{proxy.host_subcomponent}:{proxy.port}"


def _connection_reason(error: OSError) -> str:
    if error.errno == errno.ECONNREFUSED:
        return "the connection was refused"
    if error.errno in (errno.EHOSTUNREACH, errno.ENETUNREACH):
        return "there is no route to it"
    return "the connection failed"


def _certificate_reason(error: Exception) -> str:
    code = getattr(error, "verify_code", 0)
    detail = getattr(error, "verify_message", "unknown reason").rstrip(".")
    if code == _EXPIRED:
        return "its certificate has expired, or this machine's clock is wrong"
    if code == _NOT_YET_VALID:
        return "its certificate is not valid yet, or this machine's clock is wrong"
    if code in _WRONG_NAME:
        return "its certificate is for another name"
    if code not in _UNKNOWN_ISSUER:
        return said(t"its certificate is not valid ({detail})")
    advice = current_settings().ca_problem or (
        "If a private CA issued it, provide that CA's certificate, for example with the setting"
        " outgoing_ca_file"
    )
    return said(t"its certificate is not trusted ({detail}). {advice:message}")
