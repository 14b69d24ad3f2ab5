"""Tests what a recovery code reads after a wipe, and the import of a carried folder."""

import asyncio
import os
from dataclasses import replace
from unittest import mock

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.services.backup.history import RESTORED_STATE
from garage_lite.services.backup.repository.backend import KEY_FILE, BackupFailed
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.repository.root import (
    ROOT,
    ROOT_COPY,
    Owner,
    Root,
    encode_key_file,
    parse_root,
)
from garage_lite.services.friends import carried, copies, link, record, recovery
from garage_lite.services.friends.protocol import LATEST_US
from tests.services.friends.boxes import (
    ENTROPY,
    PASSPHRASE,
    SPACE,
    listed,
    new_keys,
    pack_name,
    root_file,
    write_root,
)
from tests.support.waiting import until_async

PACKS = {pack_name(1): b"one" * 2000, pack_name(2): b"two"}


async def back_up(backend, keys):
    for name, content in PACKS.items():
        await backend.write(name, [content])
    await write_root(backend, root := root_file(keys, 1000))
    return {ROOT: root, **PACKS}


async def recovered(code, passphrase=PASSPHRASE, **options):
    """Return the files that a recovery sees, and whether it has skipped a newer state."""
    found = await recovery.recover(code, passphrase, ENTROPY, **options)
    async with found.connect() as backend:
        names = [ROOT, *(name for name, _ in await listed(backend))]
        with pytest.raises(BackupFailed, match="only reads"):
            await backend.remove(ROOT)
        return {n: await backend.read(n, 0, 10**6) for n in names}, found.earlier_ms is not None


async def delete_all(backend):
    for name, _ in await listed(backend, ""):
        await backend.remove(name)


async def overwrite_all(backend):
    for name, _ in await listed(backend, ""):
        await backend.write(name, [b"junk"])
    await backend.write(pack_name(3), [b"junk"])


async def replace_with_other_backups(backend):
    await delete_all(backend)
    for keys in (Keys(), new_keys("another passphrase")):
        await write_root(backend, root_file(keys, 2000))
    await write_root(backend, root_file(new_keys()))


async def damage_only_packs(backend):
    await backend.remove(pack_name(1))
    await backend.write(pack_name(2), [b"junk"])


@pytest.mark.parametrize(
    "attack", [delete_all, overwrite_all, replace_with_other_backups, damage_only_packs]
)
async def test_a_recovery_sees_the_backup_as_it_was(pair, attack):
    host, guest = pair
    files = await back_up(guest.backend(), new_keys())
    code = guest.friends.recovery_code("host")
    assert await recovered(code) == (files, False)
    await attack(guest.backend())
    await guest.stop()
    await host.stop()
    await host.start()
    assert await recovered(code) == (files, attack is not damage_only_packs)


async def test_a_time_selects_the_state_before_a_valid_but_useless_backup(pair):
    backend, keys = pair[1].backend(), new_keys()
    files = await back_up(backend, keys)
    await write_root(backend, junk := root_file(keys, 5000))
    code = pair[1].friends.recovery_code("host")
    assert (await recovered(code))[0][ROOT] == junk
    attack_us = (await backend.history(ROOT_COPY, LATEST_US))[0].time_us
    assert await recovered(replace(code, before_us=attack_us)) == (files, False)
    assert await recovered(code, at_ms=4999) == (files, True)
    assert (await recovered(code, at_ms=1))[0][ROOT] == junk
    for before_us in (0, attack_us):  # Choosing an older generation is no sign of an intruder.
        timed = replace(code, before_us=before_us)
        found = await recovery.recover(timed, PASSPHRASE, ENTROPY, at_ms=4999)
        assert found.is_compromised == bool(before_us)
    with pytest.raises(BackupFailed, match="no state of the backup from before that time"):
        await recovered(replace(code, before_us=1))


