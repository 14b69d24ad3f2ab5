"""Applies MinIO's variables for public addresses to a configuration.

Earlier versions ignored most of them. So a value that can't be used causes a warning instead of
stopping the node, and an address in garage.toml takes precedence over a URL variable.
"""

from __future__ import annotations

import re
from dataclasses import replace
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from garage_lite.config import Config
from garage_lite.config.minio import MinioVariables
from garage_lite.config.schema import parse_root_domain

_CONSOLE: Final = "MINIO_BROWSER_REDIRECT_URL"
_S3: Final = "MINIO_SERVER_URL"
_DOMAINS: Final = "MINIO_DOMAIN"
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_HOST_NAME: Final = r"(?=.{1,253}\Z)[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*"


def with_public_addresses(config: Config, variables: MinioVariables) -> Config:
    """Return the configuration with these addresses, and a warning for each that has a problem."""
    for name, apply in ((_DOMAINS, _with_domains), (_S3, _with_s3), (_CONSOLE, _with_console)):
        if text := variables.get(name):
            try:
                config = apply(config, text)
            except ValueError as error:
                config = _warned(config, f"{name} has no effect: {error}")
    return config


def _warned(config: Config, warning: str) -> Config:
    return replace(config, warnings=(*config.warnings, warning))


def _with_domains(config: Config, text: str) -> Config:
    domains = []
    for entry in re.findall(r"[^,\s]+", text):
        if (domain := _host(parse_root_domain(entry).lstrip("."))) is None:
            raise ValueError(f"{entry!r} is not a domain such as s3.example.org")
        domains.append(domain)
    if not domains:
        return config
    s3 = replace(config.s3_api, root_domain=domains[0], more_root_domains=tuple(domains[1:]))
    return replace(config, s3_api=s3)


def _with_s3(config: Config, text: str) -> Config:
    s3, (origin, path) = config.s3_api, _split_url(text)
    if path:
        raise ValueError(
            f"it has the path {path}, but S3 needs a host name of its own, because signatures"
            " cover the path"
        )
    if s3.public_endpoint:
        _require_same(origin, s3.public_endpoint, "s3_api.public_endpoint")
        return config
    host = urlsplit(origin).hostname or ""
    roots = [root.lstrip(".").lower() for root in (s3.root_domain, *s3.more_root_domains) if root]
    if host not in roots and (above := [root for root in roots if host.endswith(f".{root}")]):
        raise ValueError(
            f"{host} is the address of a bucket under the domain {above[0]}. Set {_DOMAINS}={host}"
        )
    # MinIO's links have the bucket in the path, so the owner may have no wildcard DNS record.
    return replace(
        config, s3_api=replace(s3, public_endpoint=origin, public_endpoint_path_style=True)
    )


def _with_console(config: Config, text: str) -> Config:
    origin, path = _split_url(text)
    if config.console.public_url:
        _require_same(origin, config.console.public_url, "console.public_url")
        return config
    config = replace(config, console=replace(config.console, public_url=origin))
    if not path:
        return config
    return _warned(
        config,
        f"The path {path} in {_CONSOLE} has no effect: the console works only at the root of a"
        f" host. Let the proxy pass all of {origin}/ to it, or give it another host name or port",
    )


def _require_same(origin: str, configured: str, key: str) -> None:
    if configured.lower().rstrip("/") != origin:
        raise ValueError(f"the configuration file sets {key} to {configured}")


def _split_url(text: str) -> tuple[str, str]:
    """Return a URL's origin as browsers write it, and its path. Without a scheme, it is https."""
    # The value is left out, because a URL can hold a password.
    wrong = ValueError("it is not an address such as https://name.example.org")
    try:
        parts = urlsplit(text if "://" in text else f"https://{text}")
        host, port = _host(parts.hostname or ""), parts.port
    except ValueError:
        raise wrong from None
    if parts.scheme not in _DEFAULT_PORTS or host is None or "@" in parts.netloc or port == 0:
        raise wrong
    shown = "" if port in (None, _DEFAULT_PORTS[parts.scheme]) else f":{port}"
    return f"{parts.scheme}://{host}{shown}", parts.path.rstrip("/")


def _host(name: str) -> str | None:
    """Return a name or IP address as it appears in a Host header, or None if it can't."""
    try:
        address = ip_address(name)
    except ValueError:
        name = name.lower().removesuffix(".")
        if not name.isascii():
            encoded = name.encode("idna")
            name = encoded.decode() if encoded.decode("idna") == name else ""
        return name if re.fullmatch(_HOST_NAME, name) else None
    if address.is_unspecified:
        return None
    return f"[{address}]" if address.version == 6 else str(address)
