"""Tests that the catalogs of the server's messages match the source."""

import errno
import json
import os
import re
from pathlib import Path

import pytest

from garage_lite.core.health import smart
from garage_lite.core.text.documents import json_problem
from garage_lite.core.text.message import from_template
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.takeover import service, writer
from garage_lite.web.server_messages import catalog, translate_message
from tests.web.source_messages import SOURCE, by_file, everywhere, found_in

FULLY_TRANSLATED = (
    *("core/model/access", "core/model/notifications", "core/model/object_lock"),
    *("services/certificates", "services/transfer", "services/notifications"),
    *("services/auto_update", "services/dynamic_dns", "services/backup/schedule"),
)
"""Every error that these packages raise for a user must have a translation."""
FROM_TABLES = {
    each.removesuffix(".")
    for each in (
        *(text for pair in smart._COUNTED.values() for text in pair),
        *errors._MESSAGES.values(),
        *service._PUBLIC_WAYS.values(),
        writer.PERMISSIONS + "{}",
        *(f"Bucket {kind}{end} {{}}" for kind in ("restore", "purge") for end in ("", " preview")),
    )
}
"""The templates that `from_template` gets."""
FROM_ENUMS = {"compliance", "governance"}
BAD_JSON = ("{bad", "[1 2]", '{"a" 1}', "[,]", "[] 1", '"a', '"\t"', '"\\q"', "[1,]", "['a']")


def untranslated(templates):
    return sorted(set(templates) - catalog("fr").keys())


def installer_reasons():
    script = (SOURCE.parent / "packaging/debian/install-update").read_text()
    return set(re.findall(r'"(its? [^":]*)', script))


def test_every_message_has_a_translation():
    assert untranslated(everywhere("marked") | FROM_TABLES | FROM_ENUMS) == []


def test_the_search_finds_each_kind_of_message():
    found = found_in(
        "a = said(t'No {x} here.')\n"
        "b = coded('a.b', 'Plain text.'), coded('a.c', t'{x.y} and {z}', names='why z')\n"
        "c = t'{format_count(n, \"hat\")} lost', t'{x}: {y}', coded('a.d', t'At {path}')\n"
        "raise Refused(f'Not {x}', 'Too late')\n"
        "raise ValueError('a bug')\n"
    )
    assert found.marked == {
        *("No {} here", "Plain text", "{} and {}", "{} lost", "{} hat", "{} hats", "At {}")
    }
    assert found.raised == {"Not {}", "Too late"}
    assert found.formatted == {"Not {}"}
    assert sorted(found.codes) == [("a.b", []), ("a.c", ["why", "z"]), ("a.d", ["path"])]


@pytest.mark.parametrize("package", FULLY_TRANSLATED)
def test_every_error_of_a_package_has_a_translation(package):
    assert everywhere("marked", package)
    assert untranslated(everywhere("raised", package)) == []


def test_no_translated_message_is_raised_as_an_f_string():
    raised = (found.raised & found.formatted for found in by_file().values())
    assert sorted(set().union(*raised) & catalog("fr").keys()) == []


def test_every_reason_for_a_package_rollback_has_a_translation():
    assert "it was not ready in time" in installer_reasons()
    assert untranslated(installer_reasons()) == []


def json_causes():
    for text in BAD_JSON:
        with pytest.raises(ValueError) as raised:
            json.loads(text)
        yield json_problem(raised.value).arguments[0]


def test_every_usual_cause_of_bad_json_has_a_translation():
    assert untranslated(json_causes()) == []


def test_every_worker_has_a_translation():
    names = set()
    for path in (SOURCE / "core/workers").rglob("*.py"):
        names |= set(re.findall(r'^    name = "(.*)"$', path.read_text(encoding="utf-8"), re.M))
    assert "Block scrub worker" in names and untranslated(names) == []


def test_every_entry_is_a_message_in_the_source():
    known = everywhere("marked") | everywhere("constant") | FROM_TABLES | FROM_ENUMS
    known |= set(json_causes())
    known |= installer_reasons() | {os.strerror(number) for number in errno.errorcode}
    assert [english for english in catalog("fr") if english not in known] == []
    assert catalog("en").keys() - catalog("fr").keys() == set()


def test_every_translation_has_all_values_and_french_punctuation():
    for english, french in catalog("fr").items():
        values = [f"<{number}>" for number in range(english.count("{}"))]
        shown = translate_message("fr", from_template(english, *values))
        found = re.findall(r"<\d+>", shown)
        is_reordered = re.search(r"\{\d", french)
        assert (sorted(set(found)) if is_reordered else found) == values, english
        assert not re.search(r" [:;?!»]|« |\w'\w|grappe|\{(\d|:n)*\}", shown), french


def test_the_codes_of_the_latest_release_keep_the_names_of_their_values():
    """The manual calls both stable. The file has those of release 0.6.0."""
    released = json.loads((Path(__file__).parent / "released_codes.json").read_text())
    codes = [each for found in by_file().values() for each in found.codes]
    kept = [(code, " ".join(sorted(set(names)))) for code, names in codes if code in released]
    assert len(kept) > 250
    assert [(code, names) for code, names in kept if names != released[code]] == []
    assert all(name.isidentifier() for _, names in codes for name in names)
