"""Configuration snippets for applications, with this node's address and access key filled in.

The snippets come from the manual's pages, which say how their settings were checked. Only the
example values are replaced. This module does no I/O except reading the manual.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import Final
from urllib.parse import quote, urlsplit

from garage_lite.web.admin import manual

EXAMPLE_KEY: Final = "GK31c2f218a2e44f485b94239e"
EXAMPLE_SECRET: Final = "b892c0665f0ada8a4755dae98baa3b133590e11dae3bcc1f9d769d67f16c3835"
EXAMPLE_HOST: Final = "127.0.0.1"
EXAMPLE_PORT: Final = "3900"
EXAMPLE_DOMAIN: Final = "web.example.org"
"""The example root domain of websites. It stays unless the bucket's website has a public
address."""


@dataclass(frozen=True, slots=True)
class BucketAccess:
    """The settings that an application needs to access a bucket."""

    endpoint: str
    """The URL of the S3 API, without a path."""
    region: str
    bucket: str
    key_id: str
    secret: str
    site_url: str | None = None
    """The public address of the bucket's website, if it has one."""
    prefix: str = ""
    """The folder to which the key is limited, if it is."""

    @property
    def path(self) -> str:
        return f"{self.bucket}/{self.prefix}"

    @property
    def facts(self) -> dict[str, str]:
        """The values that every application needs, by the names of their labels."""
        place = {"endpoint": self.endpoint, "region": self.region, "bucket": self.bucket}
        return place | {"key": self.key_id, "secret": self.secret}

    @property
    def is_secure(self) -> bool:
        return urlsplit(self.endpoint).scheme == "https"

    @property
    def host(self) -> str:
        name = urlsplit(self.endpoint).hostname or ""
        return f"[{name}]" if ":" in name else name

    @property
    def port(self) -> int:
        return urlsplit(self.endpoint).port or (443 if self.is_secure else 80)


@dataclass(frozen=True, slots=True)
class Snippet:
    name: str
    title: str
    text: str
    page: str = ""
    """The application's page in the manual."""

    def hints(self, t: Callable[..., str]) -> list[str]:
        """Return what the user must do besides pasting it. `t` translates."""
        applies = {
            "connect.password": "RESTIC_PASSWORD" in self.text,
            "connect.server": self.name in _SERVERS,
            "connect.viewers": self.name == "peertube",
            "connect.ipv6": self.name == "mastodon" and "://[" in self.text,
            "connect.domain": EXAMPLE_DOMAIN in self.text,
            "connect.acls": "public-read" in self.text,
        }
        return [t(key, domain=EXAMPLE_DOMAIN) for key in applies if applies[key]]


_PAGES: Final = (
    ("rclone", "rclone", "photos"),
    ("restic", "restic", "backups"),
    ("nextcloud", "Nextcloud", "nextcloud"),
    ("mastodon", "Mastodon", "mastodon-media"),
    ("synapse", "Matrix Synapse", "synapse-media"),
    ("peertube", "PeerTube", "peertube-videos"),
)
"""For each application: its manual page, its display name, and the bucket name in its examples."""
_SERVERS: Final = ("nextcloud", "mastodon", "synapse", "peertube")
"""These need a whole bucket."""


@cache
def example(page: str) -> str:
    """Return the code block of a manual page that contains the example access key."""
    text = (manual.DIRECTORY / "applications" / f"{page}.md").read_text(encoding="utf-8")
    blocks: list[str] = re.findall(r"^```\w+\n(.*?)^```$", text, re.M | re.S)
    return next(block for block in blocks if EXAMPLE_SECRET in block).rstrip()


def snippets(access: BucketAccess) -> list[Snippet]:
    """Return a snippet for each known application."""
    found = [_aws(access)]
    for page, title, bucket in _PAGES:
        if access.prefix and page in _SERVERS:
            continue
        text = _filled_in(page, bucket, access)
        if access.prefix:
            folder = quote(f"/{access.prefix}laptop")  # restic reads its repository as a URL
            text = text.replace("/laptop\n", f"{folder}\n")
        found.append(Snippet(page, title, text, f"applications/{page}"))
    return [*found, _cyberduck(access)]


def _filled_in(page: str, bucket: str, access: BucketAccess) -> str:
    """Replace the example values in one pass, because the real ones may contain them."""
    by_pattern = {
        f"http://{EXAMPLE_HOST}:{EXAMPLE_PORT}": access.endpoint,
        EXAMPLE_HOST: access.host,
        EXAMPLE_PORT: str(access.port),
        "(?<='use_ssl' => )false": str(access.is_secure).lower(),
        r"(?<=[ '=])garage(?='|$)": _escaped(page, access.region),
        rf"(?<![\w.-]){bucket}(?![\w.-])": access.bucket,
        EXAMPLE_KEY: _escaped(page, access.key_id),
        EXAMPLE_SECRET: _escaped(page, access.secret),
    }
    if access.site_url is not None:
        by_pattern[f"{bucket}.{EXAMPLE_DOMAIN}"] = urlsplit(access.site_url).netloc
    values = list(by_pattern.values())
    examples = re.compile("|".join(f"({each})" for each in by_pattern), re.M)
    return examples.sub(lambda found: values[found.groups().index(found[0])], example(page))


def _escaped(page: str, value: str) -> str:
    """Escape a value for the page's syntax. An imported secret may have any printable character."""
    if page == "nextcloud":
        return value.replace("\\", "\\\\").replace("'", "\\'")
    if page in ("synapse", "peertube"):
        return value.replace("'", "''")
    return value if page == "rclone" else shlex.quote(value)


def _aws(access: BucketAccess) -> Snippet:
    # Without the option, older versions ignore the variable and send the file to Amazon.
    place = shlex.quote(f"s3://{access.path}") + ' --endpoint-url "$AWS_ENDPOINT_URL"'
    text = (
        f"export AWS_ACCESS_KEY_ID={shlex.quote(access.key_id)}\n"
        f"export AWS_SECRET_ACCESS_KEY={shlex.quote(access.secret)}\n"
        f"export AWS_DEFAULT_REGION={access.region}\n"
        f"export AWS_ENDPOINT_URL={access.endpoint}\n"
        f"aws s3 cp photo.jpg {place}\n"
        f"aws s3 ls {place}"
    )
    return Snippet("aws", "AWS CLI", text, "applications/aws-cli")


def _cyberduck(access: BucketAccess) -> Snippet:
    scheme = "" if access.is_secure else "HTTP, "
    text = (
        f"Preferences > Profiles: S3 ({scheme}Deprecated path style requests)\n"
        "Preferences > Connection > Timeout: 60\n"
        f"Server: {access.host}\nPort: {access.port}\nAccess Key ID: {access.key_id}\n"
        f"Secret Access Key: {access.secret}\nPath: /{access.path.rstrip('/')}"
    )
    return Snippet("cyberduck", "Cyberduck", text, "applications/cyberduck")
