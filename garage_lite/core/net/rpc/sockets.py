"""Sockets that listen, and sockets that notice a peer which has vanished.

The one place that makes sockets by hand, for whatever protocol; what goes over them is none of its
business. Errors come in plain words.
"""

from __future__ import annotations

import contextlib
import errno
import socket
from collections.abc import Collection
from typing import Final

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import StartupError
from garage_lite.core.limits import KIB
from garage_lite.core.wire.address import Address, UnixAddress

LISTEN_BACKLOG: Final = 256
_NO_IPV6: Final = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)
_UNSENT_BYTES_MAX: Final = 64 * KIB
_OPTIONS: Final = (
    ("TCP_KEEPIDLE", 30),
    ("TCP_KEEPINTVL", 10),
    ("TCP_KEEPCNT", 6),
    ("TCP_NOTSENT_LOWAT", _UNSENT_BYTES_MAX),
)


def listening_socket(address: Address) -> socket.socket:
    """A bound, listening socket, for whatever protocol. StartupError says why it can't be had.

    [::] takes IPv4 as well, as Garage's does (asyncio's own would not), and stands for 0.0.0.0
    on a machine without IPv6. A Unix socket that nobody listens on any more is replaced.
    """
    try:
        if isinstance(address, UnixAddress):
            return _bind_unix(address.path)
        try:
            return _bind_tcp(address.host, address.port)
        except OSError as error:
            if address.host != "::" or error.errno not in _NO_IPV6:
                raise
            return _bind_tcp("0.0.0.0", address.port)
    except OSError as error:
        raise StartupError(f"can't listen on {address}: {reason_of(error)}") from error


def _bind_tcp(host: str, port: int) -> socket.socket:
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    family, kind, protocol, _, place = found[0]
    sock = socket.socket(family, kind, protocol)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, host != "::")
        sock.bind(place)
        return _listen(sock)
    except OSError:
        sock.close()
        raise


def _bind_unix(path: str) -> socket.socket:
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        try:
            sock.bind(path)
        except OSError as error:
            if error.errno != errno.EADDRINUSE or _is_alive(path):
                raise
            LocalFiles().remove(path)
            sock.bind(path)
        return _listen(sock)
    except OSError:
        sock.close()
        raise


def _is_alive(path: str) -> bool:
    """Whether somebody listens on a Unix socket; anything but a refusal counts as yes."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        return probe.connect_ex(path) != errno.ECONNREFUSED


def _listen(sock: socket.socket) -> socket.socket:
    sock.listen(LISTEN_BACKLOG)
    sock.setblocking(False)
    return sock


def keep_alive(sock: socket.socket | None) -> None:
    """A peer that vanished without a word is noticed within about a minute and a half. The system
    holds little that it can't send yet: on a slow line that would be megabytes, and what is urgent
    could not pass them."""
    if sock is None or sock.family not in (socket.AF_INET, socket.AF_INET6):
        return
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _OPTIONS:
            if hasattr(socket, name):
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def reason_of(error: OSError) -> str:
    """An error of a socket in plain words."""
    plain = {
        errno.ECONNREFUSED: "connection refused (is it running?)",
        errno.ENOENT: "there is no such socket (is it running?)",
        errno.EADDRINUSE: "the address is already in use (is another node running?)",
        errno.EADDRNOTAVAIL: "this machine does not have that address",
        errno.EACCES: "permission denied",
    }
    return plain.get(error.errno or 0) or error.strerror or str(error)


class MulticastSocket:
    """Speaks to a group on several networks, and hears it on all of them."""

    def __init__(self, sock: socket.socket, group: str, port: int) -> None:
        self.socket = sock
        self._group, self._port = group, port
        self._joined: set[str] = set()

    def join(self, hosts: Collection[str]) -> None:
        """Be in the group on exactly the networks of these addresses of the machine. One that can't
        be joined is left out."""
        for host in self._joined - set(hosts):
            with contextlib.suppress(OSError):  # the address is gone, and the membership with it
                self._member(socket.IP_DROP_MEMBERSHIP, host)
            self._joined.discard(host)
        for host in set(hosts) - self._joined:
            with contextlib.suppress(OSError):
                self._member(socket.IP_ADD_MEMBERSHIP, host)
                self._joined.add(host)

    def _member(self, option: int, host: str) -> None:
        pair = socket.inet_aton(self._group) + socket.inet_aton(host)
        self.socket.setsockopt(socket.IPPROTO_IP, option, pair)

    def send(self, data: bytes) -> None:
        """On each network; what can't be sent now is lost, as any datagram may be."""
        for host in self._joined:
            with contextlib.suppress(OSError):
                interface = socket.inet_aton(host)
                self.socket.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, interface)
                self.socket.sendto(data, (self._group, self._port))


def multicast_socket(group: str, port: int) -> MulticastSocket:
    """Shares its port with others on this machine. Raises OSError."""
    sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 255)
        sock.bind(("", port))
        sock.setblocking(False)
    except OSError:
        sock.close()
        raise
    return MulticastSocket(sock, group, port)
