"""Tests that a message keeps its template and its code when it is joined, stored or sent."""

import json
from pathlib import PurePosixPath

import pytest

from garage_lite.core.errors import BadRequest
from garage_lite.core.text.message import (
    MessageText,
    code_json,
    code_of,
    coded,
    from_template,
    joined,
    pack_templates,
    restored,
    said,
    shortened,
    template_json,
    unpack_templates,
    value_of,
    with_cause,
    without_period,
)

CAUSE = coded("path.full", t"{'/mnt/usb'} is full", names="path")
MESSAGE = coded("job.failed", t"Job {3} failed: {CAUSE}", names="n why")


def parts(message):
    return template_json(message)["parts"]


def test_a_message_reads_like_the_f_string():
    path, error, size = PurePosixPath("/a"), OSError("{} 100%"), 1234.5
    message = said(t"{path} {path.name!r} {size:,.0f} {error:message} {None} {True} {{x}}")
    assert message == "/a 'a' 1,234 {} 100% None True {x}"


def test_only_the_values_that_are_messages_have_parts():
    name, why = "website", "it is full"
    assert parts(said(t"{name} has {2}: {why:message}, {BadRequest(CAUSE)}.")) == [
        *("", "website", " has ", 2, ": ", ["it is full"], ", "),
        *(["", "/mnt/usb", " is full"], "."),
    ]


def test_the_values_of_a_code_are_named_after_their_variables():
    path = "/a"
    assert coded("path.full", t"{path} is full").values == {"path": "/a"}
    with pytest.raises(ValueError):
        coded("path.full", t"{path} is full", names="path size")


def test_the_text_of_an_error_has_the_code():
    assert code_of(str(BadRequest(MESSAGE))) == "job.failed"
    assert code_of(f"{MESSAGE}.") is None


def test_a_program_gets_the_codes_and_values_without_the_templates():
    assert code_json(MESSAGE) == {
        "messageCode": "job.failed",
        "values": {
            "n": 3,
            "why": "/mnt/usb is full",
            "whyCode": {"messageCode": "path.full", "values": {"path": "/mnt/usb"}},
        },
    }
    assert code_json(said(t"{3} left")) == code_json("Plain.") == {}


def test_joined_messages_keep_their_templates():
    message = joined(["First.", "", from_template("{} left.", 2)])
    assert message == "First. 2 left."
    assert parts(message) == ["", ["First."], " ", ["", 2, " left."], ""]
    assert joined([]) == joined([""]) == ""
    assert (with_cause("It failed", "no disk"), with_cause("It failed", "")) == (
        "It failed (no disk)",
        "It failed",
    )


def test_the_final_period_goes_from_the_template_too():
    message = without_period(joined(["First.", said(t"{2} left.")]))
    assert message == "First. 2 left"
    assert parts(message) == ["", ["First."], " ", ["", 2, " left"], ""]
    assert without_period("Plain.") == "Plain"


def test_a_shortened_message_has_its_code_and_short_values():
    short = shortened(MESSAGE, 5)
    assert (short, code_of(short)) == ("Job 3", "job.failed")
    assert short.values == {"n": 3, "why": "/mnt/"}
    assert value_of(short.values["why"], "path") == "/mnt/"


def test_a_shortened_message_is_stored_in_little_space():
    many = joined((said(t"The file {'x' * 50} is lost.") for _ in range(1000)), "; ")
    short = shortened(said(t"Incomplete: {many} {'y' * 9000:message} {'z' * 9000}"), 100)
    assert short == ("Incomplete: " + "; ".join([f"The file {'x' * 50} is lost."] * 2))[:100]
    assert parts(short)[1][1::2] == [["The file ", "x" * 50, " is lost."]] * 2
    assert len(json.dumps(template_json(short))) < 500


def test_a_message_and_its_cause_survive_json():
    stored = json.loads(json.dumps(pack_templates({"reason": MESSAGE, "name": "box"})))
    assert stored["reason"] == "Job 3 failed: /mnt/usb is full"
    fields = unpack_templates(stored)
    assert fields == {"reason": MESSAGE, "name": "box"}
    assert parts(fields["reason"]) == ["Job ", 3, " failed: ", ["", "/mnt/usb", " is full"], ""]
    assert code_of(fields["reason"].values["why"]) == "path.full"


def test_a_message_without_values_or_a_code_stores_nothing_more():
    assert pack_templates({"reason": said(t"It failed.")}) == {"reason": "It failed."}


def test_a_message_that_was_stored_without_its_template_keeps_its_text_and_its_code():
    found = restored("/a is full", {"messageCode": "path.full", "values": {"path": "/a"}})
    assert (found, code_of(found), value_of(found, "path")) == ("/a is full", "path.full", "/a")


@pytest.mark.parametrize(
    "stored",
    [
        *(None, 7, {}, {"messageCode": 1, "values": {}}, ["a", {}]),
        *({"parts": each} for each in ("a", [], ["a", 1], [1], ["a", None, ""], ["a", [], ""])),
    ],
)
def test_a_malformed_template_leaves_the_text_plain(stored):
    assert not isinstance(restored("It failed.", stored), MessageText)
