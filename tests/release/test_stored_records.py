"""A new field in any stored record harms neither version 0.3.0 nor a rollback to this version."""

import ast
import dataclasses
import importlib
import json
import re
import subprocess
import sys

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.text.coded import code_of
from garage_lite.services.alerts.state_files import StateFile
from tests.release import released_readers
from tests.release.nodes import ROOT
from tests.release.records import RECORDS, TEXT, example, records_in
from tests.release.released_code import shared_tree
from tests.release.released_readers import plain

RELEASE = "b6d50217"
NOT_RELEASED = {
    "restore's position",
    "acknowledged low voltage",
    "block walk",
    "folder import's credentials",
    "old data",
}
"""The names in RECORDS that this release does not have."""
OWN_FORMATS = {
    "appliance/card_copy.py": "a copy of other files, which is made anew and read leniently",
    "appliance/disk_job.py": "the note of a loss, which is a plain map",
    "appliance/main.py": "garage.toml",
    "appliance/old_disk.py": "garage.toml",
    "cli/remote/disk_appliance.py": "a plain map around the packed plan",
    "services/alerts/state_files.py": "plain maps, and the events of core/health/events.py",
    "services/backup/restore/run.py": "a path",
    "services/backup/sources/mounts.py": "a plain map",
    "updates/freshness.py": "verified facts, which must not outlive the keys that signed them",
    "web/console/auth/account.py": "a plain map around the packed logins",
    "web/console/auth/audit.py": "plain maps",
    "web/console/state/wizard_state.py": "a plain map",
}
"""The modules that write files and also make JSON or msgpack without core/records.py."""


def differences(ours, theirs, path=""):
    """Compare the fields that both versions have."""
    if isinstance(ours, dict) and isinstance(theirs, dict) and ours.keys() & theirs.keys():
        pairs = [(ours[name], theirs[name], name) for name in ours if name in theirs]
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        pairs = zip(ours, theirs, range(len(ours)), strict=True)
    else:
        return [] if ours == theirs else [f"{path}: {ours!r} was read as {theirs!r}"]
    return [line for one, other, at in pairs for line in differences(one, other, f"{path}.{at}")]


def test_the_last_strict_release_reads_every_record_that_has_a_new_field(tmp_path_factory):
    """The examples that leave fields at their defaults also show that no default has changed."""
    command = [sys.executable, released_readers.__file__, shared_tree(RELEASE, tmp_path_factory)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, **pipes) as release:
        known = json.loads(release.stdout.readline())

        def is_released(kind, name, _):
            return name in known.get(kind.__name__, ())

        def has_records(kind, name, hint):
            return is_released(kind, name, hint) and records_in(hint)

        examples = {
            name: [example(stored.kind, e) for e in (lambda *_: False, has_records, is_released)]
            for name, stored in RECORDS.items()
            if name not in NOT_RELEASED
        }
        asked = {n: [RECORDS[n].write(e).hex() for e in each] for n, each in examples.items()}
        asked["mirror"].append(
            RECORDS["mirror"].write(example(RECORDS["mirror"].kind, is_released, 1)).hex()
        )
        read = json.loads(release.communicate(json.dumps(asked) + "\n")[0])
    assert "unexpected keyword argument 'added'" in read["mirror"].pop(), "it is strict"
    assert differences(plain(examples), read) == []


def has_records_or_errors(_, name, hint):
    """Other fields keep their defaults, because a new one may accept only some values."""
    return records_in(hint) or name in ("error", "message", "failure", "failures")


def replaced(value):
    """Copy each record in the way that changes one of its fields."""
    if dataclasses.is_dataclass(value):
        names = (each.name for each in dataclasses.fields(value))
        return dataclasses.replace(
            value, **{name: replaced(getattr(value, name)) for name in names}
        )
    if hasattr(value, "_fields"):
        return value._replace(**replaced(value._asdict()))
    if isinstance(value, dict):
        return {key: replaced(each) for key, each in value.items()}
    return type(value)(map(replaced, value)) if isinstance(value, list | tuple) else value


@pytest.mark.parametrize("name", RECORDS)
def test_the_fields_of_a_later_release_are_kept(name):
    kind, write, read = RECORDS[name]
    for is_set in (lambda *_: False, has_records_or_errors):
        content = write(example(kind, is_set, added=1))
        without = write(example(kind, is_set))
        assert content != without and read(content) == read(without)
        assert write(replaced(read(content))) == content


@pytest.mark.parametrize(
    ("name", "error"),
    [
        ("bucket job", lambda report: report.failures[0][1]),
        ("folder job", lambda record: record.message),
        ("import", lambda record: record.error),
        ("mirror", lambda record: record.last_run.error),
        ("friend's copy", lambda report: report.error),
        ("disk job", lambda job: job.failure),
        ("emptying", lambda record: record.error),
        ("backup destination", lambda schedule: schedule.verification.error),
        ("certificate", lambda record: record.error),
    ],
)
def test_a_stored_error_keeps_its_code(name, error):
    kind, write, read = RECORDS[name]
    found = error(read(write(example(kind, has_records_or_errors))))
    assert (found, code_of(found), found.values) == (TEXT, TEXT.code, TEXT.values)


def sources():
    package = ROOT / "garage_lite"
    return {str(path.relative_to(package)): path.read_text() for path in package.rglob("*.py")}


def classes_read(path, text):
    """Yield the classes that a module passes to `unpack` or `JobStore`."""
    module = importlib.import_module(f"garage_lite.{path[:-3].replace('/', '.')}")
    for top in ast.parse(text).body:
        for call in (each for each in ast.walk(top) if isinstance(each, ast.Call)):
            if ast.unparse(call.func) in ("unpack", "records.unpack", "JobStore"):
                names = vars(module) | {"cls": getattr(module, top.name, None)}
                yield from records_in(eval(ast.unparse(call.args[0]), names))


def test_every_record_is_listed():
    listed = set().union(*(records_in(each.kind) for each in RECORDS.values()))
    users = {
        path: text
        for path, text in sources().items()
        if re.search(r"core\.records|import records|JobStore\(", text)
        and not path.endswith("job_files.py")
    }
    used = {kind for path, text in users.items() for kind in classes_read(path, text)}
    assert len(used) > len(RECORDS) and used - listed == set(), "add them to RECORDS"


def test_the_files_of_alerts_keep_unknown_keys_and_drop_empty_ones(tmp_path):
    (tmp_path / "state.json").write_text('{"newer": 1, "queue": [1], "starts": 2}')
    file = StateFile(LocalFiles(), str(tmp_path), "state.json")
    file.load()
    file.save(lambda: {"queue": [], "starts": 3})
    assert json.loads((tmp_path / "state.json").read_text()) == {"newer": 1, "starts": 3}


def test_no_record_is_stored_without_the_codec():
    found = {
        path
        for path, text in sources().items()
        if re.search(r"replace_whole\(|JobFiles\b|StateFile\b", text)
        and re.search(r"json\.dumps|asdict\(|astuple\(|packb\(", text)
    }
    assert found - OWN_FORMATS.keys() == set()
