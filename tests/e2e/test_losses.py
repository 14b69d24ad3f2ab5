"""Tests how a real node reports a loss, and how the owner accepts it in a shell or the console."""

from __future__ import annotations

import random
import shutil
import subprocess

import pytest
from playwright.sync_api import expect

from tests.e2e.browser import PASSWORD, opened
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.e2e.overview_page import details_of, problem
from tests.e2e.rescue import NAME, look, make_node
from tests.support.process import PROGRAM
from tests.support.stored_blocks import pack_files
from tests.support.waiting import until

__all__ = ["make_node"]


def run(node: ConsoleNode, *words: str) -> tuple[int, str]:
    command = [*PROGRAM, "-c", str(node.config), *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout + done.stderr


def go_back_and_lose_a_pack(node: ConsoleNode) -> str:
    """Leave the node with older metadata, and without the blocks of NAME. Return a session."""
    node.start()
    node.lay_out()
    node.claim()
    client = Client(node)
    objects = client.bucket("photos")

    def upload(key: str) -> None:
        content = random.Random(key).randbytes(100_000)
        assert client.call("PUT", f"{objects}/content", content, key=key).status == 200

    upload(NAME)
    node.stop()
    (first,) = pack_files(node.directory / "data")
    node.start()
    node.cli("meta", "snapshot")
    upload("later")
    node.kill()
    metalog = node.directory / "meta" / "metalog"
    metalog.rename(old := node.directory / "old")
    shutil.copytree(next((old / "snapshots").iterdir()), metalog)
    first.unlink()
    node.start()
    until(lambda: "to be affected" in run(node, "loss", "list")[1], pause=0.2, log=node.log_tail)
    until(lambda: "(1 block, " in run(node, "loss", "accept")[1], pause=0.2, log=node.log_tail)
    return node.log_in()


def test_a_loss_is_accepted_in_a_shell(make_node) -> None:
    node = make_node("one")
    go_back_and_lose_a_pack(node)
    for _ in range(2):
        code, text = run(node, "troubles")
        assert code == 1 and "older metadata" in text and f"photos/{NAME}" in text
        assert "garage-lite loss accept --yes" in text and "--last-complete" in text
        assert "older metadata" in node.cli("events")
        assert "has a problem" in node.ask("/health", {})[1]
        assert 'unaccepted_loss{kind="older_metadata"} 1' in node.ask("/metrics", {})[1]
        assert "may be missing" in run(node, "repair", "--yes", "versions")[1]
        node.stop()
        node.start()
    assert run(node, "loss", "accept", "--kind", "older", "--yes")[0] == 1
    assert "no loss to accept" in node.cli("loss", "accept", "--kind", "repaired", "--yes")
    assert "older_metadata, missing_blocks" in node.cli("loss", "accept", "--yes")
    assert "no loss to accept" in node.cli("loss", "accept", "--yes")
    until(lambda: "was accepted" in node.cli("events"), pause=0.2, log=node.log_tail)
    code, text = run(node, "troubles")
    assert code == 1 and "missing data blocks" in text and "loss accept" not in text
    node.cli("bucket", "empty", "--yes", "photos")
    until(lambda: "missing" not in run(node, "troubles")[1], pause=2, log=node.log_tail)


@pytest.mark.parametrize(
    ("locale", "missing", "affected", "outdated", "cause", "accept"),
    [
        (
            "en-GB",
            "This box is missing parts of some files, and could not get them back.",
            "known to be affected",
            "This box is using an outdated list of files, so recent files may be missing.",
            "older metadata",
            "loss accept --yes",
        ),
        (
            "fr-FR",
            "Il manque à cette box des parties de certains fichiers",
            "fichier touché",
            "Cette box utilise une liste de fichiers périmée",
            "métadonnées trop anciennes",
            "acceptez la perte",
        ),
    ],
    ids=["en", "fr"],
)
def test_a_loss_is_accepted_in_the_console(
    browser, make_node, locale, missing, affected, outdated, cause, accept
):
    node = make_node("one")
    cookie = go_back_and_lose_a_pack(node)
    assert Client(node).call("POST", "/v2/AcceptLosses", b"{}", node="self").status == 403
    with opened(browser, locale=locale) as (page, _):
        page.context.add_cookies([{"name": "gl_s", "value": cookie, "url": node.url}])
        page.goto(f"{node.url}/#/overview")
        files = details_of(problem(page, missing))
        expect(files).to_contain_text(affected)
        expect(files.get_by_text(f"photos/{NAME}", exact=True)).to_be_visible()
        details = details_of(problem(page, outdated))
        expect(details).to_contain_text(cause)
        look(page, f"loss-{locale}")
        details.get_by_role("listitem").filter(has_text=accept).get_by_role("button").click()
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text("100")
        look(page, f"loss-accept-{locale}")
        dialog.locator("input[type=password]").fill(PASSWORD)
        dialog.locator("input[type=password]").press("Enter")
        expect(problem(page, outdated)).to_have_count(0)
    assert "older_metadata" not in node.cli("loss", "list")
    actions = [each["action"] for each in Client(node).ask("GET", "/api/audit")]
    assert "AcceptLosses" in actions


def test_a_repair_that_waits_is_one_problem_without_an_offer_to_accept_it(
    browser, make_node, tmp_path
):
    node, folder = make_node("one"), tmp_path / "backup"
    node.start()
    node.lay_out()
    node.claim()
    client = Client(node)
    path = f"{client.bucket('photos')}/content"
    assert client.call("PUT", path, random.Random(1).randbytes(100_000), key=NAME).status == 200
    node.asked("SetBackupSchedule", {"folder": str(folder), "intervalSeconds": 86_400})
    until(lambda: (now := node.asked("GetBackupStatus"))["lastGood"] and not now["isRunning"])
    node.stop()
    pack_files(node.directory / "data")[0].unlink()
    folder.rename(tmp_path / "away")
    node.start()
    until(lambda: "It has to wait" in run(node, "troubles")[1], pause=0.2, log=node.log_tail)
    cookie = node.log_in()
    for locale, sentence, state, advice in (
        (
            "en-GB",
            "This box is waiting to restore damaged files from a backup.",
            "0 of 1 blocks. It has to wait. The backup in",
            "Remove that obstacle",
        ),
        (
            "fr-FR",
            "Cette box attend de pouvoir restaurer des fichiers abîmés",
            "sur 1. La réparation doit attendre. La sauvegarde",
            "Levez cet obstacle",
        ),
    ):
        with opened(browser, locale=locale) as (page, _):
            page.context.add_cookies([{"name": "gl_s", "value": cookie, "url": node.url}])
            page.goto(f"{node.url}/#/overview")
            details = details_of(problem(page, sentence))
            expect(details).to_contain_text(state)
            expect(details).to_contain_text(advice)
            expect(page.get_by_role("main")).not_to_contain_text("accept")
            look(page, f"repair-{locale}")
