"""Tests the wizard's logic: resuming, who may claim, a layout's fault tolerance, and snippets."""

from __future__ import annotations

import os
import subprocess

import pytest

from garage_lite.core.disk.fs.atomic import replace_whole
from garage_lite.core.errors import DataDirError
from garage_lite.privileged.protocol import HostDisk
from garage_lite.web.console.handlers.snippets import (
    EXAMPLE_HOST,
    EXAMPLE_KEY,
    EXAMPLE_SECRET,
    BucketAccess,
    snippets,
)
from garage_lite.web.console.state.machine import DataLocation
from garage_lite.web.console.state.wizard_state import (
    PAGES,
    WizardEvent,
    WizardProgress,
    WizardState,
)
from garage_lite.web.console.wizard.bucket import PURPOSES
from garage_lite.web.console.wizard.storage import capacity_of, default_place
from tests.sim.harness.files import SimFiles

WHERE = "/state"
GB = 10**9


async def test_it_goes_on_where_it_was() -> None:
    files = SimFiles()
    progress = WizardProgress(files, WHERE)
    assert progress.page() == "/setup"
    with pytest.raises(KeyError):
        await progress.advance(WizardEvent.FINISHED)
    await progress.advance(WizardEvent.CLAIMED)
    assert WizardProgress(files, WHERE).page() == "/setup/storage"
    await progress.save_drafts(path="/disk", capacity="5")
    assert WizardProgress(files, WHERE).page() == "/setup/cluster"
    await progress.save_drafts(cluster="new")
    again = WizardProgress(files, WHERE)
    assert again.page() == "/setup/place"
    assert [page for page in PAGES if again.may_show(page)] == ["storage", "cluster", "place"]
    await again.advance(WizardEvent.LAID_OUT)
    assert [page for page in PAGES if again.may_show(page)] == ["connect"]
    await again.save_drafts(bucket="files")
    assert again.page() == "/setup/connect"
    await again.advance(WizardEvent.FINISHED)
    assert WizardProgress(files, WHERE).state is WizardState.DONE and again.page() == "/"


def test_a_damaged_state_is_told() -> None:
    files = SimFiles()
    files.make_directory(WHERE)
    replace_whole(files, WHERE, "setup.json", b'{"state": "lost", "drafts": {}}')
    with pytest.raises(DataDirError, match=r"setup\.json can't be read"):
        WizardProgress(files, WHERE)


CARD = DataLocation("/card", 20 * GB, 32 * GB, "sd")
SYSTEM = DataLocation("/system", 20 * GB, 32 * GB, "system")
USED_CARD = DataLocation("/card", 20 * GB, 32 * GB, "sd", existing_node="ab")
BOOT = HostDisk("mmcblk0", "mmcblk0", "", 32 * GB, "sd", "in_use", "ext4", "", None)
BLANK = HostDisk("sda", "sda", "", 2000 * GB, "usb", "empty", "", "", None)


@pytest.mark.parametrize("card", [CARD, SYSTEM, USED_CARD])
def test_the_card_is_the_default_only_without_another_disk(card) -> None:
    assert default_place([card], [BOOT]) == default_place([card], []) == card.path
    assert default_place([card], None) == "", "the disks can't be listed"
    for change, expected in (
        ({}, "disk:sda"),
        ({"state": "ours"}, "disk:sda"),
        ({"state": "full"}, ""),
        ({"state": "full", "reusable_bytes": GB}, ""),
        ({"state": "in_use"}, ""),
        ({"health": "failing"}, ""),
        ({"kind": "sd"}, ""),
    ):
        assert default_place([card], [BOOT, BLANK._replace(**change)]) == expected, change
    for facts, expected in (
        ({}, "/usb"),
        ({"problem": "permission"}, ""),
        ({"unsafe_file_system": "exFAT"}, ""),
    ):
        assert default_place([card, DataLocation("/usb", GB, GB, "usb", **facts)], []) == expected


