"""What a person deletes on a drive is in the bin, and a file's last content stays there."""

from contextlib import closing

import pytest

from garage_lite.core.errors import DiskFull
from garage_lite.core.model.lifecycle import DAY_MS, Calendar, bin_document
from garage_lite.core.store.files.tree import Tree
from garage_lite.core.store.versions import emptying
from garage_lite.core.workers import lifecycle_scan
from garage_lite.core.workers.lifecycle_scan import LifecycleScan, LifecycleServices
from garage_lite.web.admin.handlers.versioning import empty_some
from tests.sim.folders.simulated import store_of
from tests.web.console.dav.simulated import BUCKET, Box

HOUR_US = 3600 * 10**6
HIDDEN = ".fuse_hidden0000000d00000001"
PEOPLES_NAMES = [
    "Notes",
    "Tax return 2026",
    "budget.ods.2026",
    "budget.ods.old",
    "budget.bak",
    "Backup of budget.ods",
    "budget.part",
    "4913",
    "AB123456",
]


def send(dav, steps):
    """Send requests such as "PUT a text, MOVE a a~, PUT a". A PUT without a text is empty."""
    for step in steps.split(", "):
        method, name, *rest = step.split()
        if method == "MOVE":
            dav.ok(method, name, to=rest[0])
        else:
            dav.ok(method, name, "".join(rest).encode())


def in_bin(box):
    current = box.keys()
    return {key: history for key, history in box.histories().items() if key not in current}


# --- deletions


@pytest.mark.parametrize("has_successor", [False, True])
@pytest.mark.parametrize("name", PEOPLES_NAMES)
def test_a_renamed_file_goes_to_the_bin_under_its_name(box, name, has_successor):
    send(box.dav, "PUT budget.ods 1")
    box.dav.ok("MOVE", "budget.ods", to=name)
    if has_successor:
        send(box.dav, "PUT budget.ods other")
    box.dav.ok("DELETE", name)
    assert in_bin(box) == {name: [b"1"]}
    assert box.histories().get("budget.ods") == ([b"other"] if has_successor else None)


def test_a_file_with_an_unrelated_new_name_takes_its_history_to_the_bin(box):
    send(box.dav, "PUT scan.pdf 1, PUT scan.pdf 2, MOVE scan.pdf Notes, PUT scan.pdf 3")
    send(box.dav, "DELETE Notes")
    assert box.histories() == {"Notes": [b"1", b"2"], "scan.pdf": [b"3"]}


@pytest.mark.parametrize("name", PEOPLES_NAMES)
def test_a_renamed_file_that_is_replaced_stays_in_its_own_history(box, name):
    for content in (b"1", b"2"):
        box.dav.ok("PUT", "budget.ods", content)
        box.dav.ok("MOVE", "budget.ods", to=name)
    assert box.histories() == {name: [b"1", b"2"]}


@pytest.mark.parametrize("step_us", [HOUR_US, -2 * HOUR_US], ids=["later", "clock set back"])
def test_a_safety_copy_that_outlasts_its_save_goes_to_the_bin(box, step_us):
    send(box.dav, "PUT a 1, MOVE a a~, PUT a 2")
    box.clock.skew_us += step_us
    send(box.dav, "DELETE a~")
    assert in_bin(box) == {"a~": [b"1"]}


def test_a_safety_copy_that_another_device_deletes_goes_to_the_bin(box):
    send(box.dav, "PUT a 1, MOVE a a~, PUT a 2")
    send(box.drive(key=box.new_key()), "DELETE a~")
    assert in_bin(box) == {"a~": [b"1"]}


def test_a_save_may_upload_after_it_has_deleted_its_safety_copy(box):
    send(box.dav, "PUT a 1, MOVE a a~, DELETE a~, PUT a 2")
    assert box.histories() == {"a": [b"1", b"2"]}


def test_documents_that_share_a_temporary_name_keep_their_own_histories(box):
    send(box.dav, "PUT a a1, PUT b b1, MOVE a s.tmp, PUT a a2, MOVE b s.tmp, PUT b b2")
    send(box.dav, "DELETE s.tmp")
    assert box.histories() == {"a": [b"a1", b"a2"], "b": [b"b1", b"b2"]}


def test_a_file_that_a_safety_copy_has_replaced_goes_to_the_bin(box):
    send(box.dav, "PUT a~ mine, PUT a 1, MOVE a a~, PUT a 2, DELETE a~")
    assert (box.keys(), box.histories()) == (["a"], {"a": [b"1", b"2"], "a~": [b"mine"]})


