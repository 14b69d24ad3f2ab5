"""Synchronizes two profiles of Joplin's command line, which are set up by the manual's page."""

import re
from contextlib import closing

import pytest

from testrun import JOPLIN, JOPLIN_BUILT
from tests.clients.conftest import content
from tests.clients.pages import ACCESS_KEY, PAGES, SECRET_KEY, ours, shown
from tests.clients.places import shell
from tests.clients.servers import follow_page
from tests.support.node_fixtures import node_of_module  # noqa: F401
from tests.support.process import CLIENT_PATH
from tests.support.requirements import unavailable
from tests.web.console.visitor import boto_for, with_space

__all__ = ["shell"]

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

PAGE = (PAGES / "joplin.md").read_text()
EXAMPLE_ADDRESS = "http://garage.local/dav/zoe/"
ATTACHMENT = content(3 * 2**20)


def as_remote(url):
    """Write the loopback address in a form that Joplin does not recognize. For a server on its own
    computer, Joplin would detect changes in another way than it does for a box."""
    assert url.startswith("http://127.0.0.1:")
    return url.replace("127.0.0.1", "127.1", 1)


class Profile:
    """Joplin on one computer."""

    def __init__(self, shell, home, set_up):
        if not JOPLIN_BUILT.exists():
            unavailable("Joplin is not installed; README's test command installs it")
        home.mkdir()
        self._shell, self._home = shell, home
        # Otherwise Joplin would ask a service on the internet for the location of each new note.
        self.run("joplin config trackLocation false")
        self.run(set_up)

    def run(self, script):
        path = f"{JOPLIN}/node_modules/.bin:{CLIENT_PATH}"
        output = self._shell(script, PATH=path, HOME=str(self._home), TMPDIR=str(self._home))
        assert "Last error" not in output, output  # A failed synchronization has the status 0.
        return output

    def batch(self, *commands):
        """Run several commands in one process, because Joplin takes seconds to start."""
        (file := self._home / "commands").write_text("\n".join(commands))
        return self.run(f"joplin batch {file}")

    def synced_notes(self):
        """Synchronize, and return the titles in the notebook Home."""
        self.batch("sync")
        return set(self.batch("use Home", "ls").split())

    def attachments(self):
        return [file.read_bytes() for file in (self._home / ".config/joplin/resources").iterdir()]


class Member:
    """A new member who has followed the page's steps in the console, with the default drive."""

    def __init__(self, node, name):
        self.console, self.space = with_space(node, name)
        (default, _), *_ = self.console.ask("GET", "/api/drives")
        key = self.console.ask("POST", "/api/drives", {"name": "Joplin", "place": default})
        self.key = key
        address = self.console.ask("GET", "/api/drives/address", key=key["accessKeyId"])
        (folder,) = re.findall(r"an empty folder `(.+?)`", PAGE)
        self.console.ask("PUT", f"/api/objects/{self.space}/content", b"", key=f"{folder}/")
        self.set_up = shown("joplin", "sh")
        for example, real in (
            (EXAMPLE_ADDRESS, as_remote(address["apps"]["url"])),
            (ACCESS_KEY, key["accessKeyId"]),
            (SECRET_KEY, key["secretAccessKey"]),
        ):
            assert example in self.set_up
            self.set_up = self.set_up.replace(example, real)

    def alerts(self):
        return self.console.ask("GET", "/api/mass-changes")


def check_changes_arrive(shell, tmp_path, set_up):
    laptop = Profile(shell, tmp_path / "laptop", set_up)
    (tmp_path / "scan.bin").write_bytes(ATTACHMENT)
    laptop.batch(
        *("mkbook Home", "use Home", "mknote Shopping", "mknote Tax", "mknote Old"),
        *("set Shopping body Crème", "attach Tax scan.bin", "sync"),
    )
    desktop = Profile(shell, tmp_path / "desktop", set_up)
    assert desktop.synced_notes() == {"Shopping", "Tax", "Old"}
    assert desktop.batch("use Home", "cat Shopping").split() == ["Shopping", "Crème"]
    assert desktop.attachments() == [ATTACHMENT]

    desktop.batch("use Home", "set Shopping body Bread", "rmnote --force --permanent Old", "sync")
    assert laptop.synced_notes() == {"Shopping", "Tax"}
    assert laptop.batch("use Home", "cat Shopping").split() == ["Shopping", "Bread"]


def test_two_profiles_on_a_members_default_drive(node, shell, tmp_path):
    member = Member(node, "zoe")
    check_changes_arrive(shell, tmp_path, member.set_up)
    deleted = member.console.ask("GET", f"/api/objects/{member.space}/bin")["entries"]
    assert (len(deleted), member.alerts()) == (1, [])


def test_two_profiles_over_s3(node, shell, tmp_path):
    site = follow_page(node, "joplin", 1)
    check_changes_arrive(shell, tmp_path, ours(shown("joplin", "sh", 2), site, {}))


def test_deleting_a_large_notebook_raises_the_alert_as_the_page_warns(node, shell, tmp_path):
    member = Member(node, "ben")
    laptop = Profile(shell, tmp_path / "laptop", member.set_up)
    laptop.batch("mkbook Home", "use Home", *(f"mknote {number}" for number in range(25)), "sync")
    assert member.alerts() == []
    laptop.batch("rmbook --force Home", "sync")
    assert [alert["device"] for alert in member.alerts()] == ["Joplin"]


def test_only_a_new_profile_notices_a_file_from_the_bin_as_the_page_warns(node, shell, tmp_path):
    member, bucket = Member(node, "amy"), {"Bucket": "amy-private"}
    laptop = Profile(shell, tmp_path / "laptop", member.set_up)
    properties = laptop.batch("mkbook Home", "use Home", "mknote Lost", "cat --verbose Lost")
    key = "Joplin/{}.md".format(*re.findall(r"^id: (\w+)", properties, re.M))
    laptop.batch("sync")
    laptop.batch("use Home", "mknote Later", "sync")
    with closing(boto_for(node, member.key)) as s3:
        version = s3.head_object(**bucket, Key=key)["VersionId"]
        s3.delete_object(**bucket, Key=key)
    assert laptop.synced_notes() == {"Later"}
    restore = f"/api/objects/{member.space}/deleted/restore"
    assert member.console.ask("POST", restore, {"key": key, "version": version})["restored"]
    assert laptop.synced_notes() == {"Later"}
    assert Profile(shell, tmp_path / "new", member.set_up).synced_notes() == {"Later", "Lost"}