def test_some_space_is_left_for_the_system() -> None:
    assert capacity_of(DataLocation("/d", 100 * GB, 200 * GB), 80) == 80 * GB
    assert capacity_of(DataLocation("/d", 20 * GB, 200 * GB), 95) == 15 * GB
    assert capacity_of(DataLocation("/d", 6 * GB, 200 * GB), 80) == 2.4 * GB


@pytest.mark.parametrize("bucket", ["files", PURPOSES["mastodon"], "region-garage"])
def test_snippets_hold_this_node_and_nothing_of_the_examples(bucket: str) -> None:
    access = BucketAccess("http://box.local:4000", "home", bucket, "GKmine", "my-secret")
    found = {each.name: each.text for each in snippets(access)}
    assert set(found) == {
        "aws", "rclone", "restic", "nextcloud", "mastodon", "synapse", "peertube", "cyberduck",
    }  # fmt: skip
    for name, text in found.items():
        assert "GKmine" in text and "my-secret" in text and "box.local" in text, name
        assert not {EXAMPLE_KEY, EXAMPLE_SECRET, EXAMPLE_HOST} & set(text.split("'")), name
        assert EXAMPLE_SECRET not in text and EXAMPLE_HOST not in text and "3900" not in text
        assert "region" not in text or "home" in text or name == "cyberduck", name
        assert bucket in text or name == "rclone", name


def test_snippets_for_a_folder_keep_its_name_as_text_and_generate_a_password(tmp_path) -> None:
    prefix = "Paul's $(exit 1) files/"
    access = BucketAccess("http://box:3900", "garage", "laptop", "GKmine", "secret", None, prefix)
    found = {each.name: each.text for each in snippets(access)}
    assert set(found) == {"aws", "rclone", "restic", "cyberduck"}
    programs = 'restic() { echo "$RESTIC_REPOSITORY"; }; aws() { echo "$3"; }\n'

    def run(name, home):
        (tmp_path / home).mkdir(exist_ok=True)
        settings = os.environ | {"HOME": str(tmp_path / home)}
        command = ["sh", "-ec", programs + found[name]]
        return subprocess.check_output(command, env=settings, text=True).splitlines()

    assert run("aws", "a")[1] == f"s3://laptop/{prefix}"
    first, again, other = (run("restic", home) for home in "aab")
    assert first[1] == "s3:http://box:3900/laptop/Paul%27s%20%24%28exit%201%29%20files/laptop"
    assert first == again != other
    assert (tmp_path / "a/.restic-password").stat().st_mode & 0o777 == 0o600


def test_snippets_use_https_and_the_website_of_a_public_domain() -> None:
    site = "https://media.s3900.example"
    access = BucketAccess("https://s3900.example", "garage", "media", "GKmine", "my-secret", site)
    found = {each.name: each.text for each in snippets(access)}
    assert not [name for name, text in found.items() if "http://" in text or "example.org" in text]
    assert "endpoint = https://s3900.example\n" in found["rclone"]
    assert "=s3:https://s3900.example/media/laptop\n" in found["restic"]
    for line in ("'hostname' => 's3900.example',", "'port' => 443,", "'use_ssl' => true,"):
        assert line in found["nextcloud"]
    for line in ("ENDPOINT=https://s3900.example", "ALIAS_HOST=media.s3900.example"):
        assert f"S3_{line}\n" in found["mastodon"]
    assert "endpoint: 'https://s3900.example'" in found["peertube"]
    assert "Port: 443\n" in found["cyberduck"]


async def test_the_default_path_returns_to_the_disk_until_the_node_runs() -> None:
    progress = WizardProgress(files := SimFiles(), WHERE)
    await progress.advance(WizardEvent.CLAIMED)
    await progress.save_drafts(path="/mnt/disk", cluster="join", more="")
    again = WizardProgress(files, WHERE)
    assert again.page() == "/setup/storage" and not again.may_show("cluster")
    await again.advance(WizardEvent.LAID_OUT)
    assert again.page() == "/setup/connect" and "place" not in again.pages
    await again.advance(WizardEvent.GIVEN_UP)
    assert "cluster" in again.pages, "a box that lost its disk is offered the recovery"