def test_an_empty_backup_goes_to_the_bin(box):
    send(box.dav, "PUT a.bak, DELETE a.bak")
    assert in_bin(box) == {"a.bak": [b""]}


@pytest.mark.parametrize("versions", [2, 17])
def test_a_file_that_is_deleted_while_open_is_in_the_bin_under_its_name(box, versions):
    send(box.dav, "PUT a 1, " * versions + f"MOVE a {HIDDEN}, DELETE {HIDDEN}")
    assert (box.keys(), in_bin(box)) == ([], {"a": [b"1"] * versions})
    assert free_space(box, "bin") == []


@pytest.mark.parametrize(("later", "current"), [("PUT a 3", ["a"]), ("PUT a 3, DELETE a", [])])
def test_a_file_that_is_replaced_while_open_is_an_old_version(box, later, current):
    send(box.dav, f"PUT a 1, DELETE a, PUT a 2, MOVE a {HIDDEN}, {later}, DELETE {HIDDEN}")
    assert (box.keys(), box.histories()) == (current, {"a": [b"1", b"2", b"3"]})


def test_a_hidden_file_that_was_left_behind_goes_to_the_bin(box):
    send(box.dav, f"PUT a 1, MOVE a {HIDDEN}, PUT a 2")
    box.clock.skew_us += HOUR_US
    send(box.dav, f"DELETE {HIDDEN}")
    assert box.histories() == {"a": [b"2"], HIDDEN: [b"1"]}


@pytest.mark.parametrize("copy", ["a.txt~", "a.txt1", HIDDEN])
def test_a_link_stays_with_a_document_that_may_be_being_saved(box, copy):
    send(box.dav, "PUT a.txt 1")
    box.share("a.txt")
    send(box.dav, f"MOVE a.txt {copy}")
    assert box.shared() == ["a.txt"]


def test_a_file_that_takes_the_name_of_a_hidden_one_during_its_deletion_stays(box):
    send(box.dav, f"PUT a 1, MOVE a {HIDDEN}")
    box.before(Tree, "rename", lambda: box.write("a", b"2"))
    send(box.dav, f"DELETE {HIDDEN}")
    assert (box.keys(), box.histories()) == (["a"], {"a": [b"1", b"2"]})


def test_a_hidden_file_that_is_written_under_its_name_again_stays(box):
    send(box.dav, f"PUT a 1, MOVE a {HIDDEN}")
    box.before(Tree, "delete", lambda: box.write("a", b"2"))
    assert box.dav.status("DELETE", HIDDEN) == 423
    assert box.dav.ok("GET", "a").body == b"2"


def test_a_hidden_file_is_not_renamed_where_there_is_no_bin():
    with closing(Box(versions=False)) as box:
        send(box.dav, f"PUT a 1, MOVE a {HIDDEN}")
        box.fail(Tree, "rename", AssertionError("renamed"))
        send(box.dav, f"DELETE {HIDDEN}")
        assert box.histories() == {}


# --- freeing space


def free_space(box, extent):
    """Return the keys that the report names as kept."""
    node, after, kept = box.node, None, []
    context = store_of(node, storage=node.storage, buckets=node.buckets)
    box.sleep(1)
    while True:
        report = box.run(empty_some(context, node.catalog.resolve(BUCKET), after, extent))
        assert all("last content" in each["reason"] for each in report["keptExamples"])
        kept += [each["key"] for each in report["keptExamples"]]
        if (after := report["next"]) is None:
            return kept


FAILED_SAVES = {
    "emptied in place": ("PUT a", {"a": [b"last", b""]}),
    "emptied several times": ("PUT a, PUT a, PUT a", {"a": [b"last", b""]}),
    "deleted and created": ("DELETE a, PUT a", {"a": [b"last", b""]}),
    "Vim on davfs2": ("MOVE a a~, PUT a, DELETE a~", {"a": [b"last", b""]}),
    "Vim on rclone": ("MOVE a a~, DELETE a~", {"a": [b"last"]}),
    "moved aside twice": ("PUT a, MOVE a a~, DELETE a~", {"a": [b"last"]}),
    "tried again": ("PUT a, MOVE a a~", {"a": [b"last"], "a~": [b""]}),
    "an open file": (f"MOVE a {HIDDEN}, PUT a, DELETE {HIDDEN}", {"a": [b"last", b""]}),
    "an open safety copy": (
        f"MOVE a a~, PUT a, MOVE a~ {HIDDEN}, DELETE {HIDDEN}",
        {"a": [b"second", b""], "a~": [b"last"]},
    ),
    "an invented name": ("MOVE a x.$$$, PUT a, DELETE x.$$$", {"a": [b""], "x.$$$": [b"last"]}),
    "a backup, tried again": (
        "MOVE a a.bak, PUT a, MOVE a a.bak, PUT a, DELETE a.bak",
        {"a": [b"second", b""], "a.bak": [b"last"]},
    ),
    "a backup": ("MOVE a a.bak, PUT a, DELETE a.bak", {"a": [b"second", b""], "a.bak": [b"last"]}),
}
"""The requests that come before the refused upload, and what must stay."""


