"""The DNS providers that may be used for DNS-01, and the variables that lego gets for each.

This is an allowlist. lego has other providers and variables that run programs, read files or ask a
cloud's metadata service, which the Admin API must not be able to make it do.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class Provider(NamedTuple):
    title: str
    required: tuple[str, ...]
    optional: tuple[str, ...] = ()
    in_debian: bool = True
    """Whether the lego of Debian 12 and 13 has this provider."""


def _provider(
    title: str, prefix: str, required: str, optional: str = "", *, in_debian: bool = True
) -> Provider:
    def names(suffixes: str) -> tuple[str, ...]:
        return tuple(f"{prefix}_{suffix}" for suffix in suffixes.split())

    return Provider(title, names(required), names(f"{optional} PROPAGATION_TIMEOUT"), in_debian)


PROVIDERS: Final = {
    "allinkl": _provider("ALL-INKL", "ALL_INKL", "LOGIN PASSWORD"),
    "cloudflare": _provider(
        "Cloudflare", "CLOUDFLARE", "DNS_API_TOKEN", "ZONE_API_TOKEN", in_debian=False
    ),
    "cloudns": _provider("ClouDNS", "CLOUDNS", "AUTH_ID AUTH_PASSWORD"),
    "desec": _provider("deSEC", "DESEC", "TOKEN"),
    "digitalocean": _provider("DigitalOcean", "DO", "AUTH_TOKEN"),
    "dreamhost": _provider("DreamHost", "DREAMHOST", "API_KEY"),
    "duckdns": _provider("Duck DNS", "DUCKDNS", "TOKEN"),
    "dynu": _provider("Dynu", "DYNU", "API_KEY"),
    "gandiv5": _provider("Gandi", "GANDIV5", "", "API_KEY PERSONAL_ACCESS_TOKEN"),
    "godaddy": _provider("GoDaddy", "GODADDY", "API_KEY API_SECRET"),
    "hetzner": _provider("Hetzner", "HETZNER", "", "API_KEY API_TOKEN"),
    "httpreq": _provider("HTTP request", "HTTPREQ", "ENDPOINT", "MODE USERNAME PASSWORD"),
    "hurricane": Provider("Hurricane Electric", ("HURRICANE_TOKENS",)),
    "infomaniak": _provider("Infomaniak", "INFOMANIAK", "ACCESS_TOKEN"),
    "inwx": _provider("INWX", "INWX", "USERNAME PASSWORD", "SHARED_SECRET"),
    "ionos": _provider("IONOS", "IONOS", "API_KEY"),
    "namecheap": _provider("Namecheap", "NAMECHEAP", "API_USER API_KEY"),
    "netcup": _provider("netcup", "NETCUP", "CUSTOMER_NUMBER API_KEY API_PASSWORD"),
    "njalla": _provider("Njalla", "NJALLA", "TOKEN"),
    "ovh": _provider("OVH", "OVH", "ENDPOINT APPLICATION_KEY APPLICATION_SECRET CONSUMER_KEY"),
    "pdns": _provider("PowerDNS", "PDNS", "API_URL API_KEY", "SERVER_NAME"),
    "porkbun": _provider("Porkbun", "PORKBUN", "API_KEY SECRET_API_KEY", in_debian=False),
    "rfc2136": _provider(
        "RFC 2136", "RFC2136", "NAMESERVER", "TSIG_ALGORITHM TSIG_KEY TSIG_SECRET"
    ),
    "route53": _provider(
        "Amazon Route 53", "AWS", "ACCESS_KEY_ID SECRET_ACCESS_KEY REGION", "HOSTED_ZONE_ID"
    ),
    "vultr": _provider("Vultr", "VULTR", "API_KEY"),
}
