"""Checks pages and snippets against facts about applications that the tests cannot run."""

import re
import subprocess

import pytest

from garage_lite.web.console.handlers.snippets import BucketAccess, snippets
from tests.clients.pages import PAGES

ADDRESSES = [
    ("http://192.168.1.20:3900", "192.168.1.20", "3900"),
    ("http://garage.local:3900", "garage.local", "3900"),
    ("https://garage.local:3900", "garage.local", "3900"),
    ("https://s3.example.net", "s3.example.net", "443"),
]
CYBERDUCK_PROFILES = {
    "http": "S3 (HTTP, Deprecated path style requests)",
    "https": "S3 (Deprecated path style requests)",
}
"""The generic profiles in github.com/iterate-ch/profiles that have both `Port Configurable` and
`s3.bucket.virtualhost.disable`, by their `Scheme`."""


def snippet(name, endpoint):
    access = BucketAccess(endpoint, "garage", "files", "GKmine", "secret", prefix="Zoé's PC/")
    return next(each.text for each in snippets(access) if each.name == name)


@pytest.mark.parametrize(("endpoint", "host", "port"), ADDRESSES)
def test_cyberduck_gets_a_profile_that_reaches_the_node(endpoint, host, port):
    scheme = endpoint.partition(":")[0]
    fields = dict(line.split(": ", 1) for line in snippet("cyberduck", endpoint).splitlines())
    assert fields["Preferences > Profiles"] == CYBERDUCK_PROFILES[scheme]
    assert (fields["Server"], fields["Port"], fields["Path"]) == (host, port, "/files/Zoé's PC")
    rows = re.findall(r"^\| `(\w+)://` \| (.+) \|$", (PAGES / "cyberduck.md").read_text(), re.M)
    assert dict(rows) == CYBERDUCK_PROFILES


@pytest.mark.parametrize("endpoint", [each[0] for each in ADDRESSES])
def test_every_aws_command_names_the_node(endpoint):
    """Debian 12's AWS CLI 2.9.19 does not read AWS_ENDPOINT_URL."""
    script = 'aws() { echo "$@"; }\n' + snippet("aws", endpoint)
    commands = subprocess.check_output(["sh", "-ec", script], text=True).splitlines()
    assert [f"--endpoint-url {endpoint}" in each for each in commands] == [True, True]


def test_every_aws_command_in_the_manual_names_the_node():
    manual = "\n".join(page.read_text() for page in PAGES.parent.rglob("*.md"))
    commands = re.findall(r"^aws (?!configure).*", manual, re.M)
    assert commands and [each for each in commands if "--endpoint-url" not in each] == []


@pytest.mark.parametrize("page", sorted(PAGES.glob("*.md")), ids=lambda page: page.stem)
def test_a_page_ends_with_what_it_was_checked_against(page):
    last = page.read_text().split("\n\n")[-1]
    assert last.startswith("Checked against ")
    assert re.search(r"\d+\.\d+", last), "it names a version"
    assert re.search(r"\brun(ning)?\b", last), "it says what was run"


def test_a_recipe_that_creates_a_bucket_expires_its_unfinished_uploads():
    created = set()
    for page in PAGES.glob("*.md"):
        for block in re.findall(r"^```sh\n(.*?)^```$", page.read_text(), re.M | re.S):
            for bucket, rest in re.findall(r"bucket create (\S+)\n(?=(.*))", block, re.S):
                rule = f"garage-lite bucket expire-uploads {bucket} --days 7"
                assert rule in rest.splitlines(), page.name
                created.add(page.stem)
    assert created >= {"docker-registry", "joplin", "mastodon", "nextcloud", "peertube", "synapse"}


def test_the_overview_links_to_every_page():
    overview = PAGES.with_suffix(".md").read_text()
    linked = set(re.findall(r"\]\(applications/([\w-]+\.md)\)", overview))
    assert linked == {page.name for page in PAGES.glob("*.md")}
