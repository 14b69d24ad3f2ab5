"""Restores in the wizard and the console that outlast an outage and a power cut."""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
import threading
from urllib.parse import urlencode

from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.backup_pages import (
    NEW_PASSWORD,
    SLOW,
    claim,
    enter_passphrase,
    expect_restored,
    log_in,
    look,
    press,
    restore_into,
    running_box,
    schedule,
    wait_for_node,
)
from tests.e2e.browser import PASSWORD, opened
from tests.e2e.files_page import navigation
from tests.services.transfer.proxy import FaultyProxy, pass_through
from tests.support.waiting import until

CONTENT = random.Random(1).randbytes(3_000_000)
PASSPHRASE = "seven swans guard a quiet harbour"
WAITING = "The restore is waiting"


async def fail_after_the_first_megabyte(exchange):
    """Only the pack with the data is that long."""
    wanted = exchange.request.header("range") or "bytes=0-0"
    if int(wanted.rpartition("-")[2]) > 1_000_000:
        raise ConnectionResetError
    await pass_through(exchange)


@contextlib.contextmanager
def proxy_to(endpoint):
    loop = asyncio.new_event_loop()
    proxy = FaultyProxy(int(endpoint.rpartition(":")[2]))
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield asyncio.run_coroutine_threadsafe(proxy.__aenter__(), loop).result()
    finally:
        asyncio.run_coroutine_threadsafe(proxy.__aexit__(), loop).result()
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


def restore_files(page, box, proxy, address):
    log_in(page, box, PASSWORD)
    url = f"{box.url}/#/settings/backup?{urlencode({'destination': address})}"
    expect(navigation(page)).to_be_visible()
    page.goto(url)
    proxy.inject(fail_after_the_first_megabyte, target="packs/", times=float("inf"))
    press(page, "Restore photos")
    schedule(page)
    expect(page.get_by_text(WAITING)).to_be_visible(**SLOW)
    look(page, "file-restore-waiting")
    press(page, "Pause")
    expect(page.get_by_text("Paused, together with")).to_be_visible()
    page.goto("about:blank")
    box.kill()
    proxy.heal()
    box.start()
    wait_for_node(box)
    log_in(page, box, PASSWORD)
    expect(navigation(page)).to_be_visible()
    page.goto(f"{box.url}/#/settings/backups")
    expect(page.get_by_text("A file restore is paused")).to_be_visible(**SLOW)
    look(page, "backups-restore-paused")
    page.goto(url)
    press(page, "Show")
    expect(page.get_by_text("Paused, together with")).to_be_visible(**SLOW)
    look(page, "file-restore-paused")
    press(page, "Resume")
    expect(page.get_by_text("The restore is complete.")).to_be_visible(**SLOW)
    page.goto("about:blank")


def begin_in_the_wizard(page, box, address, key):
    page.get_by_role("link", name="Restore from a backup").click()
    page.get_by_role("radio", name="S3 server").check()
    page.get_by_label("Address, with the bucket").fill(address)
    page.get_by_label("Access key ID").fill(key.access_key)
    page.get_by_label("Secret access key").fill(key.secret_key)
    press(page, "Next")
    enter_passphrase(page, PASSPHRASE)
    page.get_by_label("Keep the password").check()
    restore_into(page, box.storage)
    expect(page.get_by_text(WAITING)).to_be_visible(**SLOW)


def test_restores_continue_by_themselves(browser, node, tmp_path):
    key = node.create_key("long-restores")
    with contextlib.closing(boto_client(Site(node.endpoint, key))) as s3:
        s3.create_bucket(Bucket="long-restores")
    with proxy_to(node.endpoint) as proxy, opened(browser) as (page, _):
        address = f"{proxy.url}/long-restores/home"
        with running_box(tmp_path / "old") as (box, _):
            box.set_up(finish=True)
            app_key = box.create_key("app")
            with contextlib.closing(boto_client(Site(box.endpoint, app_key))) as s3:
                s3.create_bucket(Bucket="photos")
                s3.put_object(Bucket="photos", Key="cat", Body=CONTENT)
                secrets = {"accessKeyId": key.access_key, "secretAccessKey": key.secret_key}
                request = {"destination": address, "passphrase": PASSPHRASE, **secrets}
                box.cli("json-api", "SetBackupSchedule", json.dumps(request))
                until(lambda: json.loads(box.cli("json-api", "GetBackupStatus"))["lastGood"])
                s3.delete_object(Bucket="photos", Key="cat")
                restore_files(page, box, proxy, address)
                (restored,) = (x["Key"] for x in s3.list_objects_v2(Bucket="photos")["Contents"])
                assert restored.startswith("Restored 20") and restored.endswith("/cat")
                assert s3.get_object(Bucket="photos", Key=restored)["Body"].read() == CONTENT
        with running_box(tmp_path / "new") as (box, _):
            plan = box.storage / "meta/restore-plan.json"
            proxy.inject(fail_after_the_first_megabyte, target="packs/", times=float("inf"))
            claim(page, box)
            begin_in_the_wizard(page, box, address, key)
            look(page, "restore-waiting")
            press(page, "Stop the restore")
            expect(page.get_by_role("alert")).to_contain_text("was stopped")
            assert not plan.exists()
            press(page, "Restore")
            until(plan.exists)
            assert plan.stat().st_mode & 0o077 == 0
            page.goto("about:blank")
            box.kill()
            proxy.heal()
            box.start()
            wait_for_node(box)
            log_in(page, box, NEW_PASSWORD)
            page.goto(f"{box.url}/setup/restoring")
            expect_restored(page)
            assert not plan.exists()
            with contextlib.closing(boto_client(Site(box.endpoint, app_key))) as s3:
                assert s3.get_object(Bucket="photos", Key="cat")["Body"].read() == CONTENT
