"""Reads the certificate that a TLS listener presents, and configures a node's OpenSSL."""

from __future__ import annotations

import asyncio
import ssl
from pathlib import Path
from typing import Any

WITHOUT_AES = {"OPENSSL_ia32cap": "~0x200000200000000:0", "OPENSSL_armcap": "1"}
"""With these variables, OpenSSL uses no instructions for AES or GCM, and no AVX2."""


def openssl_config(directory: Path, settings: str) -> dict[str, str]:
    """Write an operator's settings for TLS, and return the variable that names the file."""
    path = directory / 'the "$odd" #1.cnf'
    path.write_text(f"openssl_conf=a\n[a]\nssl_conf=b\n[b]\nsystem_default=c\n[c]\n{settings}\n")
    return {"OPENSSL_CONF": str(path)}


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
