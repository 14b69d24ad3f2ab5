"""A node of the previous release sleeps through releases and changes of keys, and catches up."""

import pytest

from garage_lite.updates.manifest import MANIFEST_NAME
from tests.packaging.stand_ins import Publishing, gnupg
from tests.release.archives import PREVIOUS_RELEASE, version_of
from tests.release.released_code import shared_tree
from tests.support.waiting import until
from tests.updates.programs import KEY, QUICK, ROOT, Box, make_program
from tests.updates.releases import SOON, serving_releases

pytestmark = [pytest.mark.tier("slow"), pytest.mark.timeout(900)]


@pytest.fixture
def publisher(tmp_path, monkeypatch):
    with gnupg(monkeypatch):
        yield Publishing(tmp_path, monkeypatch)


def test_the_released_node_finds_its_way_to_the_newest(publisher, tmp_path, tmp_path_factory):
    def program(file, version, everyday, offline, tree=ROOT):
        built_in = [
            (bytes(KEY.verify_key).hex(), everyday),
            ('SECOND_KEY: Final = ""', f'SECOND_KEY: Final = "{offline}"'),
            ('URL: Final = ""', f'URL: Final = "{server.url}"'),
        ]
        changes = {**QUICK, **SOON, "updates/key.py": built_in}
        return make_program(file, version, changes, tree=tree)

    def write_program(file, settings):
        if publisher.version in path:
            program(file, publisher.version, settings.update_key, settings.second_key)
        else:
            file.write_text("No node should install this version.")

    def publish(folder):
        server.files = {file.name: file.read_bytes() for file in folder.glob("garage-lite*")}

    path, publisher.write_program = ["90.2", "90.4", "90.5", "90.6"], write_program
    (tmp_path / "node").mkdir()
    node, offline = Box(tmp_path / "node"), f"--offline-key={publisher.key('offline')}"
    public = [publisher.key(n).with_suffix(".key.pub").read_text().strip() for n in publisher.keys]
    with serving_releases() as server:
        previous, tree = (
            version_of(PREVIOUS_RELEASE),
            shared_tree(PREVIOUS_RELEASE, tmp_path_factory),
        )
        node.install(program(tmp_path / "old", previous, *public, tree))
        node.start()
        try:
            node.lay_out()
            node.create_key("kept")
            publisher.follows("0.1")
            publisher.release(previous)
            publisher.follows(previous)
            publish(publisher.release("90.1"))
            assert "90.1" in node.cli("auto-update", "check")
            publisher.release("90.2")
            publisher.keys = ("second everyday", "offline")
            publisher.follows("90.1")
            publisher.release("90.3", offline)
            publisher.keys = ("third everyday", "second offline")
            publisher.release("90.4", offline)
            before = (publisher.release("90.5") / MANIFEST_NAME).read_bytes()
            publisher.follows("90.5")
            publish(publisher.release("90.6"))

            node.cli("auto-update", "set", "install")
            until(lambda: node.log.read_text().count("has replaced") == 4, 600, log=node.log_tail)
            downloads = [name.split("-")[2] for name, _ in server.requests if name[12] == "-"]
            assert [*dict.fromkeys(downloads)] == path and node.running_version() == "90.6"
            assert "kept" in node.cli("key", "list")
            node.cli("auto-update", "check")

            server.files[MANIFEST_NAME] = before
            with pytest.raises(AssertionError, match="old list of releases"):
                node.cli("auto-update", "check")
            assert "update_failed" in node.cli("json-api", "ListClusterTroubles")

            # The command takes the same steps from a folder.
            node.stop()
            (first,) = publisher.published.glob("garage-lite-90.2-*[0-9f]")
            node.install(first)
            done = node.update(str(publisher.published))
            assert done.status == 0 and "Version 90.4 comes first" in done.text, done.text
        finally:
            node.kill()
