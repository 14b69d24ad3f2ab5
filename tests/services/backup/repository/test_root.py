"""The root file, and the keys in it."""

import base64
import json
import os
from dataclasses import asdict, replace

import pytest

from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.keys import SEGMENT_BYTES, Keys
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.repository.root import (
    ROOT_BYTES_MAX,
    Generation,
    Owner,
    Root,
    SealedRoot,
    Summary,
    encode_root,
    format_of,
    open_root,
    parse_root,
)

GENERATION = Generation(Summary(5, "attic", "0.2.0", 1, 2, 3, 4), ["ab" * 32], 6, 7)
ROOT = Root("id", 3, Owner("node", "store"), Retention(), (GENERATION,))


@pytest.fixture(scope="module")
def keys():
    return Keys.new("right", os.urandom)


def test_only_the_passphrase_opens_an_encrypted_root(keys):
    data = encode_root(ROOT, keys, os.urandom)
    sealed = parse_root(data)
    assert format_of(data) == 2 and b"attic" not in data + base64.b64decode(sealed.body)
    assert open_root(sealed, Keys.unwrap(sealed.wrapped, "right")) == ROOT
    assert Keys.unwrap(sealed.wrapped, "wrong \udcff") is None
    assert open_root(sealed, Keys()) is None
    longer = replace(ROOT, generations=(GENERATION,) * 20)
    assert len(encode_root(longer, keys, os.urandom)) == len(data)


def test_every_changed_or_missing_byte_is_damage():
    data = encode_root(ROOT, Keys(), os.urandom)
    assert open_root(parse_root(data), Keys()) == ROOT
    for at in range(len(data)):
        assert parse_root(data[:at]) is None
        assert parse_root(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]) is None


def test_a_destination_cannot_make_up_a_root(keys):
    text = json.dumps(asdict(ROOT)).encode()
    name = bytes(32)
    (segment,) = keys.seal(name, [text.ljust(SEGMENT_BYTES)])
    for box in (bytes(24) + segment, Keys().seal_message(text, os.urandom), b"", b"short"):
        assert open_root(SealedRoot(keys.wrapped, base64.b64encode(box)), keys) is None
    assert open_root(SealedRoot(None, text), keys) is None


@pytest.mark.parametrize("cost", [{"passes": 10**6}, {"passes": 0}, {"memory_kib": 1 << 20}])
def test_a_root_cannot_ask_for_much_time_or_memory(keys, cost):
    costly = Keys(bytes(32), keys.wrapped._replace(**cost))
    assert parse_root(encode_root(ROOT, costly, os.urandom)) is None


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ('"made_ms": 5', '"made_ms": "5"'),
        ('"made_ms": 5', '"made_ms": 999999999999999999'),
        ('"sequence": 3', '"sequence": 1e999'),
        ('"abab', '"zzab'),
        ('"problems": []', '"problems": 1'),
        ('"history": {}', '"history": []'),
        ("[3, 7,", "[0, 7,"),
    ],
)
def test_values_of_another_type_are_damage(old, new):
    text = json.dumps(asdict(ROOT))
    assert open_root(SealedRoot(None, text.replace(old, new).encode()), Keys()) is None


def test_a_root_that_could_not_be_read_is_not_written():
    huge = replace(GENERATION, problems=["x" * ROOT_BYTES_MAX])
    with pytest.raises(BackupFailed, match="too long"):
        encode_root(replace(ROOT, generations=(huge,)), Keys(), os.urandom)
