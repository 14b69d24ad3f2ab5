"""A removed box with files is set up again, and its owner later deletes the old data."""

import json
import re
from contextlib import closing

import pytest
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.backup_pages import SLOW, log_in, look, press, running_box
from tests.e2e.browser import PASSWORD, opened
from tests.e2e.overview_page import problem
from tests.e2e.wizard_pages import see
from tests.support.waiting import until

CONTENT = b"only on this box" * 20_000


@pytest.fixture
def page(browser):
    with opened(browser) as (page, watched):
        watched.tolerated = ["400 (Bad", "503 (Service", "ERR_CONNECTION"]
        yield page


def invitation(box):
    return re.search(r"GL1\w+", box.cli("node", "invite"))[0]


def state_of(box):
    return json.loads(box.cli("json-api", "GetNodeMembership"))["state"]


def confirm(page, label, password=PASSWORD):
    page.locator("[name=password]").fill(password)
    press(page, label)


def store_encrypted_file(box):
    with closing(boto_client(Site(box.endpoint, box.create_key("test")))) as s3:
        s3.create_bucket(Bucket="safe")
        s3.put_object(Bucket="safe", Key="photo", Body=CONTENT, ServerSideEncryption="AES256")


def declare_gone(first, box):
    box.stop()
    until(lambda: first.asked("PreviewLostNodeRemoval")["verdict"] == "safe", 120, pause=0.5)
    nodes = [each["id"] for each in first.asked("PreviewLostNodeRemoval")["nodes"]]
    first.cli("json-api", "RemoveLostNodes", json.dumps({"nodes": nodes, "verdict": "safe"}))
    box.start_with_node()
    until(lambda: state_of(box) in ("banned", "outdated"), 60, pause=0.5)


def test_a_removed_box_joins_as_a_new_one_and_deletes_its_old_data(page, tmp_path):
    with running_box(tmp_path / "first") as (first, _), running_box(tmp_path / "box") as (box, _):
        first.set_up(finish=True)
        box.set_up("attic", cluster="join", join=invitation(first))
        store_encrypted_file(box)
        log_in(page, box, PASSWORD)
        page.goto(f"{box.url}/maintenance/again")
        expect(page.get_by_text("part of a cluster")).to_be_visible()
        until(lambda: not first.asked("ListClusterTroubles")["notices"], 120, pause=0.5)
        declare_gone(first, box)

        page.goto(f"{box.url}/maintenance/again")
        expect(page.get_by_text("go out of reach")).to_be_visible()
        look(page, "again-removed")
        page.locator("[name=state]").evaluate("(input) => input.value = 'retired'")
        confirm(page, "Set up again")
        expect(page.get_by_role("alert")).to_contain_text("has changed")
        confirm(page, "Set up again")
        expect(page.get_by_text("Set aside on")).to_be_visible(**SLOW)
        expect(page.locator("[name=folder]")).to_have_value(str(box.storage))
        look(page, "again-wizard")
        press(page, "Next")
        page.get_by_role("radio", name="Join an existing cluster").check()
        page.locator("[name=join]").fill(invitation(first))
        press(page, "Next")
        page.get_by_label("Location", exact=True).fill("attic")
        press(page, "Start the box")
        see(page, "Your box is ready")
        assert len(first.asked("GetClusterLayout")["roles"]) == 2

        data, meta = sorted(box.storage.glob("*.old-node-*"))
        folders = ("--metadata-dir", str(meta), "--data-dir", str(data))
        keys = ("--cluster-key-file", str(box.config.with_name("cluster_keys")))
        box.command("export", "safe", str(tmp_path / "rescued"), *folders, *keys)
        assert [each.read_bytes() for each in (tmp_path / "rescued").rglob("photo")] == [CONTENT]

        box.kill()
        box.start_with_node()
        until(lambda: "old_data_kept" in str(first.asked("ListClusterTroubles")), 60, pause=0.5)
        page.goto(f"{box.url}/#/overview")
        kept = problem(page, "still keeps the data from before it was set up again.")
        expect(kept).to_be_visible(**SLOW)
        look(page, "again-overview")
        page.goto(f"{box.url}/#/settings/disks")
        expect(page.get_by_text(str(data), exact=True)).to_be_visible(**SLOW)
        look(page, "again-settings")
        page.get_by_role("link", name="Delete old data").click()
        confirm(page, "Delete these folders", "not the password")
        expect(page.get_by_role("alert")).to_be_visible()
        look(page, "again-delete")
        assert data.exists() and meta.exists()
        confirm(page, "Delete these folders")
        expect(page.get_by_text("No old data is left")).to_be_visible(**SLOW)
        assert sorted(each.name for each in box.storage.iterdir()) == ["data", "meta"]
        assert "old_data_kept" not in str(first.asked("ListClusterTroubles"))


def test_each_earlier_node_is_deleted_by_itself(page, tmp_path):
    with running_box(tmp_path / "box") as (box, _):
        box.set_up(finish=True)
        log_in(page, box, PASSWORD)
        for is_last in (False, True):
            page.goto(f"{box.url}/maintenance/again")
            confirm(page, "Set up again")
            expect(page.get_by_text("Set aside on").first).to_be_visible(**SLOW)
            if not is_last:
                older = set(box.storage.iterdir())
                box.set_up_claimed(f"gl_s={page.context.cookies()[0]['value']}", finish=True)
        page.get_by_role("link", name="Delete old data").click()
        look(page, "again-twice")
        page.locator("[name=password]").last.fill(PASSWORD)
        page.get_by_role("button", name="Delete these folders").last.click()
        expect(page.get_by_text("Set aside on")).to_have_count(1, **SLOW)
        assert set(box.storage.iterdir()) == older
        page.get_by_role("link", name="Continue the setup").click()
        expect(page).to_have_url(f"{box.url}/setup/storage")


def test_a_power_cut_before_the_configuration_has_moved(page, tmp_path):
    with running_box(tmp_path / "box") as (box, _):
        box.set_up(finish=True)
        box.kill()
        meta, data = box.storage / "meta", box.storage / "data"
        node = (meta / "node_key.pub").read_bytes().hex()
        marker = re.search(r"id (\w+)", (data / "garage-lite-marker").read_text())[1]
        pending = {str(meta): node, str(data): marker}
        abandoned = {"name": node[:16], "at_ms": 1, "pending": pending, "metadata_dir": str(meta)}
        box.config.with_name("old-data.json").write_text(json.dumps({"nodes": [abandoned]}))
        box.config.with_name("setup.json").write_text('{"state": "claimed", "drafts": {}}')
        box.start()
        log_in(page, box, PASSWORD)
        expect(page.get_by_text("Set aside on")).to_be_visible(**SLOW)
        assert not (box.config.exists() or meta.exists() or data.exists())
