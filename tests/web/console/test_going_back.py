"""Going back in time after damage on a drive, from the bucket's versions and from a backup."""

from contextlib import closing
from datetime import datetime

import pytest

from tests.web.console.dav.client import ENCRYPTED, Space
from tests.web.console.restores import (
    ADDED,
    ORIGINALS,
    back_up,
    backup_disk,  # noqa: F401
    codes,
    counts,
    damaged,
    deny,
    drive_space,  # noqa: F401
    empty_history,
    ended,
    files,
    go_back,
    link_to,
    listed,
    moment,
    play,
)
from tests.web.console.visitor import new_member

medium = pytest.mark.tier("medium")


@pytest.mark.parametrize("source", ["versions", pytest.param("backup", marks=medium)])
def test_every_original_comes_back_under_its_name_and_new_files_stay(space, source, request):
    disk = request.getfixturevalue("disk") if source == "backup" else None
    space.s3("put_bucket_encryption", ServerSideEncryptionConfiguration=ENCRYPTED)
    to = damaged(space)
    if disk:
        back_up(space.node, disk)
        empty_history(space)
        assert codes(go_back(space, to, confirm=False)) == ["removed"]
    before, preview = files(space), go_back(space, to, disk, confirm=False)
    assert (counts(preview), codes(preview), files(space)) == ((12, 4, 0), [], before)
    assert counts(go_back(space, to, disk)) == (12, 4, 0)
    assert files(space) == ORIGINALS | ADDED | {"same": "s", "new": "n", "final.txt": "d"}
    assert space.history("overwritten/a.jpg")[-2:] == [b"x", b"good"]
    date = space.s3("head_object", Key="overwritten/a.jpg")["Metadata"]["mtime"]
    assert float(date) < datetime.fromisoformat(to).timestamp()
    assert counts(go_back(space, to, disk)) == (0, 0, 0)


@medium
@pytest.mark.parametrize("keeps_first", [True, False])
def test_removing_newer_files_keeps_the_originals(space, keeps_first):
    to = damaged(space)
    for keeps in (keeps_first, False):
        assert not go_back(space, to, keepNew=keeps)["failed"]
    assert files(space) == ORIGINALS | {"same": "s", "final.txt": "d", "emacs/a.jpg~": "good"}
    assert space.history("new") == [b"n"]


def test_a_file_that_was_dragged_over_another_is_kept_too(space):
    play(space, "a/ b/ a/1.jpg=a b/1.jpg=b b/2.jpg=c b/3.jpg=d")
    to = moment()
    play(space, "a/1.jpg>b/1.jpg b/2.jpg>b/3.jpg")
    expected = {"b/1.jpg": "a", "b/1 (2).jpg": "b", "b/3.jpg": "c", "b/3 (2).jpg": "d"}
    for _ in range(2):
        assert not go_back(space, to, keepNew=False)["failed"] and files(space) == expected


@pytest.mark.parametrize("source", ["versions", pytest.param("backup", marks=medium)])
def test_a_folder_gets_the_files_that_it_had_and_no_others(space, source, request):
    disk = request.getfixturevalue("disk") if source == "backup" else None
    to = play(space, "a/ p/ z/ a/lease=secret p/1=1 p/2=2 p/3=3 z/4=4 z/5=5 T a/lease=redacted")
    play(space, "a/lease>p/lease p/1>a/1 -a/1 p/2>z/2 z/2=x p/3>z/3 -z/4 z/5>p/5")
    play(space, "p/5>p/5~ p/5=x -p/5~ -p/5")
    if disk:
        back_up(space.node, disk)
        empty_history(space)
    for confirm in (False, True):
        job = go_back(space, to, disk, confirm, prefix="p/")
        assert (counts(job), job["elsewhere"]["examples"]) == ((3, 0, 0), ["p/lease"])
    assert listed(space) == "p/1=1, p/2=2, p/5=5, p/lease=redacted, z/2=x, z/3=3"
    assert not go_back(space, to, disk, prefix="a/")["failed"]
    assert (files(space)["a/lease"], files(space)["p/lease"]) == ("secret", "redacted")


@pytest.mark.parametrize(
    ("steps", "keeps_new", "expected"),
    [
        ("a=1 b=2 c=3 T a>b b>c -c", True, "a=1, b=2, c=3"),
        ("b=b a=1 a=2 T b>a a>a~ a=x -a~", True, "a=2, b=b"),
        ("a=1 T a>a~ a=x -a~ a>b a=new", True, "a=new, a (2)=1, b=x"),
        ("a=1 T a>b -b a=new", True, "a=new, a (2)=1"),
        ("a=1 T a>b -b a=new", False, "a=1"),
        ("a=1 T a>b -b a=1", False, "a=1"),
        ("a.jpg=1 T a.jpg>a.jpg.old", True, "a.jpg.old=1"),
        ("w.doc=w d.doc=1 d.doc>d.tmp w.doc>d.doc T d.doc=x -d.tmp", True, "d.doc=w, d.tmp=1"),
    ],
)
def test_who_gets_a_name(space, steps, keeps_new, expected):
    to = play(space, steps)
    assert not go_back(space, to, keepNew=keeps_new)["failed"]
    assert counts(go_back(space, to, keepNew=keeps_new)) == (0, 0, 0)
    assert listed(space) == expected


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_plain_restore_shows_a_version_to_nobody_new(space, is_shared):
    to = play(space, "a/ p/ a/lease=secret T a/lease=redacted a/lease>p/lease")
    if is_shared:
        link_to(space, "p/")
    job = go_back(space, to, originals=False, keepNew=False)
    expected = (1, "p/lease=redacted") if is_shared else (0, "p/lease=secret")
    assert (job["failed"], listed(space)) == expected


