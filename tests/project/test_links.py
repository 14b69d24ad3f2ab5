"""Tests the links in all documents, and the product's links and references to its manual."""

import ast
import json
import re

from garage_lite.web.admin.manual import DIRECTORY, PATH, manual_page
from garage_lite.web.admin.markdown import anchor_of, sections
from tests.support.tiers import ROOT

DOCUMENTS = [
    path
    for pattern in ("*.md", "docs/*.md", "packaging/*.md", "garage_lite/**/*.md")
    for path in sorted(ROOT.glob(pattern))
]
NAMED_IN_MESSAGES = {
    "manual's page Installation": "install#start-the-wizard",
    '"File systems" in the manual': "durability#file-systems",
    '"After a restore" in the mirror manual': "mirror#after-a-restore",
    "the manual's Recovery page": "recovery#a-single-node-lost-its-metadata",
    "Hidden objects in the manual's page on importing": "import#hidden-objects",
    "manual's page Disks": "disks#if-the-new-disk-is-lost",
    '"If it was exposed" on the manual\'s page "Encryption"': "encryption#if-it-was-exposed",
    "the manual's page on encryption": "encryption#if-it-was-exposed",
    "the manual's page on clusters": "cluster",
    '"A node is gone for good" in the recovery guide': "recovery#a-node-is-gone-for-good",
    '"A node is gone for good" in the manual\'s recovery guide': "recovery#a-node-is-gone-for-good",
    '"If a removed node returns" in the recovery guide': "recovery#if-a-removed-node-returns",
    '"If a node is too old" in the manual\'s page on updating': "updating#if-a-node-is-too-old",
    "see the recovery guide": "recovery#a-layout-change-waits-for-a-node",
}
"""How messages name a part of the manual in words, and its address."""
NAMES_A_PART = re.compile(r"manual's|\bthe \w+ (manual|guide)\b|[\"] (in|of) the manual")


def is_served(address):
    path, _, anchor = address.partition("#")
    page = manual_page(path)
    return page is not None and (not anchor or f'id="{anchor}"' in page)


def exists(folder, target):
    """Whether a file exists, and has the heading that follows `#`."""
    name, _, anchor = target.partition("#")
    if not anchor or not (folder / name).exists():
        return (folder / name).exists()
    return anchor in {anchor_of(heading) for heading, _ in sections((folder / name).read_text())}


def source_texts(*folders):
    for path in (path for folder in folders for path in folder.rglob("*")):
        if path.is_file() and path.suffix not in (".md", ".png", ".pyc"):
            yield path, path.read_text(errors="replace")


def addresses_in(*folders):
    pattern = re.compile(r"(?<!web)/manual/[\w/#-]+")
    return {address for _, text in source_texts(*folders) for address in pattern.findall(text)}


def messages_in(path, text):
    """Return the texts of a file that a user may see, without Python's docstrings."""
    if path.suffix == ".py":
        nodes = list(ast.walk(ast.parse(text)))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        return [str(n.value) for n in nodes if isinstance(n, ast.Constant) and n not in docstrings]
    return json.loads(text).values() if path.parent.name == "en" else text.splitlines()


def test_a_missing_page_or_heading_is_noticed():
    assert is_served("/manual/limits#memory") and exists(DIRECTORY, "limits.md#memory")
    assert not is_served("/manual/limits#gone") and not exists(DIRECTORY, "limits.md#gone")
    assert not is_served("/manual/gone") and not exists(DIRECTORY, "gone.md#memory")


def test_links_between_documents():
    links = [
        (path, path.name + target if target.startswith("#") else target)
        for path in DOCUMENTS
        for target in re.findall(r'(?:\]\(|<img src=")(?!https://)([^)"]+)', path.read_text())
    ]
    assert len(links) > 200
    links.remove((ROOT / "README.md", "../../releases/latest"))  # GitHub provides that page.
    assert [(path.name, target) for path, target in links if not exists(path.parent, target)] == []


def test_the_manual_links_only_to_what_the_product_includes():
    for path in DIRECTORY.rglob("*.md"):
        for target in re.findall(r"\]\((\.\.[^)]+)", path.read_text()):
            assert (path.parent / target).resolve().is_relative_to(DIRECTORY.parent), path


def test_addresses_in_the_product():
    found = addresses_in(ROOT / "garage_lite", ROOT / "packaging")
    assert "/manual/recovery#a-node-is-gone-for-good" in found
    assert [address for address in found if not is_served(address)] == []


def test_paths_of_documents_in_the_source():
    folders = (ROOT / name for name in ("garage_lite", "packaging", ".ci", ".github"))
    pattern = re.compile(r"\b(?:docs|garage_lite|packaging)/[\w/-]+\.md(?:#[\w-]+)?")
    found = {target for _, text in source_texts(*folders) for target in pattern.findall(text)}
    assert found and [target for target in found if not exists(ROOT, target)] == []


def test_parts_of_the_manual_that_messages_name():
    messages = "\n".join(
        str(message).translate(str.maketrans("“”’", '""\''))
        for path, text in source_texts(ROOT / "garage_lite", ROOT / "packaging")
        if "manual" in text or "guide" in text
        for message in messages_in(path, text)
    )
    for words, address in NAMED_IN_MESSAGES.items():
        assert words in messages and is_served(PATH + address), words
        messages = messages.replace(words, "")
    others = [line for line in messages.splitlines() if NAMES_A_PART.search(line)]
    assert others == [], "add these to NAMED_IN_MESSAGES"
