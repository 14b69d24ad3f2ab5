"""Messages that request a port mapping from a router: PCP (RFC 6887) and NAT-PMP (RFC 6886).

NAT-PMP is the fallback for older routers. Both protocols send a small UDP request to port 5351 of
the gateway, and map one TCP port for a limited time. This module does no I/O.
"""

from __future__ import annotations

import struct
from ipaddress import IPv4Address, IPv6Address
from typing import Final, NamedTuple

from garage_lite.core.errors import BadContent, Unavailable

ROUTER_PORT: Final = 5351
NONCE_BYTES: Final = 12
RESPONSE_BYTES_MAX: Final = 1100
_TCP: Final = 6
_PCP_MAP: Final = 1
_PMP_ADDRESS: Final = 0
_PMP_MAP_TCP: Final = 2
_IS_RESPONSE: Final = 0x80
_PCP_HEAD: Final = struct.Struct("!BBHI16s")
_PCP_RESPONSE: Final = struct.Struct("!BBxBII12x")
_PCP_MAPPING: Final = struct.Struct("!12sB3xHH16s")
_REASONS: Final = {
    2: "it does not allow it",
    3: "it has no address yet",
    4: "it has no room for more",
    8: "it has no room for more",
    11: "the port is taken",
}


class Mapping(NamedTuple):
    """A port mapping that the router has granted."""

    host: str | None
    """The router's external address, or None if it has not reported one yet."""
    port: int
    seconds: int


class OtherProtocol(BadContent):
    """The router speaks NAT-PMP alone."""


class RouterRefused(Unavailable):
    """The router does not map the port."""


def pcp_request(own_host: str, port: int, seconds: int, nonce: bytes) -> bytes:
    """Return a request to map `port` to the same external port. 0 seconds deletes the mapping."""
    head = _PCP_HEAD.pack(2, _PCP_MAP, 0, seconds, _v6(own_host))
    return head + _PCP_MAPPING.pack(nonce, _TCP, port, port, _v6("0.0.0.0"))


def read_pcp(response: bytes, port: int, nonce: bytes) -> Mapping:
    """Parse a PCP response.

    Raises OtherProtocol or RouterRefused, or BadContent if it does not match the request.
    """
    if len(response) >= 4 and response[0] == 0:
        raise OtherProtocol
    if len(response) < _PCP_RESPONSE.size + _PCP_MAPPING.size:
        raise BadContent("the router's answer is too short")
    version, operation, result, seconds, _ = _PCP_RESPONSE.unpack_from(response)
    theirs, protocol, inner, outer, host = _PCP_MAPPING.unpack_from(response, _PCP_RESPONSE.size)
    if (version, operation) != (2, _PCP_MAP | _IS_RESPONSE):
        raise BadContent("the router answers something else")
    if (theirs, protocol, inner) != (nonce, _TCP, port):
        raise BadContent("the router answers somebody else")
    _check(result)
    address = IPv6Address(host)
    return Mapping(str(address.ipv4_mapped or address), outer, seconds)


def pmp_address_request() -> bytes:
    return bytes((0, _PMP_ADDRESS))


def pmp_request(port: int, seconds: int) -> bytes:
    return struct.pack("!BBHHHI", 0, _PMP_MAP_TCP, 0, port, port if seconds else 0, seconds)


def read_pmp_address(response: bytes) -> str:
    """Return the router's external address. Raises the same errors as `read_pmp`."""
    _check(_pmp_result(response, _PMP_ADDRESS, 12))
    return str(IPv4Address(response[8:12]))


def read_pmp(response: bytes, port: int) -> Mapping:
    """Parse a NAT-PMP mapping response.

    Raises RouterRefused, or BadContent if it does not match the request.
    """
    _check(_pmp_result(response, _PMP_MAP_TCP, 16))
    inner, outer, seconds = struct.unpack_from("!HHI", response, 8)
    if inner != port:
        raise BadContent("the router answers somebody else")
    return Mapping(None, outer, seconds)


def _pmp_result(response: bytes, operation: int, size: int) -> int:
    if len(response) < 4 or response[0] != 0 or response[1] != operation | _IS_RESPONSE:
        raise BadContent("the router answers something else")
    result = int.from_bytes(response[2:4], "big")
    if result == 0 and len(response) < size:
        raise BadContent("the router's answer is too short")
    return result


def _check(result: int) -> None:
    if result:
        reason = _REASONS.get(result, f"error {result}")
        raise RouterRefused(f"The router does not open the port: {reason}.")


def _v6(host: str) -> bytes:
    return (IPv6Address(host) if ":" in host else IPv6Address(f"::ffff:{host}")).packed


def gateway_of(route_table: str) -> str | None:
    """Return the IPv4 gateway of the default route with the lowest metric in /proc/net/route."""
    found = []
    for line in route_table.splitlines()[1:]:
        fields = line.split()
        if len(fields) >= 8 and fields[1] == fields[7] == "00000000" and fields[2] != "00000000":
            try:
                address = IPv4Address(bytes.fromhex(fields[2])[::-1])
                found.append((int(fields[6]), str(address)))
            except ValueError:
                continue
    return min(found)[1] if found else None
