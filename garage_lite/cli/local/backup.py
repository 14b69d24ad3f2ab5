"""The `backup` commands that open a destination themselves, with the rights of the user who runs
them."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import shlex
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import replace
from typing import Final, NamedTuple

from garage_lite.cli.local.backup_location import (
    absolute_path,
    address_of,
    given_retention,
    location_of,
    time_ms,
    waiting,
)
from garage_lite.cli.local.backup_output import print_generations, showing_progress
from garage_lite.cli.local.backup_schedule import list_on_node, verify_on_node
from garage_lite.cli.local.backup_space import print_versions
from garage_lite.cli.shell.connect import open_client
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.cli.shell.run import with_node
from garage_lite.cli.shell.tables import format_time
from garage_lite.cli.shell.terminal import print_warning
from garage_lite.config import embedded_directory, find_config_file
from garage_lite.console_files import SETUP_NAME
from garage_lite.core.errors import DataDirError, GarageLiteError
from garage_lite.core.health.backups import FRIEND_PREFIX
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.services.backup.api.remote import (
    note_older_damage,
    note_verification,
    running_node,
    sparing_readers,
)
from garage_lite.services.backup.api.space_operations import old_versions_json
from garage_lite.services.backup.check.verify import Verified, verify
from garage_lite.services.backup.create.run import Created, Report, create
from garage_lite.services.backup.errors import VERIFY_ADVICE
from garage_lite.services.backup.generations import set_retention
from garage_lite.services.backup.host import Host, nearest_existing, parent_of
from garage_lite.services.backup.left_out import BucketChanges, left_out_of, listed
from garage_lite.services.backup.listing import generation_json, generations_json
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import NoBackup, describe
from garage_lite.services.backup.repository.backend import BackupFailed, DestinationFull
from garage_lite.services.backup.repository.caches import command_caches, with_sound_cache
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.repository.root import Generation, Root
from garage_lite.services.backup.restore.destination import Destination
from garage_lite.services.backup.restore.run import restore
from garage_lite.services.backup.schedule.scheduled import changed_retention, old_versions
from garage_lite.services.backup.sources.source import BackupSource, stopped_node
from garage_lite.units import format_size
from garage_lite.web.admin.protocol.fields import format_date
lazy from garage_lite.web.admin.api.backup import BackupOldVersions

log = logging.getLogger(__name__)

_NODE_SECONDS: Final = 3.0


def _optional_path(path: str | None) -> str | None:
    return None if path is None else absolute_path(path)


def _contents(generation: Generation) -> str:
    summary = generation.summary
    without = f", without {listed(left_out)}" if (left_out := left_out_of(generation)) else ""
    return (
        f"{format_count(summary.objects, 'object')} in {format_count(summary.buckets, 'bucket')}"
        f" ({format_size(summary.object_bytes)}{without}),"
        f" as of {format_time(format_date(summary.made_ms))}"
    )


def _last_complete(root: Root, address: str) -> str:
    kept = next((each for each in root.generations if each.is_complete), None)
    if kept is None:
        return ""
    return (
        f" The last complete backup is kept too: {_contents(kept)}."
        f" `garage-lite backup restore {shlex.quote(address)} --last-complete --into DIR` restores"
        " it to a new directory."
    )


def _print_lines(lines: Iterable[str]) -> None:
    for line in lines:
        print(printable(line))


class _Run(NamedTuple):
    """What `backup create` has done."""

    location: Location
    created: Created
    directories: list[str]
    """The node's directories, if they are known to be on this machine."""
    old_versions: BackupOldVersions | None = None
    generated_passphrase: str | None = None


def create_backup(context: Context) -> None:
    host = Host()
    with showing_progress(host) as report:
        run = asyncio.run(_create(context, host, report))
    location, created = run.location, run.created
    generation, path = created.generation, location.address
    context.json.show(
        {
            "destination": path,
            "isEncrypted": location.must_be_encrypted,
            "generatedPassphrase": run.generated_passphrase,
            "generation": generation_json(generation),
            "blocks": generation.summary.blocks,
            "copiedBlocks": created.copied_blocks,
            "writtenBytes": created.copied_bytes,
            "oldVersions": run.old_versions,
        }
    )
    blocks = generation.summary.blocks  # A run sends a block twice if the destination loses it.
    copied = f"Copied {min(created.copied_blocks, blocks)} of {blocks} blocks"
    print(f"{copied}; {format_size(created.copied_bytes)} written.")
    if left_out := left_out_of(generation):
        print(f"These buckets were left out: {listed(left_out)}.")
    if context.values["leave_out"] or context.values["include"]:
        print("If this destination is scheduled, its schedule keeps its own choice of buckets.")
    if not generation.is_complete:
        _print_lines(generation.problems)
        kept = _last_complete(created.root, path)
        raise CommandFailed(
            f"The backup in {path} is incomplete, because the node has lost the data listed above."
            f" Everything else is in it.{kept}"
        )
    print(printable(f"The backup in {path} is complete: {_contents(generation)}."))
    if not location.must_be_encrypted:
        print("It holds the node's keys and secrets unencrypted: keep it private.")
    devices = {os.stat(nearest_existing(host.files, each)).st_dev for each in run.directories}
    if location.is_folder and os.stat(path).st_dev in devices:
        print_warning("The backup is on the same disk as the node. It is lost if that disk fails.")


