"""Removes share tokens, signatures and other secrets from request targets, for logs and traces.

A server decodes a target before it uses it, so a secret works however it is percent-encoded. A link
that was damaged on its way is refused, but still contains its token.
"""

from __future__ import annotations

import re
from typing import Final

SHARE_PATH: Final = "/_s/"
"""The start of a share link's path. The token that follows is a secret."""
HIDDEN: Final = "..."


def _any_spelling(characters: str) -> str:
    """Return a pattern for one of the characters, plain or percent-encoded, even repeatedly."""
    codes = "|".join(f"{ord(each):02x}" for each in characters)
    return f"(?:[{re.escape(characters)}]|%(?:25){{0,3}}(?:{codes}))"


_SLASH, _NAME = _any_spelling("/\\"), _any_spelling("_") + _any_spelling("sS")
_LINK: Final = re.compile(
    rf"(^(?:\w+://[^/]*)?{_SLASH}+{_NAME}(?:{_SLASH}|(?![\w-]))|{_SLASH}{_NAME}{_SLASH}(?=[^?]{{16}}))"
    r"\??[^?]+",
    re.IGNORECASE,
)
"""A link as the whole path, or inside another path or a parameter if it is long enough."""
_PARAMETERS: Final = re.compile(
    r"((?:x-amz-|%)[^=&]{0,64}|Signature|AWSAccessKeyId|access|\bcode|pass(?:word|phrase)"
    r"|(?<!continuation-)token|(?:secret|access|api)[_-]?key|secret|authorization)=[^&]*",
    re.IGNORECASE,
)
"""Parameters that may be secret. Every name with an encoded character counts. `access` proves a
link's password, and `code` is an invitation that was sent to the wrong port."""
_ENCODED_SIGNATURE: Final = re.compile(
    r"((?:Signature|access|code|Security-Token|Credential|Customer-Key|password)%(?:25){0,3}3D)"
    r"[^&]*",
    re.IGNORECASE,
)
_IN_PATH: Final = re.compile(
    r"((?:Signature|Security-Token|Credential|Customer-Key|(?:[&;#]|%3F|%26)(?:access|code))=)"
    r"[^&]*",
    re.IGNORECASE,
)
"""Parameters of a URL whose question mark was lost or encoded."""
_USER: Final = re.compile(r"^(\w+://)[^/?]*@")


def redacted(target: str) -> str:
    """Return a request target with `...` in place of its secrets."""
    if "%" in target:
        target = _ENCODED_SIGNATURE.sub(r"\1...", _LINK.sub(r"\1...", target))
    elif "_s" in target or "_S" in target:
        target = _LINK.sub(r"\1...", target)
    if "?" in target:
        path, _, query = target.partition("?")
        target = redacted(path) + "?" + _PARAMETERS.sub(r"\1=...", query)
    elif "=" in target:
        target = _IN_PATH.sub(r"\1...", target)
    return _USER.sub(r"\1...@", target) if "@" in target else target
