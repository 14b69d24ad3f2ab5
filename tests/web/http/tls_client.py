"""Reads the certificate that a TLS listener presents."""

from __future__ import annotations

import asyncio
import ssl
from typing import Any


async def seen(port: int, **limits: Any) -> bytes:
    """Return the certificate that is presented to a new connection."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    for name, value in limits.items():
        setattr(context, name, value)
    _, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
    shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.close()
    assert isinstance(shown, bytes)
    return shown
