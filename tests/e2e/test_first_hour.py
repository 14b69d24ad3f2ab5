"""Walks the guide's main journey as a household would, and reads every screen on the way.

No screen may say node, bucket, policy or percentile, or show JSON. The only exception is the list
of values that an S3 app asks for. Set SCREENSHOTS to keep a picture of each screen, and add `-s` to
print its number of fields and words.
"""

import re
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import boto3
import pytest
from playwright.sync_api import expect

from tests.e2e.backup_pages import SLOW, running_box
from tests.e2e.browser import (
    PASSWORD,
    SCREENS,
    check_accessible,
    check_fits,
    opened,
    picture,
)
from tests.privileged.host import SimDisk
from tests.support.thumbnail_images import jpeg

OPERATOR_WORDS = re.compile(
    r"\b(nodes?|nœuds?|buckets?|polic(y|ies)|politiques?|(per)?centiles?|machines?|JSON)\b"
    r'|[{\[]\s*"',
    re.I,
)
LABELS = {
    "en": {
        "backup": "Set up a backup",
        "share": "Share",
        "arrived": "The first file has arrived.",
        "safe": "Everything is working",
        "used": "Last used just now",
        "go back": "Go back in time",
        "back": "Files that come back: 1",
    },
    "fr": {
        "backup": "Configurer une sauvegarde",
        "share": "Partager",
        "arrived": "Le premier fichier est arrivé.",
        "safe": "Tout fonctionne",
        "used": "Utilisé à l’instant",
        "go back": "Revenir en arrière",
        "back": re.compile(r"Fichiers qui reviennent\s: 1"),
    },
}
_READ = """() => {
  const front = document.querySelector("dialog[open]") ?? document.querySelector("main");
  const shown = [...front.querySelectorAll("input, select, textarea")]
    .filter((each) => each.checkVisibility());
  const fields = new Set(shown.map((each) => (each.type === "radio" ? each.name : each)));
  const words = front.innerText.match(/\\S*\\p{L}\\S*/gu).length;
  const values = [...document.querySelectorAll(".app-values")];
  values.forEach((each) => (each.hidden = true));
  const names = [...document.querySelectorAll("[title], [aria-label], [placeholder]")]
    .filter((each) => each.checkVisibility())
    .flatMap((each) => [each.title, each.ariaLabel, each.placeholder]);
  const text = [document.title, document.body.innerText, ...names].join("\\n");
  values.forEach((each) => (each.hidden = false));
  return [fields.size, words, text];
}"""


class Screen(NamedTuple):
    """What the page in front, or its dialog, shows. A group of radio buttons is one field."""

    fields: int
    words: int


