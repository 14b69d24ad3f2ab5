"""What a build needs to know about its publisher, and the parsers of those options."""

from __future__ import annotations

import argparse
import re
import urllib.parse
from pathlib import Path
from typing import Final, NamedTuple

NO_MAINTAINER: Final = "Unpublished build <nobody@unpublished.invalid>"
"""A package must name a maintainer. The domain `invalid` is reserved, so nobody gets the mail."""
SECRET_PREFIX: Final = "secret:"
"""Begins the file of a secret key, which would otherwise look like its public half."""
GITHUB_PATH: Final = "/releases/latest/download/"
"""The end of the release address of a repository on GitHub."""


class Publisher(NamedTuple):
    update_key: str = ""
    second_key: str = ""
    url: str = ""
    maintainer: str = NO_MAINTAINER

    def check(self) -> None:
        """Exit if the values don't fit together."""
        if not self.update_key and (self.second_key or self.url):
            raise SystemExit("--second-key and --url need --update-key")
        if self.second_key and self.second_key == self.update_key:
            raise SystemExit("the second key is the same as the first, so it can't replace it")


def add_options(parser: argparse.ArgumentParser, *, required: bool) -> None:
    """Add the options for all but the first key."""
    parser.add_argument(
        "--second-key",
        type=public_key,
        metavar="FILE|HEX",
        help="the public half of the offline key, which alone may change the keys",
    )
    parser.add_argument(
        "--url", type=folder_url, required=required, help="where releases are published"
    )
    parser.add_argument(
        "--maintainer",
        type=maintainer,
        required=required,
        default=NO_MAINTAINER,
        metavar="'NAME <EMAIL>'",
        help="of the Debian package",
    )


def from_options(update_key: str, arguments: argparse.Namespace) -> Publisher:
    """Exits if the options don't fit together."""
    publisher = Publisher(
        update_key, arguments.second_key or "", arguments.url or "", arguments.maintainer
    )
    publisher.check()
    return publisher


def public_key(given: str) -> str:
    """Parse a public key given as 64 hex digits, or as a file that contains them."""
    # An older secret key has no prefix.
    if Path(f"{given}.pub").is_file():
        raise argparse.ArgumentTypeError(f"{given} is the secret key: give {given}.pub")
    text = Path(given).read_text(errors="replace") if Path(given).is_file() else given
    if SECRET_PREFIX in text:
        raise argparse.ArgumentTypeError(
            "this is the secret key: give its .pub file. If others could see it, make a new key"
        )
    if not re.fullmatch(r"[0-9a-fA-F]{64}", text.strip()):
        raise argparse.ArgumentTypeError(f"{given} is no public key, which has 64 hex digits")
    return text.strip().lower()


def apt_keys(given: str) -> str:
    """Read a file with public GnuPG keys in ASCII armor."""
    text = Path(given).read_text(errors="replace") if Path(given).is_file() else ""
    if "PRIVATE KEY" in text or not text.startswith("-----BEGIN PGP PUBLIC KEY BLOCK-----"):
        raise argparse.ArgumentTypeError(f"{given} is not the output of `gpg --armor --export`")
    return text


def folder_url(given: str) -> str:
    """Parse the address of a folder on a web server. The result ends with a slash."""
    url = given.strip()
    is_plain = re.fullmatch(r"https?://[\w.:\[\]-]+(/[\w.~%+@=,/-]*)?", url, re.ASCII)
    if not is_plain or urllib.parse.urlsplit(url).port == 0:
        raise argparse.ArgumentTypeError(
            "give the http:// or https:// address of a folder, without a password or a query"
        )
    return url.rstrip("/") + "/"


def maintainer(given: str) -> str:
    match = re.fullmatch(r"([^<>\n]*[^<>\s]) *(<[^<>@\s]+@[^<>@\s]+>)", given.strip())
    if match is None:
        raise argparse.ArgumentTypeError("give a name and an email address, as 'NAME <EMAIL>'")
    if "," in re.sub(r'"[^"]*"', "", match[1]) or re.search(r"(@[^.]+|\.(local|lan))>", match[2]):
        raise argparse.ArgumentTypeError("Debian needs a name without a comma, and a public domain")
    return f"{match[1]} {match[2]}"
