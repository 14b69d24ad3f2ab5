"""The `doctor` command: an offline check and repair of a stopped node's key, metadata and blocks.

The exit code is 0 if the node is intact, 1 if there is damage, and 2 if the check could not run.
A replica that is only behind the other nodes is intact.
"""

from __future__ import annotations

import datetime
import json
import os
import sys
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Final

from garage_lite import __version__
from garage_lite.cli.local.stopped_node import while_stopped
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core import optional
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.losses import LOSSES_NAME
from garage_lite.core.disk.pack.doctor import HEADER_CHECK
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.findings import Severity
from garage_lite.core.text.plurals import format_count
from garage_lite.node import METALOG
from garage_lite.server.doctor import (
    CLUSTER_KEY_CHECK,
    LAYOUT_CHECK,
    MANUAL_CHECKS,
    DoctorResult,
    OfflineNode,
    examine_node,
)
from garage_lite.server.volumes import file_system_warnings, key_directories, require_access
from garage_lite.services.backup.host import Host
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.web.admin.handlers.durability import file_system_json, file_system_text
lazy from garage_lite.web.admin.api.health import FileSystemWarning

EXIT_OK: Final = 0
EXIT_DAMAGED: Final = 1
EXIT_COULD_NOT_RUN: Final = 2
_SHOWN_MAX: Final = 100
"""Maximum number of findings to print. The report file contains more."""
_NICENESS: Final = 10
_SHOWN_NOTES: Final = MANUAL_CHECKS | {HEADER_CHECK, CLUSTER_KEY_CHECK}
_WHILE_RUNNING: Final = (
    "While the node runs, `garage-lite troubles` shows its problems, and"
    " `garage-lite repair --yes scrub start` checks its blocks."
)


def doctor(context: Context) -> int:
    """Check the node, repair it if requested, and return the exit code."""
    line = ProgressLine()
    try:
        offline_node = _offline_node(context, line)
        report = context.values["report"]
        if report is not None and Path(report).exists():
            raise CommandFailed(f"{report} already exists: choose a new file for the report")
        optional.lower_priority(_NICENESS)
        if not Path(offline_node.metadata_dir).is_dir():
            raise CommandFailed(
                f"{offline_node.metadata_dir} does not exist: no node has run on it"
            )
        directory = offline_node.metadata_dir
        with (
            # The node could not open the files that a repair by root has created.
            Host().keeping_owner(directory, (".", METALOG, LOSSES_NAME, "lock"))
            if context.values["repair"]
            else nullcontext(),
            while_stopped(directory, to_write=context.values["repair"], advice=_WHILE_RUNNING),
        ):
            to_write = context.values["repair"]
            require_access(directory, offline_node.data_dirs, to_write=to_write, all_blocks=True)
            result = examine_node(offline_node, context.values["repair"])
        line.clear()
        if report is not None:
            _write_report(report, _report(offline_node, result))
    except (CommandFailed, GarageLiteError, OSError) as error:
        line.clear()
        sys.stdout.flush()
        print_error(error.message if isinstance(error, GarageLiteError) else str(error))
        return EXIT_COULD_NOT_RUN
    for warning in _file_system_warnings(offline_node):
        print(f"Warning: {file_system_text(warning)}", file=sys.stderr)
    if context.json.is_wanted:
        context.json.show(_report(offline_node, result) | _more(result, context.values["repair"]))
    _print(result, repaired=context.values["repair"], verified=offline_node.verify)
    return EXIT_OK if result.findings.sound else EXIT_DAMAGED


def _offline_node(context: Context, line: ProgressLine) -> OfflineNode:
    metadata_dir, data_dirs = context.values["metadata_dir"], context.values["data_dir"]
    key_paths = None
    if metadata_dir is not None and data_dirs:
        several = len(data_dirs) > 1
        directories = [DataDirectory(path, 1 if several else None) for path in data_dirs]
    elif metadata_dir is not None or data_dirs:
        raise CommandFailed("--metadata-dir and --data-dir must be given together")
    else:
        config = context.config
        metadata_dir, directories = config.metadata_dir, list(config.data_dir)
        key_paths = config.cluster_key_paths
    return OfflineNode(
        LocalFiles(),
        SystemClock(),
        SystemEntropy(),
        metadata_dir,
        directories,
        verify=context.values["blocks"],
        progress=line.show,
        key_paths=key_paths,
    )


def _file_system_warnings(node: OfflineNode) -> list[FileSystemWarning]:
    paths = [node.metadata_dir, *(each.path for each in node.data_dirs if not each.read_only)]
    paths += key_directories(node.key_paths or ())
    return [file_system_json(warning) for warning in file_system_warnings(node.files, paths)]


def _print(result: DoctorResult, *, repaired: bool, verified: bool) -> None:
    _print_findings(result)
    _print_losses(result)
    print(_conclusion(result, repaired=repaired))
    for caveat in _caveats(result, verified=verified):
        print(caveat)


def _print_findings(result: DoctorResult) -> None:
    findings = result.findings
    shown = [
        f for f in findings.reported if f.severity is Severity.DAMAGE or f.check in _SHOWN_NOTES
    ]
    for finding in shown[:_SHOWN_MAX]:
        print(f"{finding.check}: {finding.where}: {finding.text}")
    behind = [f for f in findings.reported if f.severity is Severity.BEHIND]
    for finding in behind[:_SHOWN_MAX]:
        print(f"not caught up: {finding.where}: {finding.text}")
    for warning in result.warnings:
        print(f"warning: {warning}")
    for (check, severity), count in sorted(findings.counts.items()):
        print(f"{severity}: {check}: {count}")
    for done in result.repairs:
        print(f"done: {done}")


