"""`import --users`. The command applies the archive itself, so the node never stores that file."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, TypedDict

from garage_lite.cli.shell.context import Api, CommandFailed
from garage_lite.cli.shell.inputs import read_file
from garage_lite.cli.shell.tables import print_list
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.text.normalize import printable, trim
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.services.provisioning.applying import Applier
from garage_lite.services.provisioning.declaration import Declaration
from garage_lite.services.provisioning.minio_archive import ARCHIVE_BYTES_MAX, read_archive
from garage_lite.web.admin.api import Call, Response, ops

if TYPE_CHECKING:
    from garage_lite.web.admin.api.imports import ListImportSourceBucketsRequest, StartImportRequest


class ImportedUsers(TypedDict):
    """The member `users` of `import --json`."""

    changes: list[str]
    notes: list[str]
    warnings: list[str]
    """What was left as it was."""
    problems: list[str]
    """The users and policies that differ from the source's."""


def _read(path: str, request: StartImportRequest) -> Declaration:
    content = read_file(path, ARCHIVE_BYTES_MAX + 1, "--users: cannot read", stdin=True)
    key = trim(request["accessKeyId"]), trim(request["secretAccessKey"])
    try:
        return read_archive(content, None if request.get("sessionToken") else key)
    except InvalidArgument as error:
        raise CommandFailed(f"--users: {error.message}") from error


async def _source_buckets(api: Api, request: StartImportRequest) -> list[str]:
    source: ListImportSourceBucketsRequest = {
        "url": request["url"],
        "caCertificate": request["caCertificate"],
        "accessKeyId": request["accessKeyId"],
        "secretAccessKey": request["secretAccessKey"],
        "region": request["region"],
    }
    if "sessionToken" in request:
        source["sessionToken"] = request["sessionToken"]
    names = (await api.call(ops.ListImportSourceBuckets(source), named=False))["buckets"]
    if unknown := [each for each in request["buckets"] or () if each not in names]:
        raise CommandFailed(f"The source does not list the bucket {printable(unknown[0])}.")
    return names


async def import_users(api: Api, path: str, request: StartImportRequest) -> ImportedUsers:
    """Print and return what was done."""
    wanted = _read(path, request)
    applier = Applier(partial(_call, api), await _source_buckets(api, request))
    await applier.run(wanted)
    notes = []
    if wanted.keys:
        notes.append(
            f"{wanted.keys[0].id} is not in the archive, so it counts as MinIO's root user."
        )
    if applier.withheld:
        names = ", ".join(sorted(applier.withheld))
        notes.append(f"A Deny keeps them out of the buckets that the source does not have: {names}")
    if any("admin:" in str(user.policy) for user in wanted.users):
        notes.append(
            "MinIO's admin: actions have no effect. To make an administrator, run"
            " `garage-lite account allow NAME --admin`."
        )
    print_list("USERS", (applier.changes or ["Nothing was changed."]) + notes)
    print_list("LEFT AS IT WAS", applier.warnings)
    print_list("USERS AND POLICIES THAT DIFFER", applier.problems)
    print()
    return {
        "changes": applier.changes,
        "notes": notes,
        "warnings": applier.warnings,
        "problems": applier.problems,
    }


async def _call(api: Api, call: Call[Response]) -> Response:
    try:
        return await api.call(call)
    except CommandFailed as error:
        if isinstance(cause := error.__cause__, PeerFailed) and cause.status in (400, 409):
            raise InvalidArgument(cause.message) from error
        raise
