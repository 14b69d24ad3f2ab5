"""Walks the help of the program, of each group and of each command."""

from __future__ import annotations

import re
import shlex

import pytest

from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
from garage_lite.cli.shell.contents import SECTIONS
from garage_lite.cli.shell.parse import HelpRequested, parse

SHOWN = [path for path, command in COMMANDS.items() if not command.hidden]
GROUPS = sorted({path[:1] for path in SHOWN if len(path) > 1})


def help_of(*words):
    with pytest.raises(HelpRequested) as caught:
        parse(words, COMMANDS, GLOBAL_OPTIONS)
    return caught.value.text


def examples(text):
    """Return the words of each example, as a shell would read the pasted text."""
    found = re.search(r"^Examples?:\n(.+?)\n\n", text, re.M | re.S)
    return [shlex.split(line) for line in found[1].replace("\\\n", "").split("\n")] if found else []


def test_the_top_level_help_fits_a_screen_and_names_everything_once():
    lines = help_of("--help").splitlines()
    assert len(lines) <= 60 and max(map(len, lines)) <= 80
    assert lines[3] == "First Steps:" and lines[4].startswith("  quick-start ")
    listed = [name for entries in SECTIONS.values() for name in entries]
    assert sorted(listed) == sorted({path[0] for path in SHOWN})
    assert [line.split()[0] for line in lines if re.match("  [a-z]", line)] == listed


def test_a_group_explains_itself_and_lists_its_commands():
    for group in GROUPS:
        _, about, commands, *_ = help_of(*group, "--help").split("\n\n")
        assert about.endswith(".")
        listed = re.findall(r"^  (\S+)", commands, re.M)
        assert listed == [path[1] for path in SHOWN if path[:1] == group]


def test_global_options_have_their_own_help():
    text = help_of("help", "options")
    assert all(", ".join(option.names) in text for option in GLOBAL_OPTIONS)
    for path in (*GROUPS, *SHOWN):
        listed = set(re.findall(r"^  (?:-\w, )?(--[\w-]+)", help_of(*path, "--help"), re.M))
        assert not listed & {name for option in GLOBAL_OPTIONS for name in option.names}, path


def test_each_example_parses():
    for path in (*GROUPS, *SHOWN):
        found = examples(help_of(*path, "--help"))
        for program, *words in found:
            command, _ = parse(words, COMMANDS, GLOBAL_OPTIONS)
            assert (program, command.path[: len(path)]) == ("garage-lite", path)
        if path in COMMANDS:
            written = [["garage-lite", *path, *shlex.split(e)] for e in COMMANDS[path].examples]
            assert found == written


def test_global_options_work_after_each_command_that_has_none_of_that_name():
    for path, command in COMMANDS.items():
        own = {name for option in command.options for name in option.names}
        needed = [next(iter(each.choices), "x") for each in command.positionals if each.required]
        needed += [f"{option.names[-1]}=x" for option in command.options if option.required]
        for option in GLOBAL_OPTIONS:
            for name in set(option.names) - own:
                given = [name, "ab@host:1"] if option.value else [name]
                after = parse([*path, *needed, *given], COMMANDS, GLOBAL_OPTIONS)
                assert after == parse([*given, *path, *needed], COMMANDS, GLOBAL_OPTIONS)
                assert after[1][option.field]
