"""Finds out what a build of lego can do.

Its own statements are not enough. Debian's build calls its version "dev", and its `dnshelp` lists
providers that were left out. The providers are therefore read from the function names that every
Go program contains, even a stripped one.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple

from garage_lite.core.limits import KIB
from garage_lite.core.text.message import said
from garage_lite.services.certificates.providers import DEBIAN_VERSION, PROVIDERS
from garage_lite.services.certificates.settings import HttpsSettings

READ_BYTES: Final = 256 * KIB
_OVERLAP_BYTES: Final = 128
_FUNCTION: Final = re.compile(rb"/providers/dns/([a-z0-9]{1,40})\.\(\*DNSProvider\)\.Present")
_PACKAGES: Final = {"dnsupdate": "rfc2136"}
"""The codes of the providers whose Go package has another name."""


class LegoBuild(NamedTuple):
    version: tuple[int, int]
    providers: frozenset[str]
    """The DNS providers that were compiled in."""

    @property
    def is_5(self) -> bool:
        """Whether it has the command line of version 5."""
        return self.version >= (5, 0)

    @property
    def needs_email(self) -> bool:
        return self.version < (4, 30)

    def supports(self, code: str) -> bool:
        return code in self.providers and self.version >= PROVIDERS[code].since

    def offers(self, code: str, variable: str) -> bool:
        """Return whether to ask for an optional variable of a provider."""
        if variable == "GANDIV5_PERSONAL_ACCESS_TOKEN":
            return self.supports(code)
        return variable != "HETZNER_API_KEY"

    def provider_problem(self, settings: HttpsSettings) -> str | None:
        """Return why this build can't use the DNS provider of the settings, or None."""
        code, values = settings.dns_provider, settings.dns_credentials
        if code == "hetzner" and self.supports(code) and "HETZNER_API_TOKEN" not in values:
            return "Hetzner has closed the API for HETZNER_API_KEY. Give HETZNER_API_TOKEN."
        # Gandi issues no more API keys, but an old build can use one that exists.
        if not code or self.supports(code) or "GANDIV5_API_KEY" in values:
            return None
        return said(
            t"The installed lego can't use {PROVIDERS[code].title}. Install the current release of"
            t" lego 5, or use HTTP-01."
        )


DEBIAN: Final = LegoBuild(DEBIAN_VERSION, frozenset(PROVIDERS) - {"cloudflare", "porkbun"})
"""The build of Debian 12 and 13."""


def identify(help_text: str, compiled: frozenset[str]) -> LegoBuild:
    """Return the build with this output of `--help`. One without a version counts as the oldest
    that has its commands. `compiled` is empty if the program is a script that starts lego."""
    if found := re.search(r"VERSION:\s+v?(\d+)\.(\d+)", help_text):
        version = int(found[1]), int(found[2])
    elif re.search(r"^\s+certificates\b", help_text, re.MULTILINE):
        version = 5, 0
    else:
        return LegoBuild(DEBIAN.version, compiled or DEBIAN.providers)
    return LegoBuild(version, compiled or frozenset(PROVIDERS))


def compiled_providers(program: Path) -> frozenset[str]:
    """Return the codes of the DNS providers in the file. This blocks. Raises OSError."""
    packages: set[str] = set()
    window = b""
    with program.open("rb") as file:
        while part := file.read(READ_BYTES):
            window = window[-_OVERLAP_BYTES:] + part
            packages.update(name.decode() for name in _FUNCTION.findall(window))
    return frozenset(_PACKAGES.get(name, name) for name in packages)
