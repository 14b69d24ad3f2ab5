"""Generates the manual's lists of commands, settings, operations and metrics from the code, and
the OpenAPI document from its types. It also copies CHANGELOG.md into the manual.

    python -m tests.support.reference

A page is hand-written up to MARKER. The pages are committed, so that they can be read in the source
tree and cost a node no memory. tests/project/test_docs.py fails while one is out of date.
"""

from __future__ import annotations

import asyncio
import dataclasses
import json
import tempfile
import typing
from collections import defaultdict
from pathlib import Path
from unittest import mock

from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
from garage_lite.cli.shell.command import PROGRAM
from garage_lite.config import Config
from garage_lite.config.schema import ROOT_KEYS, SECTIONS
from garage_lite.core.limits import MIB
from garage_lite.core.metrics import RequestMetrics
from garage_lite.core.model.access import actions, conditions
from garage_lite.core.model.access.implied import SOURCE_RULES, Need
from garage_lite.services.operations import OPERATIONS as ADMIN_OPERATIONS
from garage_lite.web.admin import metrics
from garage_lite.web.admin.manual import DIRECTORY
from garage_lite.web.admin.openapi import FILE as OPENAPI_FILE
from garage_lite.web.admin.prometheus import Exposition
from garage_lite.web.k2v.operations import OPERATIONS as K2V_OPERATIONS
from garage_lite.web.s3.auth.actions import RULES
from garage_lite.web.s3.dispatch import HANDLERS
from garage_lite.web.s3.protocol.operations import OPERATIONS as S3_OPERATIONS
from tests.support import openapi
from tests.support.tiers import ROOT
from tests.web.admin.conftest import lone_node

MARKER = "The rest of this page is generated from the code.\n"


def table(heads, rows):
    def line(cells):
        return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"

    return "\n".join([line(heads), "|" + "---|" * len(heads), *map(line, rows)])


def spans(names):
    return ", ".join(f"`{name}`" for name in names)


def option_rows(options):
    for option in options:
        name = ", ".join(option.names) + (f" {option.value}" if option.value else "")
        yield f"`{name}`", option.about


def commands():
    shown = [command for command in COMMANDS.values() if not command.hidden]
    groups = sorted({command.path[0] for command in shown})
    yield ", ".join(f"[{group}](#{group})" for group in groups)
    yield "## Options of every command"
    yield table(("Option", "Meaning"), option_rows(GLOBAL_OPTIONS))
    for group in groups:
        yield f"## `{group}`"
        for command in (each for each in shown if each.path[0] == group):
            if len(command.path) > 1:
                yield f"### `{' '.join(command.path)}`"
            yield f"{command.about}. {command.exit_note}".strip()
            yield f"`{command.usage_line.split(maxsplit=1)[1]}`"
            rows = []
            for argument in command.positionals:
                rows.append((f"`<{argument.name}>`", argument.about))
                rows += [(f"`{name}`", about) for name, about in argument.choices.items()]
            if rows := [*rows, *option_rows(command.options)]:
                yield table(("Argument", "Meaning"), rows)
            if lines := [" ".join((PROGRAM, *command.path, each)) for each in command.examples]:
                yield "\n".join(["```", *(line.rstrip() for line in lines), "```"])


def as_toml(value):
    if value in (None, ()):
        return ""
    if type(value) is int and value >= MIB and value % MIB == 0:
        value = f"{value // MIB}MiB"
    return f"`{json.dumps(value if isinstance(value, int) else str(value))}`"


def key_table(keys, kind):
    defaults = {field.name: field.default for field in dataclasses.fields(kind)}
    rows = []
    for name, key in keys.items():
        default = "required" if key.required else as_toml(defaults.get(key.name or name))
        rows.append((f"`{name}`", default, key.about))
    return table(("Key", "Default", "Meaning"), rows)


def configuration():
    yield "## Top level"
    yield key_table(ROOT_KEYS, Config)
    kinds = typing.get_type_hints(Config)
    for name, keys in SECTIONS.items():
        yield f"## `[{name}]`"
        yield key_table(keys, next(iter(typing.get_args(kinds[name])), kinds[name]))


def actions_of(name):
    if name == "ListBuckets":  # It has no bucket, so its handler checks the action.
        yield f"optionally `{actions.LIST_ALL_BUCKETS}`"
        return
    for rules, where in ((RULES, ""), (SOURCE_RULES, " on the source")):
        first = {}
        for rule in rules.get(name, ()):
            first.setdefault((rule.action, rule.reason), rule)
        for rule in first.values():
            need = {Need.ALLOWED: "", Need.NOT_DENIED: "no Deny of ", Need.OPTIONAL: "optionally "}
            reason = f" if {rule.reason}" if rule.when else ""
            yield f"{need[rule.need]}`{rule.action}`{where}{reason}"


