"""What a layout survives and which of its zone names are ambiguous, as JSON and as text."""

from __future__ import annotations

import shlex
from collections.abc import Mapping

from garage_lite.core.health import file_systems
from garage_lite.core.layout.durability import durability, places_of
from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.layout.zones import spelling_variants
from garage_lite.web.i18n import english, translate
lazy from garage_lite.context.node import NodeContext
lazy from garage_lite.core.layout.links import Links
lazy from garage_lite.web.admin.api.health import FileSystemWarning
lazy from garage_lite.web.admin.api.layout import LayoutDurability, ZoneWarning


def links_of(context: NodeContext, version: LayoutVersion) -> Links:
    """A connected node without a role can relay too. It counts as a place of its own."""
    spare = {node: node.hex() for node in context.up.difference(context.layout.history.nodes())}
    reports = {} if context.mesh is None else context.mesh.relayed_pairs()
    return Links(spare | places_of(version), reports)


def durability_json(context: NodeContext, version: LayoutVersion) -> LayoutDurability:
    found = durability(version, context.layout.mode, links_of(context, version))
    return {
        "survival": found.survival.value,
        "copies": found.copies,
        "places": found.places,
        "mayLoseRecentWrites": found.may_lose_recent_writes,
    }


def durability_text(language: str, found: LayoutDurability) -> str:
    """Describe a result of `durability_json`, as web/console/static/cluster.js does."""
    text = translate(language, f"survives.{found['survival']}", **found)
    if found["mayLoseRecentWrites"]:
        return f"{text} {translate(language, 'survives.recent_writes')}"
    return text


def zone_warnings(version: LayoutVersion) -> list[ZoneWarning]:
    return zone_warnings_of({node.hex(): role.zone for node, role in version.roles.items()})


def zone_warnings_of(zones: Mapping[str, str]) -> list[ZoneWarning]:
    """Return the values of the text `zones.variants` for each place that has several spellings.

    `zones` maps the hex id of each node to its zone.
    """
    found: list[ZoneWarning] = []
    for names in spelling_variants(zones.values()):
        nodes = " ".join(sorted(node[:16] for node, zone in zones.items() if zone in names[1:]))
        # An option's value that starts with a hyphen must be attached to the option.
        option = "--zone=" if names[0].startswith("-") else "-z "
        found.append(
            {
                "zones": ", ".join(f'"{name}"' for name in names),
                "command": f"garage-lite layout assign {option}{shlex.quote(names[0])} {nodes}",
            }
        )
    return found


def file_system_json(warning: file_systems.FileSystemWarning) -> FileSystemWarning:
    paths, risk = list(warning.paths), warning.risk.value
    return {"paths": paths, "fileSystem": warning.file_system, "risk": risk}


def file_system_text(warning: FileSystemWarning) -> str:
    """Describe a result of `file_system_json`."""
    paths, name = ", ".join(warning["paths"]), warning["fileSystem"]
    return english("health", f"file_system.{warning['risk']}", paths=paths, fileSystem=name)


def zone_warning_text(warning: ZoneWarning, language: str = "en") -> str:
    return translate(language, "zones.variants", **warning)
