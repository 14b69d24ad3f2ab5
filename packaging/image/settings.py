#!/usr/bin/python3
"""Applies the settings in garage-lite.toml on the card. Runs on the box, at each start.

Any computer can write that file, so a box without a screen gets its Wi-Fi and its SSH key this way.
Applied settings are removed from the file. Other lines stay, and a second file says what is wrong
with them. The Wi-Fi's settings count as applied once the box has joined that network, for which
garage-lite-wifi.service runs this program with the argument `await-wifi`.

The box's own Python runs it. Besides the standard library, it may import only the modules of
`garage_lite.core.text` that `system.package_files` copies beside it.
"""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from garage_lite.core.text.card import NAME, PROBLEM_NAME, Problem, Settings, parse, report
from garage_lite.core.text.wifi import (
    has_joined,
    networks_in_range,
    why_not_joined,
    with_country,
    with_network_on_trial,
    with_trial_passed,
    without_trial,
)

CARD: Final = Path("/boot/firmware")
WIRELESS: Final = "wlan0"
TEMPLATE: Final = Path(__file__).resolve().with_name(NAME)
SUPPLICANT: Final = f"etc/wpa_supplicant/wpa_supplicant-{WIRELESS}.conf"
CONTROL: Final = "/run/wpa_supplicant"
POLL_SECONDS: Final = 5
POLLS_BEFORE_REPORT: Final = 8
"""A scan or a handshake that is under way is no failure. Each normally takes a few seconds."""


class _Situation(NamedTuple):
    has_adapter: bool
    sees_any_network: bool
    sees_own_network: bool


def apply(settings: Settings, root: Path) -> None:
    """Write them into the system at `root`. On return no power cut undoes that: the card, from
    which they are removed next, is another file system."""
    if settings.hostname:
        _write(root / "etc/hostname", f"{settings.hostname}\n", 0o644)
    if settings.ssh_key:
        _write(root / "etc/ssh/authorized_keys", f"{settings.ssh_key}\n", 0o600)
    _update_networks(root / SUPPLICANT, settings)
    if settings.no_uas:
        _write(root / "etc/garage-lite-no-uas", f"{settings.no_uas}\n", 0o644)
    data = root / "var/lib/garage-lite"
    if settings.setup_code and not (data / "console.json").exists():  # it has no owner yet
        data.mkdir(mode=0o750, exist_ok=True)
        _write(data / "setup-code", f"{settings.setup_code}\n", 0o600)
        for path in (data, data / "setup-code"):
            shutil.chown(path, "garage-lite", "garage-lite")
    os.sync()


def _update_networks(file: Path, settings: Settings) -> None:
    """A network from the card that has never worked is known only while the card names it."""
    before = file.read_text() if file.exists() else ""
    text = with_country(without_trial(before), settings.country)
    if settings.wifi:
        text = with_network_on_trial(text, settings.wifi)
        control = f"ctrl_interface={CONTROL}\n"  # for `_ask_supplicant`
        text = text if control in text else control + text
    if text != before:
        _write(file, text, 0o600)


def _write(path: Path, text: str, mode: int) -> None:
    """Never readable by more than `mode` says; whole or not at all, if the power goes."""
    draft = path.with_name(f"{path.name}.new")
    draft.unlink(missing_ok=True)
    with open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
        file.write(text.encode())
        file.flush()
        os.fsync(file.fileno())
    draft.replace(path)


def apply_card(card: Path, root: Path) -> tuple[Settings, str]:
    """Apply the card's usable settings, and remove all but the Wi-Fi's from it. Return them, and
    the report on the other lines, which is "" if there are none."""
    found = parse((card / NAME).read_bytes())
    apply(found.settings, root)
    text = _write_report(card, found.problems)
    has_applied_others = found.settings._replace(wifi=None) != Settings()
    if has_applied_others:
        has_lines_left = bool(found.problems or found.settings.wifi)
        _write(card / NAME, found.remainder if has_lines_left else TEMPLATE.read_text(), 0o600)
    os.sync()  # The user may pull the plug to read the card.
    return found.settings, text


def _write_report(card: Path, problems: Sequence[Problem]) -> str:
    if not problems:
        (card / PROBLEM_NAME).unlink(missing_ok=True)
        return ""
    text = report(problems)
    _write(card / PROBLEM_NAME, text, 0o600)
    return text


def await_wifi(card: Path, root: Path) -> None:
    """Wait until the box has joined the card's network, and then remove its settings from the card.

    If that takes long, the card says why. The wait goes on, because the router may start later.
    """
    content = (card / NAME).read_bytes()
    found = parse(content)
    wifi = found.settings.wifi
    if wifi is None:
        return
    in_range: dict[bytes, str] = {}
    situation, polls_unchanged = None, 0
    while True:
        time.sleep(POLL_SECONDS)
        status = _ask_supplicant("status")
        if (card / NAME).read_bytes() != content:
            return  # The owner has edited the file, and the next start applies it.
        if has_joined(wifi, (root / SUPPLICANT).read_text(), status):
            break
        # wpa_supplicant stops scanning on another network, so a network that it has seen is kept.
        if wifi.ssid.encode() not in in_range:
            in_range = networks_in_range(_ask_supplicant("scan_results")) or in_range
        # Each situation is reported once, so that a box without Wi-Fi does not wear out its card.
        now = _Situation(bool(status), bool(in_range), wifi.ssid.encode() in in_range)
        polls_unchanged = polls_unchanged + 1 if now == situation else 0
        situation = now
        if polls_unchanged == POLLS_BEFORE_REPORT:
            setting, cause = why_not_joined(wifi, in_range if now.has_adapter else None)
            line = found.wifi_lines.get(setting, found.wifi_lines["ssid"])
            _write_report(card, sorted([*found.problems, Problem(line, setting, cause)]))
            os.sync()
            print(cause, flush=True)
    _write(root / SUPPLICANT, with_trial_passed((root / SUPPLICANT).read_text()), 0o600)
    problems = [each for each in found.problems if each.setting not in ("ssid", "password")]
    _write(card / NAME, found.remainder_after_joining if problems else TEMPLATE.read_text(), 0o600)
    _write_report(card, problems)
    os.sync()


def _ask_supplicant(request: str) -> str:
    """Return the answer of wpa_supplicant, or "" if it does not run, as without an adapter."""
    command = ["wpa_cli", "-p", CONTROL, "-i", WIRELESS, request]
    done = subprocess.run(command, capture_output=True, text=True, errors="replace")
    return "" if done.returncode else done.stdout


def main() -> None:
    if sys.argv[1:] == ["await-wifi"]:
        await_wifi(CARD, Path("/"))
        return
    settings, problems = apply_card(CARD, Path("/"))
    if settings.hostname:
        socket.sethostname(settings.hostname)
    units = ["garage-lite-wifi.service"] if settings.wifi else []
    has_adapter = Path("/sys/class/net", WIRELESS).exists()  # If not, udev starts that unit later.
    if has_adapter and (settings.wifi or settings.country):
        units.insert(0, f"wpa_supplicant@{WIRELESS}.service")
    if units:
        subprocess.run(["systemctl", "restart", "--no-block", *units], check=True)
    if settings.no_uas:  # udev has already handled the disks that are connected
        subprocess.run(["/usr/local/sbin/garage-lite-usb"], check=True)
    if problems:
        sys.exit(problems)


if __name__ == "__main__":
    main()
