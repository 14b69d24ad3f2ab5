"""A real node waits to retire without a copy, until its owner gives that up with a command."""

import random

import pytest

from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import boto_client
from tests.cluster.processes import process_cluster
from tests.cluster.splits import troubles

VIDEO = random.Random(1).randbytes(30_000_000)
"""It takes four minutes at the lowest bandwidth."""


def test_the_owner_gives_the_copy_up_with_a_command(tmp_path):
    with process_cluster(tmp_path, count=2, copies=1) as cluster:
        old, new = cluster.nodes
        cluster.start(laid_out=1)
        client = boto_client(old, cluster.key)
        client.create_bucket(Bucket="films")
        client.put_object(Bucket="films", Key="video", Body=VIDEO)
        with pytest.raises(AssertionError, match="not waiting to retire"):
            old.cli("node", "give-up-copy", "--yes")

        old.cli("worker", "set", "peer-bandwidth", "125K")
        (old.directory / "meta" / "set-aside").touch()  # No folder can be made in its place.
        old.apply_layout(2, new.role("attic"), without=[old])
        cluster.until(lambda: "retirement_waits" in troubles(new))
        with pytest.raises(AssertionError, match="Add --yes"):
            new.cli("node", "give-up-copy", "--node", old.id()[:16])
        assert not is_layout_stable(new)
        new.cli("node", "give-up-copy", "--yes", "--node", old.id()[:16])
        cluster.until(lambda: is_layout_stable(new))
        assert "retirement_waits" not in troubles(new)
