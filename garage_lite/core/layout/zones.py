"""Recognizes zone names that are different spellings of one place, such as "Lyon" and "lyon".

The assignment of partitions compares zone names exactly, because all nodes and all releases must
compute the same result. Everything that tells a user what the cluster survives counts places.
web/console/static/cluster.js has a copy of `place_of`.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable
from typing import Final

_ACCENTS: Final = re.compile("[\u0300-\u036f]")
"""The combining diacritical marks. Marks of other blocks are vowels or otherwise change a word."""
_UNDECOMPOSED: Final = str.maketrans("\u00f8\u0142\u0111\u0127\u0131", "oldhi")
"""Letters with a stroke, and the dotless i, which Unicode does not split into letter and accent."""


def place_of(zone: str) -> str:
    """Return a key that ignores case, accents, apostrophes, the kind of dash, extra white space and
    Unicode normalization."""
    zone = re.sub("[\u2010-\u2015]", "-", re.sub("['`\u00b4\u02bc\u2018\u2019]", "", zone))
    folded = unicodedata.normalize("NFKD", unicodedata.normalize("NFKD", zone).casefold())
    return " ".join(_ACCENTS.sub("", folded).translate(_UNDECOMPOSED).split())


def existing_spelling(zone: str, zones: Collection[str]) -> str:
    """Return the name in `zones` that means the same place as `zone`, or else `zone` itself."""
    if zone in zones:
        return zone
    return min((name for name in zones if place_of(name) == place_of(zone)), default=zone)


def spelling_variants(zones: Iterable[str]) -> list[tuple[str, ...]]:
    """Return the spellings of each place that has several, the most frequent one first."""
    counts = Counter(zones)
    places = defaultdict(list)
    for name in sorted(counts, key=lambda name: (-counts[name], name != name.strip(), name)):
        places[place_of(name)].append(name)
    return sorted(tuple(names) for names in places.values() if len(names) > 1)
