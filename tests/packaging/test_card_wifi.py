"""The card says why the box has not joined its Wi-Fi, and keeps the settings until it has.

The answers of wpa_cli are in the form that version 2.10 prints. `imagetest` runs the real one.
"""

import functools
import hashlib
import re

import pytest

from garage_lite.appliance.setup_notice import notice_text
from garage_lite.core.text.wifi import with_network
from image import settings

PASSWORD = "correct horse"
TYPED = f'hostname = "nas"\n[wifi]\nssid = "Café"\npassword = "{PASSWORD}"\ncountry = "FR"\n'
WPA2, OPEN, WPA3 = "[WPA2-PSK-CCMP][ESS]", "[ESS]", "[WPA2-SAE-CCMP][ESS]"
derived = functools.cache(hashlib.pbkdf2_hmac)


class PowerCut(Exception):
    pass


class Box:
    """A box and the routers around it, by name, each with its flags and its password."""

    def __init__(self, folder, monkeypatch):
        self.card, self.root = folder / "card", folder / "root"
        self.card.mkdir()
        (self.root / "etc/wpa_supplicant").mkdir(parents=True)
        self.file, self.problem = (self.card / f"garage-lite{n}" for n in (".toml", "-problem.txt"))
        self.networks = self.root / "etc/wpa_supplicant/wpa_supplicant-wlan0.conf"
        self.routers, self.has_adapter = {"Café": (WPA2, PASSWORD), "Next door": (WPA2, "x")}, True
        self.seconds = self.syncs = 0
        self.events = {}
        monkeypatch.setattr(settings, "_ask_supplicant", self.answer)
        monkeypatch.setattr(hashlib, "pbkdf2_hmac", derived)  # Each poll derives the same keys.
        monkeypatch.setattr(settings.time, "sleep", self.sleep)
        monkeypatch.setattr(settings.os, "sync", self.sync)

    def sync(self):
        self.syncs += 1

    def sleep(self, seconds):
        self.seconds += seconds
        self.events.pop(self.seconds, bool)()
        if self.seconds > 400:
            raise PowerCut

    def start(self):
        """Run for some minutes. Return the problem file's text."""
        self.seconds = self.syncs = 0
        if settings.apply_card(self.card, self.root)[0].wifi:
            try:
                settings.await_wifi(self.card, self.root)
            except PowerCut:
                assert self.problem.exists()
        return self.problem.read_text() if self.problem.exists() else ""

    def joined(self):
        """Return the number and the name of the first entry that a router accepts."""
        entries = re.findall(r"\tssid=(\w+)\n\t(\S+)", self.networks.read_text())
        for number, (hex_name, access) in enumerate(entries):
            name = bytes.fromhex(hex_name)
            flags, password = self.routers.get(name.decode(), ("", ""))
            key = derived("sha1", password.encode(), name, 4096, 32).hex()
            if access == {WPA2: f"psk={key}", OPEN: "key_mgmt=NONE"}.get(flags):
                return number, name.decode()
        return None

    def answer(self, request):
        if not self.has_adapter or "ctrl_interface=" not in self.networks.read_text():
            return ""
        if request == "status":
            found = self.joined()
            return f"id={found[0]}\nwpa_state=COMPLETED\n" if found else "wpa_state=SCANNING\n"
        return "bssid / frequency / signal level / flags / ssid\n" + "".join(
            f"02:00:00:00:01:00\t2412\t-30\t{flags}\t{str(name.encode())[2:-1]}\n"
            for name, (flags, _) in self.routers.items()
        )

    def correct(self, wrong, right):
        assert self.file.read_text().count(wrong) == 1
        self.file.write_text(self.file.read_text().replace(wrong, right))

    def require_success(self):
        assert self.start() == "" and self.joined()[1] == "Café"
        assert [path.name for path in self.card.iterdir()] == ["garage-lite.toml"]
        assert self.file.read_text() == settings.TEMPLATE.read_text()
        assert self.networks.read_text().count("network={") == 1
        assert self.start() == "" and self.joined()[1] == "Café"
        assert PASSWORD not in self.networks.read_text()


@pytest.fixture
def box(tmp_path, monkeypatch):
    return Box(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("right", "wrong", "cause"),
    [
        (PASSWORD, "wrong horse", "Line 4: .*password is probably wrong"),
        ("Café", "café", 'Line 3: .*no Wi-Fi network of this name. It sees "Café", "Next door"'),
        ("\npassword", "\n#password", "Line 4: password begins with #"),
        ("\nssid", "\n# ssid", "Line 3: ssid begins with #"),
        (f'password = "{PASSWORD}"', '#password = "its password"', "Line 3: .*needs a password"),
    ],
)
def test_a_mistake_is_named_and_one_line_corrects_it(box, right, wrong, cause):
    box.file.write_text(TYPED.replace(right, wrong))
    for _ in range(2):
        report = box.start()
        assert re.search(cause, report) and "horse" not in report
        assert box.syncs <= 4, "a box that stays without Wi-Fi must not wear out its card"
    assert (box.root / "etc/hostname").read_text() == "nas\n" and "nas" not in box.file.read_text()
    box.correct(wrong, right)
    box.require_success()


