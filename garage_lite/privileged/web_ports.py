"""Lets a node without privileges listen on port 80 or 443.

The node creates a TCP socket and sends it with its request. The privileged service binds it and
closes its own copy. So the service needs no network access, the node needs no capability, and port
443 stays free for other programs until a domain is set.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from typing import Final

from garage_lite.core.text.message import said
from garage_lite.privileged.protocol import (
    REQUEST_BYTES_MAX,
    Refused,
    encode_line,
    read_response,
)

RESPONSE_SECONDS_MAX: Final = 20.0


def request_bound_socket(service_path: str, host: str, port: int) -> int:
    """Return the descriptor of a socket that listens on all addresses of the port.

    `host` is `::` or `0.0.0.0`. This blocks. Raises Refused.
    """
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(RESPONSE_SECONDS_MAX)
        try:
            connection.connect(service_path)
        except OSError as error:
            raise Refused(
                "absent",
                said(
                    t"can't connect to the privileged service at {service_path}:"
                    t" {error.strerror:message}"
                ),
            ) from error
        try:
            with _new_socket(host) as wanted, connection.makefile("rb") as lines:
                request = encode_line({"verb": "bind_web_port", "port": port})
                socket.send_fds(connection, [request], [wanted.fileno()])
                read_response(lines.readline(REQUEST_BYTES_MAX))
                wanted.listen()
                return wanted.detach()
        except OSError as error:
            raise Refused(
                "failed", said(t"the privileged service did not bind it: {error:message}")
            ) from error


def _new_socket(host: str) -> socket.socket:
    is_dual = host == "::" and socket.has_dualstack_ipv6()
    found = socket.socket(socket.AF_INET6 if is_dual else socket.AF_INET, proto=socket.IPPROTO_TCP)
    found.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if is_dual:
        found.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    return found


def bind_received_socket(port: int, descriptors: Sequence[int]) -> None:
    """Bind the TCP socket that came with a request. The caller closes it. Raises Refused."""
    if len(descriptors) != 1:
        raise Refused("malformed", "bind_web_port takes one socket")
    try:
        received = socket.socket(fileno=descriptors[0])
    except OSError as error:
        raise Refused("malformed", "bind_web_port takes one socket") from error
    try:
        is_ip = received.family in (socket.AF_INET, socket.AF_INET6)
        if not is_ip or (received.type, received.proto) != (socket.SOCK_STREAM, socket.IPPROTO_TCP):
            raise Refused("malformed", "bind_web_port takes a TCP socket")
        received.bind(("", port))
    except OSError as error:
        raise Refused("failed", error.strerror or "the port can't be bound") from error
    finally:
        received.detach()
