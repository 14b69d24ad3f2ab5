"""Outgoing TLS connections accept the same authorities on every Python."""

from __future__ import annotations

import ssl

import pytest

from garage_lite.server import authorities
from garage_lite.services.transfer.client.connection import trusting
from garage_lite.web.http.tls import client_context


def as_in_python_3_13() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


def like_that_of_aiohttp() -> ssl.SSLContext:
    context = as_in_python_3_13()
    authorities._load_on_first_use(context)
    context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname="localhost")
    return context


@pytest.mark.parametrize("make", [client_context, lambda: trusting(""), like_that_of_aiohttp])
def test_a_private_ca_needs_no_key_usage_but_servers_are_verified(make, monkeypatch) -> None:
    monkeypatch.setattr(ssl, "create_default_context", as_in_python_3_13)
    context = make()
    assert not context.verify_flags & ssl.VERIFY_X509_STRICT
    assert context.verify_mode is ssl.CERT_REQUIRED and context.check_hostname
