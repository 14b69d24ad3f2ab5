"""Tests the jobs of automatic updates against a web server. The tests run each due job."""

import errno
import re
import subprocess
from pathlib import Path
from unittest import mock

import pytest
from nacl.signing import SigningKey

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import StorageFailed, UpdateRefused
from garage_lite.core.lsm.manifest import FORMAT
from garage_lite.privileged.protocol import Refused
from garage_lite.services.auto_update import service, updater
from garage_lite.services.auto_update.rules import Wait, wait_for_peers
from garage_lite.updates import freshness, key, package, program, trial
from garage_lite.updates.manifest import MANIFEST_NAME, signed_header
from garage_lite.updates.program import InstallKind, require_runnable
from tests.services.auto_update.box import release, serve
from tests.support.waiting import until_async
from tests.updates.programs import KEY, make_update, manifest_of
from tests.updates.releases import key_change, keys


async def test_it_looks_daily_and_says_nothing_about_itself(box):
    await box.service.change("notify", None)
    for hours in (0, 23, 1):
        await box.after(hours)
    assert box.service.available() == "99.0" and not box.installed
    await box.service.change("off", None)
    await box.after(48)
    (path, headers), _ = box.releases.requests
    assert path == "/garage-lite.update" and headers.pop("User-Agent") == "garage-lite"
    assert set(headers) == {"Host", "Accept", "Accept-Encoding"}


async def test_a_package_without_a_key_says_how_to_update_it(box, monkeypatch):
    async def shown():
        status = await box.updater.status()
        return status["takesUpdates"], status.get("advice")

    monkeypatch.setattr(key, "PUBLIC_KEY", "")
    assert await shown() == (True, None)
    monkeypatch.setattr(key, "SECOND_KEY", "")
    assert await shown() == (False, "no_key")


async def test_it_waits_for_the_owners_night_a_trusted_clock_and_its_turn(box):
    await box.service.change("install", -300)
    assert (await box.after())["waitingFor"] == "night"
    box.is_sane = False
    assert (await box.after(4))["waitingFor"] == "clock"
    box.is_sane, box.waits = True, [None, Wait.BACKUP]  # It begins during the download.
    assert (await box.after())["waitingFor"] == "backup" and not box.installed
    await box.after(1)
    assert box.installed == ["99.0"]


@pytest.mark.parametrize("record", ["99.0\nit exited\n", "", "\0\n\0"])
async def test_a_failed_version_is_reported_and_repeated_only_on_request(box, record):
    await box.after()
    (box.directory / "failed").write_text(record)
    await box.restart()
    await box.after(24)
    assert box.installed == ["99.0"] and "99.0 is not tried again" in box.service.problem()
    assert box.service.available() is None
    box.service.install("99.0")
    await box.after(12)
    box.publish("99.1")
    await box.after(12)
    assert box.installed == ["99.0", "99.0", "99.1"]


async def test_a_trial_that_does_not_end_is_reported(box):
    await box.service.change("notify", None)
    (box.directory / "trial").touch()
    assert (await box.after())["error"] is box.service.problem() is None
    assert (await box.after(1))["error"] == box.service.problem() == service.NOT_FINAL
    (box.directory / "trial").unlink()
    assert box.service.problem() is None


async def test_a_program_that_cannot_replace_itself_promises_no_update(box, monkeypatch):
    """Root may write to any directory that exists."""
    (box.directory / "new").write_text("99.0")
    box.releases.publish(box.directory / "new", "99.0")
    monkeypatch.setattr(box.updater, "method", updater.SingleFileUpdate)
    monkeypatch.setattr(program, "program_path", lambda _: f"{box.directory}/gone/garage-lite")
    status = await box.after(12)
    assert f"can't write to {box.directory}/gone," in status["available"]["refusal"]
    assert not status["waitingFor"] and box.service.problem() == status["available"]["refusal"]
    with pytest.raises(UpdateRefused, match="can't write"):
        box.service.install("99.0")


async def test_a_release_with_a_new_data_format_installs_by_itself(box):
    box.publish("99.0", format=FORMAT + 1)
    await box.after()
    assert box.installed == ["99.0"]


async def test_a_release_that_cannot_open_the_stored_format_is_refused(box):
    box.publish("99.0", format=FORMAT + 2, reads=FORMAT + 1)
    assert "intermediate version" in (await box.after())["available"]["refusal"]
    assert not box.installed


