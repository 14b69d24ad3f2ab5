"""Reads a version's section of CHANGELOG.md, for the Debian package and the release's page."""

from __future__ import annotations

import re
import textwrap
from typing import Final

import environment
lazy from garage_lite.web.admin.markdown import to_html

NAME: Final = "CHANGELOG.md"
FILE: Final = environment.ROOT / NAME
_DEBIAN_COLUMNS: Final = 79


def section(version: str) -> str:
    """Return the Markdown below the version's heading. Exits if there is none."""
    heading = rf"^## {re.escape(version)}\n"
    match = re.search(rf"{heading}(.*?)(?=^## |\Z)", FILE.read_text("utf-8"), re.M | re.S)
    if match is None or not match[1].strip():
        raise SystemExit(f"{NAME} has no section '## {version}': say what this version brings")
    return match[1].strip()


def debian_items(version: str) -> str:
    """Return the section as the body of an entry in debian/changelog."""
    lines = [line for line in section(version).splitlines() if line]
    lines.append("For earlier versions, see the page Changelog in the console's manual.")
    items = []
    for line in lines:
        text = re.sub(r"\[([^\]]+)\]\([^)]+\)", r"\1", line).replace("**", "").replace("`", "")
        if text.startswith("#"):
            text = f"{text.lstrip('# ')}:"
        items.append(
            textwrap.fill(
                text.removeprefix("- "),
                _DEBIAN_COLUMNS,
                initial_indent="  * ",
                subsequent_indent="    ",
                break_on_hyphens=False,
            )
        )
    return "\n".join(items)


def as_html(version: str) -> str:
    """Return the section as HTML. Links lose their targets, which are in the source tree.

    The steps for an update are folded, because a new owner looks for the downloads below them.
    """
    gains, heading, steps = section(version).partition("\n### ")
    html = to_html(gains, lambda _: None)
    if heading:
        summary = "<summary><strong>Read this before you update</strong></summary>"
        html += f"\n<details>{summary}\n{to_html(heading + steps, lambda _: None)}\n</details>"
    return html
