"""Tests that the access log identifies each request, with no secrets and no forged content."""

from __future__ import annotations

import pytest

from garage_lite.web.http.middleware import request_line


def line(target: str, note: str = "") -> str:
    return request_line("GET", target, 200, 5, 1_250, "key", "GK1", "00FF", note)


def test_the_line_of_a_request() -> None:
    assert line("/b/k") == "GET /b/k 200 5 bytes 1.2 ms key GK1 request 00FF"
    assert line("/b/k", "client gone").endswith("request 00FF client gone")


def test_the_address_follows_the_released_fields() -> None:
    logged = request_line("GET", "/b/k", 200, 5, 1_250, "key", "GK1", "00FF", "Code", "::1")
    assert logged == f"{line('/b/k', 'Code')} from ::1"


def test_a_target_is_one_word_of_bounded_length() -> None:
    assert line("/a 403 b").split()[1] == "/a\\x20403\\x20b"
    assert len(line("/" + "é" * 9000)) < 4200


@pytest.mark.parametrize(
    ("target", "shown"),
    [
        ("/b/k?x-id=GetObject", "/b/k?x-id=GetObject"),
        ("/b/k?X-Amz-Signature=5ec4e7&a=b", "/b/k?X-Amz-Signature=...&a=b"),
        ("/_s/abc?file=a&access=5ec4e7.1&zip", "/_s/...?file=a&access=...&zip"),
        ("/_s/abc?%61ccess=5ec4e7", "/_s/...?%61ccess=..."),
        ("/b/k?next=%2F%3Faccess%3D5ec4e7", "/b/k?next=%2F%3Faccess%3D..."),
        ("/welcome?code=5ec4e7&barcode=1", "/welcome?code=...&barcode=1"),
        ("/b/k?x-amz-security-token=5ec4e7", "/b/k?x-amz-security-token=..."),
        ("/b/k?Signature=5ec4e7&AWSAccessKeyId=GK", "/b/k?Signature=...&AWSAccessKeyId=..."),
        ("/b/é?é", "/b/\\xe9?\\xe9"),
        ("/b/\udcff", "/b/\\udcff"),
    ],
)
def test_targets_are_shown_without_secrets_and_in_ascii(target: str, shown: str) -> None:
    assert line(target).split()[1] == shown


TOKEN = "abcdefghijklmnopqrstuvwxyz"


@pytest.mark.parametrize(
    "target",
    [
        *(f"{start}{TOKEN}" for start in ("/_s/", "/%5Fs/", "/%5f%73/", "/_S/", "/%255Fs/")),
        *(f"{start}{TOKEN}" for start in ("//_s//", "/_s%2F", "/_s?", "/_s/?", "/_s/%20", "/_s\\")),
        *(f"{start}{TOKEN}" for start in ("http://host/%5Fs/", "/b/_s/", "/b?to=%2F_s%2F")),
        f"/_s/{TOKEN[:13]}%0D%0A{TOKEN[13:]}",
        f"/_s/%61{TOKEN[1:]}.",
        *(f"/b/k?{name}={TOKEN}" for name in ("%58-Amz-Signature", "X%2DAmz-Signature")),
        *(f"/b/k?{name}={TOKEN}" for name in ("Signatur%65", "%53ignature")),
        f"/b/k%3FX-Amz-Signature%3D{TOKEN}",
        f"/b/k%3FX-Amz-Security-Token%3D{TOKEN}",
        *(f"/b/k{name}={TOKEN}" for name in ("&X-Amz-Signature", "%3Faccess", ";code", "#code")),
        *(f"/b/k?{name}={TOKEN}" for name in ("access_token", "secretAccessKey", "secret")),
        f"/b/k?x-amz-server-side-encryption-customer-key={TOKEN}",
        f"http://user:{TOKEN}@host/b/k",
    ],
)
def test_no_spelling_of_a_secret_is_logged(target: str) -> None:
    assert not any(TOKEN[start : start + 4] in line(target) for start in range(len(TOKEN) - 3))


@pytest.mark.parametrize(
    "target",
    [
        "/b/my_s/k",
        "/b/_s/k",
        "/b/_static/" + TOKEN,
        "/b/a%20b=c?d=e",
        "/b/code=1/a@b?continuation-token=c",
    ],
)
def test_other_names_are_logged_in_full(target: str) -> None:
    assert line(target).split()[1] == target
