"""The names of the console's files, and of its setup code, that other packages also use."""

from __future__ import annotations

from typing import Final

ACCOUNT_NAME: Final = "console.json"
CODE_NAME: Final = "setup-code"
SETUP_NAME: Final = "setup.json"
SETUP_CODE_LABEL: Final = "Setup code: "
"""Precedes the setup code in the log. A report finds the code by it, and leaves it out. The log
outlives an update, so this text must not change."""