def _conclusion(result: DoctorResult, *, repaired: bool) -> str:
    """Return the line that says what was checked, and the most serious thing that was found."""
    rows = format_count(sum(result.facts["rows"].values()), "row")
    block_files = format_count(result.facts["blockFiles"], "block file")
    checked = f"{rows} and {block_files}"
    if not result.findings.sound:
        return f"Checked {checked}. {_advice(result, repaired)}"
    if result.open_losses:
        return (
            f"Checked {checked}. No new damage, but this node has recorded a loss: start it, and"
            " check `garage-lite troubles`."
        )
    if result.warnings:
        return f"Sound: {checked}, but the last writes may be missing."
    if result.findings.is_behind:
        return f"Sound: {checked}, but this copy is incomplete."
    return f"Sound: {checked}."


def _caveats(result: DoctorResult, *, verified: bool) -> Iterator[str]:
    """Yield what the check could not tell, and what is left for the owner to do."""
    findings = result.findings
    if findings.is_behind and not findings.sound:
        yield "The doctor cannot see whether the other nodes have what is not caught up."
    elif findings.is_behind:
        yield (
            "What is not caught up is normal for a node that missed some writes. The doctor cannot"
            " see whether the other nodes have that data: start this node to let it catch up, and"
            " then check `garage-lite troubles`."
        )
    if result.open_losses and not result.has_other_copies:
        yield (
            "The node reports this loss, and keeps unreferenced blocks and the last complete"
            " backup, until you run `garage-lite loss accept`."
        )
    if not verified and result.facts["blockFiles"]:
        yield "The contents of the block files were not checked. Add --blocks to check them."


def _print_losses(result: DoctorResult) -> None:
    """Print what this run found lost, and what earlier ones did."""
    details = [*result.lost, *(line for loss in result.open_losses for line in loss.details)]
    for line in list(dict.fromkeys(details))[:_SHOWN_MAX]:
        print(f"loss: {line}")
    names = result.unreadable[:_SHOWN_MAX]
    for name in names:
        print(f"unreadable here: {name}")
    if result.unreadable_count > len(names):
        print(f"unreadable here: {result.unreadable_count - len(names)} more (see --report)")


def _advice(result: DoctorResult, repaired: bool) -> str:
    """Say what to do about a node that is not sound."""
    damaged = result.damaged_checks
    manual = ", ".join(sorted(damaged & MANUAL_CHECKS))
    sentences = ["Repaired what can be repaired." if repaired else "Not sound."]
    if CLUSTER_KEY_CHECK in damaged:
        damaged.remove(CLUSTER_KEY_CHECK)
        sentences.append(
            "--repair cannot restore a cluster key: put its file back, or start the node and run"
            " `garage-lite cluster-key import`."
        )
    if manual:
        sentences.append(f"--repair cannot fix these, so fix them before you start: {manual}.")
    if LAYOUT_CHECK in damaged and repaired:
        sentences.append(
            "A member of a cluster gets its layout back from the other nodes. Start a single node,"
            " and give it a role again with `garage-lite layout assign` and `layout apply`."
        )
    if damaged <= MANUAL_CHECKS:
        return " ".join(sentences)
    if not repaired:
        sentences.append(
            "--repair keeps everything readable, rebuilds what it can, and quarantines the rest."
        )
    elif result.has_other_copies:
        sentences.append("Once started, the node fetches the rest from the other nodes.")
    elif not (result.has_lost_data or result.open_losses):
        sentences.append("No object was lost.")
    if not result.has_other_copies and result.has_lost_data:
        sentences.append(
            "No other node is known to have a copy, so lost data can only come from a backup:"
            " restore it with `garage-lite backup restore`, or upload the objects again."
        )
    return " ".join(sentences)


def _report(offline_node: OfflineNode, result: DoctorResult) -> dict[str, object]:
    """Return the JSON report. It contains no secrets, but it names damaged buckets and objects."""
    findings = result.findings
    return {
        "version": __version__,
        "time": datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds"),
        "metadataDir": offline_node.metadata_dir,
        "dataDirs": [directory.path for directory in offline_node.data_dirs],
        "blocksVerified": offline_node.verify,
        "sound": findings.sound,
        "behind": findings.is_behind,
        "facts": result.facts,
        "fileSystemWarnings": _file_system_warnings(offline_node),
        "counts": [
            {"check": check, "gravity": severity, "count": count}
            for (check, severity), count in sorted(findings.counts.items())
        ],
        "findings": [
            {"gravity": f.severity.value, "check": f.check, "where": f.where, "text": f.text}
            for f in findings.reported
        ],
        "done": result.repairs,
        "lost": result.lost,
        "unreadable": result.unreadable,
        "unreadableCount": result.unreadable_count,
    }


def _more(result: DoctorResult, repaired: bool) -> dict[str, object]:
    """Return what the text has besides the report."""
    return {
        "warnings": result.warnings,
        "hasOpenLoss": bool(result.open_losses),
        "openLosses": [line for loss in result.open_losses for line in loss.details],
        "hasOtherCopies": result.has_other_copies,
        "advice": None if result.findings.sound else _advice(result, repaired),
    }


def _write_report(path: str, document: dict[str, object]) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w") as file:
        json.dump(document, file, indent=2)
        file.write("\n")
