"""Installing a Debian package for the tests neither enables nor starts its service."""

import subprocess

import pytest

import environment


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
