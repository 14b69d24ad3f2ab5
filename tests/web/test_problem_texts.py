"""Tests that each problem has one plain sentence for Overview."""

import re

import pytest

from garage_lite.web.i18n import LANGUAGES, texts

NOT_LISTED = {
    # These are single events, which only alerts and Advanced > Activity show.
    *("backup_history_damaged", "blocks_damaged", "data_healed", "data_recovered"),
    *("disk_check_failed", "disk_given_up", "disk_remounted", "notifications_dropped"),
    *("disk_emptied_free", "disk_emptied_incomplete", "disk_emptied_lost", "disk_emptied_shared"),
    # A box that is stuck in these states has no console.
    *("node_crashing", "node_stalled", "start_failed", "start_slow"),
    # These are part of the one problem about offline boxes.
    *("layout_stuck", "node_cut_off", "node_off"),
    # Overview uses the texts of their alerts.
    *("unknown", "update_available"),
}
TECHNICAL = re.compile(
    r"\{(path|reason)\}|garage-lite|metadata|métadonn|inode|layout|blocks?\b|blocs?\b|cluster|quorum"
)


def test_every_lasting_condition_has_a_plain_sentence():
    english = texts("en")
    topics = {match[1] for key in english if (match := re.fullmatch(r"alert\.(\w+)\.text", key))}
    assert len(topics) > 80
    assert {topic for topic in topics if f"problem.{topic}" not in english} == NOT_LISTED


@pytest.mark.parametrize("language", sorted(LANGUAGES))
def test_it_is_one_sentence_without_technical_details(language):
    sentences = texts(language, "problems").values()
    assert [text for text in sentences if TECHNICAL.search(text) or ". " in text] == []


def test_it_uses_only_the_values_that_its_alert_has():
    english = texts("en")
    for key, sentence in texts("en", "problems").items():
        if alert := english.get(f"alert.{key.removeprefix('problem.')}.text"):
            given = {"name", *re.findall(r"\{(\w+)\}", alert)}
            assert set(re.findall(r"\{(\w+)\}", sentence)) <= given, key
