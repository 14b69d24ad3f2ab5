"""Tests that the console says "box" and "space" in the server's messages, and nothing else does."""

import re
import subprocess
import sys

import pytest

from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.text.message import said
from garage_lite.services.backup.api.conditions import BACKUP_FAILED
from garage_lite.web.admin.handlers.event_messages import message_of
from garage_lite.web.i18n import console_text, english, translate
from garage_lite.web.server_messages import (
    catalog,
    console_message,
    translations,
)

OPERATOR_WORD = re.compile(r"\b(nodes?|buckets?|machines?|nœuds?)\b", re.IGNORECASE)
NO_PROSE = re.compile(r"`.*?`|\{\w+\}")
"""Quoted commands and placeholders."""

KEEPS_ITS_WORDS = {
    "Only the layout in Advanced causes it": (
        "A node may have at most {} tags",
        "Another node has a conflicting layout with the same version number",
        "Invalid node identifier",
        "Layout version {} was applied on another node at the same time",
        "The nodes' capacities are too small",
        "The number of zones with non-gateway nodes",
        "There are more than {} non-gateway nodes",
        "Nothing was done: other changes are staged",
    ),
    "It is the name or the progress of a worker, which Advanced lists": (
        "Bucket purge",
        "Bucket restore",
        "Dead node worker",
        "Drain watch worker",
        "bucket_alias repair worker",
        "gives up the data of node {}",
    ),
    "It is about the buckets of another S3 server": (
        "A bucket's name is empty or has a slash",
        "An import copies whole buckets",
        "Bucket {}: {}",
        "It waits for an import of this bucket",
        "Name the buckets either in the address or separately",
        "One import copies at most {} buckets",
        "The address needs a bucket",
        "The bucket {} is in the region {}",
        "The mirror {} already writes there",
        "The name of the remote bucket is not valid",
        "The remote bucket was missing",
        "The report is full. Import this bucket separately",
        "The source denies access. Use a key that owns the bucket",
        "bucket ACL",
        "bucket policy",
        "bucket tags",
        "other names of the bucket",
        "the bucket {}",
        "{} If this key may not list all buckets",
        "{} has no bucket that this access key can see",
        "{} has no such bucket",
        "{} has {} or more keys or buckets",
        "{} more bucket",
    ),
    "It names a setting of S3": (
        "An identity policy has no Principal",
        "Bucket cannot have ACLs set",
    ),
}
"""The beginnings of the messages that say "node" or "bucket" in the console too."""

KEEPS_ITS_COMMAND = {
    "Only an administrator meets it, and the console has no other way": (
        "To rebuild what can be derived",
        "{} is the last administrator",
        "This node is a trial restore. Its backups",
        "It is encrypted with a key that only its program has",
        "it is encrypted with SSE-C",
        "node {} was removed from the cluster: admit it again",
        "{} already holds a node's metadata",
    ),
    "Only Advanced or a command causes it": (
        "Layout version {} was applied on another node at the same time",
        "{} is not a supported DNS provider",
    ),
}
"""The same for the messages that advise a command, which a member could not run."""


def console_wordings():
    """Return the console's English and French for each template."""
    return {key: (catalog("en").get(key, key), text) for key, text in catalog("fr").items()}


def check_exceptions(keys, exceptions):
    """Assert that the exceptions cover all keys, and that each of them is still needed."""
    beginnings = tuple(each for group in exceptions.values() for each in group)
    assert [key for key in keys if not key.startswith(beginnings)] == []
    assert [each for each in beginnings if not any(key.startswith(each) for key in keys)] == []


def test_the_console_says_box_and_space():
    keys = [
        key
        for key, texts in console_wordings().items()
        if any(OPERATOR_WORD.search(NO_PROSE.sub("", text)) for text in texts)
    ]
    check_exceptions(keys, KEEPS_ITS_WORDS)


def test_the_console_advises_no_command_where_it_has_its_own_way():
    keys = [key for key, texts in console_wordings().items() if "`garage-lite " in "".join(texts)]
    check_exceptions(keys, KEEPS_ITS_COMMAND)


def test_every_english_entry_has_other_words_and_the_same_values():
    for template, text in catalog("en").items():
        assert text != template
        assert len(re.findall(r"\{\d?\}", text)) == template.count("{}"), template


def test_names_keep_their_words():
    message = said(t"Bucket not found: {'my bucket'}")
    assert console_message("en", message) == "Space not found: my bucket"


def test_a_cause_is_reworded_within_a_message_that_has_no_entry():
    message = said(t"Reading from this cluster failed: {'the node is shutting down.':message}")
    assert console_message("en", message).endswith("failed: the box is shutting down.")


def test_a_response_has_only_the_messages_that_get_other_words():
    messages = ["The node is shutting down.", "Run `garage-lite doctor`.", "It has failed."]
    assert translations("en", messages) == {messages[0]: "The box is shutting down."}


@pytest.mark.parametrize("why", ["The node is shutting down.", said(t"no node has block {'ab'}")])
def test_commands_and_alerts_keep_the_words_of_the_apis(why):
    assert "box" in console_text("en", "place.failed", why=why).rpartition(": ")[2]
    assert translate("en", "place.failed", why=why).endswith(why)
    assert english("*", "place.failed", why=why).endswith(why)
    event = HealthEvent(1, Transition.BEGUN, HealthCondition(BACKUP_FAILED, "ab", {"reason": why}))
    assert why in message_of(event, "en", "").text


def test_english_outside_the_console_loads_no_catalog():
    script = (
        "from garage_lite.web import i18n, server_messages as messages\n"
        "i18n.translate('en', 'place.failed', why='The node is shutting down.')\n"
        "assert not messages.catalog.cache_info().currsize\n"
    )
    subprocess.run([sys.executable, "-c", script], check=True)


def test_preparing_the_static_files_keeps_no_language_in_memory():
    script = (
        "from garage_lite.web import i18n\n"
        "from garage_lite.web.console.state.static_files import static_files\n"
        "assert 'texts/fr.json' in static_files()\n"
        "assert not i18n.texts.cache_info().currsize\n"
    )
    subprocess.run([sys.executable, "-c", script], check=True)
