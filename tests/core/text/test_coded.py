"""Tests that a message keeps its code when it is raised, shortened, stored or sent."""

import json

import pytest

from garage_lite.core.errors import BadRequest
from garage_lite.core.text.coded import (
    code_json,
    code_of,
    coded,
    pack_codes,
    restored,
    shortened,
    unpack_codes,
    value_of,
)

CAUSE = coded("path.full", "{path} is full", path="/mnt/usb")
MESSAGE = coded("job.failed", "Job {n} failed: {why}", n=3, why=CAUSE)


def test_the_text_of_an_error_has_the_code():
    assert code_of(str(BadRequest(MESSAGE))) == "job.failed"
    assert code_of(f"{MESSAGE}.") is None


def test_a_shortened_message_has_its_code_and_short_values():
    short = shortened(MESSAGE, 5)
    assert (short, code_of(short), short.values) == (
        "Job 3",
        "job.failed",
        {"n": 3, "why": "/mnt/"},
    )
    assert value_of(short.values["why"], "path") == "/mnt/"


def test_a_message_and_its_cause_survive_json():
    stored = json.loads(json.dumps(pack_codes({"reason": MESSAGE, "name": "box"})))
    assert stored["reason"] == "Job 3 failed: /mnt/usb is full"
    fields = unpack_codes(stored)
    assert fields == {"reason": MESSAGE, "name": "box"}
    assert code_json(fields["reason"]) == code_json(MESSAGE)
    assert code_of(fields["reason"].values["why"]) == "path.full"


@pytest.mark.parametrize("stored", [None, 7, {}, {"messageCode": 1, "values": {}}, ["a", {}]])
def test_a_malformed_code_leaves_the_text_plain(stored):
    assert type(restored("It failed.", stored)) is str
