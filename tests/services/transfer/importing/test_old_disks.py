"""An import loses nothing that is here, and its report shows what is only at the source."""

import errno
import os
import re
import threading

import pytest

from garage_lite.privileged.folder_reader import FolderReader
from garage_lite.services.transfer.importing import journal
from garage_lite.services.transfer.importing.record import Cause, FolderAccess
from garage_lite.services.transfer.importing.service import Imports
from tests.services.transfer.importing.folders import (
    before_reading,
    failures,
    importing_node,  # noqa: F401
    write_files,
)
from tests.support.waiting import until_async


async def contents(site):
    keys = re.findall("<Key>(.*?)</Key>", (await site.world.call("GET", "/files")).body.decode())
    return {key: (await site.read(key)).body for key in keys}


def causes(record):
    return {each.message.code.removeprefix("import."): each.places for each in record.causes}


async def full_list(site, record):
    lines, offset = [], 0
    while offset is not None:
        text, offset = await site.imports.read_list(record.id, offset)
        lines += [line.split("\t")[0].removeprefix("files/") for line in text.splitlines()]
    return sorted(lines)


def fill_card(site, files):
    write_files(site.folder, files)
    for name in files:
        os.utime(site.folder / name, (1, 1))


async def test_each_name_in_another_encoding_gets_its_own_key(site):
    names = {
        "Österreich/Größe €": b"\xd6sterreich/Gr\xf6\xdfe \x80",
        "%8E%CA%90^.jpg": "写真.jpg".encode("shift_jis"),
        **{"café": "café".encode(), "caf%E9": b"caf\xe9", "à": "à".encode(), "%E0": b"%E0"},
    }
    write_files(site.folder, {os.fsdecode(raw): raw for raw in (*names.values(), b"\xe0")})
    assert causes(await site.run()) == {
        "renamed": {"Österreich/Größe €": 1, "%8E%CA%90^.jpg": 1, "caf%E9": 1},
        "encoding": {"\\xe0": 1},
    }
    assert await contents(site) == names


async def test_a_reused_card_keeps_every_photo_once(site):
    await site.world.call("PUT", "/files/a%20(3).jpg/x", body=b"x")
    for photo in (b"1", b"2", b"3", b"2"):
        fill_card(site, {"a.jpg": photo} | ({} if photo == b"1" else {"a (2).jpg": b"own"}))
        assert (await site.run(keep_both=True)).is_complete
    others = {"a (2).jpg": b"own", "a (3).jpg/x": b"x", "a (5).jpg": b"3"}
    assert await contents(site) == {"a.jpg": b"1", "a (4).jpg": b"2", **others}
    fill_card(site, {"a.jpg": b"3"})
    for key in ("a%20(4).jpg", "a.jpg"):
        await site.world.call("DELETE", f"/files/{key}")
        assert (await site.run(check=True)).is_complete
        assert (await site.run(keep_both=True)).report.sum().copied == 0
    fill_card(site, {"a (5).jpg": b"of the card"})
    assert failures(await site.run()).keys() == {"a (5).jpg"}


async def test_a_check_changes_nothing_and_a_replacement_is_named(site):
    fill_card(site, dict.fromkeys(("same", "other", "deleted"), b"1"))
    await site.run()
    await site.world.call("DELETE", "/files/deleted")
    fill_card(site, {"other": b"2"})
    record = await site.run(check=True)
    assert causes(record) == {"missing": {"deleted": 1}, "differs": {"other": 1}}
    assert await contents(site) == {"same": b"1", "other": b"1"}
    record = await site.run(recheck=True)
    assert causes(record) == {"replaced": {"other": 1}}
    assert await full_list(site, record) == ["other"]


async def test_no_cause_hides_another(site, monkeypatch):
    write_files(site.folder, {"Windows/a": b"x", "2040/a": b"x", "2040.jpg": b"x"})
    links = {f"Windows/{n}": "0x80000017" for n in range(120)} | {"OneDrive": "0x9000701a"}
    for name, tag in links.items():
        (site.folder / name).symlink_to(f"unsupported reparse tag {tag}")

    def lstat(name, real=os.lstat, **options):
        if name in (b"2040", b"2040.jpg"):
            raise OSError(errno.EOVERFLOW, "Value too large")
        return real(name, **options)

    monkeypatch.setattr(os, "lstat", lstat)
    monkeypatch.setattr(journal, "PAGE_BYTES", 1000)
    assert causes(record := await site.run()) == {
        **{"reparse": {"Windows/": 120}, "cloud": {"OneDrive": 1}},
        **{"whole_folder": {"2040/": 1}, "date": {"2040.jpg": 1}},
    }
    assert await full_list(site, record) == sorted([*links, "2040/", "2040.jpg"])


def test_many_folders_are_counted_as_their_tree():
    cause = Cause("files", "Why.", is_change=False)
    for key in ("top", *(f"Windows/{n % 50}/{n}/x" for n in range(500)), "Photos/a", "Photos/b"):
        cause.add(key)
    assert cause.places == {"Windows/...": 500, "Photos/": 2, "": 1}


async def test_a_list_that_cannot_be_saved_says_so(site, monkeypatch):
    def open_file(path, mode, real=site.context.files.open):
        if path.endswith((".list", ".copied")):
            raise OSError(errno.ENOSPC, "No space")
        return real(path, mode)

    monkeypatch.setattr(site.context.files, "open", open_file)
    write_files(site.folder, {"a": b"x", "garage.toml": b"x"})
    assert causes(record := await site.run()) == {"node": {"garage.toml": 1}}
    assert "is incomplete" in (await full_list(site, record))[0]
    assert await contents(site) == {"a": b"x"}


@pytest.mark.parametrize("is_older_release", [False, True])
async def test_a_resumed_import_keeps_later_changes(site, monkeypatch, is_older_release):
    names, goes_on = ("deleted", "slow-edited", "slow-old"), threading.Event()
    write_files(site.folder, dict.fromkeys((*names, "garage.toml"), b"source"))
    for name in names:
        await site.world.call("PUT", f"/files/{name}", body=b"old")
    site.world.clock.offset_s = 1
    before_reading(monkeypatch, lambda key, _: key == "deleted" or goes_on.wait())
    reader = FolderReader(str(site.folder))
    threading.Thread(target=reader.serve, daemon=True).start()
    await site.start(FolderAccess("disk", secret=reader.secret), overwrite=True)
    await until_async(lambda: site.imports.records[0].report.sum().done == 2)
    await site.world.call("DELETE", "/files/deleted")
    await site.world.call("PUT", "/files/slow-edited", body=b"later")
    if is_older_release:
        site.imports.records[0].confirmation = None
    await site.imports.stop()
    goes_on.set()
    site.imports = await Imports.load(site.context)
    assert causes(record := await site.ended())["later"] == {"deleted": 1, "slow-edited": 1}
    assert await contents(site) == {"slow-edited": b"later", "slow-old": b"source"}
    assert await full_list(site, record) == sorted([*names, "deleted", "garage.toml"])


async def test_recovered_files_are_imported(site):
    write_files(site.folder, files := {"lost+found/12/wedding.jpg": b"photo"})
    assert (await site.run()).is_complete and await contents(site) == files
