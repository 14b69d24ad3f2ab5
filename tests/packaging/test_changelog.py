"""The Debian package and the release's page take a version's section from CHANGELOG.md."""

import subprocess

import pytest

from builders import changelog, download_page, freezing, packages
from tests.support.requirements import require_programs

TEXT = f"""\
# Changelog

## 2.0

- A [drive](manual/drive.md) for <Finder>, which is {"very " * 20}**fast**.

### Coming from version 1.0

Run `apt update`.

## 1.0

- The first version.
"""


@pytest.fixture(autouse=True)
def written(tmp_path, monkeypatch):
    (tmp_path / "source.md").write_text(TEXT)
    monkeypatch.setattr(changelog, "FILE", tmp_path / "source.md")
    monkeypatch.setattr(freezing, "version", lambda: "2.0")


def test_the_debian_changelog():
    require_programs("dpkg-parsechangelog")
    text = packages.debian_changelog(0, "Nobody <release@example.org>")
    parse = ["dpkg-parsechangelog", "--file=-", "--show-field=Changes"]
    done = subprocess.run(parse, input=text, capture_output=True, text=True, check=True)
    changes = " ".join(done.stdout.split())
    assert not done.stderr and max(map(len, text.splitlines())) < 80
    assert "* A drive for <Finder>, which is very" in changes and "first version" not in changes
    assert "very fast. * Coming from version 1.0: * Run apt update." in changes


def test_the_releases_page(tmp_path):
    download_page.write(tmp_path, "2.0", "https://example.org/")
    page = (tmp_path / "index.html").read_text()
    gains, steps = page.split("Read this before you update")
    assert "<li>A drive for &lt;Finder&gt;" in gains and "<code>apt update</code>" in steps
    assert 'href="CHANGELOG.md"' in page and "first version" not in page


def test_a_version_without_a_section_is_refused():
    with pytest.raises(SystemExit, match="no section '## 2'"):
        changelog.section("2")
