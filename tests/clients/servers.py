"""Prepares a node for a server application with nothing but the commands on its manual page."""

from __future__ import annotations

import shlex

from garage_lite.web.console.handlers.snippets import BucketAccess, snippets
from tests.clients.conftest import Site
from tests.clients.pages import shown
from tests.support.process import Key, NodeProcess


def follow_page(node: NodeProcess, page: str, number: int = 0) -> Site:
    """Run the page's block of commands at index `number`, and return the key that they create.

    The endpoint has a host name, because SDKs use path style for an IP address in any case.
    """
    commands = [shlex.split(line) for line in shown(page, "sh", number).splitlines()]
    for program, *words in commands:
        assert program == "garage-lite"
        node.cli(*words)
    (name,) = (words[-1] for words in commands if words[1:3] == ["key", "create"])
    key = Key.of(node.asked(f"GetKeyInfo?search={name}&showSecretKey=true"))
    return Site(f"http://localhost:{node.s3_port}", key)


def snippet(page: str, site: Site, bucket: str, website: str | None = None) -> str:
    """Return the page's settings as the console shows them."""
    key = site.key.access_key, site.key.secret_key
    access = BucketAccess(site.endpoint, site.region, bucket, *key, website)
    return next(each.text for each in snippets(access) if each.name == page)
