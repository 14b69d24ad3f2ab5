"""Tests backups in the console and restores in the wizard, with simulated disks."""

from __future__ import annotations

import contextlib
import json
import random
import re
import shutil
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.backup_pages import (
    NEW_PASSWORD,
    SLOW,
    claim,
    enter_passphrase,
    expect_restored,
    from_menu,
    log_in,
    look,
    open_backup_dialog,
    open_overview,
    press,
    read_and_confirm_the_sheet,
    restore_into,
    running_box,
    schedule,
    usb_disk,
    wait_for_node,
)
from tests.e2e.browser import PASSWORD, more_options, opened, picture
from tests.e2e.files_page import go_to
from tests.e2e.overview_page import details_of, problem
from tests.privileged.host import SimDisk
from tests.services.friends.two_nodes import back_up, befriended, shown
from tests.support.waiting import until

CONTENT = random.Random(1).randbytes(2_500_000)


def largest_pack(folder):
    packs = (path for path in folder.glob("packs/**/*") if path.is_file())
    return max(packs, key=lambda path: path.stat().st_size)


def store(box):
    key = box.create_key("app")
    with contextlib.closing(boto_client(Site(box.endpoint, key))) as s3:
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="cat", Body=CONTENT)
    return key


def download(box, key):
    with contextlib.closing(boto_client(Site(box.endpoint, key))) as s3:
        return s3.get_object(Bucket="photos", Key="cat")["Body"].read()


def turn_off(page, destination):
    from_menu(page, "Turn off", destination)
    schedule(page)
    expect(destination).to_have_count(0)


def change_the_passphrase(page, old):
    from_menu(page, "New passphrase")
    page.get_by_label("Choose my own").check()
    for label in ("Your passphrase", "Type it again"):
        page.get_by_label(label).fill("password2026")
    schedule(page)
    expect(page.locator("dialog [role=alert]")).to_contain_text("easy to guess")
    look(page, "backup-passphrase")
    page.get_by_label("Choose my own").uncheck()
    schedule(page)
    new = read_and_confirm_the_sheet(page)
    assert new != old
    return new


def damage_and_unplug(page, box, machine):
    (folder,) = machine.disks["sdb"].contents.glob("garage-lite-backups/*")
    with largest_pack(folder).open("r+b") as pack:
        pack.seek(1_000_000)
        pack.write(b"damaged")
    from_menu(page, "Verify the backup")
    expect(page.get_by_text("The verification failed")).to_be_visible(**SLOW)
    disk = machine.unplug("sdb")
    press(page, "Back up now")
    expect(page.get_by_text("is missing or empty. Connect its disk")).to_be_visible(**SLOW)
    look(page, "backup-failed")
    assert not list((box.directory / "srv").iterdir())
    machine.plug(disk)  # The node notices this, and its run repairs the damage.
    expect(page.get_by_text("is missing or empty. Connect its disk")).to_be_hidden(**SLOW)
    from_menu(page, "Verify the backup")
    expect(page.get_by_text("Every file in the backup was intact")).to_be_visible(**SLOW)
    expect(page.get_by_text("The last check of the whole backup ended")).to_be_visible()


def restore_the_deleted_file(page):
    from_menu(page, "Restore files")
    page.get_by_role("main").get_by_role("link", name="photos").click()
    expect(page.get_by_text("This backup has nothing here.")).to_be_visible()
    page.get_by_label("Backup", exact=True).select_option(index=1)
    press(page, "Restore cat")
    expect(page.get_by_text("Files that come back: 1 (")).to_be_visible(**SLOW)
    look(page, "backup-preview")
    schedule(page)
    expect(page.get_by_text("The restore is complete.")).to_be_visible(**SLOW)
    look(page, "backup-browser")
    page.get_by_role("dialog").get_by_text("Close", exact=True).click()
    page.get_by_role("main").get_by_role("link", name="Settings").click()