async def test_a_withdrawn_or_foreign_release_is_not_installed(box):
    assert (await box.after(12))["available"]
    box.publish("0.0.1")
    assert "available" not in await box.after(12)
    box.publish("99.0", key=SigningKey(b"x" * 32))
    assert "signature is not valid" in (await box.after(24))["error"] and not box.installed


EVERYDAY, NEXT = SigningKey(b"l" * 32), SigningKey(b"n" * 32)
"""The box has EVERYDAY as its first key, and KEY as its offline key."""
HALF_A_YEAR = 180 * 24


async def test_an_older_list_is_reported_after_a_restart_until_the_cache_recovers(box):
    withdrawn = serve(box, release(box, "99.0"))
    box.hours += 24
    current = serve(box, release(box, "0.1"))
    assert (await box.after())["error"] is None
    box.releases.files[MANIFEST_NAME] = withdrawn
    await box.restart()
    status = await box.after()
    assert status["staleList"] == "older" and "old list" in box.service.problem() == status["error"]
    assert not (status["checkedAt"] or box.installed or box.service.available())
    box.releases.files[MANIFEST_NAME] = current
    status = await box.after(1)
    assert status["checkedAt"] and not (status["error"] or box.service.problem())


async def test_a_restart_does_not_end_the_report_of_an_older_list(box):
    older = serve(box, release(box, "0.1"))
    box.hours += 24
    current = serve(box, release(box, "0.1"))
    checked = (await box.after())["checkedAt"]
    box.releases.files[MANIFEST_NAME] = older
    await box.after(24)
    del box.releases.files[MANIFEST_NAME]
    await box.restart()
    assert "old list" in box.service.problem()
    assert (await box.after())["checkedAt"] == checked and "old list" in box.service.problem()
    box.releases.files[MANIFEST_NAME] = current
    await box.after(1)
    await box.restart()
    assert box.service.problem() is None


@pytest.mark.tier("medium")
async def test_checks_that_fail_for_three_days_are_reported_despite_restarts(box):
    del box.releases.files[MANIFEST_NAME]
    written = set()
    for _ in range(3):
        await box.restart()
        await box.after()
        await box.after(1)
        written.add((box.directory / service.FAILURES_FILE).stat().st_mtime_ns)
        assert box.service.problem() is None
        box.hours += 23
    assert len(written) == 1, "an idle disk must sleep"
    await box.restart()
    await box.after()
    assert box.service.problem() is None, "the network may not be up yet"
    await box.after(1)
    await box.restart()
    assert "404" in box.service.problem()
    await box.service.change("off", None)
    await box.service.change("notify", None)
    assert box.service.problem() is None


@pytest.mark.tier("medium")
async def test_failed_downloads_stay_reported_until_there_is_another_release(box):
    box.releases.files["new.deb"] = b"99.1"
    for hours in (0, 1, 23):
        await box.after(hours)
    problem = box.service.problem()
    assert "attempt to install failed" in problem
    await box.restart()
    await box.after(12)
    assert box.service.problem() == problem
    box.publish("99.2")
    await box.after(24)
    await box.restart()
    assert box.service.problem() is None


@pytest.mark.parametrize("content", ["", "[]", '{"checked_ms": 1e99}', '{"check_problem": 1}'])
def test_a_damaged_record_of_failures_counts_as_none(tmp_path, content):
    (tmp_path / service.FAILURES_FILE).write_text(content)
    assert service.load_failures(LocalFiles(), str(tmp_path)) == service.Failures()


async def test_the_release_of_an_expired_list_is_installed_only_on_request(box):
    serve(box, release(box, "99.0"))
    status = await box.after(HALF_A_YEAR)
    assert "expired on 1970-06-30" in box.service.problem() == status["error"]
    assert box.service.available() == "99.0" and not (box.installed or status["checkedAt"])
    box.service.install("99.0")
    await box.after()
    assert box.installed == ["99.0"]


@pytest.mark.tier("medium")
async def test_a_corrected_clock_leaves_no_trace(box):
    serve(box, release(box, "99.0"))
    assert (await box.after(20 * HALF_A_YEAR))["staleList"] == "expired"
    box.hours = 3
    await box.restart()
    assert (await box.after())["error"] is None and box.installed == ["99.0"]


