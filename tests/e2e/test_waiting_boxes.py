"""Overview explains a box that waits to retire, and one that is too old to connect."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from playwright.sync_api import expect

from tests.e2e.appliance import Appliance
from tests.e2e.browser import opened
from tests.e2e.default_boxes import SLOW_MS, log_in, open_bucket, open_panel
from tests.e2e.membership_pages import UNAVAILABLE, agree, look, open_dialog
from tests.e2e.overview_page import details_of, problem
from tests.release.archives import LAST_REFUSED_RELEASE
from tests.release.nodes import ROOT, WizardNode, program
from tests.release.released_code import shared_tree
from tests.support.waiting import until


def two_boxes(stack, directory, tree=ROOT):
    boxes = []
    for name in ("home", "attic"):
        (directory / name).mkdir()
        box = WizardNode(directory / name)
        box.program = program(tree)
        box.start()
        stack.callback(box.kill)
        boxes.append(box)
    boxes[0].set_up("home", finish=True)
    return boxes


def join(new, old):
    new.set_up("attic", cluster="join", join=old.cli("node", "invite", "-q").strip())
    until(lambda: "attic" in old.cli("layout", "show"), pause=0.5)


def test_the_owner_lets_a_box_retire_without_a_copy(browser, tmp_path):
    with ExitStack() as stack:
        old, new = two_boxes(stack, tmp_path)
        old.cli("bucket", "create", "files")
        page, watched = stack.enter_context(opened(browser))
        watched.tolerated = [UNAVAILABLE]
        log_in(page, old.url)
        open_bucket(page, "files")
        video = tmp_path / "video.bin"
        video.write_bytes(os.urandom(60_000_000))
        page.get_by_test_id("files").set_input_files(video)
        expect(page.get_by_role("button", name="video.bin", exact=True)).to_be_visible(
            timeout=SLOW_MS
        )
        old.cli("worker", "set", "resync-bandwidth", "125K")
        old.cli("worker", "set", "peer-bandwidth", "125K")
        join(new, old)
        (old.storage / "meta" / "set-aside").touch()  # No folder can be made in its place.
        old.cli("layout", "remove", old.cli("node", "id", "-q")[:16])
        old.cli("layout", "apply", "--version", "3")

        open_panel(page, "overview")
        waits = problem(page, "can’t keep a copy of your files while they move")
        expect(waits).to_be_visible(timeout=SLOW_MS)
        expect(details_of(waits)).to_contain_text("The wait ends by itself")
        look(page, "retirement-waits")
        assert "stable state" not in old.cli("layout", "history")
        dialog = open_dialog(page, "Retire without a copy")
        expect(dialog).to_contain_text("your files are lost")
        look(page, "retirement-dialog")
        agree(dialog, "Retire without a copy")
        until(lambda: "stable state" in old.cli("layout", "history"), pause=0.5)
        expect(waits).to_have_count(0, timeout=SLOW_MS)


def test_a_box_that_is_too_old_is_not_called_offline(browser, tmp_path, tmp_path_factory):
    with ExitStack() as stack:
        home, attic = two_boxes(
            stack, tmp_path, shared_tree(LAST_REFUSED_RELEASE, tmp_path_factory)
        )
        join(attic, home)
        until(lambda: "stable state" in home.cli("layout", "history"), pause=0.5)
        home.stop()
        home.program = program(ROOT)
        Appliance.start(home)  # Without its peer, it does not become healthy.
        page, watched = stack.enter_context(opened(browser))
        watched.tolerated = [UNAVAILABLE]
        log_in(page, home.url)
        too_old = problem(page, "needs an update before it can work with your other boxes")
        expect(too_old).to_contain_text("attic", timeout=SLOW_MS)
        expect(details_of(too_old)).to_contain_text("Settings > System")
        expect(problem(page, "offline")).to_have_count(0)
        look(page, "too-old")
        page.goto(f"{home.url}/#/nodes")
        card = page.locator(".node-cards li", has_text="attic")
        expect(card).to_contain_text("Needs an update")
        expect(card).not_to_contain_text("Offline")
        look(page, "too-old-nodes")


def test_the_owner_learns_that_an_invited_box_is_too_old(browser, tmp_path, tmp_path_factory):
    with ExitStack() as stack:
        home, attic = two_boxes(stack, tmp_path)
        attic.stop()
        attic.program = program(shared_tree(LAST_REFUSED_RELEASE, tmp_path_factory))
        attic.code_file.unlink(missing_ok=True)
        shutil.rmtree(attic.directory / "state")
        attic.start()
        invitation = home.cli("node", "invite", "-q").strip()
        pool = stack.enter_context(ThreadPoolExecutor())
        stack.callback(attic.kill)
        pool.submit(attic.set_up, "attic", cluster="join", join=invitation)  # It never succeeds.
        page, _ = stack.enter_context(opened(browser))
        log_in(page, home.url)
        too_old = problem(page, "needs an update before it can work with your other boxes")
        expect(too_old).to_be_visible(timeout=SLOW_MS)
        expect(details_of(too_old)).to_contain_text("to flash the current image")
        expect(too_old).not_to_contain_text("Settings > System")
        look(page, "too-old-invited")
