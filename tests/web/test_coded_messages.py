"""Tests messages that are translated by their code."""

import json
from hashlib import blake2b
from pathlib import Path

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.events import HealthEvent, Transition, read_events
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.text.coded import coded, with_code
from garage_lite.services.backup.api.conditions import BACKUP_FAILED
from garage_lite.web.admin.handlers.event_messages import message_of
from garage_lite.web.admin.protocol.errors import as_admin_error
from garage_lite.web.i18n import translate
from garage_lite.web.server_messages import (
    CLAUSES_MAX,
    catalog,
    coded_catalog,
    messages_in,
    translate_message,
    translations,
)
from tests.web.coded_calls import coded_calls, placeholders

REWORDED = coded("request.too_long", "Any wording, with {bytes}.", bytes="{x} $& \\1")


def test_every_code_has_a_translation_with_the_same_values():
    for code, english, values in coded_calls():
        assert placeholders(english) == placeholders(coded_catalog("fr")[code]) == values
    assert {code for code, _, _ in coded_calls()} == coded_catalog("fr").keys()


def test_the_wording_does_not_matter_and_values_stay_text():
    assert translate_message("en", REWORDED) == "Any wording, with {x} $& \\1."
    assert translate_message("fr", REWORDED) == "La requête dépasse {x} $& \\1 octets"
    assert "La requête dépasse" in translate("fr", "place.failed", why=REWORDED)


def test_an_unknown_code_stays_english():
    assert translate_message("fr", coded("of.a.newer.node", "A new cause.")) == "A new cause."


def test_an_error_of_the_core_keeps_its_code_in_the_admin_api():
    assert as_admin_error(InvalidArgument(REWORDED)).as_json() == {
        "code": "InvalidRequest",
        "message": REWORDED,
        "messageCode": "request.too_long",
        "values": {"bytes": "{x} $& \\1"},
    }
    assert as_admin_error(InvalidArgument("Plain.")).as_json().keys() == {"code", "message"}


def test_other_values_of_another_release_leave_the_text_as_it_is():
    assert translate_message("fr", with_code("A cause.", "request.too_long", size=1)) == "A cause."


def test_a_stored_event_is_translated_by_its_code_in_an_alert():
    about = HealthCondition(BACKUP_FAILED, "ab", {"reason": REWORDED})
    stored = json.dumps([HealthEvent(1, Transition.BEGUN, about).pack()])
    (event,) = read_events(json.loads(stored))
    assert "La requête dépasse" in message_of(event, "fr", "").text


def test_a_response_has_translations_for_its_messages_and_not_for_its_names():
    known, name = "The node is shutting down.", "The node is not running yet."
    response = {
        "buckets": [{"name": name, "problems": [{"key": name, "message": known}]}],
        "error": {"ab" * 32: f"ServiceUnavailable (503): {known}"},
        "anyField": [REWORDED],
        "workers": [{"name": "Block scrub worker", "queueLength": None, "progress": "3 %"}],
    }
    assert translations("fr", messages_in(response)).keys() == {
        *(known, f"ServiceUnavailable (503): {known}", REWORDED, "Block scrub worker")
    }


def test_matching_is_bounded():
    known = "The node is shutting down. "
    assert translations("fr", [known * (CLAUSES_MAX + 1)]) == {}
    assert translations("fr", [known, REWORDED], is_late=lambda: True).keys() == {REWORDED}


def test_the_catalog_of_wordings_gets_no_new_entry():
    """Give a new or reworded message a code. See "Adding an error" in docs/recipes.md."""
    # The file has a short hash of each older message, and never grows.
    allowed = (Path(__file__).parent / "wordings.txt").read_text().split()
    digests = {blake2b(each.encode(), digest_size=3).hexdigest(): each for each in catalog("fr")}
    assert [digests[each] for each in digests.keys() - allowed] == []
