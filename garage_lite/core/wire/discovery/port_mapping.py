"""Messages that request a port mapping from a router: PCP (RFC 6887) and NAT-PMP (RFC 6886).

NAT-PMP is the fallback for older routers. Both protocols send a small UDP request to port 5351 of
the gateway, and map one TCP port for a limited time. This module does no I/O.
"""

from __future__ import annotations

import struct
from hashlib import blake2b
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

from garage_lite.core.errors import BadContent, Unavailable
from garage_lite.core.wire.address import TcpAddress

PCP, NAT_PMP, UPNP = "PCP", "NAT-PMP", "UPnP"
ROUTER_PORT: Final = 5351
NONCE_BYTES: Final = 12
RESPONSE_BYTES_MAX: Final = 1100
_TCP: Final = 6
_PCP_ANNOUNCE: Final = 0
_PCP_MAP: Final = 1
_PMP_ADDRESS: Final = 0
_PMP_MAP_TCP: Final = 2
_IS_RESPONSE: Final = 0x80
_PCP_HEAD: Final = struct.Struct("!BBHI16s")
_PCP_RESPONSE: Final = struct.Struct("!BBxBII12x")
_PCP_MAPPING: Final = struct.Struct("!12sB3xHH16s")
_NOT_ALLOWED: Final = "its settings do not allow it"
_OFFLINE: Final = "it is not connected to the Internet"
_NO_RESOURCES: Final = "it cannot forward any more ports"
_UNSUPPORTED: Final = "it does not support this request"
_PMP_REASONS: Final = {
    1: _UNSUPPORTED,
    2: _NOT_ALLOWED,
    3: _OFFLINE,
    4: _NO_RESOURCES,
    5: _UNSUPPORTED,
}
"""The result codes of RFC 6886, section 3.5."""
_PCP_REASONS: Final = {
    1: _UNSUPPORTED,
    2: _NOT_ALLOWED,
    3: "it does not understand the request",
    4: _UNSUPPORTED,
    7: _OFFLINE,
    8: _NO_RESOURCES,
    9: "it does not forward TCP",
    10: "this machine has used up its share of ports",
    11: "the port is taken",
    12: "there is another router between it and this machine",
}
"""The result codes of RFC 6887, section 7.4."""


class Mapping(NamedTuple):
    """A port mapping that the router has granted."""

    host: str | None
    """The router's external address, or None if it has not reported one yet."""
    port: int
    seconds: int
    epoch: int = 0
    """Seconds since the router last lost its mappings, at the time of its response."""
    protocol: str = PCP

    @property
    def address(self) -> TcpAddress | None:
        """The address at which other networks reach the port, if the router has one."""
        if self.host is None or not self.port or ip_address(self.host).is_unspecified:
            return None
        return TcpAddress(self.host, self.port)


class OtherProtocol(BadContent):
    """The router speaks NAT-PMP alone."""


class RouterRefused(Unavailable):
    """The router does not map the port."""


def mapping_nonce(secret: bytes, router_host: str) -> bytes:
    """Derive the nonce for one router from the node's secret key.

    It is the same after a restart, because a PCP server lets only the holder of the nonce renew or
    delete a mapping (RFC 6887, section 11.3).
    """
    return blake2b(
        router_host.encode(), key=secret, person=b"pcp nonce", digest_size=NONCE_BYTES
    ).digest()


def has_lost_mappings(epoch_before: int, epoch: int, elapsed_seconds: float) -> bool:
    """Return whether a router has lost its mappings between two responses, because its epoch did
    not advance with this machine's clock (RFC 6887, section 8.5)."""
    advanced = epoch - epoch_before
    return (
        advanced < -1
        or advanced + 2 < elapsed_seconds * 15 / 16
        or elapsed_seconds + 2 < advanced * 15 / 16
    )


def pcp_announce_request(own_host: str) -> bytes:
    """Return a request that changes nothing, and whose response carries the epoch."""
    return _PCP_HEAD.pack(2, _PCP_ANNOUNCE, 0, 0, _v6(own_host))


