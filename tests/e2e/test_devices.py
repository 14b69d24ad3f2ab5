"""Connects a member's phone in the browser, renames its folder, loses it and empties the bin."""

import subprocess
from contextlib import closing

import boto3
from botocore.config import Config
from playwright.sync_api import expect

from tests.e2e.browser import (
    NAME,
    NARROW,
    WIDE,
    check_accessible,
    check_fits,
    more_options,
    opened,
    picture,
)
from tests.e2e.device_pages import (
    check_json_is_under_advanced,
    check_progress,
    check_qr_code,
    connect,
    shown_values,
)
from tests.e2e.files_page import from_entry_menu
from tests.support.requirements import require_programs
from tests.web.console.visitor import PASSWORD, with_space


def look(page, name):
    check_accessible(page)
    for size, suffix in ((NARROW, "-narrow"), (WIDE, "")):
        page.set_viewport_size(size)
        check_fits(page)
        picture(page, f"devices-{name}{suffix}", full_page=False)


def test_a_members_phone_from_its_first_day_to_its_loss(page, node):
    (zoe, bucket), dialog = with_space(node, "zoe"), page.get_by_role("dialog")
    node.asked("CreateBucket", {"globalAlias": "plain"})
    other_keys = node.asked("ListKeys")
    page.goto(f"{node.url}/#/keys?connect=1")
    dialog.get_by_role("button", name="Cancel").click()
    page.get_by_role("link", name="Connect a device").click()
    dialog.get_by_role("radio", name="Another app").check()
    # The administrator's own device does not default to a member's private space, despite its bin.
    expect(dialog.get_by_text("It gets a folder of this name in “plain”")).to_be_visible()
    expect(dialog.get_by_text("This space keeps no old versions")).to_be_visible()
    more_options(dialog)
    place = dialog.get_by_label("Make its folder in")
    expect(place).to_contain_text("plain/ (deleted files can’t be restored)")
    dialog.get_by_label("Whose device is it?").select_option("zoe")
    expect(dialog.get_by_role("option", name="plain/")).to_have_count(0)
    expect(place).to_have_value("zoe-private/")
    expect(dialog).not_to_contain_text("keeps no old versions")
    dialog.get_by_label("Name").fill("<b>Zoe's phone")
    look(page, "connect")
    dialog.get_by_role("button", name="Next").click()
    for text in ("zoe-private", "<b>Zoe's phone/"):
        expect(page.locator("code").get_by_text(text, exact=True)).to_be_visible()
    expect(page.get_by_text("Endpoint", exact=True)).to_be_visible()
    look(page, "settings")

    page.goto(f"{node.url}/#/buckets/{bucket}/files")
    for action, item in (("Rename", "Rename"), ("Delete", "Move to the bin")):
        from_entry_menu(page, "<b>Zoe's phone", item)
        if action == "Rename":
            dialog.get_by_label("Name", exact=True).fill("Photos")
            dialog.get_by_role("button", name=action).click()
        expect(dialog).to_contain_text("the folder of the device “<b>Zoe's phone”")
        look(page, action.lower())
        dialog.get_by_role("button", name="Cancel").click()

    page.goto(f"{node.url}/#/keys")
    expect(page.get_by_role("link", name="Zoe's phone")).to_be_visible()
    look(page, "list")
    page.get_by_role("link", name="Zoe's phone").click()
    page.get_by_role("button", name="Lost device").click()
    expect(dialog).to_contain_text("zoe is also logged out of every other browser")
    look(page, "lost")
    dialog.get_by_role("button", name="End its access").click()
    expect(page.get_by_role("link", name="Connect a device")).to_be_visible()
    assert (zoe.status, node.asked("ListKeys")) == (401, other_keys)


def test_a_member_empties_their_own_bin(browser, node):
    kid, bucket = with_space(node, "kid")
    kid.ask("PUT", f"/api/objects/{bucket}/content", b"x", key="video.mp4")
    kid.ask("POST", f"/api/objects/{bucket}/delete", {"keys": ["video.mp4"]})
    with opened(browser) as (page, seen):
        seen.tolerated.append("status of 403")
        name, _, value = kid.cookie.partition("=")
        page.context.add_cookies([{"name": name, "value": value, "url": node.url}])
        page.goto(f"{node.url}/#/buckets/{bucket}/deleted")
        expect(page.get_by_text("video.mp4")).to_be_visible()
        look(page, "bin")
        page.get_by_role("button", name="Empty the bin").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_label("Only the bin").check()
        for password, answer in (("wrong", "password"), (PASSWORD, "The bin was emptied.")):
            dialog.locator("[type=password]").fill(password)
            dialog.get_by_role("button", name="Delete permanently").click()
            expect(dialog.locator(".notice, .error")).to_contain_text(answer)
            look(page, "bin-wrong" if password == "wrong" else "bin-done")
        dialog.get_by_role("button", name="Close").click()
        expect(page.get_by_text("No deleted files")).to_be_visible()


