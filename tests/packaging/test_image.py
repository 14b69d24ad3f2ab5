"""What is pure about the images: the file that people write, the disk, and Imager's list."""

from __future__ import annotations

import datetime
import hashlib
import json
import lzma
import os
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from garage_lite.cli.grammar import COMMANDS
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.text.card import Settings
from garage_lite.core.text.wifi import Wifi, with_network, with_network_on_trial
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.web.admin.manual import DIRECTORY
from garage_lite.web.console.auth.origin_check import OriginCheck
from garage_lite.web.console.state.context import Console
from image import activate, boards, disk, imager, settings, system
from image.disk import Partition
from tests.durability import power
from tests.release.archives import RELEASES, version_of
from tests.release.released_code import extract_release

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIFkzxWvU2m6vUVYjUcTMJJAPnM7hwJTzt3nPvC3hYQ0B me@home"
ALL = f"""\
hostname = "garage-2"
setup_code = "7KQ2-9MXV"
ssh_key = "{KEY}"
[wifi]
ssid = "Café #1"
password = 'a "quoted" word'
country = "DE"
"""


def test_settings_are_read_as_any_editor_saves_them() -> None:
    wifi = Wifi("Café #1", 'a "quoted" word', "DE")
    expected = Settings("garage-2", "7KQ2-9MXV", KEY, wifi)
    assert settings.parse(ALL.encode()).settings == expected
    assert settings.parse(b"\xef\xbb\xbf" + ALL.replace("\n", "\r\n").encode()).settings == expected


def test_the_template_sets_nothing_and_its_examples_are_right() -> None:
    assert settings.parse(settings.TEMPLATE.read_bytes())[:2] == (Settings(), [])
    examples = re.sub(r'(?m)^#(?=\[|\w+ = ")', "", settings.TEMPLATE.read_text())
    found = settings.parse(examples.replace("AAAA...", "A" * 68).encode()).settings
    assert all(found._replace(country="DE")) and found.wifi is not None and all(found.wifi)


def test_a_bad_line_is_reported_and_the_rest_is_applied(tmp_path: Path) -> None:
    for directory in ("etc/ssh", "etc/wpa_supplicant"):
        (tmp_path / directory).mkdir(parents=True)
    file, problem = tmp_path / "garage-lite.toml", tmp_path / "garage-lite-problem.txt"
    file.write_text(ALL.replace("7KQ2-9MXV", "HOUSE123"))
    applied, _ = settings.apply_card(tmp_path, tmp_path)
    assert applied.wifi is not None and (tmp_path / "etc/hostname").read_text() == "garage-2\n"
    for _ in range(2):  # The report is still true after the next start.
        assert "Line 2: setup_code" in problem.read_text()
        assert "HOUSE123" in file.read_text().splitlines()[1]
        assert "garage-2" not in file.read_text() and "quoted" not in problem.read_text()
        # test_card_wifi.py shows that the Wi-Fi's lines go once the box has joined.
        assert settings.apply_card(tmp_path, tmp_path)[0] == Settings(wifi=applied.wifi)
    file.write_text('hostname = "NAS"')
    settings.apply_card(tmp_path, tmp_path)
    assert file.read_text() == settings.TEMPLATE.read_text() and not problem.exists()


def test_the_installed_settings_program_has_all_that_it_imports(tmp_path: Path) -> None:
    system.package_files(tmp_path / activate.HOME)
    activate.activate(tmp_path)
    home = (tmp_path / "usr/local/sbin/garage-lite-settings").resolve().parent
    code = "import settings as s; print(s.parse(s.TEMPLATE.read_bytes()).problems)"
    run = subprocess.run([sys.executable, "-ES", "-c", code], cwd=home, capture_output=True)
    assert (run.stdout, run.stderr) == (b"[]\n", b"")


def test_the_network_key_is_the_one_of_the_standard() -> None:
    """IEEE 802.11i, annex H.4: the second test vector."""
    written = with_network("", "ThisIsASSID", "ThisIsAPassword", "")
    assert "psk=0dc0d6eb90555ed6419756b9a15ec3e3209b63df707dd508d14581f8982721af" in written
    assert "ssid=546869734973415353494" in written and "ThisIsAPassword" not in written
    open_one = with_network("", "guests", "", "FR")
    assert "key_mgmt=NONE" in open_one and "psk" not in open_one and "country=FR" in open_one


