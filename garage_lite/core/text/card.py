"""Parses garage-lite.toml, the settings that a user writes on the memory card.

The box may have no screen, and no network without these settings. Each line is therefore read on
its own, and a bad line costs only its own setting. Valid TOML keeps its meaning. Names are unique,
so neither their case nor their section matters. Anyone can read the card, so a problem never quotes
the file.

A setting is removed from the file once it is applied. The Wi-Fi settings stay until the box has
joined the network, so that the owner can correct one of them without typing the others again.
"""

from __future__ import annotations

import difflib
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from garage_lite.core.text.normalize import (
    DOUBLE_QUOTES,
    REPLACEMENT,
    SINGLE_QUOTES,
    compact,
    composed,
    decode_text,
    plain,
    trim,
    typographic_character,
    unquote,
)
from garage_lite.core.text.wifi import Wifi

NAME: Final = "garage-lite.toml"
PROBLEM_NAME: Final = "garage-lite-problem.txt"
PROBLEMS_MAX: Final = 20
_WIFI: Final = ("ssid", "password", "country")
_EXAMPLES: Final = {"ssid": "name of your network", "password": "its password", "country": "DE"}
"""What the image's file has in its commented Wi-Fi lines."""
_PASSWORD_WORDS: Final = r"pass|pw|psk|wpa|mdp|secret|^key|^cl[eé\ufffd]"
_NOT_UTF8: Final = "has a character that was not saved as UTF-8. Retype it, and save as UTF-8"


class Settings(NamedTuple):
    """An empty field leaves that setting of the box unchanged."""

    hostname: str = ""
    setup_code: str = ""
    ssh_key: str = ""
    wifi: Wifi | None = None
    no_uas: str = ""
    """IDs of USB disk bridges such as 152d:0578, separated by spaces, or "none"."""
    country: str = ""
    """The Wi-Fi's country, if the file has no other Wi-Fi setting. It is for the known networks."""


class Problem(NamedTuple):
    line: int
    setting: str
    """The setting that the line is or resembles, or ""."""
    message: str


class Card(NamedTuple):
    settings: Settings
    problems: list[Problem]
    remainder: str
    """The file without the values that are in `settings`, except those of the Wi-Fi. Its lines keep
    their numbers."""
    remainder_after_joining: str
    """The same without the Wi-Fi's values, and without any other line that may hold a password."""
    wifi_lines: Mapping[str, int]
    """The number of the line that sets each of the Wi-Fi's values."""


class _Entry(NamedTuple):
    lines: range
    name: str
    raw: str
    """The text after the equals sign."""


def parse(content: bytes) -> Card:
    """Return the usable settings of a file, and a problem for each line that is not usable."""
    text = decode_text(content, errors="replace")
    lines = text.split("\n")
    if text.startswith("{\\rtf"):
        problem = Problem(1, "", "The file is rich text (RTF). Save it as plain text.")
        return Card(Settings(), [problem], text, text, {})
    values: dict[str, str] = {}
    used: list[_Entry] = []
    problems: list[Problem] = []
    for entry in _entries(lines):
        line = entry.lines.start + 1
        if entry.name not in _PARSERS:
            problems.append(_unknown(line, entry.name))
            continue
        try:
            value = _value(entry)
        except ValueError as error:
            problems.append(Problem(line, entry.name, f"{entry.name} {error}."))
            continue
        used.append(entry)
        if value and values.setdefault(entry.name, value) != value:
            message = f"{entry.name} is set twice. Only the first value counts."
            problems.append(Problem(line, entry.name, message))
    commented = list(_commented_wifi(lines))
    problems += _still_commented(commented, values, problems)
    mentioned = {*values, *(each.setting for each in problems)}
    has_network = bool(mentioned & {"ssid", "password"})
    wifi = _wifi(values, used, problems) if has_network else None
    country = "" if has_network else values.get("country", "")
    named = (values.get(name, "") for name in ("hostname", "setup_code", "ssh_key"))
    hostname, setup_code, ssh_key = named
    settings = Settings(hostname, setup_code, ssh_key, wifi, values.get("no_uas", ""), country)

    of_wifi = [each for each in used if has_network and each.name in _WIFI]
    others = [each for each in used if each not in of_wifi]
    unusable_passwords = [
        _Entry(range(each.line - 1, each.line), "password", "")
        for each in problems
        if each.setting == "password"
    ]
    commented_passwords = [each for each in commented if each.name == "password"]
    remainder = _without(lines, others)
    after_joining = _without(lines, [*used, *commented_passwords, *unusable_passwords])
    wifi_lines = {each.name: each.lines.start + 1 for each in reversed(of_wifi)}
    return Card(settings, sorted(problems), remainder, after_joining, wifi_lines)


