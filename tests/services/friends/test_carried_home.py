"""A host copies its guest's backup into a folder."""

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.services.backup.repository.backend import KEY_FILE, ROOT, ROOT_COPY
from garage_lite.services.friends import carried_home
from tests.services.friends.boxes import pack_name, write_root
from tests.support.waiting import until_async

PACKS = {pack_name(1): b"one" * 2000, pack_name(2): b"two"}
FIRST = {**PACKS, KEY_FILE: b"key", ROOT_COPY: b"first", ROOT: b"first"}


def files_in(folder):
    return {str(p.relative_to(folder)): p.read_bytes() for p in folder.rglob("*") if p.is_file()}


async def exported(host, folder):
    await host.friends.start_export("guest", str(folder))
    job = host.last_copy("export")
    await until_async(lambda: not job.is_running)
    assert job.error is None and job.done_bytes == job.total_bytes
    return files_in(folder)


@pytest.mark.tier("medium")
async def test_the_copy_is_the_backup_of_one_moment_and_can_be_repeated(pair, tmp_path):
    host, guest = pair
    backend, files, disk = guest.backend(), host.friends.named("guest").files, tmp_path / "disk"
    with pytest.raises(InvalidArgument, match="has no backup"):
        await host.friends.start_export("guest", str(disk))
    for name, content in {pack_name(9): b"pruned", "lock": b"x", **FIRST}.items():
        await backend.write(name, [content])
    await backend.remove(pack_name(9))

    await host.friends.start_export("guest", str(disk))
    await host.friends.copies.cancel(host.friends.named("guest").friend)[0].wait()
    stopped = host.last_copy("export")
    assert "stopped" in stopped.error and not (disk / ROOT).exists()

    job = await carried_home.prepare(files, str(disk), host.clock.now_us(), [])
    await backend.write(pack_name(3), [b"three"])
    await write_root(backend, b"second")
    await backend.remove(pack_name(1))
    await carried_home.run(files, job)
    assert job.error is None and files_in(disk) == FIRST

    kept = (disk / pack_name(2)).stat().st_ino
    newer = {pack_name(3): b"three", ROOT: b"second", ROOT_COPY: b"second"}
    assert await exported(host, disk) == FIRST | newer
    assert (disk / pack_name(2)).stat().st_ino == kept


@pytest.mark.tier("medium")
async def test_a_folder_that_holds_something_else_is_left_alone(pair, tmp_path):
    host, guest = pair
    await write_root(guest.backend(), b"first")
    for name in ("notes.txt", ROOT, KEY_FILE):
        (folder := tmp_path / f"with-{name}").mkdir()
        (folder / name).write_bytes(b"other")
        with pytest.raises(InvalidArgument, match="holds other files"):
            await host.friends.start_export("guest", str(folder))
        assert files_in(folder) == {name: b"other"}
    for folder, cause in (
        ("relative", "absolute path"),
        (tmp_path / "not-mounted/backup", "can't write"),
        (f"{host.node.config.metadata_dir}/backup", "Choose a new"),
    ):
        with pytest.raises(InvalidArgument, match=cause):
            await host.friends.start_export("guest", str(folder))