@pytest.mark.tier("medium")
async def test_a_replaced_key_is_refused_before_any_release_is_installed(box):
    async def upload(signer):
        content = signed_header(manifest_of(file, "98.0"), signer, file.name) + file.read_bytes()
        await box.updater.upload(mock.AsyncMock(side_effect=[content, b""]))

    await box.service.change("notify", None)
    changes = [key_change(KEY, keys(EVERYDAY, KEY), keys(NEXT, KEY))]
    headers = release(box, "98.0"), release(box, "99.0", NEXT)
    serve(box, *headers, signer=NEXT, key_changes=changes)
    assert (await box.after())["available"]["version"] == "98.0"
    await box.restart()
    box.hours += 24
    serve(box, release(box, "99.1", EVERYDAY), signer=EVERYDAY)
    assert "signature is not valid" in (await box.after())["error"]
    box.publish("99.1", key=EVERYDAY)
    assert "signature is not valid" in (await box.after(1))["error"]
    file = box.directory / "98.0.deb"
    with pytest.raises(UpdateRefused, match="has replaced"):
        await upload(EVERYDAY)
    await upload(KEY)


@pytest.mark.tier("medium")
async def test_an_old_file_can_be_uploaded_and_changes_no_verdict(box):
    await box.service.change("notify", None)
    serve(box, release(box, "99.0"))
    await box.after()
    remembered = (box.directory / freshness.FILE).stat()
    content = make_update(box.directory / "new.deb", "98.0", date="1960-01-01").read_bytes()
    await box.updater.upload(mock.AsyncMock(side_effect=[content, b""]))
    assert (await box.updater.status())["ready"] == "98.0"
    assert (await box.after(24))["error"] is None
    assert (box.directory / freshness.FILE).stat().st_mtime_ns == remembered.st_mtime_ns


@pytest.mark.tier("medium")
async def test_a_damaged_record_a_full_disk_and_another_address_stop_no_check(box, monkeypatch):
    await box.service.change("notify", None)
    (record := box.directory / freshness.FILE).write_text('{"keys": 1}')
    older = serve(box, release(box, "98.0"))
    box.hours += 1
    serve(box, release(box, "99.0"))
    with mock.patch.object(service, "save_seen", side_effect=OSError(errno.ENOSPC, "No space")):
        assert (await box.after())["error"] is None
    await box.after(24)
    assert "99.0" in record.read_text()
    box.releases.files[MANIFEST_NAME] = older
    monkeypatch.setattr(key, "RELEASE_URL", key.RELEASE_URL.rstrip("/"))
    await box.restart()
    assert (await box.after())["error"] is None


@pytest.mark.tier("medium")
async def test_a_recovered_list_is_not_blamed_for_a_failed_download(box):
    box.releases.files["new.deb"] = b"99.x"
    await box.after()
    current = box.releases.files
    box.publish("0.1")
    assert "old list" in (await box.after(36))["error"]
    box.releases.files = current
    assert (await box.after(1))["error"] is None


FAULTS = (
    *(b"HTTP/1.1 %d No\r\n\r\n" % status for status in (403, 404, 410, 429, 500, 503)),
    b"HTTP/1.1 301 Loop\r\nLocation: /new.deb\r\n\r\n",
    b"HTTP/1.1 302 Broken\r\nLocation: http://[\r\n\r\n",
    b"HTTP/1.1 302 To a port without TLS\r\nLocation: https://127.0.0.1:PORT/\r\n\r\n",
    b"HTTP/1.1 200 OK\r\n\r\n<html>Accept our terms to use this Wi-Fi</html>",
    b"HTTP/1.1 200 OK\r\nContent-Length: 900\r\n\r\n99",
    b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    b"HTTP/1.1 200 OK\r\n\r\n",
    b"SSH-2.0\r\n",
    b"",
)


@pytest.mark.tier("slow")
@pytest.mark.parametrize("mode", ["install", "notify"])
@pytest.mark.parametrize("name", [MANIFEST_NAME, "new.deb"])
async def test_no_failure_of_the_server_is_final(box, mode, name):
    await box.service.change(mode, None)
    if mode == "notify":
        await box.after()
        box.service.install("99.0")
    for fault in FAULTS:
        response = fault.replace(b"PORT", b"%d" % box.releases.server_port)
        box.releases.responses = {name: response, "new.deb": response}
        box.releases.requests.clear()
        status = await box.after(24)
        assert f"/{name}" in dict(box.releases.requests), fault
        assert "internal error" not in status["error"] and "failed" not in status, fault
    box.releases.responses = {}
    assert (await box.after(24))["error"] is None and box.installed == ["99.0"]


