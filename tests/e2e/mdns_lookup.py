"""A program that asks the mDNS group in its argument for `garage.local`, and prints the answer."""

from __future__ import annotations

import socket
import sys

from garage_lite.core.wire.discovery.dns import (
    AAAA,
    A,
    DnsMessage,
    DnsQuestion,
    decode,
    encode,
    host_of,
)

HOST = ("garage", "local")


def _ask(group: str) -> list[str]:
    """Ask as a resolver does: from the mDNS port, and listening to the group."""
    index, is_ipv6 = socket.if_nametoindex("eth0"), ":" in group
    family = socket.AF_INET6 if is_ipv6 else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as sock:
        sock.bind(("", 5353))
        packed, interface = socket.inet_pton(family, group), index.to_bytes(4, sys.byteorder)
        if is_ipv6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, packed + interface)
        else:
            request = packed + bytes(4) + interface
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, request)
            sock.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, request)
        question = DnsMessage(questions=(DnsQuestion(HOST, A), DnsQuestion(HOST, AAAA)))
        sock.sendto(encode(question), (group, 5353, 0, index) if is_ipv6 else (group, 5353))
        sock.settimeout(2)
        while True:
            try:
                message = decode(sock.recv(9000))
            except TimeoutError:
                return []
            if found := [host for r in message.answers if r.name == HOST and (host := host_of(r))]:
                return found


if __name__ == "__main__":
    sys.stdout.write(" ".join(_ask(sys.argv[1])))
