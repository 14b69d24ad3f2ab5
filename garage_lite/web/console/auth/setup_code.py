"""The code that a node shows to whoever stands beside it, and that claims it: `7KQ2-9MXV`.

Eight digits of Crockford's base 32, 40 random bits. People read O for 0, and I or L for 1: they
mean the same here. Pure.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.ports import Entropy

DIGITS: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
LENGTH: Final = 8
_ALIKE: Final = str.maketrans("OIL", "011", "- \t")


def new_code(entropy: Entropy) -> str:
    code = "".join(DIGITS[byte % len(DIGITS)] for byte in entropy.token(LENGTH))
    return f"{code[:4]}-{code[4:]}"


def normal(text: str) -> str:
    """As `new_code` writes it; "" if it is no code."""
    code = text.upper().translate(_ALIKE)
    if len(code) != LENGTH or not set(code) <= set(DIGITS):
        return ""
    return f"{code[:4]}-{code[4:]}"
