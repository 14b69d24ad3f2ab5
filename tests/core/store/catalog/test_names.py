"""Tests that bucket names follow AWS's rules and access keys follow those of Garage 2.3."""

from __future__ import annotations

import re

import pytest

from garage_lite.core.errors import InvalidArgument, InvalidName
from garage_lite.core.store.catalog.names import (
    check_access_key,
    check_bucket_name,
    new_key_id,
    new_secret,
    weak_key_warning,
)


class CountingEntropy:
    def token(self, length: int) -> bytes:
        return bytes(range(length))


@pytest.mark.parametrize(
    "name", ["abc", "a" * 63, "my-bucket", "my.bucket.com", "1a2", "0-0", "1.2.3", "a--b", "256"]
)
def test_good_bucket_names(name: str) -> None:
    check_bucket_name(name)


@pytest.mark.parametrize(
    "name",
    [
        *["", "ab", "a" * 64, "Abc", "a_b", "a b", "abc\n", "-ab", "ab-", ".ab", "ab.", "été"],
        *["a..b", "a.-b", "a-.b", "192.168.5.4", "xn--abc", "abc-s3alias", "abc--ol-s3"],
        *["abc.mrap", "abc--x-s3", "a/b", "a\x00b", "１２３"],
    ],
)
def test_bad_bucket_names(name: str) -> None:
    with pytest.raises(InvalidName):
        check_bucket_name(name)


def test_punycode_where_it_is_allowed() -> None:
    check_bucket_name("xn--caf-dma", allow_punycode=True)


def test_the_message_says_which_rule() -> None:
    with pytest.raises(InvalidName, match="IP address"):
        check_bucket_name("10.0.0.1")


@pytest.mark.parametrize(
    "key_id", ["GK" + "0" * 24, "minioadmin", "a.b_c-D9", "abc", "me+s3@example.org"]
)
def test_good_key_ids(key_id: str) -> None:
    check_access_key(key_id, "s" * 16)


@pytest.mark.parametrize(
    "key_id", ["", "ab", "a/b", "has space", "has:colon", "é2345678", "a" * 129]
)
def test_bad_key_ids(key_id: str) -> None:
    with pytest.raises(InvalidArgument):
        check_access_key(key_id, "s" * 16)


@pytest.mark.parametrize(
    "secret", ["", "s" * 7, "s" * 15 + " ", "s" * 16 + "\n", "\udc80" * 16, "s" * 257]
)
def test_bad_secrets_are_refused_and_not_repeated(secret: str) -> None:
    with pytest.raises(InvalidArgument) as caught:
        check_access_key("GK123456", secret)
    assert not secret or secret not in caught.value.message


@pytest.mark.parametrize(
    "key_id, secret, subject",
    [
        ("minioadmin", "password", "secret"),
        ("root", "clé très secrète du NAS", "access key id"),
    ],
)
def test_short_credentials_are_accepted_with_a_warning(key_id, secret, subject) -> None:
    check_access_key(key_id, secret)
    warning = weak_key_warning(key_id, secret)
    assert warning.startswith(f"The {subject}") and secret not in warning
    assert weak_key_warning("GK123456", "s" * 16) is None


def test_generated_keys_have_garages_form() -> None:
    key_id, secret = new_key_id(CountingEntropy()), new_secret(CountingEntropy())
    assert re.fullmatch("GK[0-9a-f]{24}", key_id)
    assert re.fullmatch("[0-9a-f]{64}", secret)
    check_access_key(key_id, secret)


@pytest.mark.parametrize("name", ["a..b", "a.-b", "x--ol-s3", "1.2.3.400"])
def test_a_name_that_garage_accepts_can_be_imported(name: str) -> None:
    check_bucket_name(name, imported=True)
    for refused, imported in ((name, False), ("1.2.3.4", True), ("../a", True)):
        with pytest.raises(InvalidName):
            check_bucket_name(refused, imported=imported)