@pytest.mark.tier("medium")
async def test_a_request_outlasts_a_stale_cache(box):
    await box.service.change("notify", None)
    older = serve(box, release(box, "98.0"))
    box.hours += 1
    current = serve(box, release(box, "99.0"))
    await box.after()
    box.service.install("99.0")
    box.releases.files[MANIFEST_NAME] = older
    assert (await box.after())["staleList"] == "older" and not box.installed
    box.releases.files[MANIFEST_NAME] = current
    await box.after(service.RETRY_SECONDS // 3600)
    assert box.installed == ["99.0"]


async def test_a_damaged_download_is_repeated_and_reported_if_it_lasts(box):
    box.releases.files["new.deb"] = b"99.x"
    for _ in range(service.FAILED_ATTEMPTS_MAX):
        assert box.service.problem() is None
        await box.after(24)
    assert re.match("The last attempt to install failed: .*does not match", box.service.problem())
    box.publish("99.0")
    await box.after(1)
    assert box.installed == ["99.0"]


async def test_a_full_disk_changes_nothing(box, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left")

    monkeypatch.setattr(service, "save_settings", fail)
    with pytest.raises(StorageFailed):
        await box.service.change("off", None)
    status = await box.after()
    assert status["mode"] == "install" and "No space" in status["error"] and not box.installed


@pytest.mark.parametrize("step", ["unpack", "install"])
async def test_a_lack_of_space_is_not_a_failure_of_the_version(box, monkeypatch, step):
    def unpack(_, path, version, head):
        patch = (Path(__file__).parents[3] / "packaging/unpacking.patch").read_text()
        said = re.search(r'PYI_ERROR\(("garage-lite unpacks.*")', patch)[1]
        done = subprocess.CompletedProcess([], 255, "", said)
        with mock.patch.object(subprocess, "run", return_value=done):
            require_runnable(path, version)

    async def install(_):
        raise Refused("failed", "The update needs 200 MiB free in /var/lib. Nothing was changed.")

    with monkeypatch.context() as full:
        if step == "unpack":
            full.setattr(updater.PackageUpdate, "finish_receiving", unpack)
        else:
            full.setattr(box.privileged, "call", install)
        for _ in range(service.FAILED_ATTEMPTS_MAX):
            assert "failed" not in await box.after(24)
    assert "MiB" in box.service.problem() and not box.updater.last_failure()
    assert not (box.directory / package.PACKAGE_FILE).exists()
    await box.restart()
    await box.after(24)
    assert box.installed == ["99.0"]


@pytest.mark.parametrize(
    ("error", "why"), [(Refused("failed", "No space."), "No space."), (KeyError(), "(KeyError)")]
)
async def test_an_upload_that_is_not_installed_is_reported(box, error, why):
    async def upload():
        await box.updater.upload(mock.AsyncMock(side_effect=[content, b""]))
        assert (await box.updater.status())["ready"] == "99.0"

    content = make_update(box.directory / "new.deb", "99.0").read_bytes()
    box.privileged.call = mock.AsyncMock(side_effect=error)
    await upload()
    await box.updater.start_install("99.0")
    assert box.updater.lock.locked()
    await until_async(lambda: not box.updater.lock.locked())
    status = await box.updater.status()
    assert status["ready"] is None and why in status["failed"]["why"]
    await upload()


async def test_damaged_settings_mean_off(box):
    (box.directory / "updates.json").write_text("[]")
    await box.restart()
    await box.after()
    assert box.service.problem() == service.DAMAGED and not box.releases.requests


@pytest.mark.tier("medium")
async def test_a_package_is_on_trial_until_its_installer_has_decided(box, monkeypatch):
    monkeypatch.setattr(trial, "installed_as", lambda: InstallKind.FOLDER)
    (box.directory / "trial").mkdir()
    async with trial.watching_trial() as final:
        assert "not finished" in (await box.after())["error"] and not final.is_set()
        (box.directory / "trial").rmdir()
        await final.wait()


@pytest.mark.parametrize(
    ("peer", "errors", "wait"),
    [
        ({"failed": {"version": "98.0"}}, [], None),
        ({}, ["NoSuchEndpoint (404): no such operation"], Wait.UNHEALTHY),
        ({}, ["The node is not connected."], Wait.UNHEALTHY),
        ({"updating": True}, [], Wait.OTHER_UPDATE),
        ({"uptimeSecs": 20}, [], Wait.OTHER_UPDATE),
        ({"backupRunning": True}, [], Wait.BACKUP),
        ({"failed": {"version": "99.0"}}, [], Wait.FAILED_ELSEWHERE),
    ],
)
def test_any_peer_can_hold_an_update_back(peer, errors, wait):
    idle = {"updating": False, "failed": None, "uptimeSecs": 900, "backupRunning": False}
    assert wait_for_peers([idle, idle | peer], errors, "99.0") is wait
