"""Damages files on a drive, and brings them back through the Admin API."""

import json
import time
from contextlib import closing
from datetime import UTC, datetime

import pytest

from tests.e2e.browser import PASSWORD
from tests.support.waiting import until
from tests.web.console.dav.client import Space
from tests.web.console.visitor import Visitor

DAMAGE = {
    "deleted": ("-a.jpg", ""),
    "overwritten": ("a.jpg=x", ""),
    "overwritten-deleted": ("a.jpg=x -a.jpg", ""),
    "overwritten-extended": ("a.jpg=x a.jpg>a.jpg.locked", "a.jpg.locked=x"),
    "extended-overwritten": ("a.jpg>a.jpg.locked a.jpg.locked=x", "a.jpg.locked=x"),
    "overwritten-renamed": ("a.jpg=x a.jpg>z.enc7", "z.enc7=x"),
    "renamed-overwritten": ("a.jpg>0.png 0.png=x", "0.png=x"),
    "renamed-twice": ("a.jpg>a.jpg.tmp a.jpg.tmp=x a.jpg.tmp>q.enc7", "q.enc7=x"),
    "renamed-deleted": ("a.jpg>b.jpg -b.jpg", ""),
    "replaced": ("n.tmp=x n.tmp>a.jpg", ""),
    "office": ("n.tmp=x a.jpg>o.tmp n.tmp>a.jpg -o.tmp", ""),
    "emacs": ("a.jpg>a.jpg~ a.jpg=x", "a.jpg~=good"),
}
"""By folder: what happens to a.jpg, and the added file that this leaves."""
ORIGINALS = {f"{folder}/a.jpg": "good" for folder in DAMAGE}
ADDED = dict(f"{folder}/{left}".split("=") for folder, (_, left) in DAMAGE.items() if left)


@pytest.fixture(name="space")
def drive_space(node):
    with closing(Space(node)) as found:
        found.other_key = found.new_key("read", "write")
        found.other_dav = found.drive(key=found.other_key)
        yield found


@pytest.fixture(scope="module", name="disk")
def backup_disk(node, tmp_path_factory):
    path = str(tmp_path_factory.mktemp("disk") / "backup")
    node.asked("SetBackupSchedule", {"destination": path})
    return path


def back_up(node, disk):
    def status():
        return node.asked("GetBackupStatus")["destinations"][0]

    until(lambda: status()["lastGood"] and not status()["progress"], 60)
    before = status()["lastGood"]["madeAt"]
    node.asked("StartBackup", {})
    until(lambda: status()["lastGood"]["madeAt"] != before and not status()["progress"], 60)


def moment():
    time.sleep(0.003)
    now = datetime.now(UTC).isoformat(timespec="milliseconds")
    time.sleep(0.003)
    return now


def play(space, steps, folder=""):
    """`a>b` renames, `-a` deletes, `a/` makes a folder, and `a=text` writes. A step that begins
    with `b:` is that of another device. Return the time of the step `T`."""
    to = None
    for step in steps.split():
        time.sleep(0.002)
        dav, step = (space.other_dav, step[2:]) if step.startswith("b:") else (space.dav, step)
        if step == "T":
            to = moment()
        elif ">" in step:
            old, new = step.split(">")
            dav.ok("MOVE", folder + old, to=folder + new)
        elif "=" in step:
            name, text = step.split("=")
            dav.ok("PUT", folder + name, text.encode())
        else:
            dav.ok("DELETE" if step[0] == "-" else "MKCOL", folder + step.lstrip("-"))
    return to


def listed(space):
    return ", ".join(f"{key}={text}" for key, text in files(space).items())


def files(space):
    keys = filter(lambda key: not key.endswith("/"), space.keys())
    return {key: space.s3("get_object", Key=key)["Body"].read().decode() for key in keys}


def damaged(space):
    """Return the time before the damage."""
    for folder in DAMAGE:
        play(space, f"{folder}/ {folder}/a.jpg=older {folder}/a.jpg=good")
    play(space, "same=s draft.txt=d unwanted=u -unwanted")
    to = moment()
    for folder, (steps, _) in DAMAGE.items():
        play(space, steps, f"{folder}/")
    play(space, "new=n draft.txt>final.txt")
    return to


def ended(job, read):
    def find():
        return next((e for e in read() if e["id"] == job["id"] and e["state"] != "running"), None)

    found = until(find, 60)
    assert found["state"] == "finished", found["error"]
    return found


def go_back(space, to, disk=None, confirm=True, **more):
    fields, ask = {"bucketId": space.id, "to": to}, space.node.asked
    if disk is None:
        fields |= {"keepNew": True, "originals": True, "confirm": confirm}
        name, listing = "RestoreBucket", "ListBucketRestores?"
    else:
        fields |= {"destination": disk, "bucket": space.id, "history": True}
        fields |= {"keepReplaced": "newFolder" not in more}
        name = "RestoreFromBackup" if confirm else "PreviewBackupRestore"
        listing = "ListBackupRestores?previews=true&"
    return ended(ask(name, fields | more), lambda: ask(f"{listing}bucketId={space.id}"))


def counts(job):
    return job["restored"]["objects"], job["replaced"]["objects"], job["failed"]


def codes(job):
    return [each["code"] for each in job["warnings"]]


def link_to(space, folder):
    admin = Visitor(space.node)
    admin.log_in("", PASSWORD)
    admin.ask(
        "POST", f"/api/objects/{space.id}/links", {"seconds": 600, "kind": "folder"}, key=folder
    )


def empty_history(space):
    admin = Visitor(space.node)
    admin.log_in("", PASSWORD)
    admin.ask("POST", f"/api/objects/{space.id}/bin/empty", {"history": True, "password": PASSWORD})


def deny(space, action, path, condition=None):
    resource = f"arn:aws:s3:::{space.name}/{path}"
    statement = {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": resource}
    statement |= {"Condition": condition} if condition else {}
    space.s3("put_bucket_policy", Policy=json.dumps({"Statement": [statement]}))
