"""Sends the save that docs/architecture.md follows, and compares each step with its table."""

import re

from tests.support.tiers import ROOT
from tests.web.console.dav.client import OFFICE

ROW = re.compile(r"^\| `((?:PUT|MOVE|DELETE) .+?)` \| (.+?) \|(.*)\|$", re.MULTILINE)


def histories(space):
    """Return the contents and delete markers of each key, newest first."""
    found = {}
    position = {}
    while True:
        # In a longer page, boto3 loses the order between versions and markers.
        page = space.s3("list_object_versions", MaxKeys=1, **position)
        for marker in page.get("DeleteMarkers", ()):
            found.setdefault(marker["Key"], []).append("delete marker")
        for version in page.get("Versions", ()):
            reply = space.s3("get_object", Key=version["Key"], VersionId=version["VersionId"])
            found.setdefault(version["Key"], []).append(reply["Body"].read().decode())
        if not page["IsTruncated"]:
            return {key: ", ".join(entries) for key, entries in found.items()}
        position = {
            "KeyMarker": page["NextKeyMarker"],
            "VersionIdMarker": page["NextVersionIdMarker"],
        }


def test_a_save_leaves_the_versions_that_the_page_shows(space):
    rows = ROW.findall((ROOT / "docs" / "architecture.md").read_text())
    assert len(rows) == 4
    word = space.drive(OFFICE)
    word.ok("PUT", "a.docx", b"1")
    word.ok("PUT", "a.docx", b"2")
    for request, versions, other_files in rows:
        match request.split():
            case "PUT", name:
                word.ok("PUT", name, b"3")
            case "MOVE", old, new:
                word.ok("MOVE", old, to=new)
            case "DELETE", name:
                word.ok("DELETE", name)
        others = dict(re.findall(r"`(.+?)`: (\d)", other_files))
        assert histories(space) == {"a.docx": versions, **others}, request
