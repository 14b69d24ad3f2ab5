"""Keeps these tests away from the machine's proxy, authorities and resolver."""

import os
import socket

import pytest

from garage_lite.outgoing.settings import OutgoingSettings, use_settings
from tests.outgoing.servers import NAME
from tests.web.certificates import make_certificate


@pytest.fixture(autouse=True)
def isolated(monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("SSL_CERT_FILE", os.devnull)
    monkeypatch.setenv("SSL_CERT_DIR", os.devnull)

    def getaddrinfo(host, *arguments, real=socket.getaddrinfo, **options):
        if host not in (NAME, "127.0.0.1", "other.test"):
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return real("127.0.0.1", *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    yield
    use_settings(OutgoingSettings())


@pytest.fixture(scope="session")
def pair(tmp_path_factory):
    """A private authority's certificate for NAME, and its key."""
    return make_certificate(tmp_path_factory.mktemp("authority"), "private", NAME)
