"""Only root installs Debian packages, and their services are neither enabled nor started."""

import os
import subprocess
import sys

import pytest

import bootstrap
import environment
import testrun


@pytest.mark.parametrize(
    ("command", "forwarded"),
    [
        ("deb-systemd-helper enable 'a b.service'", "update-state|a b.service|"),
        ("deb-systemd-helper --user enable a.service", "--user|update-state|a.service|"),
        ("deb-systemd-helper --quiet was-enabled a.service", "--quiet|was-enabled|a.service|"),
        ("update-rc.d a defaults", "a|defaults-disabled|"),
        ("deb-systemd-invoke start a.service", ""),
        ("invoke-rc.d a start", ""),
    ],
)
def test_service_commands_are_rewritten_or_dropped(tmp_path, command, forwarded):
    wrappers, system = tmp_path / "wrappers", tmp_path / "system"
    wrappers.mkdir()
    system.mkdir()
    environment.write_service_wrappers(wrappers)
    for name in environment.SERVICE_WRAPPERS:
        (system / name).write_text("#!/bin/sh\nprintf '%s|' \"$@\"\n")
        (system / name).chmod(0o755)
    output = subprocess.check_output(
        ["/bin/sh", "-c", command], env={"PATH": f"{wrappers}:{system}"}, text=True
    )
    assert output == forwarded


@pytest.fixture
def calls(tmp_path, monkeypatch):
    """Replace apt-get and sudo. Provides a function that returns their calls so far."""
    log = tmp_path / "calls"
    log.touch()
    for name in ("apt-get", "sudo"):
        script = f'#!/bin/sh\necho {name} "$@" >>{log}\ncase "$*" in *unknown*) exit 100; esac\n'
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(environment, "ROOT", tmp_path)
    monkeypatch.setattr(environment, "ensure_from_conda", lambda _: False)
    monkeypatch.setattr(environment, "_update_package_lists", lambda: None)
    return lambda: log.read_text().splitlines()


def test_an_ordinary_user_is_told_what_is_missing_and_sudo_is_not_tried(calls, monkeypatch, capfd):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.delenv("CI", raising=False)
    testrun._install(["mutants"])
    assert calls() == []
    told = capfd.readouterr().err
    assert "will be skipped: as root, `apt-get install curl e2fsprogs git iproute2 openssl" in told
    assert "will be skipped: install Node.js 26 with npm, or micromamba." in told


def test_a_package_that_apt_does_not_know_does_not_keep_the_others_out(calls, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert not environment.install_packages(["known", "unknown"])
    assert [call.rpartition("/bin ")[2] for call in calls()] == [
        "known unknown",
        "known",
        "unknown",
    ]


def test_the_first_command_installs_no_debian_package(calls, monkeypatch, tmp_path):
    started = []
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(os, "execv", lambda _, words: started.append(words))
    monkeypatch.setattr(environment, "ensure_venv", lambda: tmp_path / "python")
    bootstrap.quick_start()
    assert started == [[str(tmp_path / "garage-lite"), "quick-start"]] and calls() == []


@pytest.mark.parametrize(("version", "expected"), [(sys.version, True), ("3.99.0", False)])
def test_an_environment_of_another_python_is_not_reused(tmp_path, version, expected):
    python = tmp_path / "python"
    python.write_text(f"#!/bin/sh\necho '{version}'\n")
    python.chmod(0o755)
    assert environment._works(python) is expected


@pytest.mark.parametrize(
    ("platform", "version", "expected"),
    [
        ("darwin", (3, 9), "use its container"),
        ("win32", (3, 13), "use its container"),
        ("linux", (3, 10), "needs Python 3.11 or newer"),
    ],
)
def test_an_unsupported_system_gets_one_sentence(platform, version, expected):
    sentence = bootstrap.unsupported(platform, version)
    assert expected in sentence and ". " not in sentence
    assert not bootstrap.unsupported("linux", (3, 11))
