"""Tests the drive with litmus, with Linux's clients, and with editors on a mounted drive."""

import io
import os
import re
import subprocess
import uuid
import zipfile
from contextlib import closing, contextmanager, suppress
from itertools import groupby
from pathlib import Path

import pytest

from tests.clients.conftest import content
from tests.clients.drives import Drive, cadaver, davfs2, entries_of, gio, gvfs_fuse, rclone
from tests.support.node_fixtures import node_of_module  # noqa: F401
from tests.support.requirements import require_programs, unavailable
from tests.support.waiting import until

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

LITMUS_TESTS = {"basic": 16, "copymove": 13, "props": 30, "locks": 41, "http": 4}
SIGNS = "#%?&+,;'"
DATE = 1_500_000_000
QUOTA = 3_000_000
SAVES = ("one", "two", "six")
OFFICE_FILES = "/usr/lib/python3/dist-packages/uno.py", "/etc/libreoffice/registry/gnome.xcd"
SCRIPT = Path(__file__).parent / "scripts" / "libreoffice_edit.py"


in_small_space = pytest.mark.parametrize("drive", ["small"], indirect=True)


@pytest.fixture(params=["account", "subfolder"])
def drive(request, node, tmp_path):
    (home := tmp_path / "home").mkdir()
    options = {"account": {}, "subfolder": {"is_limited": True}, "small": {"quota": QUOTA}}
    with closing(Drive(node, home, **options[request.param])) as made:
        yield made
    assert "Traceback" not in node.log.read_text()


@pytest.fixture
def folder(tree):
    (tree / "deep/vacant/also vacant").mkdir(parents=True)
    (tree / f"Noël {SIGNS}").mkdir()
    for seed, name in enumerate((f"Noël {SIGNS}/a {SIGNS}.txt", "100%25", "cafe\u0301", ".hidden")):
        (tree / name).write_bytes(content(100, seed))
    for path in tree.rglob("*"):
        os.utime(path, (DATE, DATE))
    return tree


@pytest.mark.parametrize("drive", ["account"], indirect=True)
def test_litmus(drive):
    require_programs("litmus")
    output = drive.run("litmus", "-k", drive.url + drive.inside, drive.user, drive.password)
    ran = re.findall(r"summary for `(\w+)': of (\d+) tests run", output)
    assert {suite: int(number) for suite, number in ran} == LITMUS_TESTS, output
    # Custom properties are acknowledged, but not stored.
    assert set(re.findall(r"\d+\. (\w+)\.* (?:FAIL|SKIPPED)", output)) <= {"propget"}, output
    whole = re.findall(r"summary for `(\w+)':.* 0 failed", output)
    assert {*whole, "props"} == set(LITMUS_TESTS), output


@pytest.mark.parametrize("connect", [rclone, cadaver, gio, gvfs_fuse, davfs2])
def test_a_folder_is_copied_renamed_and_deleted(drive, connect, folder, tmp_path):
    wanted, back, renamed = entries_of(folder), tmp_path / "back", f"Année {SIGNS}"
    with connect(drive) as client:
        client.upload(folder, "My folder")
        # gvfs-fuse uploads a file after its close() has returned.
        until(lambda: drive.stored("My folder/").keys() >= wanted.keys(), log=drive.node.log_tail)
    assert drive.stored("My folder/") == wanted
    drive.store("My folder/dated", b"old", mtime=str(DATE))
    wanted["dated"] = b"old"
    with connect(drive) as client:
        client.download("My folder", back)
        assert entries_of(back) == wanted
        client.rename("My folder", renamed)
        assert drive.stored() == {renamed: None} | {f"{renamed}/{n}": wanted[n] for n in wanted}
        client.delete(renamed)
    assert drive.stored() == {}
    assert drive.history(f"{renamed}/small.txt")[-1] == wanted["small.txt"]

    # Only rclone sends dates, and cadaver does not apply those that it gets.
    files = {name for name, data in wanted.items() if data is not None}
    dated = {name for name in files if (back / name).stat().st_mtime == DATE}
    assert dated == {rclone: files, cadaver: set()}.get(connect, {"dated"})


@pytest.mark.parametrize("drive", ["account"], indirect=True)
def test_rclone_logs_in_with_an_ordinary_key(drive, node, tmp_path):
    """Without `--obscure`, rclone takes so long a secret for one that is already obscured."""
    key = node.create_key("website")
    drive.user, drive.password = key.access_key, key.secret_key
    bucket = node.asked(f"GetBucketInfo?globalAlias={drive.bucket}")["id"]
    rights = {"accessKeyId": drive.user, "permissions": {"read": True, "write": True}}
    node.asked("AllowBucketKey", {"bucketId": bucket, **rights})
    (page := tmp_path / "page").write_bytes(b"Hello")
    with rclone(drive) as client:
        client.put(page, "index.html")
    assert drive.history("index.html") == [b"Hello"]


