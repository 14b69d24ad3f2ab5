"""The test command checks new and rewritten scripts with Prettier and ESLint."""

import pytest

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


def test_without_node_the_check_is_skipped_except_in_ci(monkeypatch, capfd):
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
