"""Tests the benchmark that compares Garage Lite with its peers. No peer is needed."""

import importlib
import pkgutil
import re
import shlex
import sys

import pytest

from tests import bench
from tests.bench import compare
from tests.support.process import PROGRAM
from tests.support.tiers import ROOT


def test_each_server_takes_each_place_in_turn():
    assert "".join(name for _, name in compare.turns("abc", 3)) == "abcbcacab"


def test_a_cell_has_the_median_and_the_range():
    values = {"Ours": (900, 5000, 1200), "Theirs": (2.5, 0.04, 1.5)}
    results = {name: [{"PUT, µs": each} for each in runs] for name, runs in values.items()}
    assert compare.table("One node", results).splitlines() == [
        "| One node | Ours | Theirs |",
        "|---|---|---|",
        "| PUT, µs | 1,200 (900–5,000) | 1.5 (0.0–2.5) |",
    ]


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (["--garage", "/absent"], "/absent is not an executable program"),
        (["--rounds", "0"], "above 0"),
        (["--scale", "nan"], "above 0"),
        (["--directory", "/absent"], "/absent is not a directory"),
        (["--garage-lite", sys.executable], "is not Garage Lite"),
    ],
)
def test_a_wrong_argument_is_named(arguments, cause, capsys):
    with pytest.raises(SystemExit) as ended:
        compare.main(arguments)
    assert cause in capsys.readouterr().err + str(ended.value)


@pytest.mark.tier("medium")
def test_the_page_names_every_benchmark_and_no_other():
    page = (ROOT / "garage_lite/web/manual/measurements.md").read_text()
    modules = (each.name for each in pkgutil.iter_modules(bench.__path__, "tests.bench."))
    commands = {name for name in modules if hasattr(importlib.import_module(name), "main")}
    assert set(re.findall(r"tests\.bench\.\w+", page)) == commands


@pytest.mark.tier("slow")
def test_a_small_run_prints_both_tables_and_leaves_nothing(tmp_path, capsys):
    """Garage Lite also takes Garage's place, since it has the same interfaces."""
    peer = tmp_path / "a peer"
    peer.write_text(f'#!/bin/sh\nexec {shlex.join(PROGRAM)} "$@"\n')
    peer.chmod(0o755)
    compare.main([f"--garage={peer}", "--rounds=1", "--scale=0.01", f"--directory={tmp_path}"])
    output = capsys.readouterr().out
    assert "| One node | Garage Lite | Garage |" in output
    assert re.search(r"GET of 8 MiB over HTTPS, MB/s \| \d\S* \S+ \| – \|", output)
    assert output.count("| sequential PUT of 20 KB, requests/s |") == 2
    one, three = re.findall(r"peak memory, MiB \| (\d+) \S+ \| \d+ ", output)
    assert 40 < int(one) < 128 < int(three)
    assert list(tmp_path.iterdir()) == [peer]
