"""Tests the wizard when resumed, without scripts, by keyboard, and in French on a phone."""

from __future__ import annotations

import shutil

from playwright.sync_api import Browser, Locator, expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import NARROW, PASSWORD, check_accessible, check_fits, opened, picture
from tests.e2e.files_page import from_header_menu
from tests.e2e.wizard_pages import ICON, box, finish, log_in, open_options, see
from tests.support.process import WITHOUT_ACCESS_TO_ALL
from tests.support.requirements import require_root

__all__ = ["box"]


def test_it_goes_on_after_a_restart_in_another_browser(browser: Browser, box: Appliance) -> None:
    with opened(browser) as (page, watched):
        watched.tolerated = [ICON, "400 (Bad Request)"]
        page.goto(box.url)
        page.get_by_label("Setup code").fill(box.setup_code().lower().replace("-", " "))
        page.get_by_label("New password", exact=True).fill(PASSWORD)
        page.get_by_role("button", name="Start").click()
        see(page, "Where should your data be stored?")
        page.wait_for_load_state("networkidle")
        box.restart()
        page.reload()
        see(page, "Where should your data be stored?")
        page.get_by_role("radio", name="Another folder").check()
        page.get_by_label("Folder", exact=True).fill("disk")
        page.get_by_label("Join other boxes or recover a lost one").check()
        page.get_by_role("button", name="Next").click()
        expect(page.get_by_role("alert")).to_contain_text("full path")
        expect(page.get_by_label("Folder", exact=True)).to_have_value("disk")
        page.get_by_label("Folder", exact=True).fill(str(box.storage))
        page.get_by_role("button", name="Next").click()
        see(page, "Start a cluster or join one?")
    with opened(browser) as (page, watched):
        watched.tolerated = [ICON]
        log_in(page, box)
        see(page, "Start a cluster or join one?")
        page.get_by_role("link", name="Back").click()
        expect(page.get_by_label("Folder", exact=True)).to_have_value(str(box.storage))
        page.get_by_role("button", name="Next").click()  # must not start a node of its own
        see(page, "Start a cluster or join one?")
        expect(page.get_by_text("Step 3 of 5")).to_be_visible()
        page.get_by_role("button", name="Next").click()
        page.get_by_label("Location", exact=True).fill("home")
        page.get_by_role("button", name="Start the box").click()
        see(page, "Start using your storage")
        page.wait_for_load_state("networkidle")
        box.kill()
        box.start_with_node()
        page.goto(box.url)
        see(page, "Start using your storage")
        open_options(page)
        vault = page.get_by_role("checkbox", name="against ransomware")
        expect(vault).to_be_hidden()
        page.get_by_role("radio", name="Backups").check()
        vault.check()
        page.get_by_role("button", name="Create space").click()
        see(page, "Start using your storage")
        page.get_by_role("button", name="Test the connection").click()
        expect(page.locator(".notice.good")).to_be_visible()
        (bucket,) = page.evaluate(
            "async () => (await import('/static/api.js')).read('ListBucketsInfo')"
        )
        assert bucket["objectLock"]["defaultRetention"] == {"mode": "GOVERNANCE", "days": 30}
        assert [key["access"] for key in bucket["presetKeys"]] == ["vault"] and not bucket["keys"]
        expect(page.locator("pre:visible")).to_contain_text(
            f"RESTIC_REPOSITORY=s3:http://garage.local:{box.s3_port}/backups/"
        )


def test_a_disk_that_is_gone_is_told_and_no_new_node_made(browser: Browser, box: Appliance) -> None:
    with opened(browser, java_script_enabled=False, viewport=NARROW) as (page, watched):
        watched.tolerated = ["503 (Service Unavailable)", ICON]
        page.goto(box.url)
        page.get_by_label("Setup code").fill(box.setup_code())
        page.get_by_label("New password", exact=True).fill(PASSWORD)
        page.get_by_role("button", name="Start").click()
        page.get_by_role("radio", name="Another folder").check()
        page.get_by_label("Folder", exact=True).fill(str(box.storage))
        page.get_by_role("button", name="Next").click()
        see(page, "Start using your storage")
        page.wait_for_load_state("networkidle")
        box.stop()
        away = box.storage.rename(box.directory / "unplugged")
        box.start_with_node()
        page.goto(box.url)
        see(page, "Your box failed to start")
        expect(page.get_by_role("alert")).to_contain_text("its disk is not connected")
        assert not box.storage.exists()
        away.rename(box.storage)
        page.get_by_role("button", name="Try again").click()
        see(page, "Start using your storage")


def test_a_box_whose_disk_is_gone_for_good_is_set_up_again(
    browser: Browser, box: Appliance
) -> None:
    box.set_up(finish=True)
    box.stop()
    away = box.storage.rename(box.directory / "unplugged")
    box.start_with_node()
    with opened(browser) as (page, watched):
        watched.tolerated = ["503 (Service Unavailable)", ICON]
        log_in(page, box)
        see(page, "Your box failed to start")
        page.get_by_text("The disk is permanently lost").click()
        check_accessible(page)
        page.get_by_role("button", name="Set up again").click()
        see(page, "Where should your data be stored?")
        page.get_by_role("radio", name="Another folder").check()
        page.get_by_label("Folder", exact=True).fill(str(away))  # the disk has reappeared
        page.get_by_label("Join other boxes or recover a lost one").uncheck()
        page.get_by_role("button", name="Next").click()
        expect(page.get_by_role("radio", name="Continue as the box")).to_be_checked()
        page.get_by_role("button", name="Next").click()
        see(page, "Your box is back")
        expect(page.get_by_text("garage.toml")).to_be_hidden()
        check_accessible(page)
    assert "first" in box.cli("bucket", "list")


