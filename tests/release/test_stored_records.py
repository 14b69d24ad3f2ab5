"""The previous release reads every stored record, and this one keeps the fields of the next."""

import ast
import dataclasses
import importlib
import json
import re
import subprocess
import sys

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.text.message import code_of
from garage_lite.services.alerts.state_files import StateFile
from tests.release import released_readers
from tests.release.archives import PREVIOUS_RELEASE
from tests.release.nodes import ROOT
from tests.release.records import RECORDS, TEXT, example, records_in
from tests.release.released_code import extract_release, released_tree
from tests.release.released_readers import plain

__all__ = ["released_tree"]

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
ERRORS = {
    "bucket job": lambda report: report.failures[0][1],
    "folder job": lambda record: record.message,
    "import": lambda record: record.error,
    "mirror": lambda record: record.last_run.error,
    "friend's copy": lambda report: report.error,
    "disk job": lambda job: job.failure,
    "emptying": lambda record: record.error,
    "backup destination": lambda schedule: schedule.verification.error,
    "certificate": lambda record: record.error,
}
"""How to get at a message with a code, by the name of its record."""


def differences(ours, theirs, path=""):
    """Compare the fields that both versions have."""
    if isinstance(ours, dict) and isinstance(theirs, dict) and ours.keys() & theirs.keys():
        pairs = [(ours[name], theirs[name], name) for name in ours if name in theirs]
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        pairs = zip(ours, theirs, range(len(ours)), strict=True)
    else:
        return [] if ours == theirs else [f"{path}: {ours!r} was read as {theirs!r}"]
    return [line for one, other, at in pairs for line in differences(one, other, f"{path}.{at}")]


def test_the_previous_release_reads_every_record_and_writes_it_back(released_tree, tmp_path):
    """That happens after a failed trial. Each record has a field that the release does not know.
    The examples that leave fields at their defaults also show that no default has changed."""
    choices = (lambda *_: False, lambda _, name, hint: records_in(hint), lambda *_: True)
    examples = {
        name: [example(stored.kind, is_set, added=1) for is_set in choices]
        for name, stored in RECORDS.items()
    }
    asked = {name: [RECORDS[name].write(e).hex() for e in each] for name, each in examples.items()}
    tests = extract_release(PREVIOUS_RELEASE, tmp_path, ["tests/release/records.py"])
    command = [sys.executable, released_readers.__file__, released_tree, tests / "tests/release"]
    answers = json.loads(subprocess.check_output(command, input=json.dumps(asked), text=True))
    found = []
    for name, each in answers.items():
        for ours, theirs in zip(plain(examples[name]), each, strict=True):
            found += differences(ours, theirs["read"], name)
            if "written" in theirs:
                back = RECORDS[name].read(bytes.fromhex(theirs["written"]))
                found += differences(ours, plain(back), f"{name}, written back")
    assert not found, "\n".join(found)
    for name, error in ERRORS.items():
        back = RECORDS[name].read(bytes.fromhex(answers[name][-1]["written"]))
        assert code_of(error(back)) == TEXT.code, name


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


@pytest.mark.parametrize("name", ERRORS)
def test_a_stored_error_keeps_its_code(name):
    kind, write, read = RECORDS[name]
    found = ERRORS[name](read(write(example(kind, has_records_or_errors))))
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
