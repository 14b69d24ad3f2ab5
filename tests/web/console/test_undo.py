"""Undoing what one device or person did, from the bucket's versions and from a backup."""

from datetime import datetime

import pytest

from tests.e2e.browser import PASSWORD
from tests.support.waiting import until
from tests.web.console.dav.client import ENCRYPTED
from tests.web.console.restores import (
    ADDED,
    ORIGINALS,
    back_up,
    backup_disk,  # noqa: F401
    codes,
    counts,
    damaged,
    drive_space,  # noqa: F401
    empty_history,
    ended,
    files,
    go_back,
    listed,
    moment,
    play,
)
from tests.web.console.visitor import Visitor, new_member

medium = pytest.mark.tier("medium")


@pytest.fixture(params=["versions", pytest.param("backup", marks=medium)])
def source(request):
    """The address of the backup, or None."""
    return request.getfixturevalue("disk") if request.param == "backup" else None


def undo(space, to, disk=None, key=None, **more):
    return go_back(space, to, disk, by=(key or space.key)["accessKeyId"], **more)


def leave_only(space, disk):
    """With a backup, remove the old versions, so that only the backup has them."""
    if disk:
        back_up(space.node, disk)
        empty_history(space)
        back_up(space.node, disk)


def test_every_original_comes_back_once(space, source):
    space.s3("put_bucket_encryption", ServerSideEncryptionConfiguration=ENCRYPTED)
    to = damaged(space)
    leave_only(space, source)
    before, preview = files(space), undo(space, to, source, confirm=False)
    assert (counts(preview), files(space)) == ((12, 4, 0), before)
    assert counts(undo(space, to, source)) == (12, 4, 0)
    assert files(space) == ORIGINALS | ADDED | {"same": "s", "new": "n", "final.txt": "d"}
    play(space, "b:overwritten/a.jpg=edit b:-renamed-twice/a.jpg b:renamed-deleted/a.jpg>moved.jpg")
    assert counts(undo(space, to, source)) == (0, 0, 0)


HISTORIES = {
    "the work of others": ("a=1 b=2 c=3", "-a b:b=edit b:-c", "a=1, b=edit"),
    "edited afterwards": ("a.txt=1", "a.txt=x b:a.txt=edit", "a (2).txt=1, a.txt=edit"),
    "edited before": ("a=1", "b:a=edit a=x", "a=edit"),
    "edited between": ("a=1", "a=x b:a=edit a=y", "a=edit, a (2)=1"),
    "the damage was deleted": ("a=1", "a=x b:-a", "a=1"),
    "dragged over": ("b:a=1 b:b=2", "a>b", "b=1, b (2)=2"),
    "dragged over by another": ("b=2", "a=1 b:a>b", "b=1"),
    "put there by another": ("a=1", "-a n=new b:n>a", "a=new, a (2)=1"),
    "moved by another": ("a=1", "b:a>b b=x", "b=1"),
    "the same content first": ("a=1", "a=1 a=x", "a=1"),
    "added and damaged": ("", "n= n=new n=x n=y", "n=new"),
    "added by a save": ("", "n.tmp=new n.tmp>n -n", "n=new"),
    "temporary": ("", "n.tmp=t -n.tmp", ""),
    "damaged twice": ("a=1", "-a a=x a=y", "a=1"),
    "moved away and damaged again": (
        "a.jpg=1",
        "a.jpg=x a.jpg>a.jpg.e a.jpg.e=y",
        "a.jpg=1, a.jpg.e=y",
    ),
    "saved twice": ("a.doc=1", "a.doc>a.bak a.doc=x a.doc=y", "a.bak=1, a.doc=1"),
    "the same content was there earlier": ("a=1 b=1 b:b=2", "b>a", "a=2, a (2)=1"),
    "added, and then joined": ("b=1", "b=x a=new a=y b:a>b", "a=new, b=y, b (2)=1"),
    "saved by both": ("a=1", "a>a~ a=x b:a>a~ b:a=edit", "a=edit, a (2)=1, a~=x"),
    "the time is inside a save": ("a=1 n.tmp=x", "n.tmp>a", "a=1"),
}
"""The steps before the chosen time and after it, and the files after the Undo."""


