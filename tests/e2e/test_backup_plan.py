"""Leaves a bucket out, rotates two folders and plans the space, in the console."""

import contextlib
import os
import shutil

import pytest
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.backup_pages import SLOW, from_menu, press, schedule
from tests.e2e.browser import PASSWORD, more_options
from tests.e2e.overview_page import problem
from tests.e2e.rescue import look
from tests.services.backup.machine import BUCKET, Machine
from tests.support.process import REGION

pytestmark = pytest.mark.timeout(600)
KEPT = {
    "ID": "keep",
    "Filter": {"Prefix": "box/packs/"},
    "Status": "Enabled",
    "NoncurrentVersionExpiration": {"NoncurrentDays": 400},
}


def add_folder(page, button, folder):
    press(page, button)
    page.get_by_role("radio", name="Folder").check()
    page.get_by_label("Folder path").fill(str(folder))
    page.get_by_label("Allow a folder on the same disk").check()
    more_options(page)
    page.get_by_label("Encrypt the backup").uncheck()


@pytest.fixture(scope="module", autouse=True)
def buckets(node):
    with contextlib.closing(boto_client(Site(node.endpoint, node.create_key("app")))) as s3:
        for name, size in (("photos", 100_000), ("films", 2_000_000)):
            s3.create_bucket(Bucket=name)
            s3.put_object(Bucket=name, Key="file", Body=os.urandom(size))


def test_a_bucket_is_left_out_and_two_folders_take_turns(page, node, tmp_path):
    page.goto(f"{node.url}/#/settings/backups")
    add_folder(page, "Set up backups", tmp_path / "one")
    page.get_by_text("Spaces to back up: 2.1 MB").click()
    page.get_by_label("films · 2 MB").uncheck()
    look(page, "plan-add")
    schedule(page)
    expect(page.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
    from_menu(page, "Restore files")
    expect(page.get_by_text("this backup has none of its files")).to_be_visible(**SLOW)
    page.goto(f"{node.url}/#/overview")
    expect(problem(page, "These spaces are in no backup: films.")).to_be_visible(**SLOW)
    look(page, "plan-overview")

    (tmp_path / "one").rename(tmp_path / "away")
    page.goto(f"{node.url}/#/settings/backups")
    add_folder(page, "Add a destination", tmp_path / "two")
    page.get_by_label("Takes turns with").select_option(str(tmp_path / "one"))
    schedule(page)
    expect(page.get_by_text("This rotated disk is away.")).to_be_visible(**SLOW)
    expect(page.get_by_text("Last successful backup:")).to_have_count(2, **SLOW)
    from_menu(page, "Choose spaces")
    page.get_by_label("photos").uncheck()
    look(page, "plan-buckets")
    schedule(page)
    expect(page.get_by_text("Left out: photos")).to_be_visible(**SLOW)
    look(page, "plan-card")
    node.asked("SetBackupSchedule", {"remove": True})


def test_folders_with_the_same_name_have_different_titles(page, node, tmp_path):
    folders = [tmp_path / "one/bk", tmp_path / "two/bk", tmp_path / "two/other"]
    for folder in folders:
        folder.parent.mkdir(exist_ok=True)
        node.asked("SetBackupSchedule", {"destination": str(folder), "add": True, "force": True})
    page.goto(f"{node.url}/#/overview")
    for name in (*folders[:2], "other"):
        expect(page.get_by_role("link", name=f"Folder {name}", exact=True)).to_be_visible(**SLOW)
    look(page, "plan-same-names")
    node.asked("SetBackupSchedule", {"remove": True})


def test_the_owner_is_told_a_lifecycle_rule_and_a_friends_space(page, node, tmp_path):
    with Machine(tmp_path) as other:
        other.set_up()
        with contextlib.closing(boto_client(Site(other.endpoint, other.key))) as s3:
            s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
            rules = {"Rules": [KEPT]}
            s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration=rules)
        request = {
            "destination": f"{other.endpoint}/{BUCKET}/box",
            "accessKeyId": other.key.access_key,
            "secretAccessKey": other.key.secret_key,
            "region": REGION,
            "passphrase": "tibo ramu kosa luni doga fimo lilo zuva",
            "add": True,
        }
        node.asked("SetBackupSchedule", request)
        code = other.cli("friend", "invite", "anna", "--space", "3MB", "-q")
        node.cli("friend", "add", code, "--name", "ben", "--no-backup")
        page.goto(f"{node.url}/#/settings/backups")
        expect(page.get_by_text("<Prefix>box/</Prefix>")).to_be_visible(**SLOW)
        expect(page.get_by_text("too little room for the backup’s history")).to_be_visible(**SLOW)
        look(page, "plan-rule")
        press(page, "Invite a friend")
        page.get_by_label("Your friend’s name").fill("Carl")
        page.get_by_label("Disk space that you offer").fill("320")
        expect(page.get_by_text("This offer suits 100 GB of files.")).to_be_visible()
        look(page, "plan-invite")
        page.get_by_label("Your password, to confirm").fill(PASSWORD)
        press(page, "Make a code")
        expect(page.locator("dialog")).to_contain_text("should offer about 6.72 MB", **SLOW)


def test_a_refusal_that_can_be_overridden_offers_that(page, watched, node, tmp_path):
    watched[1].tolerated = ["400 (Bad Request)"]
    folder, older = tmp_path / "rolled-back", tmp_path / "older"
    node.cli("backup", "create", str(folder))
    shutil.copytree(folder, older)
    node.cli("backup", "create", str(folder))
    shutil.rmtree(folder)
    older.rename(folder)
    node.asked("SetBackupSchedule", {"remove": True})
    page.goto(f"{node.url}/#/settings/backups")
    add_folder(page, "Set up backups", folder)
    expect(page.get_by_label("Use this destination anyway")).to_have_count(0)
    schedule(page)
    page.get_by_label("Use this destination anyway").check()
    schedule(page)
    expect(page.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
    node.asked("SetBackupSchedule", {"remove": True})
