"""Reads stored records with the code of version 0.3.0. Run it with that release's tree as argument.

It prints the field names of the release's classes. It then reads a line of JSON with the stored
forms of each record in hex, and prints what the release makes of them.

Where a reader is one line of a larger function of the release, that line is repeated here.
"""

import asyncio
import dataclasses
import enum
import importlib
import json
import sys
from unittest import mock

import msgpack


def plain(value):
    """Return a record as JSON, whatever its stored form is."""
    if names := field_names(type(value)):
        return {name: plain(getattr(value, name)) for name in names}
    if isinstance(value, dict):
        return {key: plain(each) for key, each in value.items()}
    if isinstance(value, list | tuple | frozenset):
        return [plain(each) for each in value]
    if isinstance(value, enum.Enum):
        return value.value
    return value.hex() if isinstance(value, bytes) else value


def field_names(kind):
    if dataclasses.is_dataclass(kind):
        return [each.name for each in dataclasses.fields(kind)]
    return list(getattr(kind, "_fields", ()))


def _job_files(content):
    return mock.AsyncMock(**{"read.return_value": json.loads(content)})


def _from_file(module, function, content, *arguments):
    with mock.patch.object(module, "read_whole", return_value=content):
        return getattr(module, function)(None, *arguments)


def at(name):
    return importlib.import_module(f"garage_lite.{name}")


def unpacking(kind):
    return lambda content: kind.unpack(json.loads(content))


def by_keywords(kind):
    return lambda content: kind(**json.loads(content))


def _job_readers():
    imports, restores = at("services.transfer.importing.service"), at("services.backup.file_job")
    offline, plans = at("appliance.offline_jobs"), at("appliance.restore_plan")
    friends, copies = at("services.friends.record"), at("services.friends.copies")
    emptying = at("core.workers.block.emptying.record")

    def credentials(content):
        saved = json.loads(content)
        return {"id": saved["id"], "access": imports._saved_access(saved, saved["id"])}

    def file_restore(request):
        report = mock.Mock(id="ab", bucket_id="ab", request=request)
        services = mock.Mock(**{"entropy.token": bytes})
        return restores.NodeFileRestore.continuing(mock.Mock(), services, report)

    def restore_position(content):
        request = dict.fromkeys(restores.FileRequest._fields, "")
        return file_restore(request | {"position": json.loads(content)}).position

    def offline_request(content):
        runner = offline.JobRunner(mock.Mock(), mock.MagicMock(), None, mock.Mock())
        runner._files, runner._request_move = _job_files(content), mock.AsyncMock()
        asyncio.run(runner.start_requested())
        job, target = runner._request_move.call_args.args
        return {"kind": job.kind, "target": target}

    def restore_plan(content):
        saved = json.loads(content)
        backup = plans.FoundBackup(**saved["backup"])
        return _from_file(plans, "load_plan", content, saved["into"], backup)

    return {
        "bucket job": unpacking(at("core.workers.bucket_jobs").BucketReport),
        "purge": by_keywords(at("core.store.purge_plan").PurgeScope),
        "file restore": lambda data: file_restore(json.loads(data) | {"position": {}}).request,
        "file restore's position": restore_position,
        "folder job": unpacking(at("core.workers.folders.record").Record),
        "folder job's client": lambda data: (
            at("core.store.files.principal").Principal.unpack(json.loads(data)).client
        ),
        "import": unpacking(imports.ImportRecord),
        "import's credentials": credentials,
        "mirror": unpacking(at("services.transfer.mirror.record").MirrorRecord),
        "friend": lambda content: friends.decode(content)[0],
        "friend's copy": lambda content: copies._restored(json.loads(content), "import"),
        "offline job": offline_request,
        "disk job": unpacking(at("web.console.state.disk_job").DiskJob),
        "emptying": lambda content: emptying.decode_records(content)[0],
        "file system checks": unpacking(at("appliance.check_limit").CheckHistory),
        "wizard's restore": restore_plan,
    }


def _service_readers():
    backups, secrets = at("core.health.backups"), at("services.backup.secret_file")
    verdicts, dns = at("services.backup.verdicts"), at("services.dynamic_dns.service")
    monitor, certificates, https = (
        at(f"services.certificates.{name}") for name in ("monitor", "certificates", "service")
    )
    cards, scrub = at("appliance.card_copy"), at("core.block.scrub")
    updates, failures = at("updates.settings"), at("services.auto_update.failures")
    events, alerts = at("core.model.notifications.events"), at("services.alerts.destinations")

    def domain_history(content):
        found = monitor.DomainMonitor(None, _job_files(content), None)
        asyncio.run(found.load())
        return found.history

    def certificate_record(content):
        copier = cards.CardCopier(mock.Mock(), "", "", str, str)
        copier._read = lambda name: content.decode()
        with mock.patch.object(cards, "load_settings"):
            copier._settings()
        store = certificates.CertificateStore(None, "", None)
        store._job_files, store._read = _job_files(content), str
        asyncio.run(store.load())
        return store.records["name"]

    def backup_record(content):
        return backups.BackupRecord.load(msgpack.unpackb(content).get)

    return {
        "backup destination": lambda content: backup_record(content).destinations[0],
        "last backup": lambda content: backup_record(content).last_good,
        "backup secrets": lambda content: secrets._decode(content)["name"],
        "backup damage": lambda content: verdicts.Damage(*msgpack.unpackb(content)),
        "domain": lambda content: https._read_settings(mock.Mock(read_bytes=lambda: content)),
        "domain checks": domain_history,
        "certificate": certificate_record,
        "dynamic DNS": lambda content: dns._restored(dns.DnsSettings, json.loads(content)),
        "dynamic DNS state": lambda content: dns._restored(dns.DnsRecord, json.loads(content)),
        "update settings": lambda content: _from_file(updates, "load_settings", content, ""),
        "update failures": lambda content: _from_file(failures, "load_failures", content, ""),
        "update": at("updates.plan").decode,
        "alert destinations": unpacking(alerts.Destinations),
        "alert webhook": by_keywords(alerts.Webhook),
        "alert mail": by_keywords(alerts.Mail),
        "notification": events.Event.decode,
        "notification queues": events.Queues.decode,
        "lifecycle": at("core.workers.lifecycle").LifecycleRun.decode,
        "scrub": scrub.ScrubState.decode,
        "scrub's gaps": scrub.ScrubGaps.decode,
        "login": by_keywords(at("web.console.auth.sessions").LoginSession),
    }


def _serve(tree):
    sys.path.insert(0, tree)
    readers, names = _job_readers() | _service_readers(), {}
    for name, module in list(sys.modules.items()):
        if name.startswith("garage_lite"):
            assert module.__file__.startswith(tree)
            for kind in (each for each in vars(module).values() if isinstance(each, type)):
                names.setdefault(kind.__name__, []).extend(field_names(kind))
    sys.stdout.write(json.dumps(names) + "\n")
    sys.stdout.flush()

    def read(name, content):
        try:
            return plain(readers[name](bytes.fromhex(content)))
        except Exception as error:
            return repr(error)

    asked = json.loads(input())
    json.dump({name: [read(name, e) for e in each] for name, each in asked.items()}, sys.stdout)


if __name__ == "__main__":
    _serve(sys.argv[1])
