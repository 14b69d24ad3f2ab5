"""Tests the pages of share links in browsers, and their addresses with curl and wget."""

import io
import subprocess
import wave
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from tests.e2e.albums import DESKTOP, HEIC, PHONE, Album, holds
from tests.e2e.browser import NAME, check_accessible, check_fits, opened, picture
from tests.e2e.family import PDF
from tests.e2e.photos import noisy, video
from tests.e2e.webdriver import driving
from tests.release.nodes import request
from tests.support.requirements import require_programs
from tests.support.thumbnail_images import jpeg
from tests.support.waiting import until
from tests.web.console.folder_jobs import run_job
from tests.web.console.visitor import with_space

BROWSER = {"Accept": "text/html,application/xhtml+xml"}
HOSTILE = b"<html><script>top.document.title = 'attacked'</script></html>"
PDF_VIEWER_HOSTS = {"mhjfbmdgcfjbbpaeojofohoefgiehjai", "resources"}
"""Chromium loads its own PDF viewer from these, with chrome-extension: and chrome: URLs."""
NO_PREVIEW = "This browser can’t show the file here."


def only_sound():
    """A browser loads this as it does a video whose picture it can't decode."""
    with wave.open(content := io.BytesIO(), "wb") as sound:
        sound.setparams((1, 2, 8000, 0, "NONE", ""))
        sound.writeframes(bytes(16_000))
    return content.getvalue()


@pytest.fixture(scope="module")
def album(node, browser):
    made = Album(node, "previews")
    with opened(browser) as (page, _):
        made.put({"Été 1.jpg": noisy(page, 800, 600), "clip.webm": video(page, 2), "tax.pdf": PDF})
    made.put({"a.heic": HEIC, "sound.mp4": only_sound()})
    made.put(dict.fromkeys(["bad.jpg", "bad.mov", "bad.pdf"], HOSTILE))
    return made


def visit(page, album, key, password=""):
    page.goto(album.link(key, "file", password=password)["url"])
    if password:
        page.get_by_label("Password").fill(password)
        page.get_by_role("button", name="Open").click()
    expect(page.get_by_role("heading")).to_have_text(key)


def downloaded(page):
    with page.expect_download() as download:
        page.get_by_role("link", name="Download").click()
    return download.value.suggested_filename, download.value.path().read_bytes()


@pytest.mark.parametrize(("password", "scheme"), [("", "light"), ("1234", "dark")])
def test_a_photo_a_video_and_a_pdf_are_previewed(browser, album, password, scheme):
    with opened(browser, color_scheme=scheme, **DESKTOP) as (page, seen):
        seen.tolerated.append("403 (Forbidden)")  # the password form
        seen.hosts |= PDF_VIEWER_HOSTS
        visit(page, album, "Été 1.jpg", password)
        holds(page, "() => document.querySelector('.preview a > img')?.naturalWidth === 800")
        check_accessible(page)
        picture(page, f"link-one-photo-{scheme}")
        visit(page, album, "clip.webm", password)
        holds(page, "() => document.querySelector('video').videoWidth === 640")
        visit(page, album, "tax.pdf", password)
        holds(page, "() => frames[0].document.contentType === 'application/pdf'")
        assert downloaded(page) == ("tax.pdf", PDF)
        page.goto(album.link()["url"])
        expect(page.locator(".facts")).to_contain_text("8 files")
        check_accessible(page)


def test_what_a_browser_cannot_show_leaves_an_icon_or_the_thumbnail(browser, album):
    with opened(browser, **DESKTOP) as (page, seen):
        seen.hosts |= PDF_VIEWER_HOSTS
        for key in ("a.heic", "bad.jpg", "bad.mov", "sound.mp4"):
            visit(page, album, key)
            expect(page.get_by_text(NO_PREVIEW)).to_be_visible()
            expect(page.locator(".preview > .kind")).to_be_visible()
            expect(page.locator("img, video")).to_have_count(0)
        (file,) = album.client.ask("GET", album.at, prefix="a.heic")["objects"]
        of = {"key": "a.heic", "content": file["content"], "width": 120, "height": 90}
        stored = album.client.call("PUT", f"{album.at}/thumbnail", noisy(page, 120, 90), **of)
        assert stored.status == 200
        visit(page, album, "a.heic")
        expect(page.get_by_text(NO_PREVIEW)).to_be_visible()
        holds(page, "() => document.querySelector('.preview > img').naturalWidth === 120")
        expect(page.locator(".preview > .kind")).to_be_hidden()
        visit(page, album, "bad.pdf")
        holds(page, "() => frames[0].document.contentType === 'application/pdf'")
        assert page.title() == "bad.pdf"


@pytest.mark.parametrize("device", [PHONE, DESKTOP | {"java_script_enabled": False}])
def test_a_pdf_opens_and_downloads_without_a_frame(browser, album, device):
    with opened(browser, **device) as (page, seen):
        seen.hosts |= PDF_VIEWER_HOSTS
        visit(page, album, "tax.pdf")
        expect(page.locator("iframe")).to_have_count(0)
        check_fits(page)
        assert downloaded(page) == ("tax.pdf", PDF)
        with page.expect_response("**/_pdf/**") as response:
            page.get_by_role("link", name="Open the PDF").click()
        assert response.value.headers["content-type"] == "application/pdf"


