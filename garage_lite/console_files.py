"""The names of the console's files that backups and commands also use."""

from __future__ import annotations

from typing import Final

ACCOUNT_NAME: Final = "console.json"
CODE_NAME: Final = "setup-code"
SETUP_NAME: Final = "setup.json"