def open_setup(page, node, kind, owner):
    """Connect a new member's device, and return its key."""
    member, bucket = with_space(node, owner)
    key = connect(page, node, kind, owner, "Zoé 2")
    # A file from someone else is not the device's first.
    member.ask("PUT", f"/api/objects/{bucket}/content", b"x", key="Zoé 2/Note.txt")
    return key


def check_page(page, name, values, app=None):
    """Assert that the page has exactly these values, in this order, and names no other app."""
    assert list(shown_values(page).items()) == list(values.items())
    check_qr_code(page, values)
    text = page.locator("main").text_content()
    apps = ("PhotoSync", "Round Sync", "WebDAV", "restic", "rclone")
    assert [each for each in apps if each in text] == ([app] if app else [])
    look(page, name)


def on_loopback(url):
    """Only the browser knows the box's name."""
    return url.replace(NAME, "127.0.0.1")


def check_with_boto(page, endpoint, region, key_id, secret, bucket, folder):
    login = {"aws_access_key_id": key_id, "aws_secret_access_key": secret}
    config = Config(s3={"addressing_style": "path"})
    s3 = boto3.client("s3", region, endpoint_url=on_loopback(endpoint), config=config, **login)
    with closing(s3):
        check_progress(
            page,
            lambda: s3.list_objects_v2(Bucket=bucket, Prefix=folder),
            lambda: s3.put_object(Bucket=bucket, Key=f"{folder}Beach.txt", Body=b"sand"),
        )


def check_end(page, name):
    look(page, f"{name}-arrived")
    check_json_is_under_advanced(page)
    page.get_by_role("link", name="Open its folder").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("Zoé 2")
    expect(page.locator(".name-cell")).to_have_text(["Beach.txt", "Note.txt"])


def test_an_iphone_gets_the_values_of_photosync(page, node):
    key = open_setup(page, node, "iPhone or iPad", "ivy")
    values = {
        "Server": NAME,
        "Port": str(node.s3_port),
        "Use SSL": "Off",
        "Access Key": key["accessKeyId"],
        "Secret Key": key["secretAccessKey"],
        "Region": "garage",
        "Bucket": "ivy-private",
        "Directory": "Zoé 2",
    }
    check_page(page, "iphone", values, "PhotoSync")
    server, port, _, key_id, secret, region, bucket, folder = values.values()
    check_with_boto(page, f"http://{server}:{port}", region, key_id, secret, bucket, f"{folder}/")
    check_end(page, "iphone")


def test_an_android_phone_gets_the_values_of_round_sync(page, node, tmp_path):
    """Round Sync runs rclone with the values of its form."""
    require_programs("rclone")
    key = open_setup(page, node, "Android phone", "andy")
    values = {
        "Provider": "Other",
        "Access Key Id": key["accessKeyId"],
        "Secret Access Key": key["secretAccessKey"],
        "Region": "garage",
        "Endpoint": f"http://{NAME}:{node.s3_port}",
        "Remote Path": "andy-private/Zoé 2",
    }
    check_page(page, "android", values, "Round Sync")
    target, config = f"box:{values.pop('Remote Path')}", tmp_path / "rclone.conf"
    lines = [f"{label.lower().replace(' ', '_')} = {value}" for label, value in values.items()]
    config.write_text(on_loopback("\n".join(["[box]", "type = s3", *lines])))
    (camera := tmp_path / "DCIM").mkdir()
    (camera / "Beach.txt").write_bytes(b"sand")

    def rclone(*words):
        line = ["rclone", "--config", config, "--retries", "1", *words]
        done = subprocess.run(line, capture_output=True, text=True, env={"PATH": "/usr/bin"})
        assert done.returncode == 0 and "ERROR" not in done.stderr, done.stderr

    check_progress(page, lambda: rclone("lsf", target), lambda: rclone("copy", camera, target))
    check_end(page, "android")


def test_another_app_gets_the_values_of_s3(page, node):
    key = open_setup(page, node, "Another app", "otto")
    values = {
        "Endpoint": f"http://{NAME}:{node.s3_port}",
        "Region": "garage",
        "Access key ID": key["accessKeyId"],
        "Secret access key": key["secretAccessKey"],
        "Bucket": "otto-private",
        "Folder": "Zoé 2/",
    }
    check_page(page, "app", values)
    check_with_boto(page, *values.values())
    check_end(page, "app")
