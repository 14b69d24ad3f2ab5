"""Operations on this node's friends. The service is loaded by the first that needs it."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass
from typing import Final, Literal

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import NodeError
from garage_lite.core.text.message import coded
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.services.backup.api.operations import WithBackups
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import available, bad_request
from garage_lite.web.admin.protocol.fields import format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import changes, reads
lazy from garage_lite.core.wire.discovery.reachability import are_local
lazy from garage_lite.services.friends.codes import decode
lazy from garage_lite.services.friends.protocol import Status
lazy from garage_lite.services.friends.record import normal_name, suggested_name
lazy from garage_lite.services.friends.service import Friends, Friendship
lazy from garage_lite.web.admin.api.friends import (
    AddFriendRequest,
    CancelFriendCopyRequest,
    ExportFriendBackupRequest,
    Friend,
    FriendHere,
    FriendThere,
    GetFriendRecoveryCodeRequest,
    GetFriendRecoveryCodeResponse,
    ImportFriendBackupRequest,
    InviteFriendRequest,
    InviteFriendResponse,
    RemoveFriendRequest,
    RemoveFriendResponse,
)

_INVITATION_SECONDS: Final = 7 * 24 * 3600
_INVITATION_SECONDS_MAX: Final = 30 * 24 * 3600
_STATUS_SECONDS: Final = 5.0


@dataclass
class WithFriends(WithBackups):
    """The services of a node that can exchange backups with friends."""

    friends: Lazy[Friends] | None = None


async def _friends(context: NodeContext[WithFriends]) -> Friends:
    return await available(context.services.friends).get()


@reads(ops.ListFriends, refresh=False)
async def list_friends(context: NodeContext[WithFriends], request: None) -> list[Friend]:
    friends = await available(context.services.friends).existing()
    found = sorted(friends.by_name.items()) if friends else []
    return await asyncio.gather(*(_friend_json(context, each) for _, each in found))


@changes(ops.InviteFriend, password=True)
async def invite(
    context: NodeContext[WithFriends], request: InviteFriendRequest
) -> InviteFriendResponse:
    """An unused invitation ends when the same name is invited again, or the box is restored."""
    text, space = request["name"], request["space"]
    seconds = request.get("expiresInSecs")
    seconds = _INVITATION_SECONDS if seconds is None else seconds
    if not 0 < seconds <= _INVITATION_SECONDS_MAX:
        raise bad_request(coded("friend.expiry", "A code can last from 1 second to 30 days."))
    friends = await _friends(context)
    name = normal_name(text)
    code = await friends.invite(name, space, seconds, context.facts.hostname)
    return {
        "name": name,
        "code": code.encode(),
        "addresses": [str(each) for each in code.addresses],
        "isLocalOnly": are_local(code.addresses),
        "expiresAt": format_date(friends.named(name).friend.expires_ms),
    }


@changes(ops.AddFriend, password=True)
async def add(context: NodeContext[WithFriends], request: AddFriendRequest) -> Friend:
    text, name = request["code"], request.get("name")
    space = request.get("space") or 0
    friends = await _friends(context)
    code = decode(text)
    name = normal_name(name) if name else suggested_name(getattr(code, "name", ""))
    friendship = await friends.add(code, name, space)
    with contextlib.suppress(NodeError, TimeoutError):  # The response says if there is no link.
        await asyncio.wait_for(friendship.links.get(), _STATUS_SECONDS)
    return await _friend_json(context, friendship)


@changes(ops.RemoveFriend, password=True)
async def remove(
    context: NodeContext[WithFriends], request: RemoveFriendRequest
) -> RemoveFriendResponse:
    text, delete_backup = request["name"], bool(request.get("deleteBackup"))
    friends = await _friends(context)
    friendship = friends.named(text)
    name, here = friendship.friend.name, await _here_json(friendship)
    # An unused vault is not worth keeping. One whose size is unknown is.
    is_deleted = delete_backup or (here is not None and here["used"] == 0)
    await friends.remove(name, delete_backup=is_deleted)
    backups = context.services.backups
    if backups is not None and backups.record.find(friendship.backend.address):
        await backups.clear_schedule(friendship.backend.address)
    return {"name": name, "keptBucket": None if is_deleted or not here else here["bucket"]}


@changes(ops.GetFriendRecoveryCode, password=True, refresh=False)
async def get_recovery_code(
    context: NodeContext[WithFriends], request: GetFriendRecoveryCodeRequest
) -> GetFriendRecoveryCodeResponse:
    name = request["name"]
    return {"recoveryCode": (await _friends(context)).recovery_code(name).encode()}


@changes(ops.ImportFriendBackup, password=True, refresh=False)
async def import_backup(
    context: NodeContext[WithFriends], request: ImportFriendBackupRequest
) -> Friend:
    name, folder = request["name"], request["folder"]
    friends = await _friends(context)
    await friends.start_import(name, folder)
    return await _friend_json(context, friends.named(name))


@changes(ops.ExportFriendBackup, password=True, refresh=False)
async def export_backup(
    context: NodeContext[WithFriends], request: ExportFriendBackupRequest
) -> Friend:
    name, folder = request["name"], request["folder"]
    friends = await _friends(context)
    await friends.start_export(name, folder)
    return await _friend_json(context, friends.named(name))


@changes(ops.CancelFriendCopy, password=False, refresh=False)
async def cancel_copy(
    context: NodeContext[WithFriends], request: CancelFriendCopyRequest
) -> Friend:
    name = request["name"]
    friends = await _friends(context)
    friendship = friends.named(name)
    if not (jobs := friends.copies.cancel(friendship.friend)):
        raise bad_request(
            coded("friend.no_copy", "No import or export is running for this friend.")
        )
    with contextlib.suppress(TimeoutError):  # The response says if it still waits for its disk.
        async with asyncio.timeout(_STATUS_SECONDS):
            for job in jobs:
                await job.wait()
    return await _friend_json(context, friendship)


async def _friend_json(context: NodeContext[WithFriends], friendship: Friendship) -> Friend:
    friend, links = friendship.friend, friendship.links
    copies = (await _friends(context)).copies
    state: Literal["invited", "expired", "online", "offline"]
    if friend.key is None:
        state = "invited" if context.clock.now_ms() < friend.expires_ms else "expired"
    else:
        state = "offline" if links.current is None else "online"
    there = None
    if friend.is_host:
        there = _status_json(None)
        with contextlib.suppress(NodeError, TimeoutError):  # The figures are then unknown.
            if state == "online":
                status = await asyncio.wait_for(friendship.backend.status(), _STATUS_SECONDS)
                there = _status_json(status)
    return {
        "name": friend.name,
        "state": state,
        "expiresAt": format_date(friend.expires_ms) if friend.key is None else None,
        "lastError": links.error.message if state == "offline" and links.error else None,
        "here": await _here_json(friendship),
        "there": there,
        "import": copy.as_json() if (copy := copies.last(friend, "import")) else None,
        "export": copy.as_json() if (copy := copies.last(friend, "export")) else None,
    }


async def _here_json(friendship: Friendship) -> FriendHere | None:
    try:
        bucket = friendship.files.bucket
    except NodeError:
        return None
    status = None
    with contextlib.suppress(NodeError):  # Without a quorum, the figures are unknown.
        status = await friendship.files.status()
    name = next((name for name, _ in bucket.aliases.items()), bucket.id.hex())
    return {"bucket": name, **_status_json(status)}


def _status_json(status: Status | None) -> FriendThere:
    space, used, last_run_ms = status or (None, None, None)
    return {"space": space, "used": used, "lastRunAt": format_optional_date(last_run_ms)}
