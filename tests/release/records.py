"""Every stored record of a job or a service, and examples of them that have one more field."""

import dataclasses
import enum
import functools
from collections import namedtuple
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, get_args, get_origin, get_type_hints

import msgpack

from garage_lite.appliance.offline_jobs import OfflineRequest
from garage_lite.appliance.old_data import OldDataRecord
from garage_lite.appliance.remounts import CheckHistory
from garage_lite.core.block.scrub import ScrubGaps, ScrubState
from garage_lite.core.block.walk import BlockWalk
from garage_lite.core.health.backups import BackupRecord, BackupSchedule, GoodBackup
from garage_lite.core.model.notifications.events import Event, Queues
from garage_lite.core.records import dumps, loads, pack, unpack
from garage_lite.core.store.files.principal import Client, Principal
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.purge_plan import PurgeScope
from garage_lite.core.text.message import coded
from garage_lite.core.workers import bucket_restore
from garage_lite.core.workers.block.emptying import record as emptying
from garage_lite.core.workers.bucket_jobs import BucketReport
from garage_lite.core.workers.folders.record import Record
from garage_lite.core.workers.lifecycle import LifecycleRun
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.server.undervoltage import Acknowledged
from garage_lite.services.alerts.destinations import Destinations
from garage_lite.services.alerts.webhook import Mail, Webhook
from garage_lite.services.auto_update.service import Failures
from garage_lite.services.backup import secret_file
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.files.restore import Position
from garage_lite.services.backup.readers.damage import Damage
from garage_lite.services.certificates.monitor import DomainHistory
from garage_lite.services.certificates.schedule import CertificateRecord
from garage_lite.services.certificates.settings import HttpsSettings
from garage_lite.services.dynamic_dns.record import DnsRecord
from garage_lite.services.dynamic_dns.settings import DnsSettings
from garage_lite.services.friends import record as friends
from garage_lite.services.friends.copies import CopyReport
from garage_lite.services.transfer.importing.record import (
    Credentials,
    FolderCredentials,
    ImportRecord,
)
from garage_lite.services.transfer.mirror.record import MirrorRecord
from garage_lite.updates import plan
from garage_lite.updates.settings import UpdateSettings
from garage_lite.web.console.auth.sessions import LoginSession
from garage_lite.web.console.state.disk_job import DiskJob
from garage_lite.web.console.state.machine import RestorePlan


class Stored(NamedTuple):
    kind: type
    write: Callable[[Any], bytes]
    read: Callable[[bytes], Any]


def _json(kind):
    return Stored(kind, lambda record: dumps(pack(record)), lambda data: unpack(kind, loads(data)))


def _row(kind):
    return Stored(kind, kind.encode, kind.decode)


def _listed(kind, encode, decode):
    return Stored(kind, lambda record: encode([record]), lambda data: decode(data)[0])


def _backup_rows(**fields):
    return msgpack.packb(BackupRecord(**fields).rows())


def _backup_record(content):
    return BackupRecord.load(msgpack.unpackb(content).get)


RECORDS = {
    "bucket job": _json(BucketReport),
    "restore's position": _json(bucket_restore.RestorePosition),
    "purge": _json(PurgeScope),
    "file restore": _json(FileRequest),
    "file restore's position": _json(Position),
    "folder job": _json(Record),
    "folder job's client": Stored(
        Client,
        lambda client: dumps(Principal.of_user("", client).pack()),
        lambda content: Principal.unpack(loads(content)).client,
    ),
    "import": _json(ImportRecord),
    "import's credentials": _json(Credentials),
    "folder import's credentials": _json(FolderCredentials),
    "mirror": _json(MirrorRecord),
    "friend": _listed(friends.Friend, friends.encode, friends.decode),
    "friend's copy": _json(CopyReport),
    "offline job": _json(OfflineRequest),
    "old data": _json(OldDataRecord),
    "disk job": Stored(
        DiskJob, lambda job: dumps(job.pack()), lambda data: DiskJob.from_stored(loads(data))
    ),
    "emptying": _listed(emptying.EmptyingRecord, emptying.encode_records, emptying.decode_records),
    "file system checks": _json(CheckHistory),
    "wizard's restore": _json(RestorePlan),
    "backup destination": Stored(
        BackupSchedule,
        lambda schedule: _backup_rows(destinations=(schedule,)),
        lambda content: _backup_record(content).destinations[0],
    ),
    "last backup": Stored(
        GoodBackup,
        lambda good: _backup_rows(last_good=good),
        lambda content: _backup_record(content).last_good,
    ),
    "backup secrets": Stored(
        secret_file.Secrets,
        lambda secrets: secret_file._encode({"name": secrets}),
        lambda content: secret_file._decode(content)["name"],
    ),
    "backup damage": Stored(
        Damage,
        lambda damage: msgpack.packb(pack(damage)),
        lambda content: unpack(Damage, msgpack.unpackb(content)),
    ),
    "domain": _json(HttpsSettings),
    "domain checks": _json(DomainHistory),
    "certificate": Stored(
        CertificateRecord,
        lambda record: dumps({"name": pack(record)}),
        lambda content: unpack(dict[str, CertificateRecord], loads(content))["name"],
    ),
    "dynamic DNS": _json(DnsSettings),
    "dynamic DNS state": _json(DnsRecord),
    "acknowledged low voltage": _json(Acknowledged),
    "update settings": _json(UpdateSettings),
    "update failures": _json(Failures),
    "update": Stored(plan.UpdateRecord, plan.encode, plan.decode),
    "alert destinations": _json(Destinations),
    "alert webhook": _json(Webhook),
    "alert mail": _json(Mail),
    "notification": _row(Event),
    "notification queues": _row(Queues),
    "lifecycle": _row(LifecycleRun),
    "scrub": _row(ScrubState),
    "scrub's gaps": _row(ScrubGaps),
    "block walk": _row(BlockWalk),
    "login": _json(LoginSession),
}
"""A record keeps its name, by which released_readers.py finds it in the previous release."""

