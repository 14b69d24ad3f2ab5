"""Tests that every language has the same console texts, and that every referenced text exists."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from garage_lite.web.i18n import (
    DIRECTORY,
    LANGUAGES,
    preferred,
    size_text,
    texts,
    time_text,
    translate,
)


def placeholders(text: str) -> set[str]:
    return set(re.findall(r"\{(\w+)\}", text))


@pytest.mark.parametrize("language", sorted(set(LANGUAGES) - {"en"}))
def test_every_language_has_every_text(language: str) -> None:
    english, other = texts("en"), texts(language)
    assert english.keys() == other.keys()
    assert [key for key in english if placeholders(english[key]) != placeholders(other[key])] == []


def test_no_key_is_defined_twice() -> None:
    """If two files defined the same key, one would silently override the other."""
    seen: dict[str, Path] = {}
    for path in sorted((DIRECTORY / "en").glob("*.json")):
        for key in json.loads(path.read_text()):
            assert key not in seen, f"{key}: {path.name} and {seen[key].name}"
            seen[key] = path


def test_texts_named_in_the_wizard_exist() -> None:
    code = "\n".join(path.read_text() for path in DIRECTORY.parent.rglob("*.py"))
    named = set(re.findall(r"""\bt\(\s*["']([a-z_]+\.[a-z_]+)["']""", code))
    known = {key.removesuffix(".other") for key in texts("en")}
    assert len(named) > 30 and named <= known


def test_a_count_chooses_the_form() -> None:
    assert translate("en", "claim.wrong", n=1).endswith("1 attempt left.")
    assert translate("en", "claim.wrong", n=0).endswith("0 attempts left.")
    assert translate("fr", "claim.wrong", n=0).endswith("0 essai.")


@pytest.mark.parametrize(
    ("accepted", "language"),
    [
        ("fr-CH, fr;q=0.9, en;q=0.8", "fr"),
        ("de, en-US;q=0.7, fr;q=0.3", "en"),
        ("de", "en"),
        ("", "en"),
        ("fr;q=x, *", "en"),
    ],
)
def test_the_browser_chooses_the_language(accepted: str, language: str) -> None:
    assert preferred(accepted) == language


def test_sizes_are_those_of_disks() -> None:
    assert size_text("en", 1_500_000_000_000) == "1.5\u00a0TB"
    assert size_text("fr", 1_500_000_000) == "1,5\u00a0Go"
    assert size_text("en", 999) == "999\u00a0bytes"
    assert size_text("en", 2_000_000) == "2\u00a0MB"
    assert [size_text("en", n) for n in (0, 1)] == ["0\u00a0bytes", "1\u00a0byte"]
    assert [size_text("fr", n) for n in (0, 2)] == ["0\u00a0octet", "2\u00a0octets"]


def test_times_are_written_as_in_the_language() -> None:
    assert time_text("en", 86_400_000) == "Jan 2, 1970, 00:00 UTC"
    assert time_text("fr", 86_400_000) == "2 janv. 1970, 00:00 UTC"


def offending(language: str, pattern: str) -> dict[str, str]:
    """Return the texts in which `pattern` occurs outside the placeholders."""
    found = texts(language).items()
    return {key: text for key, text in found if re.search(pattern, re.sub(r"\{\w+\}", "N", text))}


@pytest.mark.parametrize("language", sorted(LANGUAGES))
@pytest.mark.parametrize("pattern", ["`", r"\w'\w", r"\.\.\.", r"\s…", "  "])
def test_texts_are_typeset(language: str, pattern: str) -> None:
    assert offending(language, pattern) == {}


def test_english_uses_the_usual_terms() -> None:
    assert offending("en", r"(?i)\b(e-mail|lower-case|tick(s|ed)?|(any|some)body|data are)\b") == {}


def test_french_uses_one_term_for_each_thing() -> None:
    avoided = "grappes?|seaux?|noeuds?|boîtiers?|clefs?|paramètres|tu|toi"
    assert offending("fr", rf"(?i)\b({avoided})\b") == {}


def test_french_punctuation_has_no_break_spaces() -> None:
    assert offending("fr", r" [:;?!%»]|« |«\S|\S»|\w[;?!](\s|$)|[“”]") == {}