def test_the_rules(space, source):
    for name, (before, _, _) in HISTORIES.items():
        space.dav.ok("MKCOL", name)
        play(space, before, f"{name}/")
    to = moment()
    for name, (_, after, _) in HISTORIES.items():
        play(space, after, f"{name}/")
    leave_only(space, source)
    expected = dict(
        f"{name}/{each}".split("=")
        for name, (*_, left) in HISTORIES.items()
        for each in left.split(", ")
        if each
    )
    preview, job = (undo(space, to, source, confirm=each) for each in (False, True))
    assert files(space) == expected
    assert preview["beside"]["objects"] == job["beside"]["objects"] == 7
    assert counts(undo(space, to, source)) == (0, 0, 0)


def test_damaged_content_comes_back_only_on_request(space, source):
    to = play(space, "a=1 b=2 T a=x b.locked=x -b b:-a b:-b.locked")
    leave_only(space, source)
    undo(space, to, source)
    assert undo(space, to, source, space.other_key)["suspect"]["examples"] == ["b.locked"]
    assert listed(space) == "a=1, b=2"
    undo(space, to, source, space.other_key, includeSuspect=True)
    assert files(space)["b.locked"] == "x" and files(space)["a"] == "1"


def test_an_earlier_time_replaces_what_a_later_one_brought_back(space):
    first, second = play(space, "a=1 T a=x"), play(space, "T a=y")
    preview = undo(space, second, confirm=False)
    assert (preview["earlier"], sum(day["replaced"] for day in preview["days"])) == (1, 2)
    since = preview["days"][0]["since"]
    assert datetime.fromisoformat(first) <= datetime.fromisoformat(since)
    for to, expected in ((second, "a=x"), (since, "a=1"), (second, "a=1")):
        undo(space, to)
        assert listed(space) == expected


def test_a_deleted_document_comes_back_although_its_safety_copy_is_there(space):
    undo(space, play(space, "a.doc=1 T a.doc>a.bak a.doc=x -a.doc"))
    assert listed(space) == "a.bak=1, a.doc=1"


def test_two_added_files_with_one_first_name_both_come_back(space):
    undo(space, play(space, "T z=1 z>a -a z=2 -z"), keepNew=False)
    assert sorted(files(space).values()) == ["1", "2"]


def test_damage_whose_original_has_gone_is_not_taken_for_an_added_file(space):
    to = play(space, "a=1 T a=x")
    empty_history(space)
    play(space, "-a")
    assert undo(space, to)["suspect"]["examples"] == ["a"] and listed(space) == ""


def test_it_works_after_going_back_to_a_damaged_state(space):
    good, bad = play(space, "a=1 T a=x"), moment()
    undo(space, good)
    go_back(space, bad)
    undo(space, good)
    assert listed(space) == "a=1"


def test_going_back_does_not_take_its_copies_for_newer_files(space):
    undo(space, to := play(space, "a=1 T a>r r=x"))
    preview = go_back(space, to, confirm=False, keepNew=False)
    assert (counts(preview), preview["deleted"]["examples"]) == ((0, 0, 0), ["r"])


def alerted(space):
    admin = Visitor(space.node)
    admin.log_in("", PASSWORD)
    return {e["by"] for e in admin.ask("GET", "/api/mass-changes") if e["bucketId"] == space.id}


@medium
def test_the_later_of_two_alerts_is_undone_first(space):
    names = [f"f{number}" for number in range(21)]
    space.store(*names)
    to = play(space, " ".join(["T", *(f"{name}=x{name} b:-{name}" for name in names)]))
    assert len(alerted(space)) == 2
    assert undo(space, to, key=space.other_key)["suspect"]["objects"] == 21
    assert (listed(space), len(alerted(space))) == ("", 2)
    undo(space, to)
    assert files(space) == {name: name for name in names}
    assert space.key["accessKeyId"] not in alerted(space)


@medium
@pytest.mark.parametrize("order", [1, -1])
def test_files_that_two_devices_have_scrambled_get_their_names(space, order):
    names = [f"f{number}" for number in range(21)]
    space.store(*names)
    to = play(space, " ".join(["T", *(f"{name}=x{name} b:{name}=y{name}" for name in names)]))
    assert len(alerted(space)) == 2
    for key in (space.key, space.other_key)[::order]:
        undo(space, to, key=key)
    found = files(space)
    assert [found[name] for name in names] == names and set(found.values()) == set(names)
    until(lambda: not alerted(space))


