"""Operations on this node's mirrors. No response contains a secret."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Literal
from urllib.parse import unquote

from garage_lite.context.node import NodeContext
from garage_lite.context.services import NodeServices
from garage_lite.core.errors import NoSuchBucket
from garage_lite.core.health.kinds import ConditionKind, Details, finds
from garage_lite.core.ids import BucketId
from garage_lite.core.text.message import shortened
from garage_lite.core.text.normalize import trim
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import available, bad_request
from garage_lite.web.admin.protocol.fields import format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import changes, reads
lazy from garage_lite.services.transfer.client.endpoint import Endpoint, split_url
lazy from garage_lite.services.transfer.engine.report import KeyMessage
lazy from garage_lite.services.transfer.mirror.bandwidth import normal_bandwidth
lazy from garage_lite.services.transfer.mirror.record import Run, Settings
lazy from garage_lite.services.transfer.mirror.service import Mirror, Mirrors
lazy from garage_lite.web.admin.api import mirrors as api


@dataclass
class WithMirrors(NodeServices):
    """The services of a node that can mirror buckets."""

    mirrors: Lazy[Mirrors] | None = None


def _given(values: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in values.items() if value is not None}


def _options(request: api.MirrorOptions) -> dict[str, Any]:
    """Read the settings that can be changed later."""
    bandwidth = request.get("bandwidth")
    return _given(
        {
            "interval_s": request.get("intervalSeconds"),
            "alert_after_s": request.get("alertAfterSeconds"),
            "delete": request.get("delete"),
            "paused": request.get("paused"),
            "bandwidth": None if bandwidth is None else normal_bandwidth(bandwidth or "0"),
        }
    )


def _endpoint_options(request: api.CreateMirrorRequest | api.UpdateMirrorRequest) -> dict[str, str]:
    given = _given(
        {
            "access_key_id": request.get("accessKeyId"),
            "secret_access_key": request.get("secretAccessKey"),
            "session_token": request.get("sessionToken"),
            "region": request.get("region"),
            "addressing": request.get("addressing"),
            "ca_pem": request.get("caCertificate"),
        }
    )
    if given.keys() & {"access_key_id", "secret_access_key", "session_token"}:
        if not given.keys() >= {"access_key_id", "secret_access_key"}:
            raise bad_request("Give both accessKeyId and secretAccessKey.")
        given.setdefault("session_token", "")  # The saved token belongs to the old key.
    if "PRIVATE KEY" in given.get("ca_pem", ""):
        raise bad_request("The CA certificate must not contain a private key.")
    return {name: trim(value) for name, value in given.items()}


@reads(ops.ListMirrors)
async def list_mirrors(context: NodeContext[WithMirrors], request: None) -> api.MirrorList:
    loader = context.services.mirrors
    mirrors = None if loader is None else await loader.existing()
    if mirrors is None:
        return {"mirrors": [], "damaged": []}
    by_name = mirrors.by_name
    return {
        "mirrors": [_status(context, by_name[name]) for name in sorted(by_name)],
        "damaged": sorted(mirrors.damaged),
    }


@changes(ops.CreateMirror, password=False)
async def create_mirror(
    context: NodeContext[WithMirrors], request: api.CreateMirrorRequest
) -> api.Mirror:
    mirrors = await available(context.services.mirrors).get()
    bucket_id, name = request["bucketId"].lower(), request.get("name")
    url, path = split_url(request["url"])
    options, endpoint = _options(request), _endpoint_options(request)
    local_name = _bucket_name(context, bucket_id)
    if local_name is None:
        raise NoSuchBucket
    remote_bucket, _, prefix = unquote(path).partition("/")
    settings = Settings(
        name or local_name[:63],
        bucket_id,
        Endpoint(url, **endpoint),
        remote_bucket or local_name[:63],
        prefix and prefix + "/",
        **options,
    )
    return _status(context, await mirrors.create(settings))


@changes(ops.UpdateMirror, password=False)
async def update_mirror(
    context: NodeContext[WithMirrors], request: api.UpdateMirrorRequest
) -> api.Mirror:
    mirrors = await available(context.services.mirrors).get()
    name, options, endpoint = request["name"], _options(request), _endpoint_options(request)
    return _status(context, await mirrors.update(name, options, endpoint))


@changes(ops.StartMirror, password=False)
async def start_mirror(context: NodeContext[WithMirrors], request: api.MirrorName) -> api.Mirror:
    mirrors = await available(context.services.mirrors).get()
    return _status(context, mirrors.run_now(request["name"]))


@changes(ops.DeleteMirror, password=False, refresh=False)
async def delete_mirror(
    context: NodeContext[WithMirrors], request: api.MirrorName
) -> api.DeleteMirrorResponse:
    mirrors = await available(context.services.mirrors).get()
    return {"unfinishedUploads": await mirrors.remove(request["name"])}


def _bucket_name(context: NodeContext, bucket_id: str) -> str | None:
    """Return a global alias or else the short id, or None if the bucket does not exist."""
    try:
        bucket = context.catalog.bucket_by_id(BucketId(bytes.fromhex(bucket_id)))
    except NoSuchBucket, ValueError:
        return None
    aliases = (name for name, is_set in bucket.aliases.items() if is_set)
    return min(aliases, default=bucket_id[:16])


def _status(context: NodeContext, mirror: Mirror) -> api.Mirror:
    record, settings = mirror.record, mirror.record.settings
    now_ms = context.clock.now_ms()
    next_ms = record.next_run_ms(now_ms)
    return {
        "name": settings.name,
        "bucketId": settings.bucket_id,
        "bucket": _bucket_name(context, settings.bucket_id),
        "url": settings.endpoint.url,
        "remoteBucket": settings.remote_bucket,
        "remotePrefix": settings.remote_prefix,
        "accessKeyId": settings.endpoint.access_key_id,
        "intervalSeconds": settings.interval_s,
        "alertAfterSeconds": settings.allowed_lag_s,
        "delete": settings.delete,
        "bandwidth": settings.bandwidth,
        "paused": settings.paused,
        "state": _state(mirror, is_due=next_ms == now_ms),
        "isBehind": record.is_behind(now_ms),
        "lastGoodAt": format_optional_date(record.good_ms),
        "lagSeconds": record.lag_s(now_ms),
        "nextRunAt": None if mirror.run else format_optional_date(next_ms),
        "progress": None if mirror.run is None else _progress(mirror, mirror.run),
        "lastRun": None if record.last_run is None else _ended_run(record.last_run),
    }


def _progress(mirror: Mirror, run: Run) -> api.MirrorProgress:
    return {
        **_run(run),
        "bytesPerSecond": mirror.estimate.bytes_per_second,
        "secondsLeft": mirror.estimate.seconds_left,
        "retrying": run.report.retrying,
    }


def _ended_run(run: Run) -> api.MirrorRun:
    return {**_run(run), "endedAt": format_date(run.ended_ms), "error": run.error}


def _state(
    mirror: Mirror, *, is_due: bool
) -> Literal["ok", "failed", "waiting", "running", "paused"]:
    if mirror.record.settings.paused:
        return "paused"
    if mirror.run is not None:
        return "running"
    if is_due:
        return "waiting"
    return "failed" if mirror.record.failed_runs else "ok"


def _run(run: Run) -> api.MirrorReport:
    def shown(each: KeyMessage) -> api.MirrorFinding:
        key = each.key.encode("utf-8", "replace").decode()
        return {"key": key, "message": each.message, "count": each.count}

    return {
        "startedAt": format_date(run.started_ms),
        "counts": run.report.sum().to_json(),
        "failures": [shown(each) for each in run.report.failures],
        "notes": [shown(each) for each in run.report.notes],
    }


@finds(ConditionKind("mirror_behind", "check_mirror", "buckets/transfer"))
def _behind(context: NodeContext[WithMirrors], is_reported: bool) -> Details:
    if (mirrors := context.services.mirrors) and mirrors.error:
        yield {"targets": "*", "reason": shortened(mirrors.error, 300)}
    elif mirrors and mirrors.loaded and (behind := mirrors.loaded.behind()):
        names, reasons = zip(*behind, strict=True)
        yield {"targets": ", ".join(names), "reason": shortened(reasons[0], 300)}
