"""The public key that verifies updates for this build.

`packaging/build.py --update-key` writes the key into the copy of the source that it builds from.
"""

from __future__ import annotations

from typing import Final

PUBLIC_KEY: Final = ""
"""An Ed25519 key as 64 hex digits. If it is empty, this build accepts no updates."""
