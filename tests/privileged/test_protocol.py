"""Tests that the privileged service accepts only known operations with valid arguments."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.privileged.protocol import (
    OPERATIONS,
    REQUEST_BYTES_MAX,
    Refused,
    encode_line,
    read_request,
    read_response,
)

DISK = "sda-0123456789abcdef"


def test_a_request_is_read_as_it_was_written() -> None:
    asked = {"disk": DISK, "confirmation": ""}
    assert read_request(encode_line({"verb": "format_disk", **asked})) == ("format_disk", asked)


@pytest.mark.parametrize(
    "line",
    [
        b"", b"\n", b"list_disks\n", b"{}\n", b"[]\n", b'"list_disks"\n', b"null\n", b"\xff\xfe\n",
        b'{"verb": "list_disks"}',  # incomplete line
        b'{"verb": "list_disks"}\n{"verb": "list_disks"}\n',
        b'{"verb": ["list_disks"]}\n', b'{"verb": "sh"}\n', b'{"verb": "__class__"}\n',
        b'{"verb": "list_disks", "path": "/etc/shadow"}\n',
        b'{"verb": "format_disk", "disk": "sda-0123456789abcdef"}\n',
        b"[" * 4000 + b"\n",
        b'{"verb": "list_disks"' + b" " * REQUEST_BYTES_MAX + b"}\n",
    ],
)  # fmt: skip
def test_what_is_no_request(line: bytes) -> None:
    with pytest.raises(Refused) as refused:
        read_request(line)
    assert refused.value.code == "malformed"


@pytest.mark.parametrize(
    "disk",
    [
        "", "sda", f"../{DISK}", f"{DISK}\n", f"{DISK};reboot", f"/dev/{DISK}", DISK[:-1],
        DISK.replace("sda", "--force"), DISK.replace("sda", "sda "), DISK.replace("sda", "$(id)"),
        DISK.replace("sda", "sdа"), "s" * 99 + DISK,
        None, 7, True, [DISK], {"disk": DISK},
    ],
)  # fmt: skip
def test_what_names_no_disk(disk: object) -> None:
    with pytest.raises(Refused, match="invalid value for disk"):
        read_request(encode_line({"verb": "format_disk", "disk": disk, "confirmation": ""}))


WIFI = {"network": "Café #1", "passphrase": "", "country": ""}


@pytest.mark.parametrize(
    ("verb", "asked", "wrong"),
    [
        ("set_clock", {"seconds": 1_800_000_000}, [True, 0, -1, 1.8e9, "1800000000", 2**62]),
        ("join_wifi", {**WIFI, "network": "ö" * 16}, ["", "ö" * 17, "a\nb", "a\0", "\ud800", 7]),
        (
            "join_wifi",
            {**WIFI, "passphrase": "-" * 63},
            ["seven77", "x" * 64, "é" * 9],
        ),
        ("join_wifi", {**WIFI, "country": "FR"}, ["fr", "FRA", "F\n", None]),
    ],
)
def test_limits_of_arguments(verb: str, asked: dict[str, object], wrong: list[object]) -> None:
    assert read_request(encode_line({"verb": verb, **asked})).arguments == asked
    name = next(name for name, value in asked.items() if value != WIFI.get(name))
    for value in wrong:
        with pytest.raises(Refused, match=f"invalid value for {name}"):
            read_request(encode_line({"verb": verb, **asked, name: value}))


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(), lambda inner: st.lists(inner)
)


@given(st.binary())
def test_no_bytes_do_more_than_be_refused(line: bytes) -> None:
    with pytest.raises(Refused):
        read_request(line + b"\n")


@pytest.mark.tier("medium")
@given(st.sampled_from(sorted(OPERATIONS)), st.data())
def test_arguments_never_look_like_options_or_paths(verb: str, data: st.DataObject) -> None:
    """Validation rejects any argument that a program could mistake for an option or a path.

    The Wi-Fi network name and passphrase are exempt, because they are never passed as program
    arguments.
    """
    drawn = {name: data.draw(JSON | st.from_regex(r"[-/.].*")) for name in OPERATIONS[verb]}
    line = json.dumps({"verb": verb, **drawn}).encode() + b"\n"
    try:
        request = read_request(line)
    except Refused:
        return
    for name, value in request.arguments.items():
        free = name in ("network", "passphrase")
        assert free or not str(value).startswith(("-", "/", ".")), request


def test_answers() -> None:
    assert read_response(encode_line({"done": [1]})) == [1]
    with pytest.raises(Refused, match="sda is in use") as refused:
        read_response(encode_line({"refused": "in_use", "why": "sda is in use"}))
    assert refused.value.code == "in_use"
    for nonsense in (b"", b"\n", b"{}\n", b'{"refused": 1}\n', b"[" * 9000):
        with pytest.raises(Refused) as refused:
            read_response(nonsense)
        assert refused.value.code == "failed"
