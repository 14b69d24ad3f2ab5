"""Recognizes a placeholder that was saved in place of a secret. No I/O.

Guides write `admin_token = "$(openssl rand -base64 32)"`, and expect a shell to replace that text.
An editor, an env file of Docker and a unit of systemd don't. The text is public, so it must never
be accepted as a new secret.

Only a whole value counts, because a real secret may contain any of these characters.
"""

from __future__ import annotations

import re
from typing import Final

from garage_lite.core.text.normalize import unquote

_FORMS: Final = (
    r"\$\(.+\)",  # a shell's command, or a variable of Kubernetes
    r"`[^`]+ [^`]+`",  # a command in the older form
    r"\$?\$\{.+\}",  # Compose writes $$ for $.
    r"%[A-Z_]+%",  # a variable of Windows
    # People write $ for the letter S, so a name such as $ecretPassword or $up3rs3cr3t is a secret.
    r"\$[A-Z_][A-Z0-9_]*",
    r"\$[a-z_]+",
    r"\{\{.+\}\}",  # a template of Ansible or Helm
    r"<[A-Za-z][A-Za-z _'-]*>",  # as in <your token>
)
_PLACEHOLDER: Final = re.compile(rf"({'|'.join(_FORMS)})(\s+#.*)?")
"""In an env file of Docker, a comment at the end of the line becomes part of the value."""


def is_placeholder(secret: str) -> bool:
    """Return whether a secret is a placeholder, also between quotes."""
    return any(_PLACEHOLDER.fullmatch(text) for text in (secret.strip(), unquote(secret)))
