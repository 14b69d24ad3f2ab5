"""The setup code, such as `7KQ2-9MXV`, which a node displays locally and which is needed to claim
it.

A code has eight digits of Crockford's base 32, or 40 random bits. O is accepted for 0, and I or L
for 1, because people confuse them. This module does no I/O.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.ports import Entropy
from garage_lite.core.text.normalize import compact

DIGITS: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
LENGTH: Final = 8
_LOOKALIKES: Final = str.maketrans("OIL", "011")


def new_code(entropy: Entropy) -> str:
    code = "".join(DIGITS[byte % len(DIGITS)] for byte in entropy.token(LENGTH))
    return f"{code[:4]}-{code[4:]}"


def normalize_code(text: str) -> str:
    """Return a code in the format of `new_code`, or "" if `text` is not a valid code."""
    code = compact(text).translate(_LOOKALIKES)
    if len(code) != LENGTH or not set(code) <= set(DIGITS):
        return ""
    return f"{code[:4]}-{code[4:]}"