def _without(lines: Sequence[str], entries: Sequence[_Entry]) -> str:
    """Return the text with an empty, commented setting in place of each of these entries."""
    replaced = {number: f'#{each.name} = ""' for each in entries for number in each.lines}
    return "\n".join(replaced.get(number, line) for number, line in enumerate(lines))


def _commented_wifi(lines: Sequence[str]) -> Iterator[_Entry]:
    """Yield the Wi-Fi settings that the owner has filled in, but that still begin with #."""
    for number, line in enumerate(lines):
        match = re.fullmatch(r"#+\s*(\w+)\s*=(.*)", trim(line))
        if match is None or match[1].lower() not in _WIFI:
            continue
        name, raw = match[1].lower(), trim(match[2])
        if unquote(raw) not in ("", _EXAMPLES[name]):
            yield _Entry(range(number, number + 1), name, raw)


def _still_commented(
    commented: Sequence[_Entry], values: Mapping[str, str], problems: Sequence[Problem]
) -> list[Problem]:
    """Beside a line that sets the same name, a commented one is only the owner's note."""
    active = {*values, *(each.setting for each in problems)}
    advice = "so it does not count. Remove the #, or delete the line if you don't need it."
    return [
        Problem(each.lines.start + 1, each.name, f"{each.name} begins with #, {advice}")
        for each in commented
        if each.name not in active
    ]


def report(problems: Sequence[Problem]) -> str:
    """Return the text of the file PROBLEM_NAME."""
    lines = [f"Line {each.line}: {each.message}" for each in problems[:PROBLEMS_MAX]]
    if len(problems) > PROBLEMS_MAX:
        lines.append(f"The first {PROBLEMS_MAX} of {len(problems)} problems are shown.")
    advice = "Correct the file and start the box again."
    return "\n".join([f"Problems in {NAME}:", "", *lines, "", advice, ""])


def _wifi(values: Mapping[str, str], used: list[_Entry], problems: list[Problem]) -> Wifi | None:
    """Return the Wi-Fi settings, unless they are incomplete and would replace working ones."""
    failed = {each.setting for each in problems} - values.keys()
    first = next((each.lines.start + 1 for each in used if each.name in values.keys() & _WIFI), 0)
    if "ssid" not in values or "password" in failed:
        if first:
            missing = "password" if "ssid" in values else "ssid"
            message = f"Wi-Fi was not set up, because there is no usable {missing}."
            problems.append(Problem(first, missing, message))
        return None
    return Wifi(*(values.get(name, "") for name in _WIFI))


def _entries(lines: Sequence[str]) -> Iterator[_Entry]:
    end = 0
    for start, line in enumerate(map(trim, lines)):
        if start < end or re.fullmatch(r"(\[[^=]*\]\s*)?(#.*)?", plain(line)):
            continue
        name, raw = [*re.split("[=:]", line, maxsplit=1), ""][:2]
        name = re.sub(r"[\s.-]+", "_", plain(name).lower().replace('"', "").replace("'", ""))
        raw, end = trim(raw), start + 1
        if raw[:3] in ('"""', "'''") and raw[:3] not in raw[3:]:
            end = next((n + 1 for n in range(end, len(lines)) if raw[:3] in lines[n]), end)
            raw = "\n".join([raw, *lines[start + 1 : end]])
        table = _toml(raw) if name == "wifi" else None
        if isinstance(table, dict):
            for key, value in table.items():
                escaped = "".join(f"\\U{ord(each):08x}" for each in str(value))
                yield _Entry(range(start, end), key.lower(), f'"{escaped}"')
        else:
            yield _Entry(range(start, end), name.removeprefix("wifi_"), raw)


def _unknown(line: int, name: str) -> Problem:
    close = difflib.get_close_matches(name[:40], _PARSERS, n=1, cutoff=0.7)
    if not close and re.search(_PASSWORD_WORDS, name):
        close = ["password"]
    if REPLACEMENT in name:
        return Problem(line, close[0] if close else "", f"The line {_NOT_UTF8}.")
    if close:
        return Problem(line, close[0], f'Unknown setting. Did you mean {close[0]} = "..."?')
    message = f'Expected name = "value", with one of these names: {", ".join(_PARSERS)}.'
    return Problem(line, "", message)


