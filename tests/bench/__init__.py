"""The benchmarks behind the manual's page "Measured figures". They are run by hand."""

import sys
from pathlib import Path

# The tests' modules import from there, which only pytest arranges by itself.
sys.path.append(str(Path(__file__).parents[2] / "packaging"))