async def test_a_restore_of_the_host_ends_an_invitation_that_was_used_since(pair):
    host, guest = pair
    before_use = replace(host.friends.named("guest").friend, key=None)
    await guest.stop()
    await host.friends.stop()
    state = {"friends": record.encode([before_use]), RESTORED_STATE: b'[1, "ab"]'}
    await host.node.state.set_together(state)
    await host.stop()
    await host.start()
    await guest.start()
    with pytest.raises(BackupFailed, match="Remove the friend and pair again"):
        await asyncio.wait_for(guest.backend().status(), 30)
    await guest.friends.remove("host", delete_backup=False)
    await guest.friends.add(await host.invite(), "host", 0)
    assert (await guest.backend().status()).space == SPACE


async def test_a_wrong_passphrase_gets_the_root_that_says_so(pair):
    files = await back_up(pair[1].backend(), new_keys())
    await overwrite_all(pair[1].backend())
    assert (await recovered(pair[1].friends.recovery_code("host"), "wrong"))[0] == files


async def test_a_host_behind_nat_dials_the_recovery(new_box):
    host, guest = await new_box(is_reachable=False), await new_box()
    await host.friends.add(await guest.invite("host", 0), "guest", SPACE)
    files = await back_up(guest.backend(), new_keys())
    code, waits = guest.friends.recovery_code("host"), []
    await guest.stop()
    assert await recovered(code, on_wait=waits.append) == (files, False)
    assert [each.port for each in waits] == [guest.port]


async def test_a_new_node_takes_the_friendship_over(pair, new_box):
    files = await back_up(pair[1].backend(), new_keys())
    code, new = pair[1].friends.recovery_code("host"), await new_box()
    await pair[1].stop()
    await new.friends.add(code, "host", 0)
    assert await new.backend().read(ROOT, 0, 10**6) == files[ROOT]


async def test_a_thief_who_keeps_connecting_does_not_end_a_restore():
    class Open:
        def __init__(self, host):
            self.link, self.remote_host, self.closed = self, host, asyncio.Future()

        def close(self, why):
            self.closed.set_result(why)

    links, owner = link.LinkSet(), Open("owner")
    for each in (owner, *(Open("thief") for _ in range(20))):
        links.add(each)
    assert not owner.closed.done() and len(links.links) == link.LINKS_MAX


async def test_a_new_passphrase_opens_earlier_states_and_an_old_one_no_later_ones(pair):
    _, guest = pair
    backend, old = guest.backend(), new_keys()
    new = old.wrapped_with("new", ENTROPY.token)
    for keys, made_ms in ((old, 1000), (new, 2000)):
        stub = Root("id", 0, Owner("a", "b"), Retention())
        await backend.write(KEY_FILE, [encode_key_file(stub, keys, ENTROPY.token)])
        await write_root(backend, root_file(keys, made_ms))
    first_us = (await backend.history(ROOT, LATEST_US))[-1].time_us
    earlier = await recovery.choose_state(backend, "new", first_us + 1)
    assert earlier.time_us == first_us
    assert parse_root(earlier.root).wrapped == parse_root(earlier.key_file).wrapped == new.wrapped
    by_old = await recovery.choose_state(backend, PASSPHRASE)
    assert by_old.time_us == first_us and not by_old.is_newest_usable
    assert by_old.is_newer_locked and not earlier.is_newer_locked


async def test_the_states_on_offer_leave_out_those_that_can_have_no_generation(pair):
    backend, keys, code = pair[1].backend(), new_keys(), pair[1].friends.recovery_code("host")
    await write_root(backend, root_file(keys))
    assert await recovery.usable_history(code, ENTROPY) == []
    await back_up(backend, keys)
    await write_root(backend, b"junk")
    _, good, _ = await recovery.history(code, ENTROPY)
    assert await recovery.usable_history(code, ENTROPY) == [good]
    assert not (await recovery.choose_state(backend, PASSPHRASE)).is_newer_locked


def folder_with(path, files):
    for name, content in files.items():
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_bytes(content)
    return str(path)


