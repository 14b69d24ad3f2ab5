"""What the first form of the wizard's restore asks for."""

import pytest

from garage_lite.web.console.state.machine import BackupAccess
from garage_lite.web.console.wizard.backup_choice import (
    _InFolder,
    _InvalidForm,
    _ListOfStates,
    _Offsite,
    _OnDisk,
    _read_choice,
)

NOW = "1970-01-01T00:01"
NOW_US = 60_000_000
LATER = "1970-01-01T00:02"
SERVER = {"backup": "server", "address": "https://s3.test/b", "key": "id", "secret": " secret "}
FRIEND = {"backup": "friend", "code": "code"}


def at_friend(before_us, is_listed=False):
    return _Offsite("friend:", BackupAccess(recovery_code="code", before_us=before_us), is_listed)


def on_server(region):
    return _Offsite("https://s3.test/b", BackupAccess(credentials=("id", "secret"), region=region))


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"folder": "/mnt/usb/"}, _InFolder("/mnt/usb")),
        ({"backup": "other", "folder": "/"}, _InFolder("/")),
        ({"backup": ":/mnt/usb"}, _InFolder("/mnt/usb")),
        ({"backup": ":/mnt/\0"}, _OnDisk(":/mnt/\0")),
        ({"backup": "1234:/backup"}, _OnDisk("1234:/backup")),
        (SERVER, on_server(None)),
        (SERVER | {"region": "eu"}, on_server("eu")),
        (FRIEND, at_friend(0)),
        (FRIEND | {"earlier": "on"}, _ListOfStates("code")),
        (FRIEND | {"earlier": "on", "before": NOW}, at_friend(NOW_US)),
        (FRIEND | {"before": LATER, "before_utc": NOW}, at_friend(NOW_US)),
        (FRIEND | {"state": str(NOW_US + 1)}, at_friend(NOW_US + 1, is_listed=True)),
    ],
)
def test_a_valid_form(fields, expected):
    choice = _read_choice(fields, NOW_US)
    assert (type(choice), choice) == (type(expected), expected)


@pytest.mark.parametrize(
    ("fields", "text_key"),
    [
        ({"folder": "usb"}, "storage.no_path"),
        ({"folder": "/mnt/.."}, "storage.no_path"),
        ({"folder": "/mnt/a\0b"}, "storage.no_path"),
        (SERVER | {"secret": ""}, "restore.no_key"),
        (SERVER | {"key": "", "address": ""}, "restore.no_key"),
        (SERVER | {"address": "/mnt/usb"}, "restore.no_address"),
        (FRIEND | {"before": "yesterday"}, "friends.before_wrong"),
        (FRIEND | {"before": LATER}, "friends.before_wrong"),
    ],
)
def test_an_invalid_form(fields, text_key):
    with pytest.raises(_InvalidForm) as raised:
        _read_choice(fields, NOW_US)
    assert raised.value.text_key == text_key