@medium
def test_scrambled_copies_that_the_same_device_has_deleted_stay_deleted(space):
    names = [f"f{number}" for number in range(21)]
    space.store(*names)
    to = play(space, " ".join(["T", *(f"-{n} {n}.locked=x{n} -{n}.locked" for n in names)]))
    assert len(alerted(space)) == 1
    assert undo(space, to)["suspect"]["objects"] == 21
    assert files(space) == {name: name for name in names}


@medium
def test_an_undo_that_leaves_a_file_out_ends_no_alert(space):
    names = [f"f{number}" for number in range(21)]
    space.store(*names, "large")
    to = play(space, " ".join(["empty= T -empty large=x", *(f"-{name}" for name in names)]))
    space.node.asked(f"UpdateBucket?id={space.id}", {"quotas": {"maxSize": 10}})
    assert counts(undo(space, to)) == (22, 0, 1) and len(alerted(space)) == 1
    assert undo(space, moment(), confirm=False)["earlier"] == 1


@medium
def test_an_undo_from_the_day_of_an_alert_ends_it(space):
    space.store(*(f"d/{number}" for number in range(21)))
    play(space, "-d")
    (day, *_) = undo(space, moment(), confirm=False)["days"]
    assert len(alerted(space)) == 1
    undo(space, day["since"])
    assert not alerted(space)


def test_only_its_own_added_files_go_to_the_bin(space):
    to = play(space, "a=1 b=2 same=3 T a>r r=x -b n=new -n same=3 note=pay b:theirs=4")
    assert undo(space, to, keepNew=False)["deleted"]["examples"] == ["note", "r"]
    assert listed(space) == "a=1, b=2, n=new, same=3, theirs=4"


def test_the_command_undoes_a_deleted_key(space, node):
    to, key = play(space, "a=1 b=2 T b:-a -b b:n=new"), space.other_key["accessKeyId"]
    node.cli("key", "delete", "--yes", key)
    words = "bucket", "restore", space.name, "--to", to, "--by", key
    assert f"--by {key} --yes" in node.cli(*words) and listed(space) == "n=new"
    node.cli(*words, "--yes")
    assert listed(space) == "a=1, n=new"


def test_bad_requests_change_nothing(space):
    to = play(space, "a=1 T -a")
    for cause, fields in {
        "Name the access key": {"by": ""},
        "not its name": {"by": "owner"},
        "time zone": {"by": "/", "utcOffsetMinutes": 1440},
    }.items():
        with pytest.raises(AssertionError, match=cause):
            go_back(space, to, **fields)
    assert listed(space) == ""


@medium
def test_an_undo_from_a_backup_includes_the_changes_since_its_last_run(space, disk):
    to = play(space, "a=1 b=2 T a=x")
    leave_only(space, disk)
    play(space, "b:c=3 -b c=x")
    with pytest.raises(AssertionError, match="An Undo needs"):
        undo(space, to, disk, history=False)
    job = undo(space, to, disk)
    assert (listed(space), codes(job)) == ("a=1, b=2, c=3", ["history"])
    assert sum(day["deleted"] + day["replaced"] for day in job["days"]) == 3


def test_a_member_undoes_only_her_own_work_within_her_rights(space, node):
    eve = new_member(node, "eve")
    grant = {"name": "eve", "bucketId": space.id, "access": "write"}
    for folder in ("eve/", "was/"):
        node.asked("AllowBucketAccount", grant | {"folder": folder})
    to = play(space, "eve/ was/ eve/a=1 eve/b=2 was/c=3 T -eve/b")
    eve.ask("PUT", f"/api/objects/{space.id}/content", b"x", key="eve/a")
    eve.ask("POST", f"/api/objects/{space.id}/delete", {"keys": ["was/c"]})
    node.asked("DenyBucketAccount", {"name": "eve", "bucketId": space.id, "folder": "was/"})
    fields = {"bucketId": space.id, "to": to, "confirm": True}
    assert (
        eve.call("POST", "/v2/RestoreBucket", fields | {"by": space.key["accessKeyId"]}).status
        == 403
    )
    job = eve.ask(
        "POST",
        "/v2/RestoreBucket",
        fields | {"by": node.asked("GetAccountInfo?name=eve")["author"]},
    )
    job = ended(job, lambda: eve.ask("GET", "/v2/ListBucketRestores", bucketId=space.id))
    assert (counts(job), listed(space)) == ((1, 1, 0), "eve/a=1") and "was/" not in str(job)