@pytest.mark.timeout(120)
def test_settings_survive_a_power_cut(tmp_path: Path) -> None:
    """They are taken off the card right after."""
    found = settings.parse(ALL.encode()).settings._replace(setup_code="")
    with power.disk(tmp_path / "disk.img", tmp_path / "disk", 64) as box:
        for directory in ("etc/ssh", "etc/wpa_supplicant"):
            (box.directory / directory).mkdir(parents=True)
        settings.apply(found, box.directory)
        box.cut_power()
        box.restore_power()
        assert (box.directory / "etc/hostname").read_text() == "garage-2\n"
        assert (box.directory / "etc/ssh/authorized_keys").read_text() == f"{KEY}\n"
        wifi = box.directory / "etc/wpa_supplicant/wpa_supplicant-wlan0.conf"
        assert wifi.read_text().endswith(with_network_on_trial("", found.wifi))
        assert wifi.stat().st_mode & 0o777 == 0o600


def test_a_setup_code_is_the_console_s_until_the_box_has_an_owner(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    given: list[Path] = []
    monkeypatch.setattr("shutil.chown", lambda path, user, group: given.append(path))
    (tmp_path / "var/lib").mkdir(parents=True)
    data = tmp_path / "var/lib/garage-lite"
    settings.apply(Settings(setup_code="7KQ2-9MXV"), tmp_path)
    assert given == [data, data / "setup-code"]
    console = Console(LocalFiles(), str(data), SystemClock(), SystemEntropy(), OriginCheck([]))
    assert console.account.setup_code() == "7KQ2-9MXV"
    (data / "console.json").touch()
    settings.apply(Settings(setup_code="0000-0000"), tmp_path)
    assert (data / "setup-code").read_text() == "7KQ2-9MXV\n"


def test_only_the_pi_5_switches_energy_efficient_ethernet_off() -> None:
    tree = system.HERE / "tree"
    rules = (tree / "etc/udev/rules.d/90-garage-lite.rules").read_text()
    driver, unit = re.search(r'DRIVERS=="(\w+)".*"(garage-lite-eee@)%k.service"', rules).groups()
    having = {
        image
        for image, supported in boards.BOARDS.items()
        for board in supported
        for device in board.devices
        if device.purpose == "Ethernet" and driver in device.modules.split()
    }
    assert having == {"pi5"}
    service = (tree / f"etc/systemd/system/{unit}.service").read_text()
    assert "ethtool --set-eee %I eee off" in service and "ethtool" in system.COMMANDS


def test_the_image_has_the_tools_that_its_pages_name(tmp_path: Path) -> None:
    """A code span is taken for a command if it has arguments, or is a tool that people know."""
    known = {"curl", "dmesg", "ethtool", "hdparm", "lsblk", "lsusb", "nano", "sudo", "vi", "wget"}
    pages = ("flash", "updating", "disks", "recovery", "guide/flash", "guide/restore-box")
    text = "".join((DIRECTORY / f"{page}.md").read_text() for page in pages)
    spans = [span.split() for span in re.findall(r"`([^`\n]+)`", text)]
    named = {words[0] for words in spans if words[0] in known or "-" in "".join(words[1:2])[:1]}
    own_commands = {path[0] for path in COMMANDS} | {name for name in named if name[0] == "-"}
    assert {"lsusb", "journalctl"} <= named - own_commands <= set(system.COMMANDS)
    for folder in ("usr/bin", "usr/sbin", "usr/local/sbin"):
        (tmp_path / folder).mkdir(parents=True)
    for name in set(system.COMMANDS) - {"lsusb"}:
        (tmp_path / "usr/bin" / name).touch()
    with pytest.raises(SystemExit, match=r"names: lsusb$"):
        system.require_commands(tmp_path)


def test_the_screen_names_no_address_of_another_box() -> None:
    """Two boxes call themselves garage, and only one of them is garage.local."""
    issue = Path(settings.__file__).parent / "tree/etc/issue.d/10-address.issue"
    _, terminal = os.openpty()
    show = ["agetty", "--show-issue", "--issue-file", str(issue)]
    shown = subprocess.run(show, stdin=terminal, capture_output=True, text=True, check=True).stdout
    assert shown.startswith("Garage Lite: http://") and socket.gethostname() not in shown
    assert "begins with 127, the box has no network" in shown  # agetty shows a loopback address


@pytest.mark.tier("packages")
@pytest.mark.parametrize("label", ["gpt", "dos"])
def test_partitions_follow_each_other(label: str, tmp_path: Path) -> None:
    """As sfdisk understands the table, with the content at its place."""
    content = tmp_path / "content"
    content.write_bytes(b"here")
    types = (disk.FAT32, disk.LINUX) if label == "dos" else (disk.BASIC_DATA, disk.LINUX_DATA)
    target = tmp_path / "disk"
    disk.assemble(target, label, [Partition(types[0], 3), Partition(types[1], 5, content)])
    shown = subprocess.run(["sfdisk", "--json", target], capture_output=True, check=True).stdout
    table = json.loads(shown)["partitiontable"]
    assert table["label"] == label
    assert [(p["start"], p["size"], p["type"]) for p in table["partitions"]] == [
        (2048, 3 * 2048, types[0]),
        (4 * 2048, 5 * 2048, types[1]),
    ]
    with target.open("rb") as file:
        file.seek(4 << 20)
        assert file.read(4) == b"here"


def test_imager_gets_all_that_it_checks(tmp_path: Path) -> None:
    raw = bytes(3 << 20)
    (tmp_path / "garage-lite-1.0-arm64.img.xz").write_bytes(lzma.compress(raw))
    (tmp_path / "garage-lite-1.0-amd64.img.xz").write_bytes(b"no image for a Raspberry Pi")
    made = imager.write(tmp_path, "https://example.org", datetime.date(2026, 12, 18))
    (entry,) = json.loads(made.read_text())["os_list"]
    boards = json.loads(made.read_text())["imager"]["devices"]
    models = [board["name"].removeprefix("Raspberry Pi ") for board in boards]
    assert models == ["4", "400", "3", "Zero 2 W"]
    assert all(board["description"] and {*board["tags"]} & {*entry["devices"]} for board in boards)
    assert entry["url"] == "https://example.org/garage-lite-1.0-arm64.img.xz"
    assert (tmp_path / entry["icon"].rpartition("/")[2]).exists()
    assert entry["extract_size"] == len(raw)
    assert entry["extract_sha256"] == hashlib.sha256(raw).hexdigest()
    packed = (tmp_path / "garage-lite-1.0-arm64.img.xz").read_bytes()
    assert entry["image_download_size"] == len(packed)
    assert entry["image_download_sha256"] == hashlib.sha256(packed).hexdigest()
    assert entry["release_date"] == "2026-12-18" and entry["init_format"] == "none"


def test_an_update_changes_the_images_files_but_not_the_owners(tmp_path: Path) -> None:
    system.package_files(tmp_path / activate.HOME)
    tree, units = tmp_path / activate.HOME / "tree", "etc/systemd/system"
    assert activate.activate(tmp_path) == []
    enabled = tmp_path / units / "multi-user.target.wants/garage-lite-reset.service"
    assert os.readlink(enabled) == f"/{units}/garage-lite-reset.service"
    network, script = "etc/systemd/network/garage-lite.network", "usr/local/sbin/garage-lite-grow"
    unit = f"{units}/garage-lite-notice.service"
    (tmp_path / network).write_text("the owner's")
    (tree / units / enabled.name).unlink()
    for version in ("#! newer", "#! newer", "#! older"):
        for name in (network, script, unit):
            (tree / name).write_text(version)
        assert activate.activate(tmp_path) == [network]
        assert (tmp_path / unit).read_text() == (tmp_path / script).read_text() == version
    assert (tmp_path / network).read_text() == "the owner's"
    assert os.access(tmp_path / script, os.X_OK)
    assert not enabled.is_symlink() and not (tmp_path / units / enabled.name).exists()


@pytest.mark.parametrize("commit", RELEASES)
def test_an_update_reaches_an_image_of_an_earlier_release(commit: str, tmp_path: Path) -> None:
    """The first release mounts its data disk by a udev rule and a script, which must stay."""
    paths = ("packaging/image/tree", ":!*-generator")  # a link to /dev/null can't be extracted
    tree = extract_release(commit, tmp_path, paths) / paths[0]
    if version_of(commit) == "0.1.0":
        shutil.copytree(tree, tmp_path, dirs_exist_ok=True)
    else:  # Later images install these files from their package, and keep a record of them.
        shutil.copytree(tree, tmp_path / activate.HOME / "tree")
        activate.activate(tmp_path)
        shutil.rmtree(tmp_path / activate.HOME)
    (tmp_path / "etc/hostname").write_text("attic")
    before = set(tmp_path.rglob("*"))
    system.package_files(tmp_path / activate.HOME)
    for file in filter(Path.is_file, (tmp_path / activate.HOME / "tree").rglob("*")):
        file.write_text(f"{file.read_text()}# changed\n")
    kept = ["etc/udev/rules.d/90-garage-lite.rules"] if commit == "1225d80" else []
    assert activate.activate(tmp_path) == kept
    assert "# changed" in (tmp_path / "etc/systemd/system/garage-lite-grow.service").read_text()
    assert (tmp_path / "etc/hostname").read_text() == "attic"
    assert before <= set(tmp_path.rglob("*"))


def test_an_image_names_only_public_mirrors(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(system.roots, "mirror", lambda name: f"http://mirror.test/{name}")
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/sources").write_text(str(system.roots.sources("trixie", public=True)))
    system.require_no_private_mirror(tmp_path)
    (tmp_path / "etc/sources").write_text(str(system.roots.sources("trixie")))
    with pytest.raises(SystemExit, match="names this machine's mirror"):
        system.require_no_private_mirror(tmp_path)