@pytest.mark.parametrize("source", ["versions", pytest.param("backup", marks=medium)])
@pytest.mark.parametrize("condition", [None, {"NotIpAddress": {"aws:SourceIp": "192.0.2.0/24"}}])
def test_a_numbered_name_escapes_no_policy(space, source, condition, request):
    disk = request.getfixturevalue("disk") if source == "backup" else None
    to = play(space, "secret.txt=1 other.txt=2 T other.txt>secret.txt")
    if disk:
        back_up(space.node, disk)
    deny(space, "s3:GetObject", "secret.txt", condition)
    assert counts(go_back(space, to, disk)) == (0, 0, 1) and space.keys() == ["secret.txt"]


@pytest.mark.parametrize("source", ["versions", pytest.param("backup", marks=medium)])
@pytest.mark.parametrize("shared", ["before", "link", "moved link", "person"])
def test_a_file_does_not_return_to_a_folder_that_was_shared_since(space, shared, source, request):
    disk = request.getfixturevalue("disk") if source == "backup" else None
    play(space, "a/ p/ t/ p/lease=secret")
    link_to(space, "p/" if shared == "before" else "t/")
    to = play(space, "T p/lease>a/lease a/lease=edited")
    if shared == "link":
        link_to(space, "p/")
    elif shared == "moved link":
        play(space, "p>old t>p")
    elif shared == "person":
        new_member(space.node, source)
        grant = {"name": source, "bucketId": space.id, "folder": "p/", "access": "read"}
        space.node.asked("AllowBucketAccount", grant)
    if disk:
        back_up(space.node, disk)
    for confirm in (False, True):
        assert go_back(space, to, disk, confirm, prefix="p/")["failed"] == (shared != "before")
    assert ("p/lease" in files(space)) == (shared == "before")


@pytest.mark.parametrize("move", ["p/ a/lease>p/lease", "a>p"])
def test_removing_a_version_does_not_publish_the_one_before_it(space, move):
    to = play(space, f"a/ a/lease=secret a/lease=redacted {move} T p/lease=edited")
    _, redacted, _ = space.s3("list_object_versions", Prefix="p/lease")["Versions"]
    space.s3("delete_object", Key="p/lease", VersionId=redacted["VersionId"])
    assert go_back(space, to)["failed"] == 1 and listed(space) == "p/lease=edited"


def test_the_preview_warns_of_a_link_that_is_newer_than_a_deletion(space):
    to = play(space, "p/ p/a=1 T -p/a")
    moment()
    link_to(space, "p/")
    assert codes(go_back(space, to, confirm=False)) == ["link"]


def test_a_restored_file_that_was_then_moved_stays(space):
    go_back(space, to := play(space, "a=1 T a=x"))
    play(space, "a>b")
    assert counts(go_back(space, to)) == (0, 0, 0) and listed(space) == "b=1"


def test_a_restore_keeps_the_record_of_a_move(space):
    first, second = play(space, "a.jpg=1 T a.jpg=2"), play(space, "T a.jpg>a.jpg.e a.jpg.e=x")
    go_back(space, first)
    go_back(space, second, keepNew=False)
    assert listed(space) == "a.jpg=2"


@medium
def test_a_backup_replaces_the_version_that_a_permanent_deletion_made_current(space, disk):
    to = play(space, "a=1 a=2 T")
    back_up(space.node, disk)
    space.s3("delete_object", Key="a", VersionId=space.s3("head_object", Key="a")["VersionId"])
    assert counts(go_back(space, to, disk)) == (1, 1, 0) and listed(space) == "a=2"


def test_a_file_without_a_version_is_counted(space):
    to = play(space, "a=1 T -a")
    (version,) = space.s3("list_object_versions")["Versions"]
    space.s3("delete_object", Key="a", VersionId=version["VersionId"])
    assert go_back(space, to)["gone"]["examples"] == ["a"]


