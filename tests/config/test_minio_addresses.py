"""Tests MinIO's variables for public addresses, as people write them."""

from __future__ import annotations

import pytest

from garage_lite.config import GlobalFlags, embedded_table, from_table
from garage_lite.config.minio import MinioVariables
from garage_lite.config.minio_addresses import with_public_addresses
from garage_lite.web.console.auth.origin_check import OriginCheck, RequestOrigin
from garage_lite.web.s3.protocol.request import virtual_host


def configured(table=(), **environ):
    config = from_table(embedded_table("/nowhere") | dict(table), None, GlobalFlags())
    variables = MinioVariables(environ)
    config = with_public_addresses(config, variables)
    assert not variables.unused()
    return config


@pytest.mark.parametrize(
    ("text", "origin"),
    [
        ("https://box.example.org/", "https://box.example.org"),
        ('"HTTPS://Box.Example.org:443"', "https://box.example.org"),
        (" http://nas.local:9001 ", "http://nas.local:9001"),
        ("box.example.org:8443", "https://box.example.org:8443"),
        ("http://[FD00::1]:9000", "http://[fd00::1]:9000"),
        ("https://café.example", "https://xn--caf-dma.example"),
        ("", None),
        ('""', None),
    ],
)
def test_urls(text, origin):
    config = configured(MINIO_SERVER_URL=text, MINIO_BROWSER_REDIRECT_URL=text)
    assert config.s3_api.public_endpoint == config.console.public_url == origin
    assert not config.warnings


@pytest.mark.parametrize(
    "text", ["https://", "https://${HOST}", "ftp://a", "http://0.0.0.0:9000", "http://u:secret@a"]
)
def test_a_wrong_url_is_reported_and_the_node_starts(text):
    config = configured(MINIO_SERVER_URL=text, MINIO_BROWSER_REDIRECT_URL=text)
    assert config.s3_api.public_endpoint is config.console.public_url is None
    assert ["has no effect" in each and "secret" not in each for each in config.warnings] == [1, 1]


def test_paths_are_reported():
    url = "https://example.org/minio/ui/"
    config = configured(MINIO_SERVER_URL=url, MINIO_BROWSER_REDIRECT_URL=url)
    assert config.s3_api.public_endpoint is None
    assert config.console.public_url == "https://example.org"
    assert ["path /minio/ui" in each for each in config.warnings] == [True, True]


def test_the_file_takes_precedence():
    table = {"console": {"public_url": "https://own.example/"}}
    assert not configured(table, MINIO_BROWSER_REDIRECT_URL="https://own.example").warnings
    config = configured(table, MINIO_BROWSER_REDIRECT_URL="https://other.example")
    assert config.console.public_url == "https://own.example/"
    assert "sets console.public_url" in config.warnings[0]


def test_every_domain_has_buckets():
    text = "Example.org, https://s3.example.org:9000/,*.s3.lan"
    s3 = configured(MINIO_DOMAIN=text, MINIO_SERVER_URL="https://s3.example.org").s3_api
    assert (s3.public_endpoint, s3.public_endpoint_path_style) == ("https://s3.example.org", True)
    hosts = ("a.example.org", "b.s3.example.org", "c.s3.lan:9000", "s3.example.org", "other")
    found = [virtual_host(host, s3.root_domain, s3.more_root_domains) for host in hosts]
    assert found == ["a", "b", "c", None, None]
    assert "is not a domain" in configured(MINIO_DOMAIN="${DOMAIN}").warnings[0]


def test_an_s3_address_that_names_a_bucket_is_reported():
    config = configured(MINIO_DOMAIN="example.org", MINIO_SERVER_URL="https://s3.example.org")
    assert config.s3_api.public_endpoint is None
    assert "MINIO_DOMAIN=s3.example.org" in config.warnings[0]


@pytest.mark.parametrize(
    ("url", "host"),
    [("https://a.example:8443", "a.example"), ("https://a.example", "A.example:443")],
)
def test_a_proxy_may_drop_or_add_the_port(url, host):
    check = OriginCheck(["box"], url)
    assert check.rejection(RequestOrigin("POST", host, url, marked=True)) is None
    assert check.rejection(RequestOrigin("POST", host, "https://a.example:1", marked=True))
