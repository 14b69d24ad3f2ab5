"""Benchmarks that compare a node's resource use with its targets. Run manually, never in CI."""

import sys
from pathlib import Path

# The tests' modules import from there, which only pytest arranges by itself.
sys.path.append(str(Path(__file__).parents[2] / "packaging"))