@pytest.mark.parametrize("has_locks", [False, True])
def test_restores_stop_at_twice_the_quota(node, has_locks):
    with closing(Space(node, ObjectLockEnabledForBucket=has_locks)) as space:
        first, second = (play(space, f"a={each * 5000} T") for each in "12")
        node.asked(f"UpdateBucket?id={space.id}", {"quotas": {"maxSize": 11_000}})
        for to in (first, second):
            assert counts(go_back(space, to, originals=not has_locks)) == (1, 1, 0)
        assert counts(go_back(space, first, confirm=False)) == (0, 0, 1)
        (failure,) = go_back(space, first, originals=not has_locks)["failures"]
        assert "raise the quota" in failure["reason"]
        assert node.asked(f"GetBucketInfo?id={space.id}")["bytes"] == 20_000


def test_a_full_quota_refuses_nothing_and_deleted_files_add_nothing_to_it(space):
    play(space, f"a={'a' * 5000} b={'b' * 7000}")
    to = moment()
    play(space, "a=x -b")
    space.node.asked(f"UpdateBucket?id={space.id}", {"quotas": {"maxSize": 12_001}})
    assert counts(go_back(space, to)) == (2, 1, 0)
    assert space.node.asked(f"GetBucketInfo?id={space.id}")["bytes"] == 17_001


@medium
def test_locked_versions_come_back(node):
    with closing(Space(node, ObjectLockEnabledForBucket=True)) as space:
        rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
        lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
        space.s3("put_object_lock_configuration", ObjectLockConfiguration=lock)
        play(space, "a=1 b=2")
        to = moment()
        play(space, "a=x -b")
        assert counts(go_back(space, to)) == (2, 1, 0) and files(space) == {"a": "1", "b": "2"}


def test_a_member_goes_back_only_within_her_rights(space, node):
    ann = new_member(node, "ann")
    play(space, "ann/ read/ other/ ann/a=1 ann/secret.txt=2 read/a=3 other/a=4")
    for folder, access in (("ann/", "write"), ("read/", "read")):
        grant = {"bucketId": space.id, "folder": folder, "access": access}
        node.asked("AllowBucketAccount", {"name": "ann", **grant})
    to = moment()
    play(space, "ann/a=x -ann/secret.txt -read/a -other/a")
    deny(space, "s3:GetObjectVersion", "ann/secret*")
    fields = {"bucketId": space.id, "to": to, "keepNew": True, "originals": True}
    for prefix in ("", "ann", "read/", "other/"):
        assert ann.call("POST", "/v2/RestoreBucket", fields | {"prefix": prefix}).status == 403
    others = {"bucketId": space.id, "id": go_back(space, to, confirm=False)["id"]}
    assert ann.ask("GET", "/v2/ListBucketRestores", bucketId=space.id) == []
    assert ann.call("POST", "/v2/CancelBucketRestore", others).status == 403
    job = ann.ask("POST", "/v2/RestoreBucket", fields | {"prefix": "ann/", "confirm": True})
    job = ended(job, lambda: ann.ask("GET", "/v2/ListBucketRestores", bucketId=space.id))
    assert counts(job) == (1, 1, 1) and files(space) == {"ann/a": "1"}


@medium
def test_without_versions_files_go_into_a_new_folder(node, disk):
    with closing(Space(node, versions=False)) as space:
        play(space, "d/ d/a=1 d/b=2 d/same=3 outside=4")
        back_up(node, disk)
        to = moment()
        play(space, "d/a=x -d/b -outside")
        job = go_back(space, to, disk, prefix="d/", newFolder="Old")
        assert (counts(job), codes(job)) == ((2, 0, 0), ["history"])
        assert files(space) == {"d/a": "x", "d/same": "3", "d/Old/a": "1", "d/Old/b": "2"}
        deny(space, "s3:GetObject", "d/a")
        for cause, more in {
            "would not keep": {},
            "without a slash": {"newFolder": "../x"},
            "only one of": {"newFolder": "x", "overwrite": True},
            "A policy protects": {"newFolder": "x"},
        }.items():
            with pytest.raises(AssertionError, match=cause):
                go_back(space, to, disk, **more)


@medium
def test_the_commands_take_the_history_only_on_request(space, node, disk, tmp_path):
    play(space, "a=1")
    back_up(node, disk)
    play(space, "a=2 b=3")
    to = ["--to", moment()]
    play(space, "a=x -b c=4")
    back_up(node, disk)
    for option, expected in (([], {"a": "1"}), (["--history"], {"a": "2", "b": "3"})):
        out = tmp_path / str(len(option))
        listed = node.cli("backup", "browse", disk, space.name, *to, *option)
        assert [line.split()[-1] for line in listed.splitlines()[1:]] == list(expected)
        node.cli("export", space.name, str(out), "--from-backup", disk, *to, *option)
        assert {each.name: each.read_text() for each in out.glob("?")} == expected
        node.cli("backup", "restore-files", disk, space.name, "--overwrite", *to, *option)
        assert files(space) == expected | {"c": "4"}
    play(space, "a=y")
    node.cli("bucket", "restore", space.name, *to, "--keep-new", "--originals", "--yes")
    assert files(space) == {"a": "2", "b": "3", "c": "4"}
