"""The storage providers that are recognized by their host names, and how they differ. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from garage_lite.core.limits import MIB, PART_NUMBER_MAX, PUT_BYTES_MAX

DEFAULT_REGION: Final = "us-east-1"
_AWS_REGION: Final = r"(?!fips|accel|website)[a-z]+(?:-[a-z]+)+-\d+"


class PartRules(NamedTuple):
    count_max: int = PART_NUMBER_MAX
    bytes_max: int = PUT_BYTES_MAX
    """Also the limit for an object that is sent in one request."""
    are_equal: bool = False
    """Whether all parts must have one size, except for a smaller last one."""


STRICTEST_PARTS: Final = PartRules(1000, 5 * 10**9, are_equal=True)
"""Parts that every provider accepts."""


@dataclass(frozen=True, slots=True)
class Provider:
    hosts: str = ""
    """A pattern for its host names, in which REGION stands for `regions`."""
    regions: str = _AWS_REGION
    """A pattern for the regions that are places. Other names only serve for signatures."""
    regional_host: str = ""
    """The host of a region, if the provider also has a host without one."""
    aliases: Mapping[str, str] = field(default_factory=dict)
    signing_region: str = ""
    """Set if signatures do not depend on the bucket's region."""
    parts: PartRules = field(default_factory=PartRules)
    decompresses: bool = False
    """Whether it unpacks objects with Content-Encoding: gzip unless a request accepts gzip."""
    removes_markers: bool = False
    """Whether it removes expired delete markers by itself, and refuses a rule that only says so."""

    def normal_region(self, name: str) -> str:
        return self.aliases.get(name.lower(), name.lower())

    def has_region(self, name: str) -> bool:
        return bool(re.fullmatch(self.regions, name))


OTHER: Final = Provider()
PROVIDERS: Final = {
    "AWS": Provider(
        r"(bucket\.vpce-[\w-]+\.)?s3(-fips)?(\.dualstack)?([.-]REGION)?(\.vpce)?"
        r"\.amazonaws\.com(\.cn)?",
        regional_host="s3.{}.amazonaws.com",
        aliases={"eu": "eu-west-1"},
    ),
    "Cloudflare R2": Provider(
        r"[0-9a-f]{32}(\.[a-z-]+)?\.r2\.cloudflarestorage\.com",
        "[we]nam|[we]eur|apac|oc",
        signing_region="auto",
        parts=PartRules(bytes_max=PUT_BYTES_MAX - 5 * MIB, are_equal=True),
        decompresses=True,
    ),
    "Backblaze B2": Provider(
        r"s3\.REGION\.backblazeb2\.com",
        r"[a-z]+-[a-z]+-\d{3}",
        parts=PartRules(bytes_max=5 * 10**9),
        removes_markers=True,
    ),
    "Wasabi": Provider(
        r"s3(\.REGION)?\.wasabisys\.com",
        r"[a-z]+(?:-[a-z]+)?-\d+",
        regional_host="s3.{}.wasabisys.com",
        aliases={
            "nl-1": "eu-central-1",
            "de-1": "eu-central-2",
            "uk-1": "eu-west-1",
            "fr-1": "eu-west-2",
            "uk-2": "eu-west-3",
            "it-1": "eu-south-1",
        },
    ),
    "Hetzner": Provider(
        r"REGION\.your-objectstorage\.com", r"[a-z]{3}\d+", parts=PartRules(bytes_max=5 * 10**9)
    ),
    "Scaleway": Provider(
        r"s3\.REGION\.scw\.cloud", "[a-z]{2}-[a-z]{3}", parts=PartRules(1000, 5 * 10**9)
    ),
    "Google": Provider(
        r"storage(\.REGION\.rep)?\.googleapis\.com",
        r"us|eu|asia|[a-z]+(?:-[a-z]+)?\d+",
        signing_region="auto",
        decompresses=True,
    ),
}


class HostFacts(NamedTuple):
    provider: Provider = OTHER
    region: str = ""
    """As the host spells it, or empty."""
    bucket: str = ""
    """The bucket with which the host begins, or empty."""


def recognize(host: str) -> HostFacts:
    """Return what a host name tells. It may have a port."""
    for provider in PROVIDERS.values():
        hosts = provider.hosts.replace("REGION", f"(?P<region>{provider.regions})")
        if found := re.fullmatch(rf"((?P<bucket>.+?)\.)??{hosts}\.?(:\d+)?", host):
            parts = found.groupdict("")
            return HostFacts(provider, parts.get("region", ""), parts["bucket"])
    return HostFacts()