@pytest.mark.parametrize("name", ["firefox", "webkit"])
def test_the_previews_in_other_browsers(node, album, name, tmp_path):
    with driving(name, node.s3_port, tmp_path) as user:
        user.call("/url", {"url": album.link("Été 1.jpg", "file")["url"]})
        user.find("//div[@class='preview']/a/img")
        user.call("/url", {"url": album.link("clip.webm", "file")["url"]})
        until(lambda: user.evaluate("document.querySelector('video')?.videoWidth") == 640)
        user.call("/url", {"url": album.link("tax.pdf", "file")["url"]})
        user.find("//iframe")
        user.call("/frame", {"id": 0})
        if name == "webkit":  # Its viewer is in a frame of its own.
            user.find("//iframe")
            user.call("/frame", {"id": 0})
        user.see("Tax return")
        user.picture(f"{name}-link-pdf")


@pytest.mark.parametrize(
    "command", [("curl", "-sOJ", "--noproxy", "*"), ("wget", "-q", "--no-proxy")]
)
def test_a_program_saves_the_file_under_a_useful_name(album, command, tmp_path):
    require_programs(command[0])
    url = album.link("tax.pdf", "file")["url"].replace(NAME, "127.0.0.1")
    subprocess.run([*command, url], cwd=tmp_path, check=True, timeout=60)
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == {"tax.pdf": PDF}


def test_a_member_s_links_show_no_login_name_follow_a_rename_and_can_be_suspended(node):
    member, space = with_space(node, "annabel")
    at = f"/api/objects/{space}"
    member.ask("PUT", f"{at}/content", PDF, key="tax.pdf")
    member.ask("PUT", f"{at}/content", jpeg(), key="Photos/a.jpg")

    def link(key, **options):
        made = member.ask("POST", f"{at}/links", {"seconds": 600, **options}, key=key)
        return urlsplit(made["url"]).path

    def get(path):
        return request(node.s3_port, "GET", path, headers=BROWSER)

    whole, single = link("", kind="folder"), link("tax.pdf")
    pdf = get(single).body.decode().partition('data-source="')[2].partition('"')[0]
    others = [link("Photos/a.jpg"), link("", kind="upload", limitBytes=9), f"{whole}?zip="]
    for path in (whole, f"{whole}?folder=Photos/", single, pdf, *others):
        answer = get(path)
        assert answer.status == 200 and "annabel" not in f"{path}{answer.headers}{answer.body}"
    run_job(member, at, "move", "tax.pdf", "25.pdf")
    until(lambda: b"<h1><bdi>25.pdf" in get(single).body)
    assert get(pdf).body == PDF
    node.asked("UpdateAccount", {"name": "annabel", "disabled": True})
    assert [get(path).status for path in (single, pdf)] == [404, 404]


@pytest.mark.parametrize("is_member", [False, True])
def test_the_dialog_says_that_a_link_works_only_at_home(browser, node, is_member):
    member, space = with_space(node, f"maker{int(is_member)}")
    member.ask("PUT", f"/api/objects/{space}/content", b"x", key="In/a.txt")
    session = member.cookie.removeprefix("gl_s=") if is_member else node.log_in()
    with opened(browser) as (page, _):
        page.context.add_cookies([{"name": "gl_s", "value": session, "url": node.url}])
        page.goto(f"{node.url}/#/buckets/{space}/files?at=In/")
        dialog = page.get_by_role("dialog")
        remedy = dialog.get_by_role("link", name="Make links work away from home")
        for purpose in ("Link", "Collect files", "file"):
            if purpose == "file":
                page.get_by_role("button", name="a.txt", exact=True).click()
                dialog.get_by_role("button", name="Share").click()
            else:
                page.get_by_role("button", name="Share", exact=True).click()
                dialog.get_by_role("button", name=purpose, exact=True).click()
            expect(dialog.get_by_label("Expires after")).to_have_value("168")
            dialog.get_by_role("button", name="Create link").click()
            expect(dialog).to_contain_text("not on your home network can’t open this link")
            expect(dialog.get_by_text("ask an administrator")).to_have_count(int(is_member))
            expect(remedy).to_have_count(int(not is_member))
            if purpose == "file" and not is_member:
                remedy.click()
                expect(page).to_have_url(f"{node.url}/#/settings/domain")
            else:
                dialog.get_by_role("button", name="Done").click()


def test_the_list_tells_links_apart_by_their_tokens(page, node):
    album = Album(node, "listed")
    album.put({"tax.pdf": PDF})
    token = album.link("tax.pdf", "file")["url"].split("/")[-2]
    page.goto(f"{node.url}/#/buckets/{album.id}/access")
    expect(page.locator(".share-links")).to_contain_text(f"…{token[-6:]} ")


def test_the_dialog_does_not_warn_if_another_address_works_elsewhere(page, node, album):
    def with_vpn(route):
        link = album.link("Elsewhere/") | {"others": [{"url": "http://vpn/_s/a", "reach": "vpn"}]}
        route.fulfill(json=link)

    page.route("**/links?key=*", with_vpn)
    album.open(page, "list")
    page.get_by_role("button", name="Share", exact=True).click()
    page.get_by_role("button", name="Create link").click()
    expect(page.get_by_role("dialog")).to_contain_text("connected to your VPN")
    expect(page.get_by_text("can’t open this link")).to_have_count(0)
