"""The operations that import buckets from another S3 server. An import belongs to the node that
received the request. No response contains the source's credentials."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict
from typing import TYPE_CHECKING, Any, Final

from garage_lite.core.text.normalize import trim
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.web.admin.protocol.context import AdminContext, ServiceKey
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import untyped_changes, untyped_reads

if TYPE_CHECKING:
    from garage_lite.services.transfer.importing.record import ImportRecord, SourceAccess
    from garage_lite.services.transfer.importing.service import Imports

IMPORTS: Final[ServiceKey[Lazy[Imports]]] = ServiceKey()


@untyped_changes("ListImportSourceBuckets", password=False, refresh=False)
async def list_source_buckets(context: AdminContext, fields: AdminFields) -> Any:
    access = _access(fields)
    fields.end()
    found = await (await context.services.require(IMPORTS).get()).probe(access, ())
    return {"url": found.access.url, "buckets": found.buckets}


@untyped_changes("StartImport", password=False, refresh=False)
async def start_import(context: AdminContext, fields: AdminFields) -> Any:
    from garage_lite.services.transfer.importing.record import ImportOptions

    access, buckets = _access(fields), fields.texts("buckets")
    options = ImportOptions(*map(fields.flag, ("versions", "overwrite", "ignoreEtags", "recheck")))
    fields.end()
    service = await context.services.require(IMPORTS).get()
    return _import_json(service, await service.start(access, buckets, options))


@untyped_reads("ListImports", refresh=False)
async def list_imports(context: AdminContext, fields: AdminFields) -> Any:
    loader = context.services.find(IMPORTS)
    service = loader and await loader.existing()
    return [_summary_json(service, record) for record in service.records] if service else []


@untyped_reads("GetImport", "id", refresh=False)
async def get_import(context: AdminContext, fields: AdminFields) -> Any:
    wanted = fields.text("id")
    fields.end()
    service = await context.services.require(IMPORTS).get()
    return _import_json(service, service.find(wanted))


@untyped_changes("CancelImport", password=False, refresh=False)
async def cancel_import(context: AdminContext, fields: AdminFields) -> Any:
    wanted = fields.text("id")
    fields.end()
    service = await context.services.require(IMPORTS).get()
    return _import_json(service, await service.cancel(wanted))


def _access(fields: AdminFields) -> SourceAccess:
    from garage_lite.services.transfer.importing.record import SourceAccess

    required = (fields.text(name) for name in ("url", "accessKeyId", "secretAccessKey"))
    optional = (
        fields.optional_text(name) or ""
        for name in (
            "region",
            "caCertificate",
            "garageAdminUrl",
            "garageAdminToken",
            "sessionToken",
        )
    )
    return SourceAccess(*(trim(text) for text in (*required, *optional)))


def _summary_json(service: Imports, record: ImportRecord) -> dict[str, Any]:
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


def _import_json(service: Imports, record: ImportRecord) -> dict[str, Any]:
    report = record.report
    return _summary_json(service, record) | {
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
        "failures": [
            {"bucket": each.bucket, "key": each.key, "message": each.message}
            for each in report.failures
        ],
        "notes": [asdict(each) for each in report.notes],
    }


def _notes_json(notes: Iterable[tuple[str, str]]) -> list[dict[str, str]]:
    return [{"kind": kind, "message": message} for kind, message in notes]
