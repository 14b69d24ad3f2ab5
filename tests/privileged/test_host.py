"""Tests for controlling the clock, Wi-Fi and power of the host."""

from __future__ import annotations

import hashlib

import pytest

from garage_lite.core.text.wifi import NETWORKS_MAX, with_network
from garage_lite.privileged.commands import LocalSystem
from garage_lite.privileged.host import HostControl
from garage_lite.privileged.protocol import Refused
from tests.privileged.host import SimBox
from tests.support.requirements import require_programs

NOW = 1_800_000_000
CONFIG = "/etc/wpa_supplicant/wpa_supplicant-wlan0.conf"


def test_a_clock_is_set_only_where_nobody_keeps_it() -> None:
    box = SimBox()
    HostControl(box).set_clock(NOW)
    assert box.clock == NOW and ("timedatectl", "set-ntp", "true") in box.ran
    box.synchronised = True
    with pytest.raises(Refused) as refused:
        HostControl(box).set_clock(NOW + 1)
    assert refused.value.code == "synchronised" and box.clock == NOW


def test_a_wifi_is_joined_and_the_old_one_stays_known() -> None:
    box = SimBox()
    HostControl(box).join_wifi("Home", "correct horse", "FR")
    HostControl(box).join_wifi("Café #1", "", "")
    assert box.modes[CONFIG] == 0o600 and "wpa_supplicant@wlan0.service" in box.active
    text = box.files[CONFIG]
    key = hashlib.pbkdf2_hmac("sha1", b"correct horse", b"Home", 4096, 32).hex()
    assert f"ssid={b'Home'.hex()}\n\tpsk={key}\n}}" in text and "correct horse" not in text
    assert f"ssid={'Café #1'.encode().hex()}\n\tkey_mgmt=NONE\n\tpriority=1\n}}" in text
    assert text.startswith("country=FR\n") and text.count("priority") == 1


SUPPLICANT_UNIT = """\
[Unit]
Requires=sys-subsystem-net-devices-%i.device
Before=network.target
[Service]
ExecStart=/sbin/wpa_supplicant -i%I
[Install]
WantedBy=multi-user.target
"""


def test_booting_does_not_wait_for_an_unplugged_wifi_adapter(tmp_path):
    require_programs("systemctl")
    box = SimBox()
    HostControl(box).join_wifi("Home", "correct horse", "FR")
    system, unit = LocalSystem(), "wpa_supplicant@wlan0.service"
    system.replace(f"{tmp_path}/lib/systemd/system/wpa_supplicant@.service", SUPPLICANT_UNIT)
    systemctl = ("systemctl", f"--root={tmp_path}")
    assert system.run(*systemctl, "enable", unit).status == 0  # as 0.1.0 (data format 1) did

    for path, text in box.files.items():
        system.replace(f"{tmp_path}{path}", text)
    for argv in box.ran:
        if argv[-1] == unit and "restart" not in argv:
            assert system.run(*systemctl, *argv[1:]).status == 0
    links = [(link.parent.name, link.name) for link in tmp_path.glob("etc/*/system/*.wants/*")]
    assert links == [("sys-subsystem-net-devices-wlan0.device.wants", unit)]


def test_a_network_s_file_does_not_grow() -> None:
    text = "ctrl_interface=/run/wpa_supplicant\ncountry=DE\n"
    for number in range(2 * NETWORKS_MAX):
        text = with_network(text, f"net {number}", "", "FR")
        text = with_network(text, f"net {number}", "", "FR")
    assert text.count("network={") == NETWORKS_MAX
    assert text.startswith("country=FR\nctrl_interface=/run/wpa_supplicant\nnetwork={")


def test_where_another_tool_looks_after_the_wifi() -> None:
    box = SimBox()
    box.active = {"NetworkManager.service"}
    with pytest.raises(Refused) as refused:
        HostControl(box).join_wifi("Home", "correct horse", "")
    assert refused.value.code == "other_tool" and not box.files


def test_a_box_without_wifi() -> None:
    box = SimBox()
    box.interfaces = ["eth0", "lo"]
    with pytest.raises(Refused) as refused:
        HostControl(box).join_wifi("Home", "correct horse", "")
    assert refused.value.code == "no_wifi" and not box.files


def test_power() -> None:
    box = SimBox()
    HostControl(box).shut_down("reboot")
    assert box.ended == "reboot"
    box.failing = {"systemctl"}
    with pytest.raises(Refused):
        HostControl(box).shut_down("poweroff")