@pytest.mark.parametrize("page", [2, 3, 256])
@pytest.mark.parametrize(("steps", "expected"), FAILED_SAVES.values(), ids=FAILED_SAVES)
def test_freeing_space_keeps_the_last_content(box, monkeypatch, steps, expected, page):
    monkeypatch.setattr(emptying, "STEP_VERSIONS", page)
    send(box.dav, f"PUT a first, PUT a second, PUT a last, {steps}")
    send(box.dav, "PUT a2 1, PUT a2 2, PUT b 1, DELETE b")
    for _ in range(2):
        reported = free_space(box, "history")
        assert box.histories() == expected | {"a2": [b"2"]}
        assert reported == [key for key in expected if any(expected[key])]


@pytest.mark.parametrize(
    ("steps", "kept"),
    [
        ("MOVE 1/a 1/a.bak, PUT 1/a, DELETE 1/a.bak", "a.bak"),
        ("MOVE 1/a 1/a~, DELETE 1/a~", "a"),
        ("MOVE 1/a 1/a~, PUT 1/a, DELETE 1/a~", "a"),
    ],
)
def test_the_last_content_stays_after_its_folder_has_moved(box, steps, kept):
    send(box.dav, f"MKCOL 1, PUT 1/a last, {steps}, MOVE 1 2, MOVE 2 3, MOVE 3 4, MOVE 4 5")
    assert free_space(box, "history") == [f"5/{kept}"]
    assert b"last" in box.histories()[f"5/{kept}"]


@pytest.mark.parametrize("placeholder", ["", "PUT a, "])
def test_emptying_the_bin_keeps_a_safety_copy_that_could_not_return(box, placeholder):
    send(box.dav, f"PUT a first, PUT a last, MOVE a a~, {placeholder}PUT b")
    box.fail(Tree, "rename", DiskFull())
    send(box.dav, "DELETE a~")
    for _ in range(2):
        assert free_space(box, "bin") == ["a~"]
        assert box.histories()["a~"] == [b"last"]


FINISHED = [
    ("PUT a, PUT a saved", {"a": [b"saved"]}),
    ("PUT a, DELETE a", {}),
    ("MOVE a a~, DELETE a~, PUT a saved", {"a": [b"saved"]}),
    ("MOVE a a~, DELETE a~, PUT a saved, DELETE a", {}),
    ("MOVE a a~, MOVE a~ a, DELETE a", {}),
    ("MOVE a a~, MOVE a~ a, MOVE a b, DELETE b", {}),
    ("MOVE a a~, PUT a saved, MOVE a a.tmp, DELETE a~", {"a.tmp": [b"saved"]}),
    ("MOVE a a.bak, DELETE a.bak", {}),
    ("PUT a.bak old, MOVE a a.bak, DELETE a.bak", {}),
    ("MKCOL in, MOVE a in/a.tmp, DELETE in/a.tmp", {"in/": [b""]}),
    ("MOVE a a.bak, PUT a saved, DELETE a.bak", {"a": [b"saved"]}),
    ("MOVE a b, MOVE b c, MOVE c d, MOVE d e, PUT a, DELETE e", {"a": [b""]}),
    ("MKCOL in, MOVE a in/a, PUT a, DELETE in/a", {"a": [b""], "in/": [b""]}),
    ("MOVE a a.bak, PUT a, DELETE a.bak, DELETE a", {}),
    ("MOVE a b, PUT a", {"a": [b""], "b": [b"last"]}),
]
"""Requests that leave no failed save, and what stays of them."""


@pytest.mark.parametrize(("steps", "expected"), FINISHED)
def test_freeing_space_removes_what_is_no_last_content(box, steps, expected):
    send(box.dav, f"PUT a first, PUT a last, {steps}")
    assert free_space(box, "history") == []
    assert box.histories() == expected


def test_freeing_space_removes_an_old_safety_copy_whose_document_has_moved(box):
    send(box.dav, "PUT a 1, MOVE a a~, PUT a 2, MOVE a b")
    box.clock.skew_us += HOUR_US
    send(box.dav, "DELETE a~")
    assert free_space(box, "bin") == []
    assert box.histories() == {"b": [b"2"]}