def _toml(raw: str) -> object:
    try:
        return tomllib.loads(f"value = {raw}")["value"]
    except (ValueError, RecursionError):
        return None


def _value(entry: _Entry) -> str:
    """Return a setting's value. Raises ValueError with the rest of a sentence about it."""
    value = _toml(entry.raw)
    is_password = entry.name == "password"
    # A password has no control characters, so its \t or \n is a backslash and a letter.
    if not isinstance(value, str) or (is_password and re.search(r"[\0-\x1f]", value)):
        value = _literal(entry.raw, is_free_text=entry.name in ("ssid", "password"))
    if REPLACEMENT in value:
        raise ValueError(_NOT_UTF8)
    typed = "".join(each for each in value if each in entry.raw)
    if is_password and (character := typographic_character(typed)):
        raise ValueError(
            f"contains {character}, which your editor may have put there. Retype it in a plain text"
            f" editor. If the password really has this character, write \\u{character[-5:-1]} in"
            " its place, between straight double quotes"
        )
    return value and _PARSERS[entry.name](value)


def _literal(raw: str, is_free_text: bool) -> str:
    """Read a value that is not a TOML string. A backslash has no special meaning in it."""
    for quotes in (f'"{DOUBLE_QUOTES}', f"'{SINGLE_QUOTES}"):
        if raw.startswith(tuple(quotes)):
            match = re.fullmatch(rf".(.*?)[{quotes}][\s,;]*(#[^{quotes}]*)?", raw)
            match = match or re.fullmatch(rf".(.*?)[{quotes}]\s+#.*", raw)
            if match is None:
                unclosed = "has no closing quote at the end of its value"
                raise ValueError(_NOT_UTF8 if REPLACEMENT in raw else unclosed)
            return trim(match[1]) if raw[0] == "\u00ab" else match[1]
    if is_free_text and (not raw or "#" in raw or raw.endswith(tuple(f'"{DOUBLE_QUOTES}'))):
        raise ValueError("needs a value between two straight quotes")
    return trim(raw.partition("#")[0])


def _hostname(value: str) -> str:
    name = re.sub(r"^https?://|(\.local)?\.?/?$", "", plain(value).lower())
    if not re.fullmatch(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?", name):
        raise ValueError("must be up to 63 letters (a to z), digits and hyphens, such as garage-2")
    return name


def _setup_code(value: str) -> str:
    code = compact(value)
    if not re.fullmatch(r"[0-9A-TV-Z]{8}", code):
        raise ValueError("must be 8 letters and digits without the letter U, such as 7KQ2-9MXV")
    return f"{code[:4]}-{code[4:]}"


def _ssh_key(value: str) -> str:
    key = plain(value)
    if not re.fullmatch(r"[a-z][\w@.-]* +[\w+/=]{20,}( [^\n]*)?", key):
        raise ValueError("must be one public key on one line, as in the file id_ed25519.pub")
    return key


def _ssid(value: str) -> str:
    if "\0" in value or len(value.encode()) > 32:
        raise ValueError("must be the name of your network, of at most 32 bytes")
    return value


def _password(value: str) -> str:
    password = composed(value)
    if not 8 <= len(password.encode()) <= 63 or re.search(r"[\0-\x1f\x7f]", password):
        raise ValueError("must have 8 to 63 characters")
    return password


def _country(value: str) -> str:
    code = plain(value).upper()
    if not re.fullmatch(r"[A-Z]{2}", code):
        raise ValueError("must be a two-letter code, such as DE, FR or US")
    return "GB" if code == "UK" else code


def _no_uas(value: str) -> str:
    ids = re.split(r"[\s,;]+", plain(value).lower().strip(",; "))
    if ids != ["none"] and not all(re.fullmatch(r"[0-9a-f]{4}:[0-9a-f]{4}", each) for each in ids):
        raise ValueError("must be one or more USB IDs such as 152d:0578, or none")
    return " ".join(ids)


_PARSERS: Final[Mapping[str, Callable[[str], str]]] = {
    "hostname": _hostname,
    "setup_code": _setup_code,
    "ssh_key": _ssh_key,
    "ssid": _ssid,
    "password": _password,
    "country": _country,
    "no_uas": _no_uas,
}
