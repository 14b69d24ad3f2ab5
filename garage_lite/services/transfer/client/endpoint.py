"""A remote server's address and credentials, and the region, host and path of a request to it."""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final
from urllib.parse import quote, urlsplit

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import trim
from garage_lite.services.transfer.client.errors import WrongRegion
from garage_lite.services.transfer.client.providers import DEFAULT_REGION, OTHER, recognize

ADDRESSING_STYLES: Final = ("auto", "path", "virtual")
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_HOST_NAME: Final = re.compile(r"[a-z0-9_]([a-z0-9_.-]*[a-z0-9_])?\.?")
TOKEN_CHARS_MAX: Final = 16 * 1024
REGION: Final = re.compile(r"[A-Za-z0-9_.-]{1,64}")


class Regions:
    """Decides which region a request is signed for and sent to, and where data may be stored."""

    def __init__(self, host: str, typed: str) -> None:
        """`typed` is the region that the owner gave beside the address, or empty."""
        self._host = host
        self.provider, self._in_host, _ = recognize(host)
        self._typed = self._place(typed)
        self.named = self.provider.normal_region(self._in_host) or self._typed
        """The only region in which data may be stored, or empty if the owner named none."""
        first = typed if self.provider is OTHER else self.provider.signing_region or self.named
        self.first = first or DEFAULT_REGION
        """The region for signatures until the server asks for another."""

    def _place(self, typed: str) -> str:
        """Drop the names that people give only because S3 clients demand a region."""
        provider = self.provider
        region = provider.normal_region(typed)
        if region == "auto" or (region == DEFAULT_REGION and not provider.regional_host):
            return ""
        return region if provider is not OTHER or provider.has_region(region) else ""

    def host_in(self, region: str) -> str:
        """Return the host that serves `region`. It always belongs to the same provider."""
        provider = self.provider
        if not provider.has_region(region) or region == provider.normal_region(self._in_host):
            return self._host
        if self._in_host:
            return self._host.replace(f"s3-{self._in_host}", f"s3.{self._in_host}").replace(
                self._in_host, region, 1
            )
        if provider.regional_host:
            _, colon, port = self._host.partition(":")
            return provider.regional_host.format(region) + colon + port
        return self._host

    def of_redirect(self, target: str) -> str:
        """Return the region of a URL or host of the same provider, or empty."""
        provider, region, _ = recognize(re.sub("^https?://", "", target[:300]).partition("/")[0])
        if provider is not self.provider:
            return ""
        return provider.normal_region(region) or (DEFAULT_REGION if provider.regional_host else "")

    def _is_other(self, region: str) -> bool:
        return bool(self.named) and region != self.named and self.provider.has_region(region)

    def check_settings(self) -> None:
        """Raise WrongRegion if the owner named two regions."""
        if self._is_other(self._typed):
            raise WrongRegion(
                said(
                    t"The address is in the region {self.named}, but the region is set to"
                    t" {self._typed}. Correct one of them."
                )
            )

    def check_bucket(self, bucket: str, reported: str) -> None:
        """Raise WrongRegion if the server reports the bucket in another region than the named."""
        if self._is_other(region := self.provider.normal_region(reported)):
            raise WrongRegion(
                said(
                    t"The bucket {bucket} is in the region {region}, not in {self.named}, so"
                    t" nothing is sent to it. Choose another bucket, or use {self.host_in(region)}"
                    t" with the region {region}."
                )
            )


@dataclass(frozen=True)
class Endpoint:
    """Raises InvalidArgument for unusable values."""

    url: str
    """The scheme, host and port, as `split_url` returns them."""
    access_key_id: str
    secret_access_key: str = field(repr=False)
    region: str = ""
    """As the owner typed it. See `Regions`."""
    addressing: str = "auto"
    """ "path", "virtual", or "auto": path style unless the server asks for virtual hosts."""
    ca_pem: str = field(default="", repr=False)
    """Certificates to trust in addition to the system's."""
    session_token: str = field(default="", repr=False)
    """Part of temporary credentials."""

    def __post_init__(self) -> None:
        url, path = split_url(self.url)
        if path:
            raise InvalidArgument(said(t"The server's address must have no path. Use {url}."))
        object.__setattr__(self, "url", url)
        if not re.fullmatch(r"[!-~]+", self.access_key_id):
            raise InvalidArgument("The access key ID is empty, or has spaces or non-ASCII letters.")
        if not self.secret_access_key or not self.secret_access_key.isprintable():
            raise InvalidArgument("The secret access key is empty or has control characters.")
        if len(self.session_token) > TOKEN_CHARS_MAX or re.search("[^!-~]", self.session_token):
            raise InvalidArgument(
                "The session token is too long, or has spaces or non-ASCII letters."
            )
        if self.region and not REGION.fullmatch(self.region):
            raise InvalidArgument("A region may contain only letters, digits, dots and dashes.")
        if self.addressing not in ADDRESSING_STYLES:
            raise InvalidArgument("The addressing style must be auto, path or virtual.")
        if self.addressing == "virtual" and _is_address(urlsplit(url).hostname or ""):
            raise InvalidArgument("Virtual-host addressing needs a host name, not an IP address.")

    @property
    def scheme(self) -> str:
        return self.url.partition("://")[0]

    @property
    def host(self) -> str:
        """The host, with the port unless it is the default."""
        return self.url.partition("://")[2]

    @cached_property
    def regions(self) -> Regions:
        return Regions(self.host, self.region)

    def locate(self, bucket: str, key: str, region: str, virtual: bool) -> tuple[str, str]:
        """Return the host and the encoded path of a request. The key is not normalised."""
        host = self.regions.host_in(region)
        path = quote(key, safe="/", errors="surrogateescape")
        if virtual and _HOST_NAME.fullmatch(bucket):
            return f"{bucket}.{host}", f"/{path}"
        return host, f"/{quote(bucket, safe='')}" + (f"/{path}" if key else "")


def split_url(text: str) -> tuple[str, str]:
    """Split an address as people type it into the server's URL and a path without outer slashes.

    The scheme defaults to https. A bucket in a known provider's host moves to the path. Raises
    InvalidArgument, whose message does not repeat the text, since that may contain a secret.
    """
    text = trim(text)
    unusable = InvalidArgument("The address must look like https://s3.example.com:9000.")
    if "@" in text:
        raise InvalidArgument("The address must not contain credentials.")
    try:
        parts = urlsplit(text if "://" in text else f"https://{text}")
        port, name = parts.port, (parts.hostname or "").encode("idna").decode()
    except ValueError:
        raise unusable from None
    if parts.scheme not in _DEFAULT_PORTS or parts.query or parts.fragment or port == 0:
        raise unusable
    if not (_HOST_NAME.fullmatch(name) or _is_address(name)):
        raise unusable
    host = f"[{name}]" if ":" in name else name
    if port not in (None, _DEFAULT_PORTS[parts.scheme]):
        host += f":{port}"
    if bucket := recognize(host).bucket:
        host = host.removeprefix(f"{bucket}.")
    return f"{parts.scheme}://{host}", (bucket + parts.path).strip("/")


def _is_address(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True
