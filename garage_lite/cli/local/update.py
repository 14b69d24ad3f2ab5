"""The `update` command: verifies a new version of the single-file program and keeps it only if it
runs.
"""

from __future__ import annotations

import asyncio
import os
from typing import Final

from garage_lite import __version__
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.run import with_node
from garage_lite.config import find_config_file
from garage_lite.config.outgoing import configure_command
from garage_lite.core.disk.fs.attributes import give_to
from garage_lite.core.errors import GarageLiteError, UpdateRefused
from garage_lite.core.lsm.manifest import FORMAT
from garage_lite.core.text.normalize import printable
from garage_lite.system import SystemClock, pause
from garage_lite.updates.feed import Keys, day_of, is_feed, next_release, read_feed, split_feed
from garage_lite.updates.install import Installation
from garage_lite.updates.key import PUBLIC_KEY, SECOND_KEY
from garage_lite.updates.manifest import (
    InstalledVersion,
    ReleaseManifest,
    read_header,
    select_artifact,
)
from garage_lite.updates.peers import PeerVersion, peer_name, readable_version, require_no_old_peer
from garage_lite.updates.plan import UpdateRecord, UpdateStage
from garage_lite.updates.program import (
    RESTART_SIGNAL,
    NodeProcess,
    find_node_process,
    installation_of,
    own_architecture,
    program_path,
    require_one_file,
    require_runnable,
)
from garage_lite.updates.sources import UpdateSource
from garage_lite.web.admin.api import ops

OUTCOME_SECONDS_MAX: Final = 300.0
"""Allows for the old version to stop, the new one to start or time out, and the old one to
restart."""
_POLL_SECONDS: Final = 0.2
_STATUS_SECONDS: Final = 15.0


def update(context: Context) -> None:
    """Install an update and wait until either the new version runs or the old one is running again.

    Raises UpdateRefused or CommandFailed.
    """
    require_one_file()
    program = program_path(context.environ)
    installation, node = installation_of(program), find_node_process(program)
    try:
        record = installation.record()
        if record is not None and record.stage is UpdateStage.WORKS:
            installation.promote(record.version)
            print(
                f"Version {record.version} is already running, and {program} has now been updated "
                "to it."
            )
            return
        release = _download(context, installation, node)
        version = release.version
        if node is not None:
            try:
                require_no_old_peer(_ask_for_peers(context), version, release.since)
            except UpdateRefused:
                installation.clear(in_use=node.file)
                raise
        installation.create_record(
            UpdateRecord(version, by_command=node is not None and node.user != os.geteuid())
        )
        if node is None:
            print(
                f"No node is running from {program}. Version {version} will be tried at the next "
                "start."
            )
            return
        if os.geteuid() == 0:
            give_to(installation.record_path, node.user, -1)
        os.kill(node.process, RESTART_SIGNAL)
        print(f"The node is restarting as version {version} ...", flush=True)
        _await_outcome(installation, version)
    except PermissionError as error:
        raise CommandFailed(
            f"{error.filename or program}: {error.strerror}. Run this as root, or as the node's"
            f" user if that may write to {installation.directory}"
        ) from error
    except OSError as error:
        raise CommandFailed(
            f"{error.filename or installation.directory}: {error.strerror}"
        ) from error
    print(f"Version {version} is running. Version {__version__} is kept as {installation.old}.")


def _next_header(content: bytes, installed: InstalledVersion) -> bytes:
    """Choose from a list of releases. The user named it, so it is used even if it has expired."""
    header, _, text = split_feed(content)
    if not (text and (PUBLIC_KEY or SECOND_KEY)):
        return header
    keys = Keys(PUBLIC_KEY, SECOND_KEY)
    feed = read_feed(content, [keys])
    if feed.expires_s * 1000 <= SystemClock().now_ms():
        print(
            f"This list of releases expired on {day_of(feed.expires_s)}. There may be a newer one."
        )
    listed = next_release(feed.releases, installed, keys) or feed.releases[-1]
    if listed.manifest.version != feed.version:
        print(f"Version {listed.manifest.version} comes first. Run this again for {feed.version}.")
    return listed.header


def _download(
    context: Context, installation: Installation, node: NodeProcess | None
) -> ReleaseManifest:
    """Download the update next to the program, check its signature and that it starts, and return
    its manifest."""
    source = UpdateSource(context.values["source"])
    if source.is_url:
        configure_command(find_config_file(context.flags), context.environ)
    installed = InstalledVersion(__version__, FORMAT, own_architecture())
    with source.opened() as (beginning, rest):
        header = _next_header(beginning, installed) if is_feed(beginning) else beginning
        head = read_header(header, PUBLIC_KEY, SECOND_KEY)
        version = head.manifest.version
        product = select_artifact(head, installed)
        print(f"Version {version} of {head.manifest.date}: the signature is valid.", flush=True)
        download = installation.start_download(
            product, version, in_use="" if node is None else node.file
        )
        try:
            source.copy(head, product, beginning, rest, download)
            path = download.finish()
        finally:
            download.close()
    require_runnable(path, version)
    return head.manifest


def _ask_for_peers(context: Context) -> list[PeerVersion]:
    """Return none if the node can't be asked, because the update may be the remedy for that."""
    try:
        return asyncio.run(with_node(_peers, context))
    except (CommandFailed, GarageLiteError) as error:
        print(f"The versions of other nodes were not checked: {printable(str(error))}")
        return []


async def _peers(context: Context, api: Api) -> list[PeerVersion]:
    status = await api.call(ops.GetClusterStatus({"details": True}), _STATUS_SECONDS)
    return [
        PeerVersion(
            name=printable(peer_name(node["id"], node["hostname"])),
            version=readable_version(node["garageVersion"]),
            is_connected=node["isUp"],
            has_role=node["role"] is not None,
        )
        for node in status["nodes"]
        if node["id"] != api.node
    ]


def _await_outcome(installation: Installation, version: str) -> None:
    """Wait until the new version has been promoted. Raises CommandFailed or OSError."""
    clock = SystemClock()
    until_us = clock.monotonic_us() + int(OUTCOME_SECONDS_MAX * 1e6)
    while clock.monotonic_us() < until_us:
        record = installation.record()
        if record is None:
            return
        if record.stage is UpdateStage.FAILED:
            raise CommandFailed(
                f"version {version} failed to run: {record.why}. Rolled back to {__version__}; "
                "see the node's log for details"
            )
        if record.stage is UpdateStage.WORKS and record.by_command:
            installation.promote(version)
            return
        pause(_POLL_SECONDS)
    raise CommandFailed(f"version {version} has not reported its status; see the node's log")
