"""The HTTPS settings of one node, and their validation. No I/O.

Everything that lego receives from the user passes through `validated`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from garage_lite.core.errors import BadRequest
from garage_lite.core.model.host_names import LABEL, is_domain
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import plain, trim, unquote
from garage_lite.services.certificates.providers import PROVIDERS
from garage_lite.web.site.host import ascii_name

LETS_ENCRYPT: Final = "https://acme-v02.api.letsencrypt.org/directory"
HTTP_01: Final = "http-01"
DNS_01: Final = "dns-01"
DOMAIN_CHARS_MAX: Final = 64
"""lego puts the name into the certificate's common name, which has this limit."""
VALUE_CHARS_MAX: Final = 2048

_EMAIL: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.+'=-]{0,63}@(.{1,180})")
_LOCAL_SUFFIXES: Final = (".local", ".localhost")


@dataclass(frozen=True, slots=True)
class HttpsSettings:
    domain: str = ""
    email: str = ""
    accept_terms: bool = False
    challenge: str = HTTP_01
    dns_provider: str = ""
    dns_credentials: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The provider's variables, by name."""
    dns_resolver: str = ""
    """The `address:port` that lego asks instead of the system's resolver."""
    dns_propagation_check: bool = True
    public_console: bool = False
    router_ports: bool = False
    """Whether the node asks the router to forward the web ports."""
    directory_url: str = LETS_ENCRYPT
    ca_certificate: str = ""
    """The root certificate of the ACME server's own TLS, as PEM, if the system lacks it."""


def validated(settings: HttpsSettings) -> HttpsSettings:
    """Return the settings in their normal form. Raises BadRequest."""
    domain, email = parse_domain(settings.domain), settings.email.strip()
    found = _EMAIL.fullmatch(email)
    if email and (found is None or not is_domain(found[1].lower())):
        raise BadRequest(said(t"{_quoted(email)} is not an email address."))
    if not settings.accept_terms:
        raise BadRequest(
            "You must accept the certificate authority's terms of service to get certificates."
        )
    settings = replace(
        settings,
        domain=domain,
        email=email,
        directory_url=_directory_url(settings.directory_url),
        ca_certificate=settings.ca_certificate.strip(),
    )
    if settings.challenge == DNS_01:
        return _with_provider(settings)
    if settings.challenge != HTTP_01:
        raise BadRequest(said(t"The challenge must be {HTTP_01} or {DNS_01}."))
    if settings.dns_provider or settings.dns_credentials or settings.dns_resolver:
        raise BadRequest(said(t"DNS settings only apply to the challenge {DNS_01}."))
    return settings


def parse_domain(text: str) -> str:
    """Return the domain in lower-case ASCII. A pasted URL is accepted too. Raises BadRequest."""
    name = (
        re.sub(r"^https?://", "", plain(unquote(text)).lower()).removesuffix("/").removesuffix(".")
    )
    if name.startswith("*."):
        raise BadRequest(
            said(t"Enter the domain without `*.`. The challenge {DNS_01} adds a wildcard.")
        )
    name = ascii_name(name)
    if _is_address(name):
        raise BadRequest(
            said(t"{_quoted(text)} is an IP address. Enter a domain, such as example.org.")
        )
    if not is_domain(name):
        raise BadRequest(
            said(
                t"{_quoted(text)} is not a domain. Enter a name such as example.org, without a"
                t" port or a path."
            )
        )
    if name.endswith(_LOCAL_SUFFIXES):
        raise BadRequest(
            said(t"{name} only exists on the local network, so it can't get a certificate.")
        )
    if len(name) > DOMAIN_CHARS_MAX:
        raise BadRequest(said(t"The domain is longer than {DOMAIN_CHARS_MAX} characters."))
    return name


def _is_address(text: str) -> bool:
    try:
        ip_address(text.strip("[]"))
    except ValueError:
        return False
    return "%" not in text


def _directory_url(text: str) -> str:
    url = plain(text) or LETS_ENCRYPT
    try:
        parts = urlsplit(url)
        host = parts.hostname or ""
        is_valid = parts.scheme == "https" and parts.port != 0 and "@" not in parts.netloc
    except ValueError:
        host, is_valid = "", False
    is_host = _is_address(host) or re.fullmatch(rf"{LABEL}(\.{LABEL})*", host)
    if not (is_valid and is_host and re.fullmatch(rf"[!-~]{{1,{VALUE_CHARS_MAX}}}", url)):
        raise BadRequest(said(t"The ACME directory {_quoted(text)} is not an https:// URL."))
    return url


def _with_provider(settings: HttpsSettings) -> HttpsSettings:
    code = settings.dns_provider.strip().lower()
    provider = PROVIDERS.get(code)
    if provider is None:
        raise BadRequest(
            said(
                t"{_quoted(code)} is not a supported DNS provider. `garage-lite domain providers`"
                t" lists them."
            )
        )
    allowed = (*provider.required, *provider.optional)
    values = {name: trim(value) for name, value in settings.dns_credentials.items()}
    for name, value in values.items():
        if name not in allowed:
            raise BadRequest(
                said(t"{code} has no setting {_quoted(name)}. It has: {', '.join(allowed)}.")
            )
        if len(value) > VALUE_CHARS_MAX or not value.isprintable():
            raise BadRequest(
                said(t"{name} must be one line of at most {VALUE_CHARS_MAX} characters.")
            )
    values = {name: value for name, value in values.items() if value}
    if missing := [name for name in provider.required if name not in values]:
        raise BadRequest(said(t"{code} needs {', '.join(missing)}."))
    if not values:
        raise BadRequest(said(t"{code} needs {' or '.join(provider.optional[:-1])}."))
    resolver = _resolver(plain(settings.dns_resolver))
    return replace(settings, dns_provider=code, dns_credentials=values, dns_resolver=resolver)


def _resolver(text: str) -> str:
    if not text:
        return ""
    host, port = (text, "53") if _is_address(text) else text.rpartition(":")[::2]
    if not (_is_address(host) and re.fullmatch(r"[0-9]{1,5}", port) and 0 < int(port) < 65_536):
        raise BadRequest(
            said(t"The DNS resolver {_quoted(text)} is not an IP address with a port.")
        )
    host = host.strip("[]")
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _quoted(text: str) -> str:
    return repr(text[:100])
