"""Decides from repeated checks whether a domain has stopped leading to this node. No I/O.

One check often can't tell (diagnosis.py), but a difference from earlier ones can. IPv4 and IPv6 are
judged separately. One good address is enough, because the others may be nodes that are down.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.records import stored
from garage_lite.services.certificates.diagnosis import Observations, Reply, is_public

FAILURES_TO_ALERT: Final = 3
"""Dynamic DNS needs some minutes to follow a new address."""
_REACHED, _MATCHED = "reached", "matched"


@stored("domain evidence failures problem", is_checked=True)
@dataclass(frozen=True, slots=True)
class DomainHistory:
    domain: str = ""
    evidence: Mapping[str, str] = field(default_factory=dict)
    """How "A", "AAAA" and "*" were last found right: by a connection, or by their address."""
    failures: int = 0
    problem: str = ""

    @property
    def alert(self) -> str | None:
        return self.problem if self.failures >= FAILURES_TO_ALERT else None

    def after(self, seen: Observations) -> DomainHistory:
        """Return the history with one more check. A failed lookup changes nothing."""
        if seen.addresses is None:
            return self
        evidence, problem = dict(self.evidence), ""
        if not seen.addresses:
            problem = f"{seen.domain} has no A or AAAA record. Create one at your DNS provider."
        elif below := seen.wildcard_addresses:
            if set(below) & set(seen.addresses):
                evidence["*"] = _MATCHED
            elif "*" in evidence:
                problem = f"*.{seen.domain} points to {below[0]}, but {seen.domain} does not."
        for kind in ("AAAA", "A"):
            addresses = [each for each in seen.addresses if (":" in each) == (kind == "AAAA")]
            replies = {reply for each in addresses for reply in seen.replies[each].values()}
            if replies & {Reply.HERE, Reply.PEER}:
                evidence[kind] = _REACHED
            elif {seen.router_address, *seen.own_addresses}.intersection(addresses):
                evidence[kind] = _MATCHED
            elif addresses and _is_wrong(seen, addresses, replies, evidence.get(kind)):
                problem = (
                    f"{seen.domain} points to {addresses[0]}, which does not lead to this node."
                    " Check the DNS record and the router's port forwarding."
                )
        failures = min(self.failures + 1, FAILURES_TO_ALERT) if problem else 0
        return DomainHistory(self.domain, evidence, failures, problem)


def _is_wrong(
    seen: Observations, addresses: Sequence[str], replies: set[Reply], evidence: str | None
) -> bool:
    if evidence == _REACHED and Reply.UNTESTED not in replies:
        return True
    if evidence is None and Reply.OTHER in replies:
        return False  # it may be a proxy in front of the node
    expected = seen.public_ipv6 if ":" in addresses[0] else seen.public_ipv4
    return expected is not None or not any(map(is_public, addresses))
