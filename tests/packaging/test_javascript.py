"""The test command checks new and rewritten scripts with Prettier and ESLint."""

import os
import shutil

import pytest

import environment
import javascript
from environment import ROOT
from tests.support.requirements import unavailable

STATIC = "garage_lite/web/console/static"
OLDER_FILES = 126


def write(root, name, source):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(source)


def test_the_list_of_exempt_files_only_shrinks():
    exempt = javascript.exempt_files()
    assert [name for name in exempt if not (ROOT / name).exists()] == []
    assert len(exempt) <= OLDER_FILES, "format a new file instead of exempting it"


def test_a_new_file_is_checked_wherever_it_is(tmp_path):
    new = [f"{STATIC}/panels/new.js", "garage_lite/web/s3/links/static/new.mjs"]
    for name in (*new, f"{STATIC}/vendor/library.js", *javascript.exempt_files()):
        write(tmp_path, name, "")
    assert javascript.checked_files(tmp_path) == new


def fake_node(folder, version):
    for name in ("node", "npm", "openssl"):
        write(folder, name, f"#!/bin/sh\necho {version}\n")
        (folder / name).chmod(0o755)


@pytest.mark.parametrize(
    ("installed", "used"),
    [("v18.20.4", "conda"), ("v25.9.0", "conda"), ("", "conda"), ("v26.0.0", "system")],
)
def test_conda_forges_node_is_used_only_instead_of_an_old_one(
    tmp_path, monkeypatch, installed, used
):
    def install(program):
        fake_node(program.parent, "v26.1.0")
        return True

    fake_node(tmp_path / "system" / "bin", installed)
    monkeypatch.setitem(os.environ, "PATH", str(tmp_path / "system" / "bin"))
    monkeypatch.setattr(javascript, "NODE", tmp_path / "conda" / "bin" / "node")
    monkeypatch.setattr(environment, "ensure_from_conda", install)
    assert javascript.ensure_node()
    assert os.path.realpath(shutil.which("node")) == str(tmp_path / used / "bin" / "node")
    assert shutil.which("openssl") == str(tmp_path / "system" / "bin" / "openssl")


def test_without_node_the_check_is_skipped_except_in_ci(monkeypatch, capfd):
    monkeypatch.setattr(environment, "ensure_from_conda", lambda _: False)
    monkeypatch.setenv("PATH", "/nonexistent")
    monkeypatch.delenv("CI", raising=False)
    javascript.check()
    assert "SKIPPED the JavaScript's format and lint: npm and Node.js" in capfd.readouterr().err
    monkeypatch.setenv("CI", "true")
    with pytest.raises(SystemExit, match="CI must check the JavaScript"):
        javascript.check()


@pytest.mark.tier("browser")
def test_both_tools_object_and_the_fix_leaves_templates_alone(tmp_path):
    if not javascript.has_node():
        unavailable("not installed: node, npm")
    name = f"{STATIC}/new.js"
    template = f"html`<p>{'word ' * 18}<b>bold</b></p>`"
    write(tmp_path, name, f"export const text = ( html )=>{template}")
    with pytest.raises(SystemExit, match="failed: prettier"):
        javascript.check(tmp_path)
    javascript.check(tmp_path, fix=True)
    assert (tmp_path / name).read_text() == f"export const text = (html) =>\n  {template};\n"
    write(tmp_path, name, "export const text = misspelled;\n")
    with pytest.raises(SystemExit, match="failed: eslint"):
        javascript.check(tmp_path)
