"""Tests the console's changes to garage.toml, and what it accepts as an address."""

from __future__ import annotations

import pytest

from garage_lite.appliance.config_edit import with_setting
from garage_lite.appliance.main import ApplianceOptions, garage_toml
from garage_lite.appliance.settings import SettingsFile
from garage_lite.config import load
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.block.markers import MARKER_NAME, marker_text
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import ConfigError, DataDirError
from garage_lite.web.console.handlers.addresses import console_url, peer_address
from garage_lite.web.console.state.machine import Addresses, SetupPlan

TEXT = '# mine\na = "1"  # old\n\n[console]\nb = "2"\n\n[other]\na = "3"\n'


def test_one_line_changes() -> None:
    assert with_setting(TEXT, "", "a", 'x"\n') == TEXT.replace('"1"  # old', r'"x\"\n"')
    assert with_setting(TEXT, "", "a", "") == TEXT.replace('a = "1"  # old\n', "")
    assert with_setting(TEXT, "console", "a", "x") == TEXT.replace('"2"\n', '"2"\na = "x"\n')
    assert with_setting(TEXT, "new", "a", "x") == f'{TEXT}\n[new]\na = "x"\n'
    assert with_setting(TEXT, "new", "a", "") == TEXT


@pytest.mark.parametrize("text", ["a = [\n[1],\n]\n", '"a" = "1"\n', "a = \n"])
def test_an_unusual_layout_is_refused(text: str) -> None:
    with pytest.raises(ConfigError):
        with_setting(text, "", "a", "x")


@pytest.fixture
def path(tmp_path):
    first = tmp_path / "first"
    (first / "data").mkdir(parents=True)
    (first / "data" / MARKER_NAME).write_text(marker_text(bytes(16), "aa"))
    options = ApplianceOptions(str(tmp_path), console=("[::]:3903", "[::]:80"))
    text = garage_toml(SetupPlan(str(first), 1, "home"), options, True)
    (tmp_path / "garage.toml").write_text(text)
    return tmp_path / "garage.toml"


async def test_only_a_file_that_the_node_accepts_is_saved(path) -> None:
    settings, before = SettingsFile(LocalFiles(), str(path), lambda: False), path.read_text()
    with pytest.raises(ConfigError):
        await settings.set_addresses(Addresses("no port", ""))
    assert path.read_text() == before
    wanted = Addresses("home.example.org:3901", "http://nas.example.org")
    await settings.set_addresses(wanted)
    assert await settings.addresses() == wanted
    await settings.set_addresses(Addresses("", ""))
    assert path.read_text() == before


async def test_a_data_disk_is_added_unless_it_is_another_node_s(path, tmp_path) -> None:
    settings = SettingsFile(LocalFiles(), str(path), lambda: False)
    (tmp_path / "new").mkdir()
    (tmp_path / "with-metadata" / "meta").mkdir(parents=True)
    for name, node in (("former", "aa"), ("foreign", "bb")):
        (tmp_path / name / "data" / "packs").mkdir(parents=True)
        (tmp_path / name / "data" / MARKER_NAME).write_text(marker_text(bytes(16), node))
    for name in ("foreign", "with-metadata"):
        with pytest.raises(DataDirError, match="another node"):
            await settings.add_data_directory(str(tmp_path / name))
    for name in ("new", "former", "new"):
        await settings.add_data_directory(str(tmp_path / name))
    found = [each.path for each in load(str(path), GlobalFlags()).data_dir]
    assert found == [f"{tmp_path}/{name}/data" for name in ("first", "new", "former")]


def test_addresses_as_people_type_them() -> None:
    assert peer_address(" Home.Example.org\u00a0") == "home.example.org:3901"
    assert peer_address("http://203.0.113.5:4000/") == "203.0.113.5:4000"
    assert peer_address("2001:db8::1") == peer_address("[2001:db8::1]") == "[2001:db8::1]:3901"
    assert console_url("NAS.example.org/") == "http://nas.example.org"
    assert console_url("https://nas.example.org:8443/#/settings") == "https://nas.example.org:8443"


@pytest.mark.parametrize("typed", ["a b", "a:0", "a:99999", "1.2.3", "a/b", 'a"', "me@a", "*"])
@pytest.mark.parametrize("parse", [peer_address, console_url])
def test_what_is_no_address_is_refused(parse, typed: str) -> None:
    with pytest.raises(ValueError, match=r"."):
        parse(typed)