def back_up_to_a_folder(page, folder):
    press(page, "Add a destination")
    expect(page.get_by_role("radio", name="WD Elements")).to_be_disabled()
    page.get_by_role("radio", name="Folder").check()
    page.locator("[name=folder]").fill(str(folder))
    more_options(page)
    page.get_by_label("Encrypt the backup").uncheck()
    schedule(page)
    expect(page.locator("dialog [role=alert]")).to_contain_text("same disk as the data")
    page.get_by_label("Allow a folder on the same disk").check()
    schedule(page)
    destination = page.get_by_role("article", name=str(folder))
    expect(destination).to_contain_text("Not encrypted")
    expect(destination).to_contain_text("Last successful backup:", **SLOW)
    expect(destination.get_by_role("button")).to_have_text(["Back up now", "Restore and more"])
    destination.locator(".primary").click()
    expect(destination).to_contain_text("History: 2 backups", **SLOW)
    destination.get_by_role("button", name="Restore and more").click()
    picture(page, "backup-menu-wide")
    look(page, "backup-menu")
    page.get_by_role("menuitem", name="Change", exact=True).click()
    expect(page.get_by_label("Latest")).to_have_value("3")
    expect(page.locator("dialog :is(.danger, .notice)")).to_have_count(0)
    for label, count in {"Latest": "1", "Daily": "0", "Weekly": "0", "Monthly": "0"}.items():
        page.get_by_label(label).fill(count)
    expect(page.get_by_text("up to 1 of the 2 backups will be deleted")).to_be_visible()
    look(page, "backup-settings")
    schedule(page)
    expect(destination).to_contain_text("keeps the latest backup.")
    destination.locator(".primary").click()
    expect(destination).to_contain_text("History: 1 backup", **SLOW)
    expect(destination.locator(".primary")).to_be_enabled(**SLOW)
    turn_off(page, destination)


