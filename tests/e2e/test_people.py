"""Tests sharing a folder with a person, and typed folder names, in a browser."""

import re
import unicodedata
from urllib.parse import quote

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import PASSWORD, check_accessible, check_fits, more_options, picture
from tests.e2e.client import Client
from tests.e2e.files_page import from_add_menu
from tests.web.console.visitor import with_space

SCHOOL = unicodedata.normalize("NFD", "École")
PERMANENT = "Can delete old versions permanently"


def look(page, name):
    check_accessible(page)
    for width, height in ((390, 844), (844, 390), (1280, 800)):
        page.set_viewport_size({"width": width, "height": height})
        check_fits(page)
        picture(page, f"people-{name}-{width}", full_page=False)


def press(within, name):
    within.get_by_role("button", name=name, exact=True).last.click()


def create(node, name, *keys):
    client = Client(node)
    at = client.bucket(name)
    for key in keys:
        assert client.call("PUT", f"{at}/content", b"x", key=key).status == 200
    return client, at, at.rpartition("/")[2]


def grants(client, name):
    found = client.call("GET", "/v2/GetAccountInfo", name=name).json["grants"]
    return {(g["bucketName"], g["folder"], g["access"], g.get("permanentDelete")) for g in found}


def start_adding(page, node, name):
    """Fill in what "Add a person" requires, and return the dialog."""
    page.goto(f"{node.url}/#/accounts")
    press(page, "Add a person")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name", exact=True).fill(name)
    dialog.get_by_label("Your password, to confirm").fill(PASSWORD)
    return dialog


def test_a_person_gets_a_space_and_folders(watched, node):
    page, seen = watched
    seen.tolerated.append("/v2/AllowBucketAccount")
    client, _, bucket = create(node, "family", f"{SCHOOL}/a", "Why?/inside/b")
    node.asked("SetBucketVersioning", {"bucketId": bucket, "enabled": True})

    dialog = start_adding(page, node, "Zoé")
    look(page, "new")
    press(page, "Create")
    press(page, "Done")
    press(page, "Give access")
    press(dialog, "Why?")
    expect(dialog.get_by_text("has no size quota")).to_be_visible()
    look(page, "give")
    press(page, "Save")
    expect(page.get_by_role("link", name="family/Why?")).to_be_visible()
    given = {("zoe-private", "", "write", False), ("family", "Why?/", "write", False)}
    assert grants(client, "Zoé") == given
    look(page, "account")

    page.goto(f"{node.url}/#/buckets/{bucket}/files?at=Why%3F/inside/")
    expect(page.locator(".name-cell")).to_have_text(["b"])
    look(page, "folder")
    press(page, "Share")
    press(dialog, "People")
    expect(dialog.get_by_text("In family/Why?")).to_be_visible()
    dialog.get_by_label("Permissions").select_option("read")
    press(dialog, "Give access")
    expect(dialog.get_by_role("alert")).to_contain_text("can do more in all of family/Why?")
    dialog.get_by_label("Permissions").select_option("write")
    look(page, "refused")
    dialog.get_by_label(PERMANENT).check()
    press(dialog, "Give access")
    press(dialog, "Change")
    expect(dialog.get_by_label(PERMANENT)).to_be_checked()
    assert grants(client, "Zoé") == {*given, ("family", "Why?/inside/", "write", None)}
    look(page, "change")
    press(dialog, "Remove")
    expect(dialog.get_by_role("button", name="Remove")).to_have_count(0)
    assert grants(client, "Zoé") == given


@pytest.mark.parametrize("may_purge_own", [False, True])
def test_a_ticked_space_is_given_without_permanent_deletion(page, node, may_purge_own):
    name = "max" if may_purge_own else "mia"
    client, _, bucket = create(node, f"shared-{name}")
    node.asked("SetBucketVersioning", {"bucketId": bucket, "enabled": True})
    dialog = start_adding(page, node, name)
    expect(dialog.get_by_role("checkbox", checked=True)).to_have_accessible_name(
        re.compile("A private space of their own")
    )
    dialog.get_by_role("checkbox", name=f"Everything in “shared-{name}”").check()
    if may_purge_own:
        more_options(dialog)
        dialog.get_by_label(PERMANENT).check()
    look(page, f"ticked-{name}")
    press(dialog, "Create")
    press(page, "Done")
    assert grants(client, name) == {
        (f"{name}-private", "", "write", None if may_purge_own else False),
        (f"shared-{name}", "", "write", False),
    }


