"""The machine's own IP addresses, read where Linux shows them."""

from __future__ import annotations

from typing import Final

from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.wire import interfaces
from garage_lite.core.wire.discovery.port_mapping import gateway_of

_READ_BYTES_MAX: Final = MIB
NETWORK: Final = "/proc/self/net"
"""/proc/net leads there, and is hidden from a service that may see its own processes alone."""


def machine_hosts(files: Files) -> list[str]:
    """But for loopback and link-local ones; empty where the system does not tell."""
    return interfaces.machine_hosts(
        _text(files, f"{NETWORK}/fib_trie"), _text(files, f"{NETWORK}/if_inet6")
    )


def gateway(files: Files) -> str | None:
    """The IPv4 address of this network's router; None where there is none."""
    return gateway_of(_text(files, f"{NETWORK}/route"))


def _text(files: Files, path: str) -> str:
    try:
        file = files.open(path, OpenMode.READ)
        try:
            return file.read_at(0, _READ_BYTES_MAX).decode("ascii", "replace")
        finally:
            file.close()
    except OSError:
        return ""