def operations():
    yield "## S3"
    yield table(
        ("Operation", "Permission", "Policy actions"),
        ((n, S3_OPERATIONS[n].permission, "; ".join(actions_of(n))) for n in sorted(HANDLERS)),
    )
    yield "## Policy actions"
    yield f"On objects: {spans(sorted(actions.ON_OBJECTS))}."
    yield f"On buckets: {spans(sorted(actions.ON_BUCKETS))}."
    yield table(
        ("Action", "With a version id"),
        ((f"`{plain}`", f"`{other}`") for plain, other in sorted(actions.VERSIONED.items())),
    )
    yield "## Policy conditions"
    yield f"Operators: {spans(sorted([*conditions._OPERATORS, *conditions._NEGATIONS, 'Null']))}."
    keys = (key + "TAG" * key.endswith("/") for key in sorted(conditions._KINDS))
    yield f"Keys, in any letter case: {spans(keys)}."
    yield "## K2V"
    rows = []
    for (method, has_key, query), operation in K2V_OPERATIONS.items():
        request = f"`{method} /BUCKET{'/PARTITION' * has_key}{query and '?'}{query}`"
        rows.append((operation.name, request, operation.permission))
    yield table(("Operation", "Request", "Permission"), rows)
    yield from admin_operations()


def admin_operations():
    paths = openapi.document()["paths"]
    groups = defaultdict(list)
    for name, operation in sorted(ADMIN_OPERATIONS.items()):
        described = paths[f"/v2/{name}"][operation.method.lower()]
        request = f"`{operation.method} /v2/{name}`"
        groups[described["tags"][0]].append((request, described["summary"]))
    yield "## Admin API"
    for group, rows in sorted(groups.items()):
        yield f"### {group}"
        yield table(("Request", "Purpose"), rows)


class SeriesList(Exposition):
    """Notes each series with its labels, also if it has no sample yet."""

    def __init__(self):
        super().__init__()
        self.series, self.labels = {}, defaultdict(set)

    def _head(self, name, help_text, kind):
        self.series[name] = kind, help_text

    def samples(self, name, help_text, kind, samples):
        self._head(name, help_text, kind)
        self.labels[name].update(*(labels for labels, _ in samples))

    def counter(self, name, help_text, counter, fixed=None, kind="counter"):
        self.samples(name, help_text, kind, [([*counter.names, *(fixed or ())], 0)])

    calls = counter

    def histogram(self, name, help_text, histogram, fixed=None):
        self.counter(name, help_text, histogram, fixed, "histogram")


def series():
    async def scrape(directory):
        sources = metrics.MetricSources(1, 1)
        for name in metrics._LISTENERS:
            sources.listeners[name] = RequestMetrics("method" if name == "web" else "api_endpoint")
        async with lone_node(Path(directory)) as node:
            metrics.metrics_text(node.context, sources)

    found = SeriesList()
    with (
        tempfile.TemporaryDirectory() as directory,
        mock.patch.object(metrics, "Exposition", lambda: found),
    ):
        asyncio.run(scrape(directory))
    groups = defaultdict(list)
    for name, (kind, about) in sorted(found.series.items()):
        labels = f" ({spans(sorted(found.labels[name]))})" if found.labels[name] else ""
        owner = "Garage Lite" if name.startswith("garage_lite_") else "Garage"
        groups[owner].append((f"`{name}`", kind, about + labels))
    for owner, rows in groups.items():
        yield f"## {owner}'s series"
        yield table(("Series", "Type", "Meaning"), rows)


PAGES = {
    "commands.md": commands,
    "configuration.md": configuration,
    "metrics.md": series,
    "operations.md": operations,
}


def hand_written(text):
    return text.partition(MARKER)[0]


def page(name):
    """Return what a page should hold."""
    head = hand_written((DIRECTORY / name).read_text("utf-8"))
    return head + MARKER + "".join(f"\n{block}\n" for block in PAGES[name]())


def changelog_page():
    """Return CHANGELOG.md as a page of the manual, so that a box without internet has it too."""
    return (ROOT / "CHANGELOG.md").read_text("utf-8").replace("](garage_lite/web/manual/", "](")


if __name__ == "__main__":
    (DIRECTORY / "changelog.md").write_text(changelog_page(), "utf-8")
    OPENAPI_FILE.write_text(openapi.text(), "utf-8")
    for name in PAGES:
        (DIRECTORY / name).write_text(page(name), "utf-8")
