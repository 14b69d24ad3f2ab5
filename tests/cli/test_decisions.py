"""What several commands conclude from their options, and from the node's answers."""

import pytest

from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
from garage_lite.cli.local.backup_schedule import _last_good_text, _Schedule
from garage_lite.cli.local.doctor import _conclusion
from garage_lite.cli.local.export import _source_kind, _SourceKind
from garage_lite.cli.remote.imports import _choose_job
from garage_lite.cli.remote.layout import _new_role, _RoleOptions
from garage_lite.cli.remote.status import _has_failed
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.cli.shell.parse import parse
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.server.doctor import DoctorResult

JOBS = [{"id": "ab1"}, {"id": "ab2"}]
ROLE = {"id": "n", "zone": "home", "capacity": 5, "tags": ["old"]}
NO_OPTIONS = _RoleOptions(zone=None, capacity=None, is_gateway=False, tags=[])


def export_source(options, **environ):
    _, values = parse(f"export photos out {options}".split(), COMMANDS, GLOBAL_OPTIONS)
    return _source_kind(Context(values, environ))


@pytest.mark.parametrize(
    ("options", "kind"),
    [
        ("", _SourceKind.LOCAL_NODE),
        ("--rpc-host box", _SourceKind.REMOTE_NODE),
        ("--offline", _SourceKind.DISKS),
        ("--metadata-dir meta", _SourceKind.DISKS),
        ("--data-dir data", _SourceKind.DISKS),
        ("--cluster-key-file keys", _SourceKind.DISKS),
        ("--from-backup /usb --to 1d --history --bandwidth 1M", _SourceKind.BACKUP),
    ],
)
def test_the_source_of_an_export(options, kind):
    assert export_source(options) is kind


def test_an_export_from_disks_ignores_a_host_in_the_environment():
    assert export_source("", GARAGE_RPC_HOST="box") is _SourceKind.REMOTE_NODE
    assert export_source("--offline", GARAGE_RPC_HOST="box") is _SourceKind.DISKS


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--bandwidth 1M", "--bandwidth needs"),
        ("--to 1d", "--to needs"),
        ("--from-backup /usb --history", "--history needs"),
        ("--from-backup /usb --history --to 1d --all-versions", "--history needs"),
        ("--offline --rpc-host box", "--rpc-host cannot"),
    ],
)
def test_contradictory_options_of_an_export(options, message):
    with pytest.raises(CommandFailed, match=message):
        export_source(options)


@pytest.mark.parametrize(("prefix", "chosen"), [(None, "ab1"), ("ab2", "ab2")])
def test_the_import_that_a_prefix_names(prefix, chosen):
    assert _choose_job(JOBS, prefix)["id"] == chosen


@pytest.mark.parametrize(
    ("jobs", "prefix", "message"),
    [([], None, "no import"), (JOBS, "b", "no such import"), (JOBS, "ab", "Several")],
)
def test_a_prefix_must_name_one_import(jobs, prefix, message):
    with pytest.raises(CommandFailed, match=message):
        _choose_job(jobs, prefix)


@pytest.mark.parametrize(
    ("options", "changes"),
    [
        ({}, {}),
        ({"zone": "office"}, {"zone": "office"}),
        ({"capacity": 9}, {"capacity": 9}),
        ({"is_gateway": True}, {"capacity": None}),
        ({"tags": ["new"]}, {"tags": ["new"]}),
    ],
)
def test_a_role_keeps_what_the_options_leave_out(options, changes):
    assert _new_role("n", ROLE, NO_OPTIONS._replace(**options)) == ROLE | changes


@pytest.mark.parametrize(("zone", "lacking"), [(None, "-z"), ("", "-z"), ("home", "-c")])
def test_a_first_role_needs_a_zone_and_a_capacity(zone, lacking):
    with pytest.raises(CommandFailed, match=lacking):
        _new_role("n", None, NO_OPTIONS._replace(zone=zone))


@pytest.mark.parametrize(
    ("fields", "has_failed"),
    [
        ({}, False),
        ({"role": ROLE}, True),
        ({"role": ROLE, "isUp": True}, False),
        ({"id": "staged"}, True),
        ({"draining": True}, True),
        ({"drained": False}, True),
    ],
)
def test_only_a_needed_node_counts_as_failed(fields, has_failed):
    assert _has_failed({"id": "n", "isUp": False} | fields, {"staged"}) is has_failed


@pytest.mark.parametrize(
    ("found", "text"),
    [
        ("", "Sound: 2 rows and 1 block file."),
        ("lag", "this copy is incomplete"),
        ("lag warning", "the last writes may be missing"),
        ("lag warning loss", "has recorded a loss"),
        ("lag warning loss damage", "Not sound."),
    ],
)
def test_the_doctor_concludes_with_the_most_serious_finding(found, text):
    result = DoctorResult(facts={"rows": {"object": 2}, "blockFiles": 1})
    if "lag" in found:
        result.findings.incomplete("block", "a", "absent", may_lag=True)
    if "warning" in found:
        result.warnings.append("a torn record")
    if "loss" in found:
        result.open_losses = [Loss(LossKind.ROWS_LOST, 1)]
    if "damage" in found:
        result.findings.damage("block", "b", "corrupt")
    assert text in _conclusion(result, repaired=False)


@pytest.mark.parametrize(
    ("activity", "progress", "text"),
    [
        ("running", {"phase": "Copying"}, "none; the first backup is in progress"),
        ("running", None, "none"),
        ("waiting", {"phase": "Copying"}, "none"),
    ],
)
def test_the_status_before_the_first_good_backup(activity, progress, text):
    destination = {"lastGood": None, "progress": progress, "state": activity}
    assert _last_good_text(destination, destination, _Schedule("/usb", 3600)) == text
