"""Reads the output of upnpc, the UPnP client of MiniUPnP 2.2 and 2.3. No I/O.

Its exit status says little, and its output repeats what devices on the network have sent. Every
value is therefore matched strictly.
"""

from __future__ import annotations

import re
from ipaddress import ip_address
from typing import Final

from garage_lite.core.text.message import coded
from garage_lite.core.wire.discovery.port_mapping import RouterRefused
from garage_lite.core.wire.discovery.reachability import is_public

NOT_AUTHORIZED: Final = 606
PORT_TAKEN: Final = 718
ONLY_PERMANENT: Final = 725
_DEVICE: Final = re.compile(
    r"^ desc: (http://([\d.]+|\[[\w:%.-]+\])(?::\d+)?/[!-~]{0,200})\n st: (\S+)$", re.MULTILINE
)
_GATEWAY_TYPES: Final = re.compile("InternetGatewayDevice|WAN(IP|PPP)Connection")


def description_url(output: str, host: str | None) -> str | None:
    """Return the URL of the gateway among the discovered devices. Only `host` counts, if given."""
    for url, device_host, kind in _DEVICE.findall(output):
        if host in (None, device_host) and _GATEWAY_TYPES.search(kind):
            return str(url)
    return None


def external_address(output: str) -> str | None:
    found = re.search(r"^ExternalIPAddress = ([\d.]+)$", output, re.MULTILINE)
    try:
        return None if found is None or ip_address(found[1]).is_unspecified else found[1]
    except ValueError:
        return None


def error_code(output: str) -> int | None:
    """Return the UPnP error of a refused mapping or pinhole. Negative codes are upnpc's own."""
    failed = r"^Add(?:PortMapping|Pinhole)\(.*\) failed with code (-?\d{1,4}) "
    found = re.search(failed, output, re.MULTILINE)
    return None if found is None else int(found[1])


def is_mapped(output: str) -> bool:
    """Return whether the mapping was added. upnpc then reads it back, which not all routers
    support."""
    added = r"^(external .* is redirected to |GetSpecificPortMappingEntry\(\) failed)"
    return re.search(added, output, re.MULTILINE) is not None


def lists_mapping(output: str, external: int, host: str, port: int) -> bool:
    """Return whether a listing has a mapping from the port `external` to this host and port."""
    line = rf"^ *\d+ TCP +{external}->{re.escape(host)}:{port} "
    return re.search(line, output, re.MULTILINE) is not None


def pinhole_id(output: str) -> str | None:
    found = re.search(r"^AddPinhole: .* Pinhole ID = (\d{1,5})$", output, re.MULTILINE)
    return None if found is None else found[1]


def mapping_refusal(output: str) -> RouterRefused:
    code = error_code(output)
    if (code or 0) > 0 and not is_public(external_address(output) or ""):
        return RouterRefused(
            coded(
                "router.not_public",
                "The router does not open the port, and has no public address of its own. It is"
                " offline, behind another router, or your provider shares its addresses.",
            )
        )
    return refusal(code)


def refusal(code: int | None) -> RouterRefused:
    if code == PORT_TAKEN:
        text = coded(
            "router.port_taken",
            "The router does not open the port: it is reserved, or forwarded to another device.",
        )
    elif code == NOT_AUTHORIZED:
        text = coded(
            "router.not_allowed",
            "The router does not let this device open ports. Allow that in its settings.",
        )
    elif code is None or code < 0:
        text = coded("router.upnp_failed", "The router's UPnP service gives no usable answer.")
    else:
        text = coded(
            "router.upnp_error", t"The router does not open the port: UPnP error {code}.", names="n"
        )
    return RouterRefused(text)
