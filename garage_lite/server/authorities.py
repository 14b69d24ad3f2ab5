"""Keeps the system's certificate authorities out of memory until a node connects with TLS.

Importing aiohttp creates two default TLS contexts, and each parses the whole CA bundle. That takes
1.9 MiB, although many nodes never make an HTTPS request.
"""

from __future__ import annotations

import importlib
import ssl
from typing import Any

from garage_lite.web.http.tls import accept_private_authorities


def import_aiohttp() -> None:
    """Import aiohttp so that its default contexts load the authorities on first use.

    Call this before anything else imports aiohttp, and before any thread starts. Contexts that are
    created later are not affected.
    """
    # SSLContext inherits this method, so deleting the override restores it.
    ssl.SSLContext.set_default_verify_paths = _load_on_first_use  # type: ignore[method-assign]
    try:
        importlib.import_module("aiohttp.connector")
    finally:
        del ssl.SSLContext.set_default_verify_paths


def _load_on_first_use(self: ssl.SSLContext) -> None:
    """Load the authorities in the first call of `wrap_bio`, with which asyncio starts a TLS
    connection. Until then the context trusts nobody."""

    def wrap_bio(*arguments: Any, **options: Any) -> ssl.SSLObject:
        self.set_default_verify_paths()
        accept_private_authorities(self)
        vars(self).pop("wrap_bio", None)
        return self.wrap_bio(*arguments, **options)

    vars(self)["wrap_bio"] = wrap_bio
