"""Which Basic and Digest credentials prove a secret, and how long a nonce works."""

import pytest

from garage_lite.web.console.dav import credentials
from garage_lite.web.console.dav.credentials import (
    Basic,
    Nonces,
    parse_credentials,
    proves_secret,
    repeats_upload,
)
from tests.web.console.dav.client import basic, digest


def digest_header(nonce="n", *, name="ann", secret="secret", method="PUT", uri="/a b", number=None):
    return digest(name, secret, f'realm="Garage Lite", nonce="{nonce}"', method, uri, number)


def answer_to(nonce, number=None):
    return parse_credentials(digest_header(nonce, number=number))


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        (basic("ann", "a:b"), Basic("ann", "a:b")),
        (basic("ann", "a").replace("Basic", "Bearer"), None),
        ("Basic é", None),
        ("", None),
    ],
)
def test_a_basic_header(header, expected):
    assert parse_credentials(header) == expected


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        pytest.param(basic("ann", "secret "), True, id="Basic"),
        pytest.param(basic("ann", "wrong"), False, id="wrong Basic"),
        pytest.param(digest_header().replace(",", ", "), True, id="Digest"),
        pytest.param(digest_header(uri="http://proxy/a%20b/"), True, id="another spelling"),
        pytest.param(digest_header(name="PC\\ann").replace("\\", "\\\\"), True, id="a domain"),
        pytest.param(digest_header(secret="wrong"), False, id="wrong Digest"),
        pytest.param(digest_header(method="GET"), False, id="another method"),
        pytest.param(digest_header(uri="/other"), False, id="another file"),
        pytest.param('Digest username="ann", uri="/a b"', False, id="no response"),
    ],
)
def test_the_proof_of_a_secret(header, expected):
    assert proves_secret(parse_credentials(header), "secret", "PUT", "/a%20b") is expected


@pytest.mark.parametrize(
    ("method", "age_s", "expected"),
    [("GET", 600, True), ("GET", 600.0001, False), ("PUT", 1200, True), ("PUT", 1201, False)],
)
def test_the_lifetime_of_a_nonce(method, age_s, expected):
    nonces = Nonces(b"secret")
    answer = answer_to(nonces.issue(50 * 10**6, upload_path="/a"))
    assert nonces.accept(answer, method, now_s=50 + age_s) is expected


def test_the_nonce_of_another_process_is_stale():
    answer = answer_to(Nonces(b"other").issue(0, upload_path=None))
    assert not Nonces(b"secret").accept(answer, "GET", now_s=0)


def test_a_response_works_once_even_after_it_is_forgotten(monkeypatch):
    monkeypatch.setattr(credentials, "USED_MAX", 2)
    nonces = Nonces(b"secret")

    def accepts(issued_us, number):
        answer = answer_to(nonces.issue(issued_us, upload_path=None), number)
        return nonces.accept(answer, "GET", now_s=0)

    assert accepts(issued_us=0, number=1)
    assert not accepts(issued_us=0, number=1)
    assert accepts(issued_us=0, number=2)
    assert accepts(issued_us=0, number=3)
    assert not accepts(issued_us=0, number=1)
    assert not accepts(issued_us=0, number=4)
    assert accepts(issued_us=1, number=1)
    assert accepts(issued_us=1, number=2)


@pytest.mark.parametrize(
    ("upload_path", "number", "expected"),
    [("/a", 1, True), ("/a", 2, False), ("/b", 1, False), (None, 1, False)],
)
def test_a_nonce_tells_of_a_challenged_upload(upload_path, number, expected):
    nonce = Nonces(b"secret").issue(0, upload_path)
    assert repeats_upload(answer_to(nonce, number), "/a") is expected
    assert not repeats_upload(Basic("ann", "secret"), "/a")