def test_no_other_persons_private_space_is_offered(page, node):
    _, private = with_space(node, "ada")
    create(node, "albums")
    # The sidebar lists such a space while the administrator has it open.
    page.goto(f"{node.url}/#/buckets/{private}/files")
    expect(page.get_by_role("heading", level=1)).to_contain_text("ada")
    dialog = start_adding(page, node, "ben")
    expect(dialog.get_by_role("checkbox", name="Everything in “albums”")).to_be_visible()
    expect(dialog.get_by_role("checkbox", name=re.compile("ada|-private"))).to_have_count(0)


def test_a_taken_space_name_opens_more_options(watched, node):
    page, seen = watched
    seen.tolerated.append("/v2/CreateAccount")
    client = Client(node)
    with_space(node, "tom")
    dialog = start_adding(page, node, "Tom.")
    space = dialog.get_by_label("Name of the private space")
    expect(space).to_be_hidden()
    press(dialog, "Create")
    expect(space).to_be_visible()
    expect(space).to_have_value("tom-private")
    expect(dialog.get_by_role("alert")).to_contain_text("already exists")
    look(page, "taken")
    space.fill("thomas")
    press(dialog, "Create")
    press(page, "Done")
    assert grants(client, "Tom.") == {("thomas", "", "write", False)}


def test_a_new_key_deletes_permanently_only_if_that_is_ticked(page, node):
    client, _, bucket = create(node, "phone")
    page.goto(f"{node.url}/#/buckets/{bucket}/access")
    press(page, "New key for this space")
    press(page, "Done")
    write, permanent = (
        page.get_by_role("checkbox", name=f"{right}: phone")
        for right in ("Write", "Delete permanently")
    )
    expect(write).to_be_checked()
    expect(permanent).not_to_be_checked()
    expect(page.get_by_text("isn’t keeping old versions")).to_be_visible()
    write.scroll_into_view_if_needed()
    look(page, "keys")
    with page.expect_response("**/v2/AllowBucketKey"):
        permanent.check()
    (key,) = client.call("GET", "/v2/GetBucketInfo", id=bucket).json["keys"]
    assert key["permissions"] == {"read": True, "write": True, "owner": False}
    write.uncheck()
    expect(permanent).not_to_be_checked()


def test_the_console_makes_no_second_folder_that_looks_the_same(page, node, tmp_path):
    client, at, bucket = create(node, "names", f"{SCHOOL}/a", "other/b", "c")
    top, names = f"{node.url}/#/buckets/{bucket}/files", page.locator(".name-cell")
    page.goto(f"{top}?at={quote('names/École/')}")
    expect(names).to_have_text(["a"])
    page.goto(top)
    from_add_menu(page, "New folder")
    page.get_by_role("dialog").get_by_label("Name").fill("École ")
    press(page, "Create")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("already exists")
    press(page, "Cancel")
    (tmp_path / "École").mkdir()
    (tmp_path / "École/d").write_bytes(b"d")
    with page.expect_response(lambda each: each.request.method == "PUT"):
        page.get_by_test_id("folder").set_input_files(tmp_path / "École")
    page.get_by_role("checkbox", name="Select c").check()
    press(page, "Move")
    page.get_by_label("New subfolder").fill("École")
    press(page.get_by_role("dialog"), "Move")
    expect(page.get_by_role("checkbox", name="Select c")).to_have_count(0)
    assert client.call("GET", at).json["folders"] == [f"{SCHOOL}/", "other/"]
    inside = client.call("GET", at, prefix=f"{SCHOOL}/").json["objects"]
    assert [each["key"][-1] for each in inside] == ["a", "c", "d"]