def test_rclone_copies_only_what_has_changed(drive, folder):
    before = (folder / "small.txt").read_bytes()
    with rclone(drive) as client:
        client.upload(folder, "copy")
        (folder / "small.txt").write_bytes(before[::-1])
        client.upload(folder, "copy")
    assert drive.history("copy/small.txt") == [before, before[::-1]]
    assert len(drive.history("copy/deep/big.bin")) == 1


@pytest.mark.parametrize("drive", ["account"], indirect=True)
@pytest.mark.parametrize("mount", [gvfs_fuse, davfs2])
def test_a_file_stays_open_across_a_restart(drive, node, mount):
    """If a PUT gets a 401, as for a stale nonce, gvfs repeats it with an empty body."""
    drive.store("notes", b"old")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with mount(drive) as client:
        with subprocess.Popen(["tee", client.path / "notes"], **pipes) as writer:
            writer.stdin.write(b"a")
            assert writer.stdout.read(1) == b"a"
            node.stop()
            node.start()
            writer.communicate(b"b")
        until(lambda: len(drive.history("notes")) > 1, pause=0.3, log=node.log_tail)
    assert drive.history("notes") == [b"old", b"ab"]


def text_of(data):
    if data.startswith(b"PK"):
        with zipfile.ZipFile(io.BytesIO(data)) as document:
            data = re.sub(rb"<[^>]*>", b"", document.read("content.xml"))
    return " ".join(data.decode().split())


def check_saves(drive, mount, name, editor):
    """Append each of SAVES to a document that contains "start"."""

    def history():
        """A client may also store the file while it is empty, or store one content repeatedly."""
        return [text for text, _ in groupby(map(text_of, filter(None, drive.history(name))))]

    wanted, names = ["start"], drive.stored().keys()
    with mount(drive) as client, editor(drive, client, name) as save:
        for word in SAVES:
            save(word)
            wanted.append(f"{wanted[-1]} {word}")
            # davfs2 waits ten seconds, and then uploads only the last save.
            until(lambda: wanted[-1] in history(), 60, pause=0.3, log=drive.node.log_tail)
    assert history() == wanted
    stored = drive.stored()
    assert stored.keys() == names and text_of(stored[name]) == wanted[-1]
    assert drive.bin() == set()


@contextmanager
def vim(drive, client, name):
    """Vim normally makes no backup below /tmp, and so would not save by a rename."""
    command = "vim", "--not-a-term", "-c", "set backupskip="
    yield lambda word: drive.run(*command, "-c", f"normal Go{word}", "-c", "wq", client.path / name)


@contextmanager
def libreoffice(drive, client, name):
    pipe = uuid.uuid4().hex

    def edit(*words):
        drive.run("/usr/bin/python3", SCRIPT, pipe, client.url(name), *words)

    with drive.started("soffice", "--headless", f"--accept=pipe,name={pipe};urp;") as process:
        until(lambda: pipe in Path("/proc/net/unix").read_text(), process=process)
        yield edit
        edit()


@pytest.mark.parametrize("mount", [gvfs_fuse, davfs2])
def test_the_history_has_every_save_of_vim(drive, mount):
    require_programs("vim")
    drive.store(name := "Liste d'été.txt", b"start\n")
    check_saves(drive, mount, name, vim)


def davfs2_without_delay(drive):
    """By default, it uploads nothing while LibreOffice has the document open."""
    return davfs2(drive, "delay_upload 0")


@pytest.fixture
def letter(drive):
    require_programs("lowriter")
    if not all(Path(each).exists() for each in OFFICE_FILES):
        unavailable("not installed: python3-uno or libreoffice-gnome")
    (drive.home / "new.txt").write_text("start")
    drive.run("soffice", "--headless", "--convert-to", "odt", "new.txt")
    drive.store(name := "Lettre d'été.odt", (drive.home / "new.odt").read_bytes())
    return name


@pytest.mark.parametrize("mount", [gio, davfs2_without_delay])
def test_the_history_has_every_save_of_libreoffice(drive, mount, letter):
    """GNOME gives LibreOffice a dav:// address. Through gvfs-fuse a document is read-only, because
    that can't open a file for both reading and writing."""
    check_saves(drive, mount, letter, libreoffice)


@pytest.mark.parametrize("drive", ["account"], indirect=True)
def test_a_document_is_not_empty_while_davfs2_delays_its_upload(drive, letter):
    with davfs2(drive) as client, libreoffice(drive, client, letter) as save:
        for word in SAVES:
            save(word)
    history = list(map(text_of, drive.history(letter)))
    assert all(history) and (history[0], history[-1]) == ("start", "start one two six")