async def _create(context: Context, host: Host, report: Report) -> _Run:
    values, changes = context.values, given_retention(context)
    retention = changed_retention(None, changes)
    generated: list[str] = []
    location = await location_of(
        context,
        host,
        values["dest"],
        encrypt=values["encrypt"],
        may_be_new=True,
        on_generated=generated.append,
    )
    caches = None if context.flags.rpc_host else command_caches(host, context.config)
    location = replace(location, cache=caches)
    old, buckets = None, BucketChanges(values["leave_out"] or (), values["include"] or ())
    if changes:
        with contextlib.suppress(NoBackup):
            old = (await describe(host, location)).root
        retention = changed_retention(old, changes)

    async def run(*, prune_first: bool) -> _Run:
        async with _source(context, host, location.address) as source:
            target = sparing_readers(location, source)
            if prune_first:
                await set_retention(host, target, source.claimant, retention)
            created = await create(
                host,
                source,
                target,
                report,
                force=values["force"],
                check_all=values["verify"],
                retention=retention if changes else None,
                buckets=buckets,
            )
        directories = [] if context.flags.rpc_host else [*source.claimant.directories]
        return _Run(location, created, directories)

    try:
        done = await with_sound_cache(lambda: run(prune_first=False))
    except DestinationFull:
        if old is None or not _drops_generations(old, retention):
            await _expire_old_versions(host, location)
            raise
        done = await with_sound_cache(lambda: run(prune_first=True))
    versions = await _expire_old_versions(host, location)
    return done._replace(old_versions=versions, generated_passphrase=next(iter(generated), None))


async def _expire_old_versions(host: Host, location: Location) -> BackupOldVersions | None:
    try:
        found = old_versions_json(await old_versions(host, location))
    except BackupFailed as error:  # The backup itself is not affected.
        print_warning(error.message)
        return None
    print_versions(found)
    return found


def _drops_generations(root: Root, retention: Retention) -> bool:
    return replace(root, retention=retention).retained().generations != root.generations


@contextlib.asynccontextmanager
async def _source(context: Context, host: Host, address: str) -> AsyncIterator[BackupSource]:
    """Yield the running node, or its files if it is stopped."""
    async with contextlib.AsyncExitStack() as stack:
        try:
            client, _ = await stack.enter_async_context(open_client(context))
        except Unreachable as unreachable:
            if context.flags.rpc_host is not None:
                raise
            config = context.config
            try:
                stack.enter_context(host.lock_node(config.metadata_dir))
            except DataDirError:
                raise unreachable from None
            print("The node is not running. Backing it up from its files.", file=sys.stderr)
            console = parent_of(host.resolve(config.source or config.metadata_dir))
            if not host.files.exists(f"{console}/{SETUP_NAME}"):
                console = config.metadata_dir
            source = stopped_node(host, config, os.uname().nodename, console)
        else:
            source = running_node(client, address)
        yield await stack.enter_async_context(source)


def _is_at_friend(context: Context) -> bool:
    return address_of(context.values["dest"]).startswith(FRIEND_PREFIX)


def list_generations(context: Context) -> None:
    if _is_at_friend(context):
        asyncio.run(with_node(list_on_node, context))
        return
    host = Host()
    location = asyncio.run(location_of(context, host, context.values["dest"]))
    found = generations_json(asyncio.run(describe(host, location)))
    context.json.show(found)
    print_generations(found)


