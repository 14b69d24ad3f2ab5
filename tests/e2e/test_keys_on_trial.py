"""Keys that are made during an update's trial get the same rights as at any other time."""

import json
import secrets
from contextlib import closing

import pytest
from botocore.exceptions import ClientError
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.appliance import Appliance
from tests.e2e.backup_pages import log_in
from tests.e2e.browser import PASSWORD, opened
from tests.release.nodes import ROOT, program
from tests.support.process import Key
from tests.support.volume_process import VolumeProcess

ENDLESS_TRIAL = """
import asyncio, contextlib, sys
from garage_lite.updates import trial

@contextlib.asynccontextmanager
async def never_final():
    print("The node is on trial", file=sys.stderr, flush=True)
    yield asyncio.Event()

trial.watching_trial = never_final
"""
ON_TRIAL = program(ROOT, ENDLESS_TRIAL)
KEEPS_VERSIONS = {"read": True, "write": True, "owner": False, "permanentDelete": False}


class BoxOnTrial(Appliance):
    program = ON_TRIAL


@pytest.fixture(scope="module")
def box(tmp_path_factory):
    """A box whose wizard has made the bucket "first", with a bin and one key."""
    with BoxOnTrial(tmp_path_factory.mktemp("box")) as box:
        box.start()
        box.set_up(finish=True)
        assert "The node is on trial" in box.log.read_text()
        yield box


def key_named(box, name):
    """Return the key's entry among the bucket's keys."""
    (key,) = (k for k in box.asked("GetBucketInfo?globalAlias=first")["keys"] if k["name"] == name)
    return key


def check_keeps_versions(box, key):
    assert key["permissions"] == KEEPS_VERSIONS
    secret = box.asked(f"GetKeyInfo?id={key['accessKeyId']}&showSecretKey=true")
    with closing(boto_client(Site(box.endpoint, Key.of(secret)))) as s3:
        version = s3.put_object(Bucket="first", Key="a", Body=b"a")["VersionId"]
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.delete_object(Bucket="first", Key="a", VersionId=version)


def test_the_wizards_key_may_not_delete_permanently(box):
    check_keeps_versions(box, key_named(box, "first"))


def test_the_consoles_key_may_not_delete_permanently(browser, box):
    with opened(browser) as (page, _):
        log_in(page, box, PASSWORD)
        expect(page.get_by_role("navigation").first).to_be_visible()
        page.goto(f"{box.url}/#/keys")
        page.get_by_role("button", name="New access key").click()
        dialog = page.get_by_role("dialog")
        dialog.get_by_label("Name", exact=True).fill("laptop")
        dialog.get_by_label("Space", exact=True).select_option(label="first")
        expect(dialog.get_by_label("Can delete old versions permanently")).not_to_be_checked()
        with page.expect_response("**/v2/AllowBucketKey"):
            dialog.get_by_role("button", name="Create").click()
    check_keeps_versions(box, key_named(box, "laptop"))


def test_a_root_key_may_use_every_bucket(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.support.volume_process.PROGRAM", ON_TRIAL)
    node = VolumeProcess(tmp_path)
    node.root_key = Key("admin", secrets.token_hex(20))
    with node.running(lay_out=False):
        assert "The node is on trial" in node.log.read_text()
        node.cli("json-api", "CreateBucket", json.dumps({"globalAlias": "not-its-own"}))
        with closing(boto_client(Site(node.endpoint, node.root_key))) as s3:
            s3.put_object(Bucket="not-its-own", Key="a", Body=b"a")
            assert s3.get_object(Bucket="not-its-own", Key="a")["Body"].read() == b"a"
