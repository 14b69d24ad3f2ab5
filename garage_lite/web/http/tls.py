"""TLS for a listener, with a certificate and key that are reloaded when their files change.

If the new pair is invalid, the old one stays in use and the error is logged once. Open connections
are not affected. This module must not know how the files are renewed or which listener uses them.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from garage_lite.core.disk.fs.causes import why_unreadable
from garage_lite.core.errors import ConfigError
from garage_lite.core.tasks import wait_for_event
from garage_lite.core.text.message import said

log: Final = logging.getLogger(__name__)

RELOAD_CHECK_SECONDS: Final = 10.0
"""Interval between checks of the files."""
HANDSHAKE_SECONDS: Final = 20.0
CIPHERS: Final = "ECDHE+AESGCM:ECDHE+CHACHA20"
"""Cipher suites for TLS 1.2. All TLS 1.3 suites are acceptable."""

_REQUESTED_NAME: Final = "requested_name"
_FileStats = tuple[tuple[int, ...], ...]


class Certificate:
    """A reloadable server certificate. `context` is for asyncio's servers and never changes."""

    def __init__(
        self, certificate_path: str, key_path: str, *, allow_world_readable: bool = False
    ) -> None:
        """Load the certificate and key.

        Raises ConfigError if the files are missing or do not match, or if other users can read the
        key.
        """
        self._paths = Path(certificate_path), Path(key_path)
        self._allow_world_readable = allow_world_readable
        self._last_error = ""
        """The last error message that was logged."""
        self._file_stats = self._stat_files()
        self._current = self._load()
        self.context = _empty_context()
        self.context.sni_callback = self._select_context

    def _select_context(
        self, connection: ssl.SSLObject, name: str | None, context: ssl.SSLContext
    ) -> None:
        connection.context = self._current

    def refresh(self) -> bool:
        """Reload the files if they changed since the last check, and return whether they were
        reloaded.

        This blocks on disk I/O.
        """
        try:
            file_stats = self._stat_files()
            if file_stats == self._file_stats:
                return False
            self._file_stats = file_stats
            self._current = self._load()
        except ConfigError as error:
            if error.message != self._last_error:
                self._last_error = error.message
                log.error("keeping the current TLS certificate: %s", error.message)
            return False
        self._last_error = ""
        log.info("the TLS certificate %s was reloaded", self._paths[0])
        return True

    def _stat_files(self) -> _FileStats:
        """Return the file attributes that reveal a change. Raises ConfigError."""
        try:
            found = [path.stat() for path in self._paths]
        except OSError as error:
            raise self._unreadable(error) from error
        return tuple((each.st_mtime_ns, each.st_size, each.st_ino, each.st_mode) for each in found)

    def _load(self) -> ssl.SSLContext:
        """Return a new context with the current files loaded. Raises ConfigError."""
        certificate, key = self._paths
        context = _empty_context()
        try:
            mode = key.stat().st_mode & 0o7777
            if mode & 0o077 and not self._allow_world_readable:
                raise ConfigError(
                    f"the secret file {key} is readable by others (mode 0{mode:o}, expected"
                    " 0600): give it to the node's user and run chmod 600 on it. If its mode can't"
                    " be changed or does not last, set GARAGE_ALLOW_WORLD_READABLE_SECRETS=true in"
                    " the environment, or allow_world_readable_secrets = true in the configuration"
                )
            context.load_cert_chain(certificate, key, password=_no_password)
        except ssl.SSLError as error:
            why = error.reason or "not PEM"
            raise ConfigError(
                f"{certificate} and {key} are not a valid certificate and key pair: {why}"
            ) from error
        except OSError as error:
            raise self._unreadable(error) from error
        except ValueError as error:
            raise ConfigError(said(t"{key} can't be read: {error:message}")) from error
        return context

    def _unreadable(self, error: OSError) -> ConfigError:
        """The errors of `ssl` do not say which file failed."""
        certificate, key = map(str, self._paths)
        why = why_unreadable(certificate, key)
        return ConfigError(why or f"{certificate} or {key} can't be read: {error.strerror}")


class CertificatesByName:
    """Chooses a certificate by the name that the client asks for (SNI). If `find` returns None,
    the handshake fails."""

    def __init__(self, find: Callable[[str | None], Certificate | None]) -> None:
        self._find = find
        self.context = _empty_context()
        self.context.sni_callback = self._select_context

    def _select_context(
        self, connection: ssl.SSLObject, name: str | None, context: ssl.SSLContext
    ) -> int | None:
        name = name and name.lower().removesuffix(".")
        certificate = self._find(name)
        if certificate is None:
            return ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
        certificate._select_context(connection, name, context)
        vars(connection)[_REQUESTED_NAME] = name
        return None


ServerCertificates = Certificate | CertificatesByName


def requested_name(transport: asyncio.BaseTransport) -> str | None:
    """Return the name for which `CertificatesByName` chose a connection's certificate."""
    return getattr(transport.get_extra_info("ssl_object"), _REQUESTED_NAME, None)


def is_certificate_bundle(pem: str) -> bool:
    """Return whether the text holds certificates in PEM format, and no private key."""
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except ssl.SSLError, ValueError, TypeError:
        return False
    return "PRIVATE KEY" not in pem


def _no_password() -> str:
    raise ValueError("it is encrypted with a password")


def _empty_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    # TLS 1.2 follows the order of TLS 1.3, which ciphers.py or the operator has chosen.
    prefers_chacha = "CHACHA20" in context.get_ciphers()[0]["name"]
    context.set_ciphers(f"ECDHE+CHACHA20:{CIPHERS}" if prefers_chacha else CIPHERS)
    context.set_alpn_protocols(["http/1.1"])
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_CIPHER_SERVER_PREFERENCE
    return context


def _refresh_all(certificates: Iterable[Certificate]) -> None:
    for certificate in certificates:
        certificate.refresh()


async def watch_certificates(
    certificates: Iterable[Certificate],
    wake: asyncio.Event,
    done: Callable[[], None] = lambda: None,
) -> None:
    """Check the files periodically, and immediately when `wake` is set. Runs until cancelled.

    `done()` is called after each check that `wake` requested.
    """
    watched = list(certificates)
    while True:
        await wait_for_event(wake, RELOAD_CHECK_SECONDS)
        requested = wake.is_set()
        wake.clear()
        await asyncio.to_thread(_refresh_all, watched)
        if requested:
            done()