@pytest.fixture(scope="module")
def old(browser, tmp_path_factory):
    """Set up a box, store an object, and back it up to a disk through the console.

    The disk's backup is encrypted, and its newest generation is of after the object was deleted.
    The folder `plain` has one generation, without encryption.
    """
    directory = tmp_path_factory.mktemp("old")
    contents = directory / "usb"
    (contents / "Holidays").mkdir(parents=True)
    with (
        running_box(directory / "box", usb_disk(contents)) as (box, machine),
        opened(browser) as (page, watched),
    ):
        watched.tolerated = ["400 (Bad Request)", "403 (Forbidden)"]
        box.set_up(finish=True)
        key = store(box)
        log_in(page, box, PASSWORD)
        open_overview(page)
        open_backup_dialog(page)
        page.get_by_role("radio", name="WD Elements").check()
        look(page, "backup-dialog")
        schedule(page, "not the password")
        expect(page.locator("dialog [role=alert]")).to_be_visible()
        assert machine.disks["sdb"].mounted is None
        schedule(page)
        expect(page.locator(".sheet")).to_contain_text("garage-lite-backups/")
        look(page, "backup-sheet")
        page.keyboard.press("Escape")
        press(page, "Confirm the passphrase")
        page.get_by_label("Passphrase", exact=True).fill("a guess")
        press(page, "Confirm")
        expect(page.locator("dialog [role=alert]")).to_be_visible()
        press(page, "Show the sheet")
        schedule(page)
        passphrase = read_and_confirm_the_sheet(page)
        expect(page.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
        from_menu(page, "Pause")
        expect(page.get_by_text("Paused since")).to_be_visible()
        expect(page.get_by_role("button", name="Back up now")).to_be_hidden()
        look(page, "backup-paused")
        press(page, "Resume")
        passphrase = change_the_passphrase(page, passphrase)
        damage_and_unplug(page, box, machine)
        back_up_to_a_folder(page, directory / "plain")
        assert machine.disks["sdb"].mounted is not None

        with contextlib.closing(boto_client(Site(box.endpoint, key))) as s3:
            s3.delete_object(Bucket="photos", Key="cat")
            s3.put_bucket_versioning(Bucket="photos", VersioningConfiguration={"Status": "Enabled"})
        press(page, "Back up now")
        page.get_by_text("History: 3 backups").click(**SLOW)
        expect(page.locator("article li").first).to_contain_text("0 files")
        look(page, "backup-card")
        restore_the_deleted_file(page)
        assert download(box, key) == CONTENT
        turn_off(page, page.get_by_role("article"))
        expect(page.get_by_text("Scheduled backups are off.")).to_be_visible()
        assert machine.disks["sdb"].mounted is None and (contents / "Holidays").exists()
        page.get_by_role("link", name="Security", exact=True).click()
        expect(page.locator("li", has_text="Turned off backups")).to_have_count(2)
    # A box that a test restores gets the schedule back, and may add to the original folder.
    plain = shutil.copytree(directory / "plain", directory / "plain-copy")
    return SimpleNamespace(contents=contents, plain=plain, key=key, passphrase=passphrase)


@pytest.fixture
def new(old, tmp_path):
    """Provide an empty box with a new disk and a copy of the backup disk."""
    contents = shutil.copytree(old.contents, tmp_path / "usb")
    disks = SimDisk("sda", model="Samsung T7"), usb_disk(contents)
    with running_box(tmp_path / "box", *disks) as found:
        yield found


def test_a_new_box_is_restored_without_scripts(browser, old, new):
    box, machine = new
    with opened(browser, java_script_enabled=False) as (page, watched):
        watched.tolerated = ["400 (Bad Request)", "403 (Forbidden)"]
        page.goto(f"{box.url}/setup/backup")
        expect(page.locator("[name=backup]")).to_have_count(0)
        claim(page, box)
        page.get_by_role("radio", name="WD Elements").check()
        page.get_by_label("To erase this disk, type sdb").fill("sdb")
        page.locator("[name=password]").fill(NEW_PASSWORD)
        press(page, "Next")
        expect(page.get_by_role("alert")).to_contain_text("holds a Garage Lite backup")
        assert machine.disks["sdb"].file_system == "exfat"

        page.get_by_role("link", name="Restore from a backup").click()
        expect(page.get_by_role("radio", name=re.compile("Encrypted.*WD Elements"))).to_be_checked()
        press(page, "Next")
        enter_passphrase(page, PASSWORD)
        expect(page.get_by_role("alert")).to_contain_text("does not open the backup")
        picture(page, "restore-passphrase")
        enter_passphrase(page, f" {old.passphrase.title()} ")
        expect(page.get_by_role("radio", name=re.compile("0 files.*Newest"))).to_be_checked()
        page.get_by_text("2 older backups").click()
        page.get_by_role("radio", name="1 file").first.check()
        picture(page, "restore-generation")
        press(page, "Next")
        assert old.passphrase not in box.config.with_name("setup.json").read_text().lower()
        expect(page.get_by_role("radio", name="WD Elements")).to_have_count(0)
        disk = machine.unplug("sdb")
        page.get_by_role("radio", name="Samsung T7").check()
        press(page, "Restore")
        expect(page.get_by_role("alert")).to_contain_text("disk is not connected", **SLOW)
        machine.plug(disk)
        box.restart()  # The wizard forgets the passphrase.
        log_in(page, box, NEW_PASSWORD)
        expect(page.get_by_role("alert")).to_contain_text("was interrupted")
        press(page, "Next")
        enter_passphrase(page, old.passphrase)
        page.get_by_text("2 older backups").click()
        page.get_by_role("radio", name="1 file").first.check()
        press(page, "Next")
        press(page, "Restore")
        expect_restored(page)
        expect(page.get_by_role("listitem").filter(has_text="Disk or folder /")).to_have_count(2)
        expect(page.get_by_text("You must add them again")).to_be_visible()
        assert "/backup-" in disk.mounted
    box.restart()
    wait_for_node(box)
    with opened(browser) as (page, watched):
        watched.tolerated = ["403 (Forbidden)"]
        log_in(page, box, NEW_PASSWORD)
        expect(page.get_by_role("alert")).to_be_visible()
        log_in(page, box, PASSWORD)
        open_overview(page)
        expect(page.get_by_role("heading", level=1)).to_have_text("Overview")
    assert download(box, old.key) == CONTENT


def test_bad_backups_and_power_cuts(browser, old, new):
    box, machine = new
    contents = machine.unplug("sdb").contents
    shutil.rmtree(contents / "garage-lite-backups")
    folder = shutil.copytree(old.plain, contents / "backups/plain")
    newer = shutil.copytree(folder, box.directory / "newer")
    for root in newer.glob("garage-lite-backup*"):
        root.write_bytes(root.read_bytes().replace(b"format 2", b"format 9"))
    with largest_pack(folder).open("r+b") as pack:
        pack.seek(1_000_000)
        pack.write(b"damaged")
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        claim(page, box)
        page.get_by_role("link", name="Restore from a backup").click()
        for typed, message in (
            ("usb", "starting with /"),
            (contents / "Holidays", "not a Garage Lite backup"),
            (newer, "newer version"),
            (contents, None),
        ):
            page.get_by_role("radio", name="Another folder").check()
            page.locator("[name=folder]").fill(str(typed))
            press(page, "Next")
            if message:
                expect(page.get_by_role("alert")).to_contain_text(message)
        restore_into(page, box.storage)
        expect(page.get_by_role("alert")).to_contain_text("is damaged", **SLOW)
        expect(page.get_by_role("alert")).not_to_contain_text("--partial")
        look(page, "restore-damaged")

        setup = box.config.with_name("setup.json")
        before = setup.read_bytes()

        def cut_power_before_the_commit():
            expect_restored(page)
            page.goto("about:blank")
            box.kill()
            box.config.rename(f"{box.config}.restored")
            setup.write_bytes(before)

        page.get_by_label("Keep the password").check()
        page.get_by_label("Restore everything that is intact").check()
        restore_into(page, box.storage)
        expect(page.get_by_text("Some data was missing from the backup")).to_be_visible(**SLOW)
        cut_power_before_the_commit()
        shutil.copytree(old.plain, folder, dirs_exist_ok=True)
        (box.storage / "meta/restore-in-progress").write_text(f'"{box.storage}/data"\n')
        box.start()
        log_in(page, box, NEW_PASSWORD)
        expect(page.get_by_role("alert")).to_contain_text("was interrupted")
        page.get_by_label("Keep the password").check()
        press(page, "Restore")
        cut_power_before_the_commit()
        box.start()  # The data is whole, so this start finishes the restore.
        wait_for_node(box)
        log_in(page, box, NEW_PASSWORD)
        open_overview(page)
        expect(page.get_by_role("heading", level=1)).to_have_text("Overview")
    assert download(box, old.key) == CONTENT


def test_a_cluster_is_restored_from_an_s3_server(browser, node, tmp_path):
    key = node.create_key("backups")
    with contextlib.closing(boto_client(Site(node.endpoint, key))) as s3:
        s3.create_bucket(Bucket="offsite")

    def choose_the_server(secret):
        page.get_by_role("radio", name="S3 server").check()
        page.get_by_label("Address, with the bucket").fill(f" {node.endpoint}/offsite/home/ ")
        page.get_by_label("Access key ID").fill(key.access_key)
        page.get_by_label("Secret access key").fill(secret)

    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad Request)"]
        with running_box(tmp_path / "a") as (first, _), running_box(tmp_path / "b") as (second, _):
            first.set_up(finish=True)
            second.set_up("parents", cluster="join", join=first.cli("node", "invite", "-q").strip())
            app_key = store(first)
            log_in(page, first, PASSWORD)
            open_overview(page)
            gap = "This box makes no backups, and one of your boxes should."
            expect(details_of(problem(page, gap))).to_contain_text("A deletion reaches every copy")
            open_backup_dialog(page, gap)
            choose_the_server(key.secret_key)
            schedule(page)
            expect(page.locator(".sheet")).to_contain_text(key.access_key)
            passphrase = read_and_confirm_the_sheet(page)
            expect(page.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
            page.goto("about:blank")
        with running_box(tmp_path / "new") as (box, _):
            claim(page, box)
            page.get_by_role("link", name="Restore from a backup").click()
            choose_the_server("wrong")
            press(page, "Next")
            expect(page.get_by_role("alert")).to_be_visible()
            look(page, "restore-server")
            choose_the_server(key.secret_key)
            press(page, "Next")
            enter_passphrase(page, passphrase)
            expect(page.get_by_text("starts as a new one")).to_be_visible()
            look(page, "restore-cluster")
            restore_into(page, box.storage)
            expect_restored(page)
            assert download(box, app_key) == CONTENT
            assert len(json.loads(box.cli("json-api", "GetClusterLayout"))["roles"]) == 1


def test_a_friend_imports_the_first_copy_from_a_disk(browser, tmp_path):
    (tmp_path / "usb").mkdir()
    with (
        running_box(tmp_path / "guest", usb_disk(tmp_path / "usb")) as (guest_box, guest_machine),
        running_box(tmp_path / "host") as (host_box, host_machine),
        opened(browser) as (guest, guest_watched),
        opened(browser) as (host, host_watched),
    ):
        guest_watched.tolerated = host_watched.tolerated = ["400 (Bad Request)"]
        for page, box in ((guest, guest_box), (host, host_box)):
            box.set_up(finish=True)
            log_in(page, box, PASSWORD)
            open_overview(page)
            go_to(page, "Settings")
        store(guest_box)
        press(host, "Invite a friend")
        host.locator("dialog [name=name]").fill("anna")
        host.locator("dialog [name=space]").fill("0.004")  # A second copy would not fit.
        schedule(host)
        code = host.locator("dialog code").inner_text()
        press(host, "Done")
        press(guest, "Enter a friend’s code")
        guest.locator("dialog [name=code]").fill(code)
        guest.locator("dialog [name=name]").fill("ben")
        guest.get_by_label("bring the first copy").check()
        schedule(guest)
        expect(guest.locator("dialog")).to_have_count(0, **SLOW)

        host_machine.plug(guest_machine.unplug("sdb"))
        press(host, "Import from a disk")
        expect(host.get_by_role("radio", name="WD Elements")).to_be_checked()
        schedule(host)
        expect(host.locator("dialog [role=alert]")).to_contain_text("no encrypted backup", **SLOW)
        look(host, "friend-import")
        assert host_machine.disks["sdb"].mounted is None

        guest_machine.plug(host_machine.unplug("sdb"))
        press(guest, "Set up backups")
        guest.get_by_role("radio", name="WD Elements").check()
        schedule(guest)
        passphrase = read_and_confirm_the_sheet(guest)
        expect(guest.get_by_text("Last successful backup:")).to_be_visible(**SLOW)
        turn_off(guest, guest.get_by_role("article", name="garage-lite-backups"))

        host_machine.plug(guest_machine.unplug("sdb"))
        schedule(host)
        expect(host.get_by_text("The import is complete")).to_be_visible(**SLOW)
        until(lambda: host_machine.disks["sdb"].mounted is None)

        press(guest, "Back up there")
        schedule(guest)
        guest.get_by_label("Passphrase", exact=True).fill(passphrase)
        schedule(guest)
        expect(guest.locator(".sheet")).to_contain_text("GLR1-", **SLOW)
        guest.keyboard.press("Escape")
        expect(guest.get_by_text("History: 2 backups")).to_be_visible(**SLOW)

        press(host, "Copy to a disk")
        expect(host.get_by_role("radio", name="WD Elements")).to_be_checked()
        look(host, "friend-export")
        schedule(host)
        expect(host.get_by_text("The copy is complete")).to_be_visible(**SLOW)
        until(lambda: host_machine.disks["sdb"].mounted is None)
        assert (tmp_path / "usb/garage-lite-backups/friend-anna/garage-lite-backup").exists()


def try_the_old_passphrase(page, code, old, new):
    """Begin and end on the list of states."""
    page.get_by_role("radio", name="Newest state").check()
    press(page, "Next")
    expect(page.locator("main")).not_to_contain_text("friend:")
    enter_passphrase(page, old)
    expect(page.get_by_text("may have been changed")).to_be_visible(**SLOW)
    picture(page, "restore-old-passphrase")
    page.get_by_role("link", name="Enter another passphrase").click()
    enter_passphrase(page, new)
    expect(page.get_by_role("radio", name="Newest")).to_be_checked(**SLOW)
    expect(page.get_by_text("may have been changed")).to_have_count(0)
    page.get_by_role("link", name="Back", exact=True).click()
    expect(page.get_by_role("radio", name="Newest state")).to_be_visible(**SLOW)
    page.get_by_role("link", name="Back", exact=True).click()
    expect(page.get_by_label("Recovery code")).to_have_value(code)
    press(page, "Next")


def test_a_trial_is_restored_from_an_earlier_state_at_a_friend(browser, tmp_path):
    with contextlib.ExitStack() as stack:
        host, guest, passphrase, code = befriended(stack, tmp_path)
        back_up(guest)
        (changed,) = shown(guest.cli("backup", "passphrase", "friend:ben", timeout=120))
        box, _ = stack.enter_context(running_box(tmp_path / "new"))
        with opened(browser, java_script_enabled=False) as (page, _):
            claim(page, box)
            page.get_by_role("link", name="Restore from a backup").click()
            page.get_by_role("radio", name="A friend’s box").check()
            page.get_by_label("Recovery code").fill(code)
            page.get_by_text("stolen or infected").click()
            page.get_by_label("Choose from the earlier states").check()
            press(page, "Next")
            states = page.get_by_role("radio", name="Received")
            written = guest.cli("friend", "history", code).count("written")
            expect(states).to_have_count(written - 1)  # The oldest one has no generation.
            picture(page, "restore-states")
            page.set_viewport_size({"width": 360, "height": 740})
            picture(page, "restore-states-narrow")
            try_the_old_passphrase(page, code, passphrase, changed)
            states.last.check()
            press(page, "Next")
            enter_passphrase(page, passphrase)
            page.get_by_label("This is only a trial").check()
            picture(page, "restore-trial")
            restore_into(page, tmp_path / "data")
            expect_restored(page)
            expect(page.get_by_text("This box is a trial restore")).to_be_visible()
            expect(page.get_by_text("No backup destination came back")).to_be_visible()
        wait_for_node(box)
        with opened(browser) as (page, _):
            log_in(page, box, NEW_PASSWORD)
            open_overview(page)
            trial = problem(page, "Trial restore: backups and alerts are off.")
            expect(trial).to_be_visible()
            picture(page, "overview-trial")
            trial.get_by_role("link", name="Show the backups").click()
            expect(page.get_by_text("This box is a trial restore")).to_be_visible()
            look(page, "backup-trial")
            press(page, "Make it the real box")
            schedule(page, NEW_PASSWORD)
            expect(page.get_by_text("Restart this box")).to_be_visible()
        host.stop()