def test_french_by_keyboard_on_a_phone_in_dark_mode(browser: Browser, box: Appliance) -> None:
    with opened(browser, viewport=NARROW, locale="fr-FR", color_scheme="dark") as (page, _):

        def looked_at(title: str) -> None:
            see(page, title)
            check_accessible(page)
            check_fits(page)
            picture(page, f"setup-{page.url.rpartition('/')[2]}-fr-narrow-dark")

        def tab_to(wanted: Locator) -> None:
            """Move the focus to the element using only the Tab key."""
            expect(wanted).to_be_visible()
            for _ in range(60):
                if wanted.evaluate("element => element === document.activeElement"):
                    return
                page.keyboard.press("Tab")
            raise AssertionError(f"no way to {wanted} by Tab")

        def press_until(role: str, name: str) -> None:
            tab_to(page.get_by_role(role, name=name, exact=True))  # type: ignore[arg-type]

        def open_more_options() -> None:
            tab_to(page.get_by_text("Plus d’options", exact=True))
            page.keyboard.press("Enter")

        page.goto(f"{box.url}/#c={box.setup_code()}")
        looked_at("Bienvenue sur votre nouvelle box")
        press_until("textbox", "Nouveau mot de passe")
        page.keyboard.type(PASSWORD)
        page.keyboard.press("Enter")
        looked_at("Où stocker vos données ?")
        while not page.evaluate("document.activeElement.name === 'place'"):
            page.keyboard.press("Tab")
        wanted = page.get_by_role("radio", name="Un autre dossier")
        while not wanted.is_checked():
            page.keyboard.press("ArrowDown")
        press_until("textbox", "Dossier")
        page.keyboard.type(str(box.storage))
        press_until("checkbox", "Rejoindre d’autres box ou récupérer une box perdue")
        page.keyboard.press("Space")
        page.keyboard.press("Enter")
        looked_at("Créer ou rejoindre un cluster ?")
        press_until("button", "Suivant")
        page.keyboard.press("Enter")
        looked_at("Où se trouve cette box ?")
        press_until("textbox", "Lieu")
        page.keyboard.type("Nantes")
        press_until("button", "Démarrer la box")
        page.keyboard.press("Enter")
        looked_at("Commencez à utiliser votre stockage")
        open_more_options()
        press_until("link", "Chiffrer vos fichiers, ou configurer une application")
        page.keyboard.press("Enter")
        looked_at("Que voulez-vous stocker en premier ?")
        page.get_by_role("radio", name="Sauvegardes").press("Space")
        press_until("button", "Créer l’espace")
        page.keyboard.press("Enter")
        looked_at("Commencez à utiliser votre stockage")
        press_until("button", "Tester la connexion")
        page.keyboard.press("Enter")
        expect(page.get_by_role("status")).to_contain_text("Cela fonctionne")
        open_more_options()
        press_until("button", "Terminer")
        page.keyboard.press("Enter")
        looked_at("Votre box est prête")


def test_a_website_from_the_first_bucket_to_its_visitor(browser: Browser, box: Appliance) -> None:
    box.set_up()
    with opened(browser) as (page, watched):
        watched.tolerated = ["favicon.ico"]
        log_in(page, box)
        open_options(page)
        page.get_by_role("radio", name="Website").check()
        page.get_by_role("button", name="Create space").click()
        page.get_by_text("Mastodon", exact=True).click()
        expect(page.get_by_text("with a host name that").locator("visible=true")).to_have_count(1)
        finish(page)
        page.get_by_role("link", name="Open the console").click()
        from_header_menu(page, "Space settings")
        page.get_by_role("link", name="Website", exact=True).click()
        expect(page.get_by_label("Cache time")).to_have_value("10")
        expect(page.get_by_text("There is no index.html in this space")).to_be_visible()
        page.get_by_role("main").get_by_role("link", name="Files", exact=True).click()
        first = box.directory / "index.html"
        first.write_text("<h1>Our garden</h1>")
        page.get_by_test_id("files").set_input_files(first)
        expect(page.get_by_text("1 file uploaded")).to_be_visible()
        from_header_menu(page, "Space settings")
        page.get_by_role("link", name="Website", exact=True).click()
        page.get_by_role("button", name="Serve it at").click()
        expect(page.get_by_text("There is no index.html")).to_have_count(0)
        with page.expect_popup() as visit:
            page.get_by_role("link", name=f"http://garage.local:{box.web_port}").click()
        expect(visit.value.get_by_role("heading", name="Our garden")).to_be_visible()
        expect(page.get_by_role("heading", level=1)).to_have_text("website")


def test_an_advised_command_keeps_the_spaces_of_its_folder(browser: Browser, tmp_path) -> None:
    require_root("give a folder away")
    box, folder = Appliance(tmp_path), tmp_path / "two  spaces"
    box.program = (*WITHOUT_ACCESS_TO_ALL, *box.program)
    folder.mkdir(0o755)
    shutil.chown(folder, "nobody")
    with box.running(lay_out=False), opened(browser) as (page, watched):
        watched.tolerated = [ICON, "400 (Bad Request)"]
        page.goto(f"{box.url}/#c={box.setup_code()}")
        page.get_by_label("New password", exact=True).fill(PASSWORD)
        page.get_by_role("button", name="Start").click()
        page.get_by_role("radio", name="Another folder").check()
        page.get_by_label("Folder", exact=True).fill(str(folder))
        page.get_by_role("button", name="Next").click()
        expect(page.get_by_role("alert")).to_contain_text("sudo chown")
        assert page.get_by_role("alert").inner_text().count(f"'{folder}'") == 2
