"""The operations that import buckets, a folder, a disk or set-aside rows. An import belongs to the
node that received the request. No response contains the source's credentials. Admin tokens and the
console can't name a path, but only a USB disk that the box does not use."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from garage_lite.context.node import NodeContext
from garage_lite.context.services import NodeServices
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.kinds import ConditionKind, Details, finds, long_outage
from garage_lite.core.text.message import code_of, coded
from garage_lite.core.text.normalize import trim
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import Refused, Volume
from garage_lite.services.transfer.importing.context import NO_SERVICE
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import available
from garage_lite.web.admin.protocol.fields import format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import changes, reads
lazy from garage_lite.services.transfer.importing.record import (
    LEFT_DELETED,
    FolderAccess,
    ImportOptions,
    ImportRecord,
    SourceAccess,
)
lazy from garage_lite.services.transfer.importing.service import Imports
lazy from garage_lite.web.admin.api.imports import (
    CancelImportRequest,
    GetImportParameters,
    ImportDisk,
    ImportReport,
    ImportSettingNote,
    ImportSummary,
    ListImportDisksResponse,
    ListImportSourceBucketsRequest,
    ListImportSourceBucketsResponse,
    StartFolderImportRequest,
    StartImportRequest,
    StartSetAsideImportRequest,
)


@dataclass
class WithImports(NodeServices):
    """The services of a node that can import files."""

    imports: Lazy[Imports] | None = None
    privileged: PrivilegedClient | None = None


@changes(ops.ListImportSourceBuckets, password=False, refresh=False)
async def list_source_buckets(
    context: NodeContext[WithImports], request: ListImportSourceBucketsRequest
) -> ListImportSourceBucketsResponse:
    access = _access(request)
    found = await (await available(context.services.imports).get()).probe(access, ())
    return {"url": found.access.url, "buckets": found.buckets}


@changes(ops.StartImport, password=False, refresh=False)
async def start_import(
    context: NodeContext[WithImports], request: StartImportRequest
) -> ImportReport:
    access, buckets = _access(request), request.get("buckets") or []
    options = ImportOptions(
        versions=bool(request.get("versions")),
        overwrite=bool(request.get("overwrite")),
        ignore_etags=bool(request.get("ignoreEtags")),
        recheck=bool(request.get("recheck")),
    )
    service = await available(context.services.imports).get()
    return _import_json(service, await service.start(access, buckets, options))


@reads(ops.ListImportDisks, refresh=False)
async def list_import_disks(
    context: NodeContext[WithImports], request: None
) -> ListImportDisksResponse:
    return {"disks": await _disks(context)}


@changes(ops.StartFolderImport, password=False)
async def start_folder_import(
    context: NodeContext[WithImports], request: StartFolderImportRequest
) -> ImportReport:
    if reader := request.get("reader"):
        name, access = reader["name"], FolderAccess(reader["origin"], secret=reader["secret"])
    else:
        names = {disk["id"]: disk["name"] for disk in await _disks(context) or ()}
        if (id := request.get("disk") or "") not in names:
            raise InvalidArgument(coded("import.no_disk", "That disk is unplugged or in use."))
        name, access = names[id], FolderAccess(id, volume=id)
    options = ImportOptions(
        overwrite=bool(request.get("overwrite")),
        recheck=bool(request.get("recheck")),
        keep_both=bool(request.get("keepBoth")),
        check=bool(request.get("check")),
    )
    service = await available(context.services.imports).get()
    record = await service.start_folder(name, access, trim(request["bucket"]), options)
    return _import_json(service, record)


@changes(ops.StartSetAsideImport, password=False)
async def start_set_aside_import(
    context: NodeContext[WithImports], request: StartSetAsideImportRequest
) -> ImportReport:
    service = await available(context.services.imports).get()
    record = await service.start_set_aside(request["name"], separate=bool(request.get("separate")))
    return _import_json(service, record)


async def _disks(context: NodeContext[WithImports]) -> list[ImportDisk] | None:
    try:
        found = await (context.services.privileged or NO_SERVICE).call("list_import_volumes")
    except Refused as refused:
        if refused.code != "absent":
            raise
        return None
    return [
        {
            "id": each.id,
            "name": ", ".join(filter(None, (each.label, each.model))) or each.name,
            "size": each.size,
            "fileSystem": each.file_system,
        }
        for each in (Volume(**fields) for fields in found)
    ]


@reads(ops.ListImports, refresh=False)
async def list_imports(context: NodeContext[WithImports], request: None) -> list[ImportSummary]:
    loader = context.services.imports
    service = loader and await loader.existing()
    return [_summary_json(service, record) for record in service.records] if service else []


@reads(ops.GetImport, refresh=False)
async def get_import(
    context: NodeContext[WithImports], request: GetImportParameters
) -> ImportReport:
    service = await available(context.services.imports).get()
    report = _import_json(service, service.find(request["id"]))
    if (offset := request.get("listOffset")) is not None:
        report["listText"], report["listNext"] = await service.read_list(request["id"], offset)
    return report


@changes(ops.CancelImport, password=False, refresh=False)
async def cancel_import(
    context: NodeContext[WithImports], request: CancelImportRequest
) -> ImportReport:
    service = await available(context.services.imports).get()
    return _import_json(service, await service.cancel(request["id"]))


def _access(request: ListImportSourceBucketsRequest) -> SourceAccess:
    return SourceAccess(
        url=trim(request["url"]),
        access_key_id=trim(request["accessKeyId"]),
        secret_access_key=trim(request["secretAccessKey"]),
        region=trim(request.get("region") or ""),
        ca_pem=trim(request.get("caCertificate") or ""),
        admin_url=trim(request.get("garageAdminUrl") or ""),
        admin_token=trim(request.get("garageAdminToken") or ""),
        session_token=trim(request.get("sessionToken") or ""),
    )


def _summary_json(service: Imports, record: ImportRecord) -> ImportSummary:
    is_running = record.ended_ms is None
    return {
        "id": record.id,
        "url": record.url,
        "garageAdminUrl": record.admin_url or None,
        "allBuckets": record.is_whole_source,
        "versions": record.options.versions,
        "overwrite": record.options.overwrite,
        "ignoreEtags": record.options.ignore_etags,
        "recheck": record.options.recheck,
        "check": record.options.check,
        "state": record.state.value,
        "complete": record.is_complete,
        "retryable": record.is_retryable,
        "error": record.error,
        "retrying": record.report.retrying,
        "startedAt": format_date(record.started_ms),
        "endedAt": format_optional_date(record.ended_ms),
        "bytesPerSecond": service.estimate.bytes_per_second if is_running else None,
        "secondsLeft": service.estimate.seconds_left if is_running else None,
        "counts": record.report.sum().to_json(),
    }


def _import_json(service: Imports, record: ImportRecord) -> ImportReport:
    report = record.report
    return {
        **_summary_json(service, record),
        "buckets": [
            {
                "name": bucket.name,
                "state": bucket.state.value,
                "error": bucket.error,
                "counts": report.counts(bucket.name).to_json(),
                "settings": _notes_json(bucket.notes),
            }
            for bucket in record.buckets
        ],
        "keys": _notes_json(record.key_notes),
        "listText": "",
        "listNext": None,
        "advice": _advice(record),
        "causes": [
            {"bucket": cause.bucket, "key": key, "message": cause.message, "count": count}
            for cause in sorted(record.causes, key=lambda each: each.is_change)
            for key, count in cause.places.items()
        ],
        "failures": [
            {"bucket": each.bucket, "key": each.key, "message": each.message}
            for each in report.failures
        ],
        "notes": [
            {"bucket": each.bucket, "key": each.key, "message": each.message, "count": each.count}
            for each in report.notes
        ],
    }


def _advice(record: ImportRecord) -> str | None:
    if record.ended_ms is None or record.url.startswith(("http://", "https://")):
        return None
    if record.set_aside:
        return _set_aside_advice(record)
    if not record.is_complete or record.buckets[0].notes:
        return coded(
            "import.keep_source", "Don't erase the source: it may have files that you need."
        )
    if not record.options.check:
        return coded("import.check_first", "Before you erase the source, run this with --check.")
    return coded(
        "import.erasable",
        "Every file of this folder or partition is here with the same content, apart from any that"
        " the notes name. You can erase it once you have a backup.",
    )


def _set_aside_advice(record: ImportRecord) -> str:
    has_left_some = any(code_of(note.message) == LEFT_DELETED for note in record.report.notes)
    if has_left_some or not record.is_complete:
        return coded(
            "import.keep_set_aside",
            "Some files were not copied. Check them before you delete what was set aside.",
        )
    return coded(
        "import.set_aside_done",
        "Every current file has reached the cluster. You can delete what was set aside, unless you"
        " need its old versions or its bins.",
    )


def _notes_json(notes: Iterable[tuple[str, str]]) -> list[ImportSettingNote]:
    return [{"kind": kind, "message": message} for kind, message in notes]


@finds(ConditionKind("import_waiting", "check_import"))
def _long_wait(context: NodeContext[WithImports], is_reported: bool) -> Details:
    if (imports := context.services.imports) and imports.loaded:
        yield from long_outage(imports.loaded.outage(), is_reported)