def test_freeing_space_keeps_a_document_that_a_save_has_moved_to_a_temporary_folder(box):
    send(box.dav, "PUT a 1, MKCOL .TemporaryItems, MOVE a .TemporaryItems/a, PUT a")
    send(box.dav, "DELETE .TemporaryItems")
    assert free_space(box, "history") == [".TemporaryItems/a"]


def test_freeing_space_removes_what_a_move_to_another_bucket_has_left(box):
    box.add_bucket("other")
    send(box.dav, "PUT b 1, MOVE b a, MOVE a c, MOVE c a")
    send(box.drive(top=""), "MOVE bucket/a other/a")
    assert free_space(box, "bin") == []
    assert box.histories() == {}


def test_emptying_a_whole_bucket_keeps_no_last_content(box):
    send(box.dav, "PUT a last, PUT a")
    assert free_space(box, "all") == []
    assert box.entries() == []


# --- the end of the bin's period

(BIN_RULE,) = bin_document(30)["rules"]
ADDED_RULE = BIN_RULE | {"id": "console-m5x1k2"}
"""What Bucket settings > Protection adds to a bucket that had no such rule."""
S3_RULE = BIN_RULE | {"id": "from a client"}


def expire(box, rules, days=40, nights=3):
    """Run the nightly scans. A delete marker goes only in the scan after its versions."""
    node = box.node
    box.run(node.buckets.configure(box.id, {"lifecycle": {"rules": rules}}))
    services = LifecycleServices(node.tables, node.objects, node.uploads)
    for night in range(days, days + nights):
        scan = LifecycleScan(services, node.catalog, node.catalog.resolve(BUCKET), Calendar())
        now_ms = box.now_ms() + night * DAY_MS
        position = box.run(scan.step(None, now_ms)).next
        while position is not None:
            position = box.run(scan.step(position, now_ms)).next


@pytest.mark.parametrize("deletions", [1, 100])
@pytest.mark.parametrize(("steps", "expected"), FAILED_SAVES.values(), ids=FAILED_SAVES)
def test_the_last_content_outlasts_the_period(box, monkeypatch, steps, expected, deletions):
    monkeypatch.setattr(lifecycle_scan, "STEP_DELETIONS", deletions)
    send(box.dav, f"PUT a first, PUT a second, PUT a last, {steps}")
    send(box.dav, "PUT a2 1, PUT a2 2, PUT b 1, DELETE b")
    expire(box, [BIN_RULE])
    assert box.histories() == expected | {"a2": [b"2"]}


@pytest.mark.parametrize(("steps", "expected"), FINISHED)
def test_the_period_ends_for_what_is_no_last_content(box, steps, expected):
    send(box.dav, f"PUT a first, PUT a last, {steps}")
    expire(box, [BIN_RULE])
    assert box.histories() == expected


def test_only_the_newest_content_outlasts_the_period(box):
    for content in (b"first", b"", b"last", b""):
        box.write("a", content)
    expire(box, [BIN_RULE], nights=1)
    assert box.histories() == {"a": [b"last", b""]}


@pytest.mark.parametrize("placeholder", ["", "PUT a, "])
def test_a_safety_copy_that_could_not_return_outlasts_the_period(box, placeholder):
    send(box.dav, f"PUT a first, PUT a last, MOVE a a~, {placeholder}PUT b")
    box.fail(Tree, "rename", DiskFull())
    send(box.dav, "DELETE a~")
    expire(box, [BIN_RULE])
    assert box.histories()["a~"] == [b"last"]


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ([ADDED_RULE], [b"last", b""]),
        ([BIN_RULE, ADDED_RULE], [b"last", b""]),
        ([BIN_RULE, S3_RULE | {"noncurrent_days": 90}], [b"last", b""]),
        ([BIN_RULE, S3_RULE | {"prefix": "b"}], [b"last", b""]),
        ([BIN_RULE, S3_RULE], [b""]),
        ([S3_RULE], [b""]),
    ],
)
def test_only_a_rule_from_a_client_removes_the_last_content(box, rules, expected):
    send(box.dav, "PUT a first, PUT a last, PUT a")
    expire(box, rules)
    assert box.histories() == {"a": expected}


@pytest.mark.parametrize(("steps", "expected"), [("PUT a new", {"a": [b"new"]}), ("DELETE a", {})])
def test_the_last_content_expires_once_its_file_is_written_or_deleted(box, steps, expected):
    send(box.dav, "PUT a last, PUT a")
    expire(box, [BIN_RULE])
    send(box.dav, steps)
    expire(box, [BIN_RULE], days=80)
    assert box.histories() == expected