TEXT = coded("example", t"text {1}", names="n")
_VALID = {
    "BucketReport": {"state": JobState.FINISHED},
    "Request": {
        "principal": Principal.of_user("", None),
        "chosen": Selection.of_keys([b"key"]),
        "deleted": None,
    },
    "RestorePosition": {"principal": Principal.of_user("", None)},
    "ImportRecord": {"format": 1},
    "Settings": {"name": "a", "remote_bucket": "a", "alert_after_s": 7200},
    "Endpoint": {
        "url": "https://example.org",
        "access_key_id": "a",
        "region": "",
        "addressing": "auto",
        "session_token": "",
    },
    "CopyReport": {"is_running": False},
    "OfflineRequest": {"kind": "move", "state": "requested"},
    "BackupSchedule": {"address": "/folder"},
    "HttpsSettings": {
        "domain": "example.org",
        "email": "",
        "accept_terms": True,
        "challenge": "http-01",
        "dns_provider": "",
        "dns_credentials": {},
        "dns_resolver": "",
        "directory_url": "https://example.org/acme",
    },
    "UpdateSettings": {"mode": "off"},
    "Destinations": {"language": "en", "channels": {"mail": {}}},
}
"""The values of the fields for which not any value will do."""


def is_record(hint):
    return isinstance(hint, type) and (dataclasses.is_dataclass(hint) or hasattr(hint, "_fields"))


def _defaults(kind):
    if issubclass(kind, tuple):
        return kind._field_defaults
    fields = dataclasses.fields(kind)
    found = {
        e.name: e.default_factory() if callable(e.default_factory) else e.default for e in fields
    }
    return {name: each for name, each in found.items() if each is not dataclasses.MISSING}


@functools.cache
def _extended(kind):
    """Return the class as it would be if a developer had added an ordinary field `added`."""
    if not issubclass(kind, tuple):
        is_frozen = kind.__dataclass_params__.frozen
        added = [("added", int, dataclasses.field(default=0))]
        return dataclasses.make_dataclass(kind.__name__, added, bases=(kind,), frozen=is_frozen)
    defaults = [*kind._field_defaults.values(), 0]
    extended = namedtuple(kind.__name__, [*kind._fields, "added"], defaults=defaults)
    extended.__annotations__ = get_type_hints(kind) | {"added": int}
    for name, member in vars(kind).items():
        if not hasattr(extended, name):
            setattr(extended, name, member)
    return extended


def example(hint, is_set, added=0):
    """Return a value of this type in which each record has the field `added`.

    A field keeps its default unless `is_set(kind, name, hint)`.
    """
    origin, parts = get_origin(hint), get_args(hint)
    inner = functools.partial(example, is_set=is_set, added=added)
    if is_record(hint):
        defaults, values = _defaults(hint), dict(_VALID.get(hint.__name__, {}))
        transient = hint._stored.transient.split() if hasattr(hint, "_stored") else ()
        for name, each in get_type_hints(hint).items():
            is_wanted = name not in defaults or (name not in transient and is_set(hint, name, each))
            if is_wanted and name not in values:
                values[name] = not defaults.get(name) if each is bool else inner(each)
        return _extended(hint)(**values, added=added)
    if origin in (dict, Mapping):
        return {"key": inner(parts[1])}
    if origin in (list, tuple):
        return origin(inner(each) for each in parts if each is not ...)
    if parts:
        return inner(parts[0])
    if isinstance(hint, type) and issubclass(hint, enum.Enum):
        return list(hint)[-1]
    values = {str: TEXT, int: 70, float: 0.5, bool: True, bytes: b"\xff"}
    return values.get(getattr(hint, "__supertype__", hint), "any")


def records_in(hint):
    """Return the classes of the records that a value of this type can contain."""
    if not is_record(hint):
        return {kind for part in get_args(hint) for kind in records_in(part)}
    parts = () if hasattr(hint, "unpack") else get_type_hints(hint).values()
    return {hint}.union(*map(records_in, parts))
