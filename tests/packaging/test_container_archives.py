"""The archives of the container's two tags, for every architecture."""

from __future__ import annotations

import json
import tarfile

import pytest

from builders import container, freezing
from builders.architectures import ARCHITECTURES
from checks import repeattest


def described(path):
    """Return the image's entry in the OCI index, its layers and its configuration."""
    with tarfile.open(path) as tar:

        def blob(descriptor):
            return json.load(tar.extractfile(f"blobs/{descriptor['digest'].replace(':', '/')}"))

        (listed,) = json.load(tar.extractfile("index.json"))["manifests"]
        manifest = blob(listed)
        return listed, manifest["layers"], blob(manifest["config"])


@pytest.mark.parametrize("arch", ARCHITECTURES)
def test_both_tags_share_their_layers_and_are_reproducible(tmp_path, arch):
    contents = [{"/etc/passwd": b"root"}, {"/garage": container.Link("/usr/bin/garage-lite")}]
    made = container.write_images(contents, ARCHITECTURES[arch], tmp_path, level=6)
    version = freezing.version()
    for path, ending, user in zip(made, ("-nonroot", ""), ("1000:1000", "0:0"), strict=True):
        assert path.name == f"garage-lite-{version}-{arch}{ending}.oci.tar"
        assert repeattest.kind_and_arch(path.name) == ("container", arch)
        listed, layers, settings = described(path)
        assert set(listed["annotations"].values()) == {f"localhost/garage-lite:{version}{ending}"}
        assert settings["config"]["User"] == user
        assert arch.startswith(settings["architecture"])
        assert len(layers) == 2 and layers == described(made[0])[1]

    first = [path.read_bytes() for path in made]
    again = container.write_images(contents, ARCHITECTURES[arch], tmp_path, level=6)
    assert [path.read_bytes() for path in again] == first
