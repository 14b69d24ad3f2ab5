"""The cluster key of an appliance in the console: its place, its alerts, rotation and import."""

import re
from contextlib import closing

from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.appliance import Appliance
from tests.e2e.backup_pages import SLOW, log_in, press
from tests.e2e.browser import PASSWORD, check_accessible, check_fits, opened, picture
from tests.e2e.overview_page import details_of, problem
from tests.support.process import Key


def client_of(box):
    config = ("-c", str(box.config))
    told = box.command(*config, "key", "create", "app")
    box.command(*config, "bucket", "allow", "first", "--key", "app", "--read", "--write")
    key = Key(*(re.search(rf"{name}:\s*(\S+)", told)[1] for name in ("Key ID", "Secret key")))
    return closing(boto_client(Site(f"http://127.0.0.1:{box.s3_port}", key)))


def test_the_key_stays_off_the_data_disk_and_comes_back_from_a_kit(browser, tmp_path):
    box = Appliance(tmp_path)
    key_file = box.config.parent / "cluster_keys"
    with box.running(lay_out=False, stop=False):
        box.set_up(finish=True)
        with client_of(box) as s3, opened(browser) as (page, watched):
            s3.put_object(Bucket="first", Key="a", Body=b"secret", ServerSideEncryption="AES256")
            assert list(tmp_path.rglob("cluster_keys*")) == [key_file]
            log_in(page, box, PASSWORD)
            # The warning that there is no backup has a link of the same name.
            page.locator('.banner a[href="#/overview"]', has_text="Show").click(**SLOW)
            unsaved = problem(page, "The key to your encrypted files exists only on this box.")
            expect(details_of(unsaved, **SLOW)).to_contain_text("recovery kit")
            picture(page, "cluster-key-unsaved")
            page.goto(f"{box.url}/#/settings/security")
            press(page, "Rotate the key")
            press(page, "Create a new key")
            expect(page.get_by_text("not in any kit or backup")).to_have_count(2, **SLOW)
            page.goto(f"{box.url}/#/advanced/kit")
            press(page, "Download recovery kit")
            page.get_by_role("dialog").get_by_label("Password").fill(PASSWORD)
            with page.expect_download() as download:
                page.get_by_role("button", name="Download", exact=True).click()
            phrase = page.get_by_role("dialog").locator("code").inner_text()
            press(page, "Done")
            page.goto(f"{box.url}/#/settings/security")
            expect(page.get_by_text("in a kit or backup")).to_have_count(2, **SLOW)
            page.goto("about:blank")

            box.stop()
            key_file.unlink()
            box.start_with_node()
            page.goto(f"{box.url}/#/settings/security")
            expect(page.get_by_text("A key is missing on this box")).to_be_visible(**SLOW)
            check_accessible(page)
            picture(page, "cluster-key")
            page.set_viewport_size({"width": 360, "height": 740})
            check_fits(page)
            picture(page, "cluster-key-phone")
            watched.tolerated.append("/v2/ImportClusterKeys")  # There is no backup.
            press(page, "Import from a backup")
            press(page, "Import")
            expect(page.get_by_text("No scheduled backup has the missing key")).to_be_visible()
            picture(page, "cluster-key-backup", full_page=False)
            press(page, "Cancel")
            press(page, "Import from a recovery kit")
            page.locator("[name=kit]").set_input_files(download.value.path())
            page.locator("[name=phrase]").fill(phrase)
            press(page, "Import")
            expect(page.get_by_text("A key is missing on this box")).to_have_count(0, **SLOW)
            assert s3.get_object(Bucket="first", Key="a")["Body"].read() == b"secret"
            page.goto("about:blank")

            box.stop()
            key_file.unlink()
            box.start_with_node()
            page.goto(f"{box.url}/#/settings/security")
            press(page, "Give up this key")
            page.get_by_role("dialog").get_by_label("Password").fill(PASSWORD)
            page.get_by_role("dialog").get_by_role("button", name="Give up this key").click()
            expect(page.get_by_role("dialog")).to_have_count(0)
            expect(page.get_by_text("A key is missing on this box")).to_have_count(0, **SLOW)
