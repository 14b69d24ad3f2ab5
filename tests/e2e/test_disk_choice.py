"""Which disk a new box takes, and how its owner corrects a wrong start."""

import re
from contextlib import closing

import pytest
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.backup_pages import (
    NEW_PASSWORD,
    SLOW,
    claim,
    log_in,
    open_overview,
    press,
    running_box,
)
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, more_options, opened, picture
from tests.e2e.conftest import ConsoleNode
from tests.e2e.overview_page import details_of, problem
from tests.e2e.wizard_pages import see
from tests.privileged.host import TB, SimDisk
from tests.support.requirements import unavailable
from tests.support.waiting import until

UUID = "aaaaaaaa-0000-4000-8000-000000000000"
OURS = {"file_system": "ext4", "label": "garage-lite", "uuid": UUID, "in_partition": False}
NTFS = {"file_system": "ntfs", "uuid": "AB12CD34AB12CD34"}
ADOPT = """async (body) => (await import('/static/api.js')).request('/api/pairing/adopt', {body})
    .then(() => 'joined', async (e) => (await import('/static/texts.js')).serverText(e.message))"""


@pytest.fixture
def page(browser):
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad", "503 (Service", "ERR_CONNECTION"]
        yield page


@pytest.fixture
def first(tmp_path):
    with ConsoleNode(tmp_path).running() as node:
        yield node


def look(page, name):
    check_accessible(page)
    for width in (360, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        check_fits(page)
        picture(page, f"choice-{name}-{width}")


def join(page, first):
    page.get_by_role("radio", name="Join an existing cluster").check()
    page.locator("[name=join]").fill(re.search(r"GL1\w+", first.cli("node", "invite"))[0])
    press(page, "Next")
    page.get_by_label("Location", exact=True).fill("attic")
    press(page, "Start the box")


def erase(page, password):
    page.get_by_role("radio", name="will be erased").check()
    page.get_by_label("To erase this disk, type sda").fill("sda")
    page.locator("[name=password]").fill(password)


def client(box):
    return closing(boto_client(Site(box.endpoint, box.create_key("test"))))


def test_erasing_needs_a_choice_and_the_password(page, tmp_path):
    disk = SimDisk("sda", **NTFS)
    with running_box(tmp_path / "box", disk) as (box, _):
        claim(page, box)
        expect(page.locator("[name=place]:checked")).to_have_count(0)
        expect(page.locator("[name=password]")).to_be_hidden()
        press(page, "Next")
        erase(page, "")
        expect(page.get_by_role("slider")).to_be_hidden()
        look(page, "erase")
        press(page, "Next")
        expect(page.get_by_role("alert")).to_contain_text("was not erased")
        assert disk.file_system == "ntfs"
        erase(page, NEW_PASSWORD)
        press(page, "Next")
        see(page, "Start using your storage")
        look(page, "last")
        press(page, "Open your files")
        see(page, "files")


@pytest.mark.parametrize("has_second_disk", [False, True])
def test_the_last_page_has_one_main_button(page, tmp_path, has_second_disk):
    second = [SimDisk("sdb", TB // 2, "WD Elements")] if has_second_disk else []
    with running_box(tmp_path / "box", SimDisk("sda", model="Samsung T7"), *second) as (box, _):
        claim(page, box)
        page.get_by_role("radio", name="Samsung T7").check()
        press(page, "Next")
        see(page, "Start using your storage")
        shown = ["Set up a backup"] * has_second_disk + ["Open your files"]
        buttons, main_button = page.locator("main button:visible"), page.locator("main .primary")
        expect(main_button).to_have_text(shown[:1])
        expect(buttons).to_have_text(shown)
        look(page, f"end-{len(second) + 1}-disks")
        more_options(page)
        actions = ["Add people", "Connect a device", "Finish", "Open your files", "Set up a backup"]
        assert sorted(buttons.all_inner_texts()) == actions
        main_button.click()
        if has_second_disk:
            expect(page.get_by_role("radio", name="WD Elements")).to_be_checked(**SLOW)
        else:
            see(page, "files")


@pytest.mark.parametrize("kind", ["blank", "ntfs", "ours", "unlisted"])
def test_pairing_takes_only_a_blank_disk(page, first, tmp_path, kind):
    disk = SimDisk("sda", **{"ntfs": NTFS, "ours": OURS}.get(kind, {}))
    before = disk.told()
    with running_box(tmp_path / "box", disk) as (box, machine):
        machine.failing = {"lsblk"} if kind == "unlisted" else set()
        page.context.add_cookies([{"name": "gl_s", "value": first.claim(), "url": first.url}])
        page.context.add_cookies([{"name": "gl_lang", "value": "fr", "url": first.url}])
        page.goto(first.url)
        expect(page.get_by_role("heading", level=1)).to_be_visible(**SLOW)
        wanted = {"host": "127.0.0.1", "port": box.console_port, "code": box.setup_code()}
        answer = page.evaluate(ADOPT, wanted)
        if kind == "blank":
            assert answer == "joined" and f'data_dir = "{disk.mounted}/' in box.config.read_text()
        else:
            assert "choisissez-y un disque" in answer
            assert disk.told() == before and not box.config.exists()


def test_only_an_empty_single_box_starts_over(page, first, tmp_path):
    with running_box(tmp_path / "box") as (box, _):
        box.set_up(finish=True)
        log_in(page, box, PASSWORD)
        page.goto(f"{box.url}/#/settings/system")
        expect(page.get_by_role("link", name="Set up again")).to_be_visible(**SLOW)
        look(page, "system")
        page.get_by_role("link", name="Set up again").click()
        page.locator("[name=password]").fill("not the password")
        look(page, "again")
        press(page, "Set up again")
        expect(page.get_by_role("alert")).to_be_visible()
        with client(box) as s3:
            s3.create_bucket(Bucket="late")
            s3.put_bucket_versioning(Bucket="late", VersioningConfiguration={"Status": "Enabled"})
            version = s3.put_object(Bucket="late", Key="a", Body=b"photo")["VersionId"]
            page.locator("[name=password]").fill(PASSWORD)
            press(page, "Set up again")
            expect(page.get_by_text("current files: 1")).to_be_visible()
            s3.delete_object(Bucket="late", Key="a")
            page.goto(page.url)
            expect(page.get_by_text("current files: 0")).to_be_visible()
            s3.delete_object(Bucket="late", Key="a", VersionId=version)
        page.goto(page.url)
        page.locator("[name=password]").fill(PASSWORD)
        press(page, "Set up again")
        page.get_by_role("radio", name="Another folder").check()
        page.locator("[name=folder]").fill(str(box.storage))
        press(page, "Next")
        join(page, first)
        see(page, "Your box is ready")
        assert len(list(box.storage.glob("*.old-node-*"))) == 2
        box.kill()
        box.start_with_node()
        assert len(box.asked("GetClusterLayout")["roles"]) == 2
        page.goto(f"{box.url}/maintenance/again")
        expect(page.get_by_text("part of a cluster")).to_be_visible()


def test_a_new_card_can_erase_the_disk_that_kept_it_from_joining(page, first, tmp_path):
    disk = SimDisk("sda", **OURS, contents=tmp_path / "usb")
    with running_box(tmp_path / "old") as (old, _):
        old.storage = disk.contents / "garage-lite"
        old.set_up(finish=True)
    with running_box(tmp_path / "box", disk) as (box, _):
        claim(page, box)
        expect(page.get_by_role("radio", name="will be kept")).to_be_checked()
        press(page, "Next")
        join(page, first)
        expect(page.get_by_role("alert")).to_contain_text("only if you need none", **SLOW)
        erase(page, NEW_PASSWORD)
        look(page, "ours")
        disk.contents = None
        press(page, "Next")
        join(page, first)
        see(page, "Your box is ready")


def test_files_on_the_card_are_moved_to_an_unused_disk(page, tmp_path):
    if tmp_path.stat().st_dev != tmp_path.parents[-1].stat().st_dev:
        unavailable("the temporary directory is not on the system disk")
    with running_box(tmp_path / "box") as (box, machine):
        box.storage = box.config.parent / "storage"
        box.set_up(finish=True)
        with client(box) as s3:
            s3.create_bucket(Bucket="photos")
            s3.put_object(Bucket="photos", Key="a", Body=b"photo" * 9999)
            assert box.asked("GetClusterStatus")["nodes"][0]["storageLimit"]
            machine.plug(SimDisk("sda", 100 * TB, "WD Elements"))
            log_in(page, box, PASSWORD)
            open_overview(page)
            card = problem(page, "Your files are on the memory card or system disk, although")
            expect(details_of(card, **SLOW)).to_contain_text("does not use WD Elements (sda)")
            expect(card.get_by_role("link")).to_have_text(["Move the files"])
            expect(problem(page, "memory card")).to_have_count(1)
            expect(page.get_by_text("Backups on it would protect")).to_have_count(0)
            look(page, "card")
            page.goto(f"{box.url}/disks")
            page.get_by_role("link", name="Move the files").click()
            expect(page.get_by_role("radio", name="WD Elements")).to_be_checked()
            page.locator("[name=password]").fill(PASSWORD)
            look(page, "move")
            press(page, "Start the replacement")
            until(lambda: str(box.storage) not in box.config.read_text(), 60, log=box.log_tail)
            until(lambda: not box.asked("GetClusterStatus")["nodes"][0].get("storageLimit"), 60)
            box.stop()
            box.storage.rename(tmp_path / "away")
            box.start_with_node()
            assert s3.get_object(Bucket="photos", Key="a")["Body"].read() == b"photo" * 9999