def verify_backup(context: Context) -> None:
    if _is_at_friend(context):
        if context.values["bandwidth"] is not None:
            raise CommandFailed(
                "The node verifies a friend's box within the limit of its schedule. Set that with"
                " `garage-lite backup schedule --bandwidth`."
            )
        asyncio.run(with_node(verify_on_node, context))
        return
    host = Host()
    location = asyncio.run(location_of(context, host, context.values["dest"]))
    with showing_progress(host) as report:
        verified = asyncio.run(verify_here(context, host, location, report))
    generation, damage, path = verified.root.generations[0], verified.damage, location.address
    name = f"{verified.root.owner.node[:16]} ({generation.summary.hostname})"
    _print_lines([f"Backup of node {name}: {_contents(generation)}.", *verified.problems])
    _print_lines(damage.named)
    _print_lines(f"In an older generation, {text}" for text in verified.older_damage.named)
    _print_lines(verified.advice)
    error = _verification_error(verified, path)
    older = verified.older_damage
    context.json.show(
        {
            "destination": path,
            "isIntact": error is None,
            "error": error,
            "node": verified.root.owner.node,
            "generation": generation_json(
                generation, is_damaged=bool(damage.blocks or damage.metadata)
            ),
            "problems": verified.problems,
            "damage": {"count": damage.count, "examples": damage.named},
            "olderDamage": {"count": older.count, "examples": older.named},
            "advice": verified.advice,
        }
    )
    if error is not None:
        raise CommandFailed(error)
    print("Every file of the backup is intact.")


def _verification_error(verified: Verified, path: str) -> str | None:
    if count := verified.damage.count:
        option = "" if verified.is_noted else "--verify "
        return (
            f"The backup is damaged (files or blocks affected: {count}). To repair it"
            f" from the node, run: garage-lite backup create {option}{shlex.quote(path)}"
        )
    if verified.problems:
        kept = _last_complete(verified.root, path)
        return f"The backup is incomplete: the node had lost the data listed above.{kept}"
    if verified.older_damage.count:
        return "The newest generation is intact, but older ones are damaged."
    return None


def restore_backup(context: Context) -> int:
    """Restore a node. The exit code is 1 if it lacks data, even though it can be started."""
    host, values = Host(), context.values
    at_ms = time_ms(values["to"])
    if context.flags.rpc_host is not None:
        raise CommandFailed("A restore works on this machine's files. Leave out --rpc-host.")
    destination = Destination(
        config_file=_optional_path(find_config_file(context.flags)),
        into=_optional_path(values["into"]),
        appliance=_optional_path(values["directory"]),
        embedded=embedded_directory(context.environ),
        owner=values["owner"],
        may_leave_config=True,
        is_trial=values["trial"],
    )
    partial, older = values["partial"], values["last_complete"]
    location = waiting(asyncio.run(location_of(context, host, values["dest"])))
    with showing_progress(host) as report:
        done = asyncio.run(
            restore(
                host,
                location,
                destination,
                report,
                partial=partial,
                last_complete=older,
                at_ms=at_ms,
            )
        )
    generation, plan = done.generation, done.plan
    is_damaged = done.missing_blocks > generation.lost_blocks or (
        generation.is_complete and not done.is_complete
    )
    context.json.show(
        {
            "node": done.node,
            "metadataDir": plan.metadata_dir,
            "generation": generation_json(generation, is_damaged=is_damaged),
            "isComplete": done.is_complete,
            "missingBlocks": done.missing_blocks,
            "lacking": done.lacking,
            "notes": plan.notes,
            "startCommand": plan.start_command,
        }
    )
    _print_lines(
        [
            f"Restored node {done.node[:16]} in {plan.metadata_dir}: {_contents(generation)}.",
            *plan.notes,
            *generation.problems,
            *done.lacking,
            *[VERIFY_ADVICE] * is_damaged,
            f"Start it with: {plan.start_command}",
        ]
    )
    if not done.is_complete:
        sys.stdout.flush()
        print_warning(
            f"The node is incomplete (blocks missing: {done.missing_blocks})."
            " `garage-lite doctor` names the objects that are affected."
            if done.missing_blocks or not done.lacking
            else "The node is incomplete: it lacks what is listed above."
        )
        return 1
    return 0


async def verify_here(context: Context, host: Host, location: Location, report: Report) -> Verified:
    """Verifies a backup without the node, and tells a node on this machine what it has found.

    Raises BackupFailed. The node does not see this command's I/O errors, so it counts its disk as
    sound only if every file was intact.
    """
    address = location.address
    is_told = location.is_folder and await _tell_node(context, note_verification, address, False)
    found = await verify(host, waiting(location), report)
    if is_told and not (found.damage.count or found.older_damage.packs):
        await _tell_node(context, note_verification, address, True)
    if found.damaged:
        await _tell_node(context, note_older_damage, address, found.kept_packs)
    return found


async def _tell_node(
    context: Context, note: Callable[..., Awaitable[None]], *arguments: object
) -> bool:
    """Return False if no node of this machine can be reached, which a verification never needs."""
    try:
        if context.flags.rpc_host is not None or find_config_file(context.flags) is None:
            return False
        async with asyncio.timeout(_NODE_SECONDS), open_client(context) as (client, _):
            await note(client, *arguments)
    except (GarageLiteError, CommandFailed, OSError) as error:
        log.debug("The node is not told of the verification: %s", error)
        return False
    return True
