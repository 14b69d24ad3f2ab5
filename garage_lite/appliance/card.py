"""Reads the setup code that the user wrote on the memory card, for `appliance --card`."""

from __future__ import annotations

import logging
from typing import Final

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Files
from garage_lite.core.text import card

log = logging.getLogger(__name__)

_FILE_BYTES_MAX: Final = 64 * KIB


def setup_code_from_card(files: Files, directory: str) -> str | None:
    """Return the card's `setup_code`, if it has a valid one. This blocks.

    Problems are logged and written to the card. Only the images apply the other settings.
    """
    path, report = f"{directory}/{card.NAME}", f"{directory}/{card.PROBLEM_NAME}"
    try:
        found = card.parse(read_whole(files, path, _FILE_BYTES_MAX) or b"")
    except OSError as error:
        log.warning("%s can't be read: %s", path, error.strerror)
        return None
    problems = [each for each in found.problems if each.setting in ("setup_code", "")]
    for problem in problems[: card.PROBLEMS_MAX]:
        log.warning("%s, line %d: %s", path, problem.line, problem.message)
    try:
        if problems:
            replace_whole(files, directory, card.PROBLEM_NAME, card.report(problems).encode())
        elif files.exists(report):
            files.remove(report)
    except OSError as error:
        log.warning("%s can't be written: %s", report, error.strerror)
    return found.settings.setup_code or None
