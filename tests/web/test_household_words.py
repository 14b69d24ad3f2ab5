"""Tests that the console says "box" and "space", except where an operator's word is needed."""

import re
from fnmatch import fnmatchcase

import pytest

from garage_lite.web.i18n import LANGUAGES, texts

OPERATOR_WORDS = re.compile(r"\b(node|nœud|bucket|machine)s?\b", re.IGNORECASE)

# The keys whose texts may have these words, by reason. A * matches the rest of a key.
ALLOWED_KEYS = {
    "the pages of Advanced": [
        "contents.totals",
        "invite.button",
        "kit.copies",
        "kit.hint",
        "limit.intro",
        "map.label",
        "moving.title",
        "nodes.leave_hint",
        "nodes.relayed",
        "pages.nodes",
        "reach.*",
        "role.*",
        "shell.nodes",
        "staged.*",
        "traffic.title",
    ],
    "a value that an S3 app asks for": [
        "connect.bucket",
        "key.bucket",
    ],
    "the buckets of another S3 server": [
        "destination.address",
        "destination.address_hint",
        "logged.ListImportSourceBuckets",
        "plan.versions_*",
        "sheet.change_s3",
        "transfer.bucket_twice",
        "transfer.choose_one",
        "transfer.imports_hint",
        "transfer.named",
        "transfer.named_hint",
        "transfer.no_buckets",
        "transfer.remote_bucket",
        "transfer.settings_hint",
    ],
    "the S3 term for a policy, where it is edited": [
        "policy.anonymous_hint",
        "policy.title",
    ],
    "the operator's status page": [
        "status.*",
    ],
}

# The parts of any text that may have these words, by reason.
ALLOWED_PARTS = {
    "a placeholder": r"\{\w+\}",
    "a quoted command": r"[“«]\s?garage-lite [^”»]*",
    "a command without quotes": r"garage-lite (node|bucket) ",
    "the way to the page Nodes": r"(>|under|sous) (Nodes|Nœuds)",
    "a button of the page Nodes": r"Invite a node|Inviter un nœud",
    "a heading of the recovery guide": r"A node is gone for good|If a removed node returns",
    "a heading of the page on updating": r"If a node is too old",
}


def has_operator_word(text: str) -> bool:
    rest = re.sub("|".join(ALLOWED_PARTS.values()), " ", text)
    return OPERATOR_WORDS.search(rest) is not None


def is_allowed(key: str) -> bool:
    return any(fnmatchcase(key, pattern) for keys in ALLOWED_KEYS.values() for pattern in keys)


@pytest.mark.parametrize("language", sorted(LANGUAGES))
def test_texts_say_box_and_space(language: str) -> None:
    found = [key for key, text in texts(language).items() if has_operator_word(text)]
    assert [key for key in found if not is_allowed(key)] == []


@pytest.mark.parametrize(
    ("text", "is_found"),
    [
        ("Buckets to back up", True),
        ("Ce nœud est perdu", True),
        ("The machine’s disk", True),
        ("Run “garage-lite node admit ID” on another node.", True),
        ("Run “garage-lite node admit ID” on another box.", False),
        ("The space {bucket} has no free inodes.", False),
    ],
)
def test_only_prose_is_searched(text: str, is_found: bool) -> None:
    assert has_operator_word(text) == is_found
