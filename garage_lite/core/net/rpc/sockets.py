"""Listening sockets, TCP keepalive and multicast sockets.

This is the only module that creates sockets directly. It is independent of the protocols that run
over them. Errors carry user-facing messages.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import select
import socket
import sys
from collections.abc import Callable, Collection
from typing import Any, Final

from garage_lite.core import optional
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import StartupError
from garage_lite.core.limits import KIB
from garage_lite.core.text.message import said
from garage_lite.core.wire.address import Address, UnixAddress

LISTEN_BACKLOG: Final = 256
QUIET_ITERATIONS: Final = 4
"""Loop iterations without a new connection, after which all accepted ones have been registered."""
CLOSE_ITERATIONS_MAX: Final = 100
"""Maximum loop iterations to wait for that state when a listener closes."""
_NO_IPV6: Final = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)
_UNSENT_BYTES_MAX: Final = 64 * KIB
_OPTIONS: Final = {
    "TCP_KEEPIDLE": 30,
    "TCP_KEEPINTVL": 10,
    "TCP_KEEPCNT": 6,
    "TCP_NOTSENT_LOWAT": _UNSENT_BYTES_MAX,
}


def listening_socket(address: Address) -> socket.socket:
    """Return a bound, listening socket for any protocol. Raises StartupError with the reason.

    [::] also accepts IPv4, as it does in Garage (asyncio's default does not), and falls back to
    0.0.0.0 on a machine without IPv6. A stale Unix socket is replaced.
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
        raise StartupError(
            said(t"can't listen on {address}: {describe_socket_error(error):message}")
        ) from error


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
    """Return whether a process listens on a Unix socket. Any result except a refusal counts as
    yes."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        return probe.connect_ex(path) != errno.ECONNREFUSED


def _listen(sock: socket.socket) -> socket.socket:
    sock.listen(LISTEN_BACKLOG)
    sock.setblocking(False)
    return sock


async def stop_listening(listener: asyncio.Server) -> None:
    """Close the listening sockets at a moment when no connection is being established.

    The kernel resets connections that are still in the accept queue, and asyncio loses those that
    it has only just accepted.
    """
    waiting, quiet = select.poll(), 0
    for listened in listener.sockets:
        waiting.register(listened, select.POLLIN)
    for _ in range(CLOSE_ITERATIONS_MAX):
        quiet = 0 if waiting.poll(0) else quiet + 1
        if quiet == QUIET_ITERATIONS:
            break
        await asyncio.sleep(0)
    listener.close()


def keep_alive(sock: socket.socket | None) -> None:
    """Enable TCP keepalive and limit the unsent data in the kernel.

    A peer that disappears silently is detected within about 90 seconds. Without the limit,
    megabytes could queue on a slow connection, and urgent messages could not overtake them.
    """
    if sock is None or sock.family not in (socket.AF_INET, socket.AF_INET6):
        return
    optional.tune_socket(sock, socket.SOL_SOCKET, {"SO_KEEPALIVE": 1})
    optional.tune_socket(sock, socket.IPPROTO_TCP, _OPTIONS)


def describe_socket_error(error: OSError) -> str:
    """Return a user-facing description of a socket error."""
    plain = {
        errno.ECONNREFUSED: "connection refused (is it running?)",
        errno.ENOENT: "there is no such socket (is it running?)",
        errno.EADDRINUSE: "the address is already in use (is another node running?)",
        errno.EADDRNOTAVAIL: "this machine does not have that address",
        errno.EACCES: "permission denied",
    }
    return plain.get(error.errno or 0) or error.strerror or str(error)


def datagram_socket(remote: tuple[str, int], local: tuple[str, int] | None) -> socket.socket:
    """Return a UDP socket that is connected to an IP address, which may have a scope. It sends
    nothing. Raises OSError."""
    found = socket.getaddrinfo(*remote, type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST)
    family, kind, protocol, _, place = found[0]
    sock = socket.socket(family, kind, protocol)
    try:
        if local is not None:
            sock.bind(local)
        sock.connect(place)
        sock.setblocking(False)
    except OSError:
        sock.close()
        raise
    return sock


def source_address(host: str) -> str | None:
    """Return this machine's address on its route to an IP address, if it has a route."""
    try:
        with datagram_socket((host, 9), None) as sock:
            return str(sock.getsockname()[0])
    except OSError:
        return None


class MulticastSocket:
    """A socket that sends to and receives from a multicast group on several interfaces."""

    def __init__(self, sock: socket.socket, group: str, port: int) -> None:
        self.socket = sock
        self._group, self._port = group, port
        self._joined: set[str] = set()

    def join(self, hosts: Collection[str]) -> None:
        """Be a member of the group on exactly the interfaces with these local addresses.

        For an IPv6 group, only their scope counts, as in `::%eth0`. An interface that cannot join
        is skipped.
        """
        for host in self._joined - set(hosts):
            with contextlib.suppress(OSError):  # the membership ended when the address was removed
                self._set_membership(host, joins=False)
            self._joined.discard(host)
        for host in hosts:  # An interface that was plugged in again has lost its membership.
            with contextlib.suppress(OSError):
                self._set_membership(host, joins=True)
                self._joined.add(host)

    def _set_membership(self, host: str, *, joins: bool) -> None:
        if ":" in host:
            level, interface = socket.IPPROTO_IPV6, _index(host).to_bytes(4, sys.byteorder)
            option = socket.IPV6_JOIN_GROUP if joins else socket.IPV6_LEAVE_GROUP
        else:
            level, interface = socket.IPPROTO_IP, socket.inet_aton(host)
            option = socket.IP_ADD_MEMBERSHIP if joins else socket.IP_DROP_MEMBERSHIP
        group = socket.inet_pton(self.socket.family, self._group)
        self.socket.setsockopt(level, option, group + interface)

    def send_each(self, data: Callable[[str], bytes]) -> None:
        """Send `data(host)` on each joined interface. What can't be sent at once is dropped."""
        for host in self._joined:
            with contextlib.suppress(OSError):
                if ":" in host:
                    self.socket.sendto(data(host), (self._group, self._port, 0, _index(host)))
                    continue
                interface = socket.inet_aton(host)
                self.socket.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, interface)
                self.socket.sendto(data(host), (self._group, self._port))


def _index(host: str) -> int:
    return socket.if_nametoindex(host.partition("%")[2])


def scoped_host(place: tuple[Any, ...]) -> str:
    """Return the host of a socket address, with its interface if it is link-local. Raises
    OSError."""
    return f"{place[0]}%{socket.if_indextoname(place[3])}" if any(place[3:]) else str(place[0])


def multicast_socket(group: str, port: int) -> MulticastSocket:
    """Return a multicast socket that shares its port with other local programs. Raises OSError."""
    sock = socket.socket(socket.AF_INET6 if ":" in group else socket.AF_INET, socket.SOCK_DGRAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        optional.tune_socket(sock, socket.SOL_SOCKET, {"SO_REUSEPORT": 1})
        if ":" in group:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        else:
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 255)
        sock.bind(("", port))
        sock.setblocking(False)
    except OSError:
        sock.close()
        raise
    return MulticastSocket(sock, group, port)
