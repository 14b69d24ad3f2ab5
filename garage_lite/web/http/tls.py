"""TLS for a door: a certificate and its key from two files, taken in anew when they change.

A new pair that is broken keeps the old one in use and is told once. Connections that are open
stay as they are. Must not know who renews the files, or which door they are for.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from garage_lite.core.errors import ConfigError

log: Final = logging.getLogger("garage_lite.web.tls")

LOOK_SECONDS: Final = 10.0
"""Between looks at the files."""
HANDSHAKE_SECONDS: Final = 20.0
CIPHERS: Final = "ECDHE+AESGCM:ECDHE+CHACHA20"
"""Of TLS 1.2; those of 1.3 are all good."""

_Signs = tuple[tuple[int, ...], ...]


class Certificate:
    """What a door shows its clients. `context` is for `asyncio`'s servers, and never changes."""

    def __init__(
        self, certificate_path: str, key_path: str, *, allow_world_readable: bool = False
    ) -> None:
        """Reads the files. Raises ConfigError where they are not there, don't belong together,
        or others may read the key."""
        self._paths = Path(certificate_path), Path(key_path)
        self._allow_world_readable = allow_world_readable
        self._complaint = ""
        """The last one that was told."""
        self._signs = self._look()
        self._current = self._load()
        self.context = _empty_context()
        self.context.sni_callback = self._show

    def _show(self, connection: ssl.SSLObject, name: str | None, context: ssl.SSLContext) -> None:
        connection.context = self._current

    def refresh(self) -> bool:
        """Take the files in if they have changed since the last look; whether it did. Blocks for
        as long as the disk takes."""
        try:
            signs = self._look()
            if signs == self._signs:
                return False
            self._signs = signs
            self._current = self._load()
        except ConfigError as error:
            if error.message != self._complaint:
                self._complaint = error.message
                log.error("the TLS certificate in use stays: %s", error.message)
            return False
        self._complaint = ""
        log.info("the TLS certificate %s was read anew", self._paths[0])
        return True

    def _look(self) -> _Signs:
        """What tells whether the files are still the same. Raises ConfigError."""
        try:
            found = [path.stat() for path in self._paths]
        except OSError as error:
            raise _unreadable(error) from error
        return tuple((each.st_mtime_ns, each.st_size, each.st_ino, each.st_mode) for each in found)

    def _load(self) -> ssl.SSLContext:
        """Raises ConfigError."""
        certificate, key = self._paths
        context = _empty_context()
        try:
            mode = key.stat().st_mode & 0o7777
            if mode & 0o077 and not self._allow_world_readable:
                raise ConfigError(
                    f"the secret file {key} is readable by others (mode 0{mode:o}, expected"
                    " 0600): chmod it, or set allow_world_readable_secrets = true"
                )
            context.load_cert_chain(certificate, key, password=_no_password)
        except ssl.SSLError as error:
            why = error.reason or "not PEM"
            raise ConfigError(f"{certificate} and {key} are no usable pair: {why}") from error
        except OSError as error:
            raise _unreadable(error) from error
        except ValueError as error:
            raise ConfigError(f"{key} can't be read: {error}") from error
        return context


def _unreadable(error: OSError) -> ConfigError:
    return ConfigError(f"can't read {error.filename}: {error.strerror}")


def _no_password() -> str:
    raise ValueError("it is encrypted with a password")


def _empty_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(CIPHERS)
    context.set_alpn_protocols(["http/1.1"])
    context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_CIPHER_SERVER_PREFERENCE
    return context


def _refresh_all(certificates: Iterable[Certificate]) -> None:
    for certificate in certificates:
        certificate.refresh()


async def keep_fresh(
    certificates: Iterable[Certificate],
    wake: asyncio.Event,
    done: Callable[[], None] = lambda: None,
) -> None:
    """Look at the files now and then, and at once when `wake` is set; `done()` after each look
    that was asked for. Runs until cancelled."""
    watched = list(certificates)
    while True:
        try:
            async with asyncio.timeout(LOOK_SECONDS):
                await wake.wait()
        except TimeoutError:
            pass
        asked = wake.is_set()
        wake.clear()
        await asyncio.to_thread(_refresh_all, watched)
        if asked:
            done()


def client_context() -> ssl.SSLContext:
    """For calling others, whose certificates must be good."""
    return ssl.create_default_context()
