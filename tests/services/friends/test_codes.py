"""Tests the codes and names of friends, as people paste and type them."""

import textwrap

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.pairing import invitation
from garage_lite.services.friends import codes, record

ADDRESSES = (TcpAddress("box.example.org", 3901), TcpAddress("2001:db8::7", 3901))
INVITATION = codes.Invitation(bytes(range(32)), b"s" * 16, ADDRESSES, 10**11, "attic")
RECOVERY = codes.RecoveryCode(bytes(range(32)), b"s" * 16, ADDRESSES, b"t" * 16, ADDRESSES[1])
PASTED = (
    str,
    str.lower,
    lambda code: f"  “{code}”\r\n",
    lambda code: f"garage-lite friend add {code} --space SIZE",
    lambda code: "Ben wrote:\n> " + "\n> ".join(textwrap.wrap(code, 60)) + "\n> See you\n",
    lambda code: f"Recovery code: {code}\nPassphrase: some words\n{code}",
    lambda code: code.replace("0", "O").replace("1", "l").replace("-", " "),
)


@pytest.mark.parametrize("code", [INVITATION, RECOVERY])
@pytest.mark.parametrize("paste", PASTED)
def test_a_code_is_found_in_what_people_paste(code, paste):
    assert codes.decode(paste(code.encode())) == code


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (INVITATION.encode()[:-3], "typo or is incomplete"),
        (INVITATION.encode()[:30] + "U" + INVITATION.encode()[31:], "typo"),
        (f"{INVITATION.encode()}\n{RECOVERY.encode()}", "several codes"),
        ("", "not a friend's code"),
        (invitation.encode(invitation.Invitation(bytes(32), bytes(16), ADDRESSES, 1)), "GLF1"),
        ("GLF1" + invitation.with_checksum(b"\x91\x02"), "newer version"),
    ],
)
def test_a_bad_code_gets_its_own_message(text, message):
    with pytest.raises(InvalidArgument, match=message):
        codes.decode(text)


def test_an_invitation_is_no_recovery_code():
    with pytest.raises(InvalidArgument, match="This is an invitation"):
        codes.decode_recovery(INVITATION.encode())


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (RECOVERY.encode(), True),
        (RECOVERY.encode()[:-9].lower(), True),
        ("glr1", False),
        ("glfiles", False),
        (f"/mnt/{RECOVERY.encode()}", False),
    ],
)
def test_a_folder_is_not_taken_for_a_code(text, expected):
    assert codes.looks_like_code(text) is expected


@pytest.mark.parametrize(
    ("typed", "name"),
    [("Zoé", "zoe"), (" Aunt Mary ", "aunt-mary"), ("friend:O'Neil", "o-neil"), ("7", "7")],
)
def test_names_are_simplified(typed, name):
    assert record.normal_name(typed) == name


@pytest.mark.parametrize("typed", ["", "-", "a/b", "<b>", "x" * 41, "友"])
def test_unusable_names_are_refused(typed):
    with pytest.raises(InvalidArgument, match="1 to 40"):
        record.normal_name(typed)
