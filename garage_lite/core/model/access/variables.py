"""Replaces policy variables, such as `${aws:username}`, by the values of one requester."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.text.message import said

USERNAME: Final = "aws:username"
USER_ID: Final = "aws:userid"
Variables = Mapping[str, str]
NO_VARIABLES: Final[Variables] = frozendict()
"""Those of an anonymous request."""

_VARIABLE: Final = re.compile(r"\$\{(aws:username|aws:userid)\}", re.IGNORECASE | re.ASCII)


def substituted(texts: Iterable[str], variables: Variables) -> list[str]:
    """Return the texts with their variables replaced. As in AWS, a text whose variable has no value
    matches nothing, so it is left out. Raises MalformedPolicy."""
    found = []
    for text in texts:
        if "${" in _VARIABLE.sub("", text):
            raise MalformedPolicy(
                said(t"The only policy variables are aws:username and aws:userid: {text!a}")
            )
        if all(name.lower() in variables for name in _VARIABLE.findall(text)):
            found.append(_VARIABLE.sub(lambda match: variables[match[1].lower()], text))
    return found
