"""Tests for the settings file on the memory card."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.appliance.card import setup_code_from_card
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.text.card import Settings, parse, report
from garage_lite.core.text.wifi import Wifi

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIFkzxWvU2m6vUVYjUcTMJJAPnM7hwJTzt3nPvC3hYQ0B me@home"
CLEAN = f"""\
hostname = "nas"
setup_code = "7KQ2-9MXV"
ssh_key = "{KEY}"
[wifi]
ssid = "Home"
password = "secret123"
country = "GB"
"""
WIFI = Wifi("Home", "secret123", "GB")
EXPECTED = Settings("nas", "7KQ2-9MXV", KEY, WIFI)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "cp1252"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_any_encoding_and_line_end(encoding, line_end):
    text = "# réglages\n" + CLEAN
    if encoding != "cp1252":  # Its curly quotes are reported, as another test shows.
        text = text.replace('"Home"', "“Home”")
    assert parse(text.replace("\n", line_end).encode(encoding))[:2] == (EXPECTED, [])


@pytest.mark.parametrize(
    ("clean", "typed"),
    [
        ('"Home"', '"Home”'),
        ('"Home"', "„Home“ # upstairs"),
        ('"Home"', "«\u00a0Home\u00a0»"),
        ('"Home"', "Home"),
        ('"Home"', '"""\nHome"""'),
        ('"secret123"', "\u2018secret123\u2019"),
        ("ssid = ", "\u200bSSID\u00a0: "),
        ('"nas"', '"NAS.local"'),
        ('"nas"', '"http://nas.local/"'),
        ("7KQ2-9MXV", "7kq2 \u2013 9mxv"),
        ("setup_code", "Setup-Code"),
        ("GB", "uk"),
        ("[wifi]", "#[wifi]"),
        ("[wifi]\nssid", "wifi.ssid"),
        (KEY, f" {KEY} "),
        (f'ssh_key = "{KEY}"\n[wifi]', f'[WiFi]\nssh_key = "{KEY}"'),
        (
            CLEAN[CLEAN.index("[wifi]") :],
            'wifi = { ssid = "Home", password = "secret123", country = "GB" }',
        ),
    ],
)
def test_typed_forms_mean_the_same(clean, typed):
    assert parse(CLEAN.replace(clean, typed).encode())[:2] == (EXPECTED, [])


@pytest.mark.parametrize(
    ("typed", "password"),
    [
        (r'"abc\defgh"', r"abc\defgh"),
        (r'"abc\\defgh"', r"abc\defgh"),
        (r'"abc\tefgh"', r"abc\tefgh"),
        ('"abcdefg\\"', "abcdefg\\"),
        ('" a #b = c "', " a #b = c "),
        ('"say "hi" now"', 'say "hi" now'),
        ("00123456", "00123456"),
        ('"motdepassé"', "motdepassé"),
        (r'"it\u2019s mine"', "it\u2019s mine"),
    ],
)
def test_a_password_keeps_its_characters(typed, password):
    card = parse(CLEAN.replace('"secret123"', typed).encode())
    assert (card.settings.wifi, card.problems) == (WIFI._replace(password=password), [])


def test_a_network_name_keeps_its_curly_apostrophe():
    card = parse("ssid = “Bob\u2019s phone”".encode())
    assert card.settings.wifi == Wifi("Bob\u2019s phone", "", "")


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ('hostname = "My Box"', "hostname must be"),
        ('hostname = "nas', "no closing quote"),
        ('setup_code = "HOUSE123"', "without the letter U"),
        ('ssh_key = "-----BEGIN OPENSSH PRIVATE KEY-----"', "one public key"),
        (f'ssh_key = "{KEY}\\n{KEY}"', "one public key"),
        ('hostnam = "nas"', "Did you mean hostname"),
        ('wifi = "home"', "Expected name"),
        ("secret123", "Unknown setting"),
        ('password = "secret456"', "set twice"),
    ],
)
def test_a_bad_line_keeps_the_wifi_and_is_reported_without_secrets(line, cause):
    card = parse(f"{CLEAN[CLEAN.index('[wifi]') :]}{line}\n".encode())
    assert card.settings == Settings(wifi=WIFI)
    assert [(each.line, cause in each.message) for each in card.problems] == [(5, True)]
    assert "secret" not in report(card.problems)
    assert card.remainder.startswith(CLEAN[CLEAN.index("[wifi]") :])
    left = card.remainder_after_joining
    assert left.split("\n")[1:4] == ['#ssid = ""', '#password = ""', '#country = ""']
    assert "secret" not in left


def test_a_bad_country_keeps_the_network():
    card = parse(CLEAN.replace("GB", "Germany").encode())
    assert card.settings.wifi == WIFI._replace(country="")
    assert "Line 7: country must be" in report(card.problems)


@pytest.mark.parametrize(
    ("clean", "typed", "cause"),
    [
        ("secret123", "it\u2019s secret", "Line 6: password contains a curly quote"),
        ("secret123", "secret\u2013123", "Line 6: password contains a typographic dash"),
        ("secret123", "secret", "Line 6: password must have 8"),
        ('"secret123"', "secret#123", "Line 6: password needs a value between"),
        ("password", "psk", "Line 6: Unknown setting. Did you mean password"),
        ("Home", "é" * 17, "Line 5: ssid must be"),
        ('ssid = "Home"', "", "no usable ssid"),
        ("ssid", "#ssid", "Line 5: ssid begins with #"),
    ],
)
def test_incomplete_wifi_stays_on_the_card(clean, typed, cause):
    text = CLEAN.replace(clean, typed)
    card = parse(text.encode())
    assert card.settings == EXPECTED._replace(wifi=None)
    assert cause in report(card.problems) and "secret" not in report(card.problems)
    assert card.remainder.endswith(text[text.index("[wifi]") :])


@pytest.mark.parametrize(
    "line", ['ssid = "Café"', "ssid = “Home”", 'ssid = "Home”', 'ssid\u00a0= "Home"']
)
def test_a_line_that_is_not_utf8_is_reported_until_it_is_retyped(line):
    card = parse(f'hostname = "attic" # été\n{line}\npassword = "long-secret"'.encode("cp1252"))
    assert card.settings.hostname == "attic"
    for each in (card, parse(card.remainder.encode())):
        assert each.settings.wifi is None
        assert each.problems[0].line == 2
        assert "not saved as UTF-8" in each.problems[0].message


def test_a_password_under_an_unreadable_name_is_removed_after_joining():
    card = parse(f'{CLEAN}\nclé = "other-secret"'.encode("cp1252"))
    assert "other-secret" not in card.remainder_after_joining


@given(st.text(st.characters(exclude_characters="\r\n", exclude_categories=["Cs"])))
def test_no_line_discards_the_wifi(line):
    assert parse(f"{CLEAN}{line}".encode()).settings.wifi == WIFI


def test_the_appliance_reads_the_code_and_writes_problems_back(tmp_path):
    file, problem = tmp_path / "garage-lite.toml", tmp_path / "garage-lite-problem.txt"
    assert setup_code_from_card(LocalFiles(), str(tmp_path)) is None
    file.write_text('\nsetup_code = "HOUSE123"')
    assert setup_code_from_card(LocalFiles(), str(tmp_path)) is None
    assert "Line 2: setup_code must be" in problem.read_text()
    file.write_bytes(CLEAN.encode("utf-8-sig"))
    assert setup_code_from_card(LocalFiles(), str(tmp_path)) == "7KQ2-9MXV"
    assert not problem.exists()
