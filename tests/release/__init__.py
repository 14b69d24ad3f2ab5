"""Tests that the current code works with what the pinned releases wrote, and beside them."""

import sys
from pathlib import Path

# pin.py runs without pytest, which would add this directory by itself.
sys.path.append(str(Path(__file__).parents[2] / "packaging"))
