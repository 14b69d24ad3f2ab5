"""The generated household is a sound node, and the engine's benchmark counts its work."""

import os
from collections import Counter

import pytest

from tests.bench import engine, household
from tests.bench.filling import run_sizes
from tests.bench.probe.engine_counts import PageCache
from tests.bench.probed import Probe
from tests.support.stored_blocks import file_contents

FILES = 1500
"""These make two sorted runs."""


@pytest.fixture(scope="module")
def generated(tmp_path_factory):
    directory = tmp_path_factory.mktemp("household") / "node"
    household.generate(directory, FILES)
    before = hash(frozenset(file_contents(directory).items()))
    yield directory
    assert hash(frozenset(file_contents(directory).items())) == before, "a copy has changed it"


def test_the_runs_are_those_that_merges_leave():
    assert run_sizes(7, 10) == [(0, 7)]
    assert run_sizes(40, 10) == [(1, 40)]
    assert run_sizes(253, 10) == [(2, 160), (1, 40), (1, 40), (0, 13)]


def test_the_model_of_the_cache_seeks_reads_ahead_and_evicts():
    cache = PageCache(100 * 4096)
    assert cache.use("a", 4000, 200) == (True, 8192)
    assert cache.use("a", 0, 8192) == (False, 0)
    assert cache.use("a", 8192, 1) == (False, 131_072)
    assert cache.use("b", 0, 409_600) == (True, 409_600)
    assert cache.use("a", 0, 1) == (True, 4096)
    cache.drop("a")
    assert cache.use("a", 0, 1) == (True, 4096)


@pytest.mark.tier("medium")
def test_the_node_is_sound_and_its_work_is_counted(generated, tmp_path_factory):
    current = list(engine.current_files(FILES))
    with household.stopped_copy(generated) as node:
        verdict = node.cli("doctor", "--blocks")
        assert verdict.startswith("Sound") and " 3750 block" in verdict
        probe = Probe(node, tmp_path_factory.mktemp("probe"))
        probe.start()
        with probe.measuring() as reading:
            engine.read_files(node, current[::100])
        assert reading.total("pages") >= 15 and reading.total("cold reads") > 0
        assert "OBJECT" not in reading.parts("rows")

        bucket = node.asked(f"GetBucketInfo?id={node.bucket_id}")
        assert (bucket["objects"], bucket["bytes"]) == (len(current), 3750 * 32)
        with probe.measuring() as browsing:
            console, base = node.console(), f"/api/objects/{node.bucket_id}"
            assert console.get(f"{base}/bin", folder="", screen=1)["read"] == FILES - len(current)
            for top, count in Counter(file.key.split("/")[0] for file in current).items():
                assert console.get(f"{base}/size", folder=f"{top}/")["files"] == count
        assert "FILE_INDEX" not in browsing.parts("rows"), "the index was built again"

        with probe.measuring() as writing, engine.client_of(node) as client:
            client.put(household.BUCKET, "three blocks", os.urandom(2_600_000))
        rows = writing.parts("rows")
        assert (rows["OBJECT"], rows["BLOCK_REF"], rows["BLOCK_LOCATION"]) == (1, 3, 3)


@pytest.mark.tier("slow")
@pytest.mark.timeout(900)
def test_every_stage_runs_and_a_later_run_reuses_the_backup(generated, tmp_path):
    words = [str(generated), "--files=20", "--quiet-seconds=1", f"--state={tmp_path}", "--by-task"]
    assert set(engine.TARGETS) <= set(engine.measure(engine.parse(words)))
    later = engine.measure(engine.parse([*words, "nightly"]))
    assert set(later) == {"CPU-s for a nightly backup", "MB sent beyond the photos"}