def test_the_template_with_every_line_filled_in_but_commented(box):
    text = settings.TEMPLATE.read_text().replace("name of your network", "Café")
    box.file.write_text(text.replace("its password", PASSWORD))
    assert re.findall(r"(\w+) begins with #", box.start()) == ["ssid", "password"]
    box.correct("#ssid", "ssid")
    box.correct("#password", "password")
    box.require_success()
    assert box.start() == ""


@pytest.mark.parametrize(
    ("flags", "cause"), [(WPA3, "does not accept WPA2"), (OPEN, "has no password")]
)
def test_a_network_of_another_kind(box, flags, cause):
    box.routers["Café"] = (flags, PASSWORD)
    box.file.write_text(TYPED)
    assert cause in box.start()


def test_an_open_network_needs_no_password_line(box):
    box.routers["Café"] = (OPEN, "")
    box.file.write_text('ssid = "Café"')
    box.require_success()


def test_a_router_or_an_adapter_that_comes_late(box):
    box.file.write_text(TYPED)
    routers, reports = box.routers, []
    box.routers, box.has_adapter = {}, False

    def change(**facts):
        reports.append(box.problem.read_text())
        vars(box).update(facts)

    box.events = {
        100: lambda: change(has_adapter=True),
        110: change,
        200: lambda: change(routers={"Next door": routers["Next door"]}),
        300: lambda: change(routers=routers),
    }
    box.require_success()
    assert "no Wi-Fi adapter" in reports[0] == reports[1], "the first scan may still be running"
    assert "no other network either" in reports[2] and 'It sees "Next door"' in reports[3]


def test_a_wrong_password_keeps_the_network_that_worked(box):
    """The connection to that same name does not prove the card's password."""
    box.networks.write_text(with_network("", "Café", PASSWORD, ""))
    box.file.write_text(TYPED.replace(PASSWORD, "wrong horse"))
    assert "probably wrong" in box.start() and "wrong horse" in box.file.read_text()
    assert box.joined() == (1, "Café")


def test_the_consoles_network_outlasts_wrong_settings_on_the_card(box):
    box.file.write_text(TYPED.replace("Café", "Old flat"))
    box.start()
    box.networks.write_text(with_network(box.networks.read_text(), "Café", PASSWORD, ""))
    for _ in range(10):
        assert "no Wi-Fi network of this name" in box.start() and box.joined()[1] == "Café"


def test_a_network_that_never_worked_goes_with_its_lines_but_a_known_one_stays(box):
    box.networks.write_text(with_network("", "Café", PASSWORD, ""))
    routers, box.routers = box.routers, {}
    for text in ('ssid = "Hmoe"', TYPED):
        box.file.write_text(text)
        assert "no Wi-Fi network of this name" in box.start()
        box.file.write_text("")
        assert box.start() == "" and "NONE" not in box.networks.read_text()
    box.routers = routers
    assert box.joined() == (0, "Café")


def test_a_wrong_country_is_corrected_alone_after_the_box_has_joined(box):
    box.file.write_text(TYPED.replace('"FR"', '"France"'))
    assert "Line 5: country must be" in box.start() and PASSWORD not in box.file.read_text()
    box.correct("France", "FR")
    box.require_success()
    assert "country=FR\n" in box.networks.read_text()


def test_no_password_stays_beside_another_problem(box):
    others = f'#password = "old horse"\npasword = "{PASSWORD}"\nsetup_code = "HOUSE123"\n'
    box.file.write_text(TYPED + others)
    assert re.findall(r"Line \d+: \w+", box.start()) == ["Line 8: setup_code"]
    assert "horse" not in box.file.read_text() and "HOUSE123" in box.file.read_text()


def test_a_file_that_is_edited_meanwhile_is_kept(box):
    box.file.write_text(TYPED)
    box.events = {5: lambda: box.file.write_text('hostname = "attic"')}
    box.start()
    assert box.file.read_text() == 'hostname = "attic"'


def test_the_setup_notice_says_that_there_is_no_network():
    assert "no network" not in notice_text("7KQ2-9MXV", ["garage.local", "192.168.1.5"], 80)
    text = notice_text("7KQ2-9MXV", ["garage.local"], 80, has_network=False)
    assert "no network" in text and "garage-lite-problem.txt" in text and "7KQ2-9MXV" in text