async def test_a_carried_folder_is_imported_without_its_links_and_other_files(pair, tmp_path):
    host, guest = pair
    keys = new_keys()
    key_file = encode_key_file(Root("id", 0, Owner("a", "b"), Retention()), keys, ENTROPY.token)
    files = {ROOT: root_file(keys, 1000), KEY_FILE: key_file, **PACKS}
    disk = tmp_path / "disk"
    folder = folder_with(disk, {**files, "packs/01/notes.txt": b"other"})
    folder_with(tmp_path / "private", {pack_name(4): b"the host's", "secret": b"the host's"})
    (disk / "packs/03").mkdir()
    (disk / pack_name(3)).symlink_to(tmp_path / "private/secret")
    (disk / "packs/04").symlink_to(tmp_path / "private/packs/04")
    await host.friends.start_import("guest", folder)
    job = host.last_copy("import")
    await until_async(lambda: not job.is_running)
    found = {
        n: await guest.backend().read(n, 0, 10**6) for n, _ in await listed(guest.backend(), "")
    }
    assert job.error is None and found == {**files, ROOT_COPY: files[ROOT]}
    with pytest.raises(InvalidArgument, match="already has a backup"):
        await host.friends.start_import("guest", folder)


@pytest.mark.parametrize("end", ["cancel", "restart", "power cut", "bug"])
async def test_an_import_that_breaks_off_is_not_shown_as_complete(new_box, tmp_path, end):
    async def content(path):
        begun.set()
        if end == "bug":
            raise KeyError
        yield await asyncio.Future()

    host, begun = await new_box(), asyncio.Event()
    await host.invite()
    folder = folder_with(tmp_path / "disk", {ROOT: root_file(new_keys(), 1000), **PACKS})
    with mock.patch.object(carried, "_content", content):
        await host.friends.start_import("guest", folder)
        await begun.wait()
    if end == "cancel":
        host.friends.copies.cancel(host.friends.named("guest").friend)
    if end in ("cancel", "bug"):
        await host.last_copy("import").job.wait()
    if end == "power cut":
        host.last_copy("import").job.save = None
    await host.stop()
    report = (await host.start()).last_copy("import")
    assert not report.is_running and report.is_canceled == (end == "cancel")
    assert ("internal error" if end == "bug" else "stopped") in report.error


async def test_a_repeated_import_replaces_a_file_that_was_cut_short(pair, tmp_path):
    host, guest = pair
    name, whole = next(iter(PACKS.items()))
    await guest.backend().write(name, [whole[:-1]])
    folder = folder_with(tmp_path / "disk", {ROOT: root_file(new_keys(), 1000), **PACKS})
    await host.friends.start_import("guest", folder)
    await host.last_copy("import").job.wait()
    assert host.last_copy("import").error is None
    assert await guest.backend().read(name, 0, len(whole)) == whole


async def test_a_report_lasts_a_week_and_ends_with_the_friendship(new_box, tmp_path):
    async def after_restart():
        await host.stop()
        return (await host.start()).last_copy("import")

    host = await new_box()
    await host.invite()
    folder = folder_with(tmp_path / "disk", {ROOT: root_file(new_keys(), 1000), **PACKS})
    await host.friends.start_import("guest", folder)
    await host.last_copy("import").job.wait()
    report = await after_restart()
    assert report.error is None and report.done_bytes == sum(map(len, PACKS.values()))
    host.clock.ahead_us = copies.REPORT_MS * 1000
    assert await after_restart() is None
    (saved,) = host.directory.rglob("friend-copies/*")
    saved.write_text("[]")
    assert await after_restart() is None
    await host.friends.remove("guest", delete_backup=False)
    assert not saved.exists()


async def test_an_unusable_folder_is_refused(new_box, tmp_path):
    host = await new_box()
    await host.invite(space=2_000_000)
    large = {ROOT: root_file(new_keys(), 1), pack_name(1): os.urandom(2_000_000)}
    for folder, message in [
        ("disk", "absolute path"),
        (str(tmp_path / "absent"), "can't read"),
        (folder_with(tmp_path / "plain", {ROOT: root_file(Keys(), 1)}), "no encrypted backup"),
        (folder_with(tmp_path / "large", large), "larger than the space"),
    ]:
        with pytest.raises(InvalidArgument, match=message):
            await host.friends.start_import("guest", folder)
    assert (await host.friends.named("guest").files.status()).used == 0
