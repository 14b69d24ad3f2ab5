"""The image's scripts around Debian's daily updates, with the real apt and dpkg."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from builders import roots
from builders.architectures import ARCHITECTURES
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.services.system_update.facts import Facts, read_facts
from image import system
from tests.packaging.debian_box import DebianBox
from tests.support.requirements import require_root

pytestmark = [pytest.mark.tier("slow"), pytest.mark.timeout(900)]

REPAIR = "garage-lite-repair"
UPGRADE = "apt-get --yes dist-upgrade"
KERNEL = "linux-image-6.12.1+deb13-amd64"


@pytest.fixture(scope="module")
def debian(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """DEBIAN_ROOT may name a system that exists already. It is not changed."""
    require_root("mount")
    if given := os.environ.get("DEBIAN_ROOT"):
        return Path(given)
    root = tmp_path_factory.mktemp("debian") / "root"
    packages = ["unattended-upgrades", "init-system-helpers"]
    roots.make_root(root, ARCHITECTURES["amd64"], packages, suite=system.SUITE, variant="minbase")
    return root


@pytest.fixture
def box(debian: Path, tmp_path: Path) -> DebianBox:
    """It has version 1 of a package, and knows of version 2."""
    box = DebianBox(debian, tmp_path)
    box.add("tool", 1)
    box.run("dpkg --install /srv/tool.deb")
    box.add("tool", 2)
    box.publish()
    box.run("apt-get update")
    return box


def interrupt(box: DebianBox, script: str, command: str = UPGRADE) -> None:
    box.run(f"touch /cut-{script}; {command}; true")
    assert box.run("dpkg --audit", None)


def test_a_sound_system_is_left_alone(box: DebianBox) -> None:
    listing = "ls -l --full-time /var/lib/dpkg/status /var/lib/apt/lists/*_* /var/cache/apt/*/*.deb"
    before = box.run(f"{UPGRADE} --download-only >/dev/null; {listing}")
    assert box.run(REPAIR) == ""
    assert (box.run(listing), box.state("tool")) == (before, "ii 1")


@pytest.mark.parametrize("script", ["preinst", "postrm", "postinst"])
def test_an_interrupted_upgrade_is_finished_without_a_network(box: DebianBox, script: str) -> None:
    interrupt(box, script)
    box.disconnect()
    box.run(REPAIR)
    assert (box.state("tool"), box.run("cat /opt/tool")) == ("ii 2", "2\n")


def test_an_interrupted_removal_is_finished(box: DebianBox) -> None:
    interrupt(box, "postrm", "apt-get --yes remove tool")
    box.run(REPAIR)
    assert box.state("tool") == "rc 1"


def test_a_missing_dependency_is_fetched_once_there_is_a_network(box: DebianBox) -> None:
    box.add("library", 1)
    box.add("tool", 2, depends="library")
    box.publish()
    box.run("dpkg --unpack /srv/tool.deb")
    box.disconnect()
    box.run(REPAIR, 1)
    assert box.state("tool") == "iU 2"
    box.connect()
    box.run(REPAIR)
    assert (box.state("tool"), box.state("library")) == ("ii 2", "ii 1")


@pytest.mark.parametrize(
    "damage",
    [
        "shred --exact -n0 -z /var/cache/apt/archives/*.deb",
        "truncate --size=100 /var/cache/apt/archives/*.deb",
        "truncate --size=0 /var/lib/apt/lists/*Packages",
        "shred --exact /var/lib/apt/lists/*Packages",
        "truncate --size=20 /var/lib/apt/lists/*Release",
        "shred --exact /var/cache/apt/*.bin",
        "echo 'Packa' >/var/lib/dpkg/updates/0099",
    ],
)
def test_files_that_the_power_cut_damaged_are_replaced(box: DebianBox, damage: str) -> None:
    interrupt(box, "preinst")
    box.run(f"{damage} && {REPAIR}")
    assert box.state("tool") == "ii 2"


def test_a_package_whose_script_needs_a_lost_file_is_unpacked_again(box: DebianBox) -> None:
    box.add("tool", 3, postinst="test -s /opt/tool")
    box.publish()
    interrupt(box, "postinst", f"apt-get update; {UPGRADE}")
    box.run(f": >/opt/tool; {REPAIR}")
    assert box.state("tool") == "ii 3"


def test_a_half_installed_kernel_that_debian_withdrew_gives_way(box: DebianBox) -> None:
    box.add(KERNEL, 1)
    box.add("tool", 2, depends=KERNEL)
    box.publish()
    interrupt(box, "preinst", f"apt-get update; {UPGRADE}")
    (box.repository / f"{KERNEL}.deb").unlink()
    box.add("tool", 3)
    box.publish()
    box.run(f"apt-get clean; {REPAIR} && {UPGRADE}")
    assert box.state("tool") == "ii 3" and not box.state(KERNEL).startswith("i")


def test_a_package_that_always_fails_asks_for_no_restart(box: DebianBox) -> None:
    box.add("tool", 3, postinst="touch /run/reboot-required; false")
    box.publish()
    box.run(f"apt-get update; {UPGRADE}; rm /run/reboot-required")
    box.run(REPAIR, 1)
    box.run("test ! -e /run/reboot-required")
    box.add("tool", 4)
    box.publish()
    box.run(REPAIR)
    assert box.state("tool") == "ii 4"


def test_a_running_installation_is_waited_for(box: DebianBox) -> None:
    box.add("tool", 2, postinst="echo >/begun; read -r line </go; echo once >>/runs")
    shown = box.run(
        "mkfifo /begun /go; dpkg --install /srv/tool.deb & read -r line </begun;"
        f"GARAGE_LITE_LOCK_SECONDS=1 {REPAIR}; {REPAIR} & echo >/go; wait $! && cat /runs"
    )
    assert shown.endswith("Another installation is still running.\nonce\n")


def test_the_trial_of_a_garage_lite_update_is_left_to_its_script(box: DebianBox) -> None:
    interrupt(box, "postinst")
    stand_in = "/usr/local/sbin/systemctl"
    box.run(f"echo 'echo activating' >{stand_in}; chmod +x {stand_in}")
    box.run(f"GARAGE_LITE_LOCK_SECONDS=1 {REPAIR}", 1)
    assert box.state("tool") == "iF 2"


def test_downloads_are_removed_from_a_full_card(box: DebianBox) -> None:
    interrupt(box, "preinst")
    box.run(
        "cp -a /var /var.old; mount -t tmpfs -o size=64M card /var; cp -a /var.old/. /var;"
        "cd /var/cache/apt/archives; cp tool*.deb old.deb; fallocate --length 8M old.deb;"
        f'cat /dev/zero >/var/filler; cd /; {REPAIR} && test -z "$(dpkg --audit)"'
    )


# --- the daily run


def daily(box: DebianBox, status: int = 0, before: str = ":") -> Facts:
    """Return what the node reads after a daily run."""
    box.run(f"{before}; garage-lite-upgrade", status)
    return read_facts(LocalFiles(), str(box.files))


def test_an_update_and_a_check_have_their_own_dates(box: DebianBox) -> None:
    first = daily(box)
    assert box.state("tool") == "ii 2" and first.updated_s and first.checked_s
    second = daily(box)
    assert second.updated_s == first.updated_s and second.checked_s > first.checked_s
    assert (second.failures, second.error, second.wants_restart) == (0, "", False)
    assert second.last_run_uptime_s


def test_a_run_that_debian_calls_successful_is_not_trusted(box: DebianBox) -> None:
    good = daily(box)
    box.disconnect()
    offline = daily(box, 1)
    assert (offline.failures, offline.error, offline.checked_s) == (1, "lists", good.checked_s)
    box.connect()
    box.add("tool", 3)
    box.publish()
    refusing = daily(box, 1, "echo 'APT::Periodic::Enable 0;' >/etc/apt/apt.conf.d/99off")
    assert (refusing.failures, refusing.error) == (2, "install")
    assert (refusing.checked_s, refusing.updated_s) == (good.checked_s, good.updated_s)
    assert daily(box, 0, "rm /etc/apt/apt.conf.d/99off").failures == 0


def test_updates_go_on_when_the_release_becomes_old(box: DebianBox) -> None:
    for version, suite in ((3, "oldstable-security"), (4, "oldoldstable-security")):
        box.add("tool", version)
        box.publish(suite, f"13.{version}")
        daily(box)
        assert box.state("tool") == f"ii {version}"


def test_an_update_restarts_no_service_but_asks_for_a_restart(box: DebianBox) -> None:
    """The postinst replaces a running program."""
    replace = "cp /usr/bin/sleep /usr/bin/new; mv /usr/bin/new /usr/bin/daemon"
    box.add("tool", 3, postinst=f"{replace}; policy-rc.d a.service restart; echo $? >/answer")
    box.publish()
    facts = daily(box, 0, "cp /usr/bin/sleep /usr/bin/daemon; daemon 600 & :")
    assert facts.wants_restart and facts.restart_since_uptime_s
    assert box.run("cat /answer; policy-rc.d a.service restart; echo $?") == "101\n0\n"
    assert not daily(box, 0, "rm /run/reboot-required").wants_restart


def test_the_box_restarts_by_itself_only_without_garage_lite(box: DebianBox) -> None:
    stand_in = "/usr/local/sbin/systemctl"
    box.run(f"echo 'echo $* >>/calls' >{stand_in}; chmod +x {stand_in}; mkdir /run/garage-lite")
    box.run("touch /run/reboot-required /calls")
    marker, first = "/run/garage-lite/restarts", "/run/garage-lite-image/unattended"
    next_day = f"echo $(($(cat {first}) - 82800)) >{first}"
    again_at_once = ":"
    for change in (":", f"{next_day}; touch {marker}", f"rm {marker}", again_at_once):
        daily(box, 0, change)
        assert "reboot" not in box.run("cat /calls")
    daily(box, 0, next_day)
    assert box.run("cat /calls").count("reboot") == 1
