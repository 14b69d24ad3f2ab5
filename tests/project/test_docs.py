"""Tests that the README and manual cover everything in the code, and name only what exists."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from garage_lite import __version__
from garage_lite.cli.grammar import COMMANDS
from garage_lite.core import limits
from garage_lite.core.limits import GIB, KIB, MIB, TIB
from garage_lite.core.workers.runtime.variables import BANDWIDTHS, NO_LIMIT, NUMBERS
from garage_lite.web.s3.dispatch import HANDLERS
from garage_lite.web.s3.protocol.operations import OPERATIONS
from tests.release.archives import RELEASES, version_of
from tests.support import reference

ROOT = Path(__file__).parents[2]
CODE = "\n".join(path.read_text() for path in sorted((ROOT / "garage_lite").rglob("*.py")))
README = (ROOT / "README.md").read_text()
MANUAL = ROOT / "garage_lite/web/manual"
PAGES = {path.relative_to(MANUAL).as_posix(): path.read_text() for path in MANUAL.rglob("*.md")}
EVERYTHING = PAGES | {
    path.relative_to(ROOT).as_posix(): path.read_text()
    for path in (*ROOT.glob("*.md"), *ROOT.glob("docs/*.md"))
}


def section(text: str, title: str) -> str:
    """Return the text under a second-level heading, up to the next one."""
    match = re.search(rf"^## {re.escape(title)}\n(.*?)(?=^## |\Z)", text, re.M | re.S)
    assert match is not None, f"there is no section {title!r}"
    return match[1]


def fenced(text: str) -> list[list[str]]:
    """Return the lines of each fenced block."""
    blocks = re.findall(r"^```\w*\n(.*?)^```$", text, re.M | re.S)
    return [block.splitlines() for block in blocks]


def ticked(text: str) -> list[str]:
    return re.findall(r"`([^`\n]+)`", text)


def rows(text: str) -> list[list[str]]:
    """Return the cells of all table rows, excluding header rows."""
    lines = re.findall(r"^\|(.+)\|$", text, re.M)
    ruled = [number for number, line in enumerate(lines) if set(line) <= set("-|")]
    heads = {*ruled, *(number - 1 for number in ruled)}
    return [
        [cell.strip() for cell in line.split("|")]
        for number, line in enumerate(lines)
        if number not in heads
    ]


def first_column(text: str) -> list[str]:
    """Return the code spans in the first column of all tables."""
    return [tick for cells in rows(text) for tick in ticked(cells[0])]


def test_set_up_is_one_line_each() -> None:
    for title, verb in (("Run it", "run"), ("Test it", "test")):
        (block,) = fenced(section(README, title))
        assert block == [f"python3 packaging/bootstrap.py {verb}"]


@pytest.mark.parametrize("name", reference.PAGES)
def test_generated_pages_are_current(name) -> None:
    assert PAGES[name] == reference.page(name), "run `python -m tests.support.reference`"


def test_the_manual_has_two_parts_and_a_short_guide() -> None:
    index = PAGES["index.md"]
    assert re.findall(r"^## (.+)", index, re.M) == ["Guide", "Reference"]
    assert sum(name.startswith("guide/") for name in PAGES) <= 15


def test_s3_operations_that_are_named_exist() -> None:
    for name, text in EVERYTHING.items():
        prose = reference.hand_written(text)
        named = set(re.findall(r"\b[A-Z][a-z]+(?:[A-Z][a-z0-9]+)+\b", prose)) & set(OPERATIONS)
        assert named <= set(HANDLERS), f"{name} names an operation that is not built"


def test_environment() -> None:
    """Names that the code builds from a prefix are matched by their upper-case remainder."""
    text = section(PAGES["configuration.md"], "Environment")
    documented = {name for name in first_column(text) if name.startswith("GARAGE_")}
    capitals = CODE.upper()
    assert {name for name in documented if name[len("GARAGE_") :] not in capitals} == set()
    literal = set(re.findall(r"GARAGE_[A-Z_]*[A-Z]", CODE)) - {"GARAGE_LITE"}
    assert literal <= documented, "in the code, not in the manual"
    credentials = set(re.findall(r'"((?:SOURCE|MIRROR|BACKUP)_[A-Z_]+)"', CODE))
    assert credentials <= set(first_column(text)), "in the code, not in the manual"


def test_variables_of_workers() -> None:
    variables = section(PAGES["commands.md"], "Variables of workers")
    defaults = {cells[0].strip("`"): cells[1] for cells in rows(variables)}
    expected = {name: str(bounds.default) for name, bounds in NUMBERS.items()}
    assert defaults == expected | dict.fromkeys(BANDWIDTHS, NO_LIMIT)


def named_commands(text: str) -> list[tuple[str, ...]]:
    """Return the first words of every command in examples and prose, without options."""
    groups = {path[0] for path in COMMANDS if len(path) > 1}
    found = []
    running = re.sub(r"^```.*?^```$", "", text, flags=re.M | re.S)
    for line in [*ticked(running), *(line for block in fenced(text) for line in block)]:
        words = line.partition("#")[0].split()
        if words[:1] == ["garage-lite"]:
            options = 3 if words[1:2] == ["-c"] else 1
            found.append(tuple(words[options : options + 2]))
        elif len(words) > 1 and words[0] in groups and not line.startswith(" " * 8):
            found.append(tuple(words[:2]))
    return found


def test_commands_that_are_named_exist() -> None:
    total = 0
    for name, text in EVERYTHING.items():
        for words in named_commands(text):
            total += 1
            plain = words[:1] in COMMANDS or words in COMMANDS
            group = len(words) < 2 and any(path[:1] == words for path in COMMANDS)
            general = words[:1] in ((), ("COMMAND",), ("help",), ("-h",), ("--version",))
            assert plain or group or general, f"{name}: {words}"
    assert total > 50


def test_limits() -> None:
    """The manual lists every S3 and K2V limit in core/limits.py, with its value."""
    assert dict(rows(section(PAGES["limits.md"], "Objects and requests"))) == {
        "an object's key": f"{limits.KEY_BYTES_MAX:,} bytes",
        "user metadata": f"{limits.METADATA_BYTES_MAX // KIB} KiB",
        "one PUT, or one part": f"{limits.PUT_BYTES_MAX // GIB} GiB",
        "parts of an upload": f"{limits.PART_NUMBER_MAX:,}",
        "an object": f"{limits.OBJECT_BYTES_MAX // TIB} TiB",
        "a page of a listing": f"{limits.LIST_KEYS_MAX:,} keys",
        "one DeleteObjects": f"{limits.DELETE_KEYS_MAX:,} keys",
        "the fields of a form before its file": f"{limits.FORM_BYTES_MAX // KIB} KiB",
        "the headers of a request": f"{limits.HEADER_BYTES_MAX // KIB} KiB",
        "an XML document": f"{limits.XML_BYTES_MAX // MIB} MiB",
        "difference between the client's clock and the node's": (
            f"{limits.CLOCK_SKEW_SECONDS_MAX // 60} minutes"
        ),
        "lifetime of a V4 presigned URL": f"{limits.PRESIGN_SECONDS_MAX // 86_400} days",
    }
    told = dict(rows(section(PAGES["k2v.md"], "Limits")))
    assert {what: re.split(r"[;:]", limit)[0] for what, limit in told.items()} == {
        "one value": f"{limits.K2V_VALUE_BYTES_MAX // KIB} KiB",
        "one item with all its concurrent values": f"{limits.K2V_ITEM_BYTES_MAX // KIB} KiB",
        "a partition key or a sort key": f"{limits.K2V_KEY_BYTES_MAX:,} bytes",
        "a request for several items": f"{limits.K2V_JSON_BYTES_MAX // MIB} MiB",
        "the items of one response": f"{limits.K2V_RESPONSE_BYTES_MAX // MIB} MiB",
        "polls waiting at one node": f"{limits.K2V_POLLS_MAX}",
    }
    memory = f"{limits.MEMORY_BYTES // MIB} MiB"
    assert memory in section(PAGES["limits.md"], "Memory")
    assert memory in section(README, "What to expect")


def test_files_that_are_named_exist() -> None:
    missing, found = [], 0
    for page, text in EVERYTHING.items():
        for name in ticked(text):
            if re.fullmatch(r"[\w./-]+\.py|(?:core|garage_lite|tests|packaging)/[\w/]*", name):
                found += 1
                anywhere = (ROOT / "garage_lite").rglob(name.rstrip("/"))
                if not (ROOT / name).exists() and not any(anywhere):
                    missing.append(f"{page}: {name}")
    assert found > 20 and not missing


def test_the_commits_of_releases_are_listed_once():
    listed = section(EVERYTHING["docs/formats.md"], "Releases")
    versions = {commit: name.split()[0] for name, commit in rows(listed)}
    assert versions == {commit: version_of(commit) for commit in RELEASES}
    for name, text in (EVERYTHING | {"garage_lite/": CODE}).items():
        assert not [commit for commit in RELEASES if commit in text.replace(listed, "")], name


def test_older_releases_are_named_only_in_the_changelog():
    commits = section(EVERYTHING["docs/formats.md"], "Releases")
    release = rf"(?<![\d.])(?!{re.escape(__version__)})0\.\d\.0\b(?!\.\d)"
    naming = {n for n, text in EVERYTHING.items() if re.search(release, text.replace(commits, ""))}
    assert naming == {"CHANGELOG.md", "changelog.md"}
    past = re.compile(r"(older|earlier) releases?\b|feature level", re.IGNORECASE)
    assert {name for name, text in PAGES.items() if past.search(text)} <= {"changelog.md"}


def test_the_changelog_has_every_release_and_is_in_the_manual():
    assert PAGES["changelog.md"] == reference.changelog_page(), "run tests.support.reference"
    versions = {__version__, *map(version_of, RELEASES)}
    listed = re.findall(r"^## (\d.*)", EVERYTHING["CHANGELOG.md"], re.M)
    assert listed == sorted(versions, key=lambda each: [*map(int, each.split("."))], reverse=True)
