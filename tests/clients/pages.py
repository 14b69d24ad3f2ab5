"""Extracts the examples from the manual's application pages, so that tests run what is documented.

A page shows an example address, key and bucket names, which a test replaces with its own. This
module knows nothing about the node or any application.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from tests.clients.conftest import Site

PAGES = Path(__file__).parent.parent.parent / "garage_lite" / "web" / "manual" / "applications"

ENDPOINT = "http://127.0.0.1:3900"
HOST = "127.0.0.1:3900"
ACCESS_KEY = "GK31c2f218a2e44f485b94239e"
SECRET_KEY = "b892c0665f0ada8a4755dae98baa3b133590e11dae3bcc1f9d769d67f16c3835"

_FENCE = re.compile(r"^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def shown(page: str, language: str, number: int = 0) -> str:
    """Return the page's fenced block in `language` at index `number`, unchanged."""
    text = (PAGES / f"{page}.md").read_text()
    blocks: list[tuple[str, str]] = _FENCE.findall(text)
    return [body for tongue, body in blocks if tongue == language][number]


def ours(text: str, site: Site, places: Mapping[str, str]) -> str:
    """Substitute this node's address and key, and the replacements in `places`, into an example.

    Every key of `places` must occur in the text. Otherwise the page and its test have diverged.
    """
    for stand_in, real in places.items():
        assert stand_in in text, f"{stand_in!r} is not shown any more"
        text = text.replace(stand_in, real)
    known = {HOST: site.host, ACCESS_KEY: site.key.access_key, SECRET_KEY: site.key.secret_key}
    for stand_in, real in known.items():
        text = text.replace(stand_in, real)
    return text
