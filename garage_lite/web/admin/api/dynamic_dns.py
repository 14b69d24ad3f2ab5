"""The types of the Admin API operations on dynamic DNS."""

from typing import NotRequired, TypedDict


class DynamicDnsSettings(TypedDict, total=False):
    """Garage Lite: the dynamic DNS settings, without the secret."""

    protocol: str | None
    """`duckdns` or `dyndns2`"""
    name: str | None
    """The name to keep current"""
    server: str | None
    """The URL to which updates are sent"""
    username: str | None
    """The user name, for dyndns2"""
    checkUrl: str | None
    """A page that shows the caller's IPv4 address, used instead of the router"""
    ipv6: bool | None
    """Whether the machine's IPv6 address is published too"""


class DynamicDnsStatus(TypedDict):
    """Garage Lite: the state of this node's dynamic DNS name."""

    state: str
    """`off`, `checking`, `current`, `failing`, or `stopped` after a fatal answer"""
    error: NotRequired[str | None]
    """Why the last check failed"""
    settings: NotRequired[DynamicDnsSettings]
    """Absent while the state is `off`"""
    addresses: NotRequired[list[str]]
    """The addresses that the provider has accepted"""
    updatedAt: NotRequired[str | None]
    """When it accepted them"""
    nextCheckAt: NotRequired[str | None]
    """When the addresses are checked next"""


class SetDynamicDnsRequest(DynamicDnsSettings, total=False):
    """Garage Lite: the request of SetDynamicDns. An absent field keeps its value."""

    secret: str | None
    """The password or token. It is required again when the server changes"""