@pytest.mark.parametrize("drive", ["account"], indirect=True)
def test_davfs2_queues_more_files_than_a_node_has_locks(drive):
    wanted = {f"{number // 100}/{number}": b"%d" % number for number in range(3000)}
    with davfs2(drive, "delay_upload 3600") as client:
        for name, data in wanted.items():
            (client.path / name).parent.mkdir(exist_ok=True)
            (client.path / name).write_bytes(data)
    assert drive.stored().items() >= wanted.items()


def leave_room(drive, size):
    drive.store("ballast", bytes(QUOTA - drive.usage() - size))


@in_small_space
@pytest.mark.parametrize("connect", [rclone, cadaver, gio, gvfs_fuse, davfs2])
def test_files_are_sorted_in_a_nearly_full_space(drive, connect):
    photos = {f"{n}.jpg": [content(200_000, n), content(200_000, 10 + n)] for n in range(3)}
    for name, versions in photos.items():
        for data in versions:
            drive.store(name, data)
    drive.store("Sorted/", b"")
    leave_room(drive, 1000)
    with connect(drive) as client:
        for name in photos:
            client.rename(name, f"Beach {name}")
            client.rename(f"Beach {name}", f"Sorted/{name}")
        client.rename("Sorted", "2024")
    assert {name: drive.history(f"2024/{name}") for name in photos} == photos
    assert drive.stored().keys() == {"ballast", "2024", *(f"2024/{name}" for name in photos)}
    assert (drive.usage(), drive.bin()) == (QUOTA - 1000, set())


@in_small_space
@pytest.mark.parametrize("mount", [gvfs_fuse, davfs2])
def test_vim_needs_room_only_for_its_saves(drive, mount):
    """Half a document's room is left for the swap file."""
    require_programs("vim")
    drive.store("notes.txt", data := b"start\n" + (b" " * 99 + b"\n") * 4000)
    leave_room(drive, len(SAVES) * len(data) + len(data) // 2)
    check_saves(drive, mount, "notes.txt", vim)


@in_small_space
@pytest.mark.parametrize("connect", [rclone, cadaver, gio, gvfs_fuse, davfs2_without_delay])
def test_the_renames_of_a_save_need_no_room(drive, connect, tmp_path):
    old, new = content(200_000, 1), content(200_000, 2)
    drive.store("plan.kra", old)
    leave_room(drive, len(new) + 1000)
    (local := tmp_path / "local").write_bytes(new)
    with connect(drive) as client:
        client.put(local, "new.tmp")
        until(lambda: new in drive.history("new.tmp"), pause=0.3, log=drive.node.log_tail)
        client.rename("plan.kra", "old.tmp")
        client.rename("new.tmp", "plan.kra")
        client.delete("old.tmp", is_folder=False)
    assert drive.history("plan.kra") == [old, new]
    assert (drive.usage(), drive.bin()) == (QUOTA - 1000, set())


@in_small_space
def test_libreoffice_needs_room_only_for_its_saves(drive, letter):
    """davfs2 needs more, because it uploads the unchanged document whenever that is closed."""
    leave_room(drive, (len(SAVES) + 1) * drive.usage())
    check_saves(drive, gio, letter, libreoffice)


def by_upload(drive, client, local):
    with suppress(AssertionError):
        client.put(local, "notes.txt")


def by_rename(drive, client, local):
    script = 'cp "$0" "$1/new.tmp" && sleep 1 && mv "$1/new.tmp" "$1/notes.txt"'
    drive.run("sh", "-c", script, local, client.path, may_fail=True)


def by_vim(drive, client, local):
    require_programs("vim")
    commands = "+set backupskip=", "+normal Gomore", "+silent! w", "+q!"
    drive.run("vim", "--not-a-term", *commands, client.path / "notes.txt", may_fail=True)


@in_small_space
@pytest.mark.parametrize(
    ("connect", "save"),
    [
        *((each, by_upload) for each in (cadaver, gio, gvfs_fuse, davfs2_without_delay)),
        (rclone, by_upload),
        *((each, by) for each in (gvfs_fuse, davfs2_without_delay) for by in (by_rename, by_vim)),
    ],
)
def test_a_save_without_room_loses_nothing(drive, connect, save, tmp_path):
    drive.store("notes.txt", data := b"start\n" * 60_000)
    leave_room(drive, len(data) // 2)
    (local := tmp_path / "local").write_bytes(data + b"more\n")
    with connect(drive) as client:
        save(drive, client, local)
        refusal = rf"PUT /dav/{drive.bucket}/\S+ 507"
        until(lambda: re.search(refusal, drive.node.log.read_text()), log=drive.node.log_tail)
    # The mount hides the error from Vim, which therefore does not rename its backup back.
    name = "notes.txt~" if save is by_vim else "notes.txt"
    assert [*filter(None, drive.history(name))] == [data] == [drive.stored().get(name)]
    assert not drive.bin()
