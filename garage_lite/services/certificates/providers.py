"""The DNS providers that may be used for DNS-01, and the variables that lego gets for each.

This is an allowlist. lego has other providers and variables that run programs, read files or ask a
cloud's metadata service, which the Admin API must not be able to make it do.
"""

from __future__ import annotations

from typing import Final, NamedTuple

DEBIAN_VERSION: Final = (4, 9)
WAIT_SECONDS: Final = 300


class Provider(NamedTuple):
    title: str
    required: tuple[str, ...]
    optional: tuple[str, ...] = ()
    since: tuple[int, int] = DEBIAN_VERSION
    """The oldest lego that works with the provider's current API and credentials, according to
    lego's change log and bug reports. Subdomains at Dynu need 4.10.1."""
    wait_seconds: int = WAIT_SECONDS
    """How long a record may take to appear. The defaults of lego 4.9 are often too short."""

    @property
    def wait_variable(self) -> str:
        return self.optional[-1]


def _provider(
    title: str,
    prefix: str,
    required: str,
    optional: str = "",
    *,
    since: tuple[int, int] = DEBIAN_VERSION,
    wait: int = WAIT_SECONDS,
) -> Provider:
    def names(suffixes: str) -> tuple[str, ...]:
        return tuple(f"{prefix}_{suffix}" for suffix in suffixes.split())

    return Provider(title, names(required), names(f"{optional} PROPAGATION_TIMEOUT"), since, wait)


PROVIDERS: Final = {
    "allinkl": _provider("ALL-INKL", "ALL_INKL", "LOGIN PASSWORD"),
    "cloudflare": _provider("Cloudflare", "CLOUDFLARE", "DNS_API_TOKEN", "ZONE_API_TOKEN"),
    "cloudns": _provider("ClouDNS", "CLOUDNS", "AUTH_ID AUTH_PASSWORD"),
    "desec": _provider("deSEC", "DESEC", "TOKEN"),
    "digitalocean": _provider("DigitalOcean", "DO", "AUTH_TOKEN"),
    "dreamhost": _provider("DreamHost", "DREAMHOST", "API_KEY", wait=3600),
    "duckdns": _provider("Duck DNS", "DUCKDNS", "TOKEN"),
    "dynu": _provider("Dynu", "DYNU", "API_KEY"),
    "gandiv5": _provider(
        "Gandi", "GANDIV5", "", "API_KEY PERSONAL_ACCESS_TOKEN", since=(4, 15), wait=1200
    ),
    "godaddy": _provider("GoDaddy", "GODADDY", "API_KEY API_SECRET"),
    "godaddyv3": _provider("GoDaddy (API v3)", "GODADDYV3", "PERSONAL_ACCESS_TOKEN", since=(5, 6)),
    "hetzner": _provider("Hetzner", "HETZNER", "", "API_KEY API_TOKEN", since=(4, 27)),
    "httpreq": _provider("HTTP request", "HTTPREQ", "ENDPOINT", "MODE USERNAME PASSWORD"),
    "hurricane": _provider("Hurricane Electric", "HURRICANE", "TOKENS"),
    "infomaniak": _provider("Infomaniak", "INFOMANIAK", "ACCESS_TOKEN", since=(5, 0)),
    "inwx": _provider(
        "INWX", "INWX", "USERNAME PASSWORD", "SHARED_SECRET", since=(4, 29), wait=360
    ),
    "ionos": _provider("IONOS", "IONOS", "API_KEY", wait=900),
    "namecheap": _provider("Namecheap", "NAMECHEAP", "API_USER API_KEY", wait=3600),
    "netcup": _provider("netcup", "NETCUP", "CUSTOMER_NUMBER API_KEY API_PASSWORD", wait=900),
    "netcupv1": _provider("netcup (API v1)", "NETCUPV1", "API_KEY", since=(5, 7), wait=900),
    "njalla": _provider("Njalla", "NJALLA", "TOKEN"),
    "ovh": _provider("OVH", "OVH", "ENDPOINT APPLICATION_KEY APPLICATION_SECRET CONSUMER_KEY"),
    "pdns": _provider("PowerDNS", "PDNS", "API_URL API_KEY", "SERVER_NAME"),
    "porkbun": _provider("Porkbun", "PORKBUN", "API_KEY SECRET_API_KEY", wait=600),
    "rfc2136": _provider(
        "RFC 2136", "RFC2136", "NAMESERVER", "TSIG_ALGORITHM TSIG_KEY TSIG_SECRET"
    ),
    "route53": _provider(
        "Amazon Route 53", "AWS", "ACCESS_KEY_ID SECRET_ACCESS_KEY REGION", "HOSTED_ZONE_ID"
    ),
    "vultr": _provider("Vultr", "VULTR", "API_KEY"),
}
