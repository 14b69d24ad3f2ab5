"""Tests the domain check that proxies call before they request a certificate."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from dataclasses import replace

import aiohttp
import pytest
import pytest_asyncio

from tests.web.admin.conftest import Lone, serve_admin

Ask = tuple[str, aiohttp.ClientSession]


@pytest_asyncio.fixture
async def ask(lone: Lone) -> AsyncIterator[Ask]:
    """Serve two buckets: `blog`, a website with its own domain, and `private`."""
    blog = await lone.bucket("blog")
    await lone.bucket("private")
    for alias in ("www.example.net", "diary.web.example.org"):
        await lone.do("AddBucketAlias", {"bucketId": blog, "globalAlias": alias})
    access = {"websiteAccess": {"enabled": True, "indexDocument": "index.html"}}
    await lone.do("UpdateBucket", {"id": blog, "body": access})
    facts = replace(
        lone.context.facts, s3_root_domain=".s3.example.org", site_root_domain="web.example.org"
    )
    server = await serve_admin(replace(lone.context, facts=facts), "127.0.0.1:0")
    async with aiohttp.ClientSession() as client:
        yield f"http://127.0.0.1:{server.port}/check", client
    await server.stop()


@pytest.mark.parametrize(
    ("domain", "served"),
    [
        ("blog.web.example.org", True),
        ("blog", True),
        ("diary.web.example.org", True),
        ("www.example.net", True),
        ("WWW.Example.NET", True),
        ("blog.s3.example.org", True),
        ("private.s3.example.org", True),
        ("private.web.example.org", False),
        ("private", False),
        ("nobody.s3.example.org", False),
        ("nobody.web.example.org", False),
        ("web.example.org", False),
        ("s3.example.org", False),
        ("www.example.net:443", False),
        ("evil@www.example.net", False),
        ("", False),
    ],
)
async def test_check(ask: Ask, domain: str, served: bool) -> None:
    url, client = ask
    async with client.get(url, params={"domain": domain}) as answer:
        text = await answer.text()
        if served:
            assert (answer.status, text) == (200, f"Domain '{domain}' is managed by Garage")
            return
        assert answer.status == 400
        assert json.loads(text) == {
            "code": "InvalidRequest",
            "message": f"Bad request: Domain '{domain}' is not managed by Garage",
            "region": "garage",
            "path": "/check",
        }


async def test_questions_that_are_none(ask: Ask) -> None:
    url, client = ask
    for query in ("", "?domain=blog&domain=private", "?name=blog"):
        async with client.get(url + query) as answer:
            assert answer.status == 400
    async with client.post(url + "?domain=blog") as answer:
        assert answer.status == 405