class Journey:
    def __init__(self, page, box, language):
        self.page, self.box, self.language = page, box, language
        self.labels, self.screens = LABELS[language], {}
        self.dialog = page.locator("dialog[open]")

    def read(self, name, page=None):
        page = page or self.page
        page.wait_for_load_state()
        expect(page.locator(".spinner")).to_have_count(0)
        fields, words, text = page.evaluate(_READ)
        assert [line for line in text.splitlines() if OPERATOR_WORDS.search(line)] == [], name
        self.screens[name] = Screen(fields, words)
        print(f"{self.language} {name}: {fields} fields, {words} words")  # noqa: T201
        check_accessible(page)
        for width in (390, 1280):
            page.set_viewport_size({"width": width, "height": 800})
            check_fits(page)
            for scheme in ("dark", "light") if SCREENS else ():
                page.emulate_media(color_scheme=scheme)
                picture(page, f"{name}-{self.language}-{width}-{scheme}")

    def confirm(self):
        self.dialog.locator("[name=password]").fill(PASSWORD)
        self.dialog.locator(".primary").click()

    def open(self, route):
        self.page.goto(f"{self.box.url}/#/{route}")

    def set_up(self):
        page, main_button = self.page, self.page.locator("main .button.primary")
        page.goto(self.box.url)
        self.read("welcome")
        page.locator("[name=code]").fill(self.box.setup_code())
        page.locator("[name=password]").fill(PASSWORD)
        for screen in ("disk", "end"):
            with page.expect_navigation(**SLOW):
                main_button.click()
            self.read(screen)
        expect(main_button).to_have_text([self.labels["backup"]])
        main_button.click()

    def back_up(self):
        expect(self.dialog.get_by_role("radio", name="WD Elements")).to_be_checked(**SLOW)
        self.read("backup")
        self.confirm()
        passphrase = self.page.locator(".sheet .passphrase").inner_text(**SLOW)
        self.read("sheet")
        self.dialog.locator(".primary").click()
        self.dialog.locator("[name=passphrase]").fill(passphrase)
        self.read("passphrase")
        self.dialog.locator(".primary").click()
        expect(self.page.locator(".storage-card .good")).to_be_visible(**SLOW)
        self.read("backups")

    def connect_a_phone(self):
        page = self.page
        self.open("keys")
        expect(page.locator("main .primary")).to_have_count(1)
        self.read("devices")
        page.locator("main .primary").click()
        self.dialog.get_by_role("radio", name="Android").check()
        self.dialog.locator("[name=name]").fill("Pixel")
        expect(self.dialog.locator(".field .hint").first).to_contain_text("files")
        self.read("connect")
        self.dialog.locator(".primary").click()
        expect(page.locator(".qr")).to_be_in_viewport(ratio=1)
        self.read("phone")

        page.locator(".app-values [aria-pressed]").click()
        key_id, secret, region, endpoint, path = page.locator(".app-values code").all_inner_texts()
        assert path == "files/Pixel"
        endpoint = endpoint.replace("garage.local", "127.0.0.1")  # Only the browser knows the name.
        login = {"aws_access_key_id": key_id, "aws_secret_access_key": secret}
        with closing(boto3.client("s3", region, endpoint_url=endpoint, **login)) as phone:
            expect(page.get_by_text(self.labels["arrived"])).to_have_count(0)
            for name in ("Beach.jpg", "Garden.jpg"):
                phone.put_object(Bucket="files", Key=f"Pixel/{name}", Body=jpeg())
            expect(page.get_by_text(self.labels["arrived"])).to_be_visible()
            self.read("arrived")
            page.wait_for_timeout(1000)  # The time field has no milliseconds.
            before = page.evaluate("new Date().toLocaleString('sv')").replace(" ", "T")
            phone.delete_object(Bucket="files", Key="Pixel/Garden.jpg")
        page.locator(".device-progress a").first.click()
        return before

    def share_the_folder(self):
        page = self.page
        expect(page.get_by_role("heading", level=1)).to_contain_text("Pixel")
        self.read("files")
        page.locator(".page-head").get_by_role("button", name=self.labels["share"]).click()
        expect(self.dialog.locator(".primary")).to_be_enabled()
        self.read("share")
        self.dialog.locator(".primary").click()
        url = self.dialog.locator("code").first.inner_text()
        self.read("link")
        page.keyboard.press("Escape")
        with closing(page.context.new_page()) as visitor:
            visitor.goto(url)
            self.read("visitor", visitor)

    def go_back(self, time):
        self.page.locator(".page-head [aria-haspopup=menu]").last.click()
        self.page.get_by_role("menuitem", name=self.labels["go back"]).click()
        self.dialog.locator("[type=datetime-local]").fill(time.removesuffix(":00"))
        self.read("time")
        self.dialog.locator(".primary").click()
        expect(self.dialog.locator(".restore-lead")).to_contain_text(self.labels["back"])
        expect(self.dialog.locator("[name=password]")).to_be_visible()
        self.read("preview")
        self.page.keyboard.press("Escape")

    def add_a_person(self):
        self.open("accounts")
        self.page.locator("main .empty .primary").click()
        self.dialog.locator("[name=person]").fill("Anna")
        self.dialog.get_by_role("checkbox", name="files").last.check()
        self.read("person")
        self.confirm()
        expect(self.dialog.locator(".qr")).to_be_visible()
        self.read("invitation")
        self.dialog.locator(".primary").click()
        expect(self.page.locator("main .names a")).to_have_text(["anna-private", "files"])
        self.read("account")

    def look_at_the_overview(self):
        self.open("overview")
        expect(self.page.locator(".safety .health")).to_have_text(self.labels["safe"], **SLOW)
        device = self.page.get_by_role("listitem").filter(has_text="Pixel")
        expect(device).to_contain_text(self.labels["used"].split()[0])
        self.read("overview")
        device.get_by_role("link").click()
        expect(self.page.locator(".app-values")).to_contain_text("Pixel/")
        self.read("device")


@pytest.fixture
def usb():
    """A folder that is not on the disk of the box's files."""
    with TemporaryDirectory(dir="/dev/shm") as folder:
        yield Path(folder)


@pytest.mark.parametrize("language", ["en", "fr"])
def test_the_main_journey_asks_little_and_speaks_plainly(browser, tmp_path, usb, language):
    second = SimDisk("sdb", size=10**12 - 10**9, model="WD Elements", contents=usb)
    with (
        running_box(tmp_path / "box", SimDisk("sda", model="Samsung T7"), second) as (box, _),
        opened(browser, locale=language, reduced_motion="reduce") as (page, _),
    ):
        journey = Journey(page, box, language)
        journey.set_up()
        journey.back_up()
        before_the_deletion = journey.connect_a_phone()
        journey.share_the_folder()
        journey.go_back(before_the_deletion)
        journey.add_a_person()
        journey.look_at_the_overview()
    # The password counts as a field, and so does each space that a person may see.
    fields = {"end": 0, "backup": 2, "connect": 2, "time": 1, "person": 4}
    assert {name: journey.screens[name].fields for name in fields} == fields