def read_pcp_epoch(response: bytes) -> int:
    """Return the epoch of a response to ANNOUNCE, whatever its result. Raises BadContent."""
    if len(response) < _PCP_RESPONSE.size or response[:2] != bytes((2, _IS_RESPONSE)):
        raise BadContent("the router's response is not for this request")
    return int(_PCP_RESPONSE.unpack_from(response)[4])


def read_pmp_epoch(response: bytes) -> int:
    """Return the epoch of a response to an address request. Raises BadContent."""
    _pmp_result(response, _PMP_ADDRESS, 12)
    return int.from_bytes(response[4:8], "big")


def pcp_request(own_host: str, port: int, seconds: int, nonce: bytes, external: int = 0) -> bytes:
    """Return a request to map `port`, preferably to the port `external` or else to the same
    number. 0 seconds deletes the mapping."""
    head = _PCP_HEAD.pack(2, _PCP_MAP, 0, seconds, _v6(own_host))
    any_host = _v6("::" if ":" in own_host else "0.0.0.0")
    return head + _PCP_MAPPING.pack(nonce, _TCP, port, external or port, any_host)


def read_pcp(response: bytes, port: int, nonce: bytes) -> Mapping:
    """Parse a PCP response.

    Raises OtherProtocol or RouterRefused, or BadContent if it does not match the request.
    """
    if len(response) >= 4 and response[0] == 0:
        raise OtherProtocol
    if len(response) < _PCP_RESPONSE.size + _PCP_MAPPING.size:
        raise BadContent("the router's answer is too short")
    version, operation, result, seconds, epoch = _PCP_RESPONSE.unpack_from(response)
    theirs, protocol, inner, outer, host = _PCP_MAPPING.unpack_from(response, _PCP_RESPONSE.size)
    if (version, operation) != (2, _PCP_MAP | _IS_RESPONSE):
        raise BadContent("the router answers something else")
    if (theirs, protocol, inner) != (nonce, _TCP, port):
        raise BadContent("the router answers somebody else")
    _check(result, _PCP_REASONS)
    address = IPv6Address(host)
    return Mapping(str(address.ipv4_mapped or address), outer, seconds, epoch)


def pmp_address_request() -> bytes:
    return bytes((0, _PMP_ADDRESS))


def pmp_request(port: int, seconds: int, external: int = 0) -> bytes:
    suggested = (external or port) if seconds else 0
    return struct.pack("!BBHHHI", 0, _PMP_MAP_TCP, 0, port, suggested, seconds)


def read_pmp_address(response: bytes) -> str:
    """Return the router's external address. Raises the same errors as `read_pmp`."""
    _check(_pmp_result(response, _PMP_ADDRESS, 12), _PMP_REASONS)
    return str(IPv4Address(response[8:12]))


def read_pmp(response: bytes, port: int) -> Mapping:
    """Parse a NAT-PMP mapping response.

    Raises RouterRefused, or BadContent if it does not match the request.
    """
    _check(_pmp_result(response, _PMP_MAP_TCP, 16), _PMP_REASONS)
    epoch, inner, outer, seconds = struct.unpack_from("!IHHI", response, 4)
    if inner != port:
        raise BadContent("the router answers somebody else")
    return Mapping(None, outer, seconds, epoch, NAT_PMP)


def _pmp_result(response: bytes, operation: int, size: int) -> int:
    if len(response) < 4 or response[0] != 0 or response[1] != operation | _IS_RESPONSE:
        raise BadContent("the router answers something else")
    result = int.from_bytes(response[2:4], "big")
    if result == 0 and len(response) < size:
        raise BadContent("the router's answer is too short")
    return result


def _check(result: int, reasons: dict[int, str]) -> None:
    if result:
        reason = reasons.get(result, f"error {result}")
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


def ipv6_gateway_of(route_table: str) -> tuple[str, str] | None:
    """Return the gateway and the interface of the default route with the lowest metric in
    /proc/net/ipv6_route."""
    found = []
    for fields in map(str.split, route_table.splitlines()):
        if len(fields) == 10 and fields[1] == "00" and fields[4].strip("0"):
            try:
                address = IPv6Address(bytes.fromhex(fields[4]))
                found.append((int(fields[5], 16), str(address), fields[9]))
            except ValueError:
                continue
    return min(found)[1:] if found else None
