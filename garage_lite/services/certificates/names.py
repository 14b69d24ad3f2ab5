"""Which host name serves what, and which certificates are needed. No I/O.

    DOMAIN           the S3 API
    console.DOMAIN   the console, if it is public; never a bucket
    BUCKET.DOMAIN    the bucket's website, or the S3 API in virtual-hosted style
    any other name   the website of the bucket that has this name

core/model/host_names.py decides between two buckets whose names lead to one host.

Each name has its own certificate, so that a name that fails does not block the others. With DNS-01,
one wildcard certificate covers the names directly under the domain.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.model.host_names import console_host, site_host
from garage_lite.services.certificates.settings import DNS_01, HttpsSettings

CERTIFICATES_MAX: Final = 50
"""Bounds the memory, and the orders that a key can cause by creating website buckets."""


def wildcard_of(host: str) -> str:
    return f"*.{host.partition('.')[2]}"


def needed_certificates(settings: HttpsSettings, site_aliases: Iterable[str]) -> list[str]:
    """Return the name of each certificate, the most important first. The list is not limited."""
    domain = settings.domain
    hosts = [console_host(domain)] if settings.public_console else []
    hosts += filter(None, (site_host(domain, alias) for alias in site_aliases))
    if settings.challenge == DNS_01:
        wildcard = f"*.{domain}"
        hosts = [wildcard, *(host for host in hosts if wildcard_of(host) != wildcard)]
    return list(dict.fromkeys([domain, *hosts]))
