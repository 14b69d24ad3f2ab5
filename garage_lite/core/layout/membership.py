"""The life of a node's membership in a cluster: its states, the events between them, and the way
out of each state. No I/O.

A node stores no state of this table. `state_of` derives it from the layout and from what the peers
say now, so it is never out of date. An owner's choice is accepted only where `TRANSITIONS` has it.
docs/subsystems.md shows the table, and a test keeps the two equal.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum
from typing import Final, NamedTuple


class Membership(Enum):
    """The values appear in the Admin API."""

    SPARE = "spare"
    """It has no role, and has had none that the layout remembers."""
    MEMBER = "member"
    RETIRING = "retiring"
    """Its role was taken away, and it still has rows or blocks to hand over."""
    STALLED = "stalled"
    """It is retiring, and is connected to no storage node of the newest layout version."""
    RETIRED = "retired"
    """It has handed everything over."""
    OUTDATED = "outdated"
    """The others went on without its handover. It keeps its rows, and serves nothing."""
    BANNED = "banned"
    """The others refuse its connections. It keeps its rows, and serves nothing."""
    SPLIT = "split"
    """Its group and another one follow different layouts. Each group serves its own files."""
    ALONE = "alone"
    """It is the only node of a layout that had others."""


class MembershipEvent(Enum):
    """The values of the owner's choices appear in the Admin API."""

    ROLE_GIVEN = "role_given"
    ROLE_TAKEN = "role_taken"
    HANDED_OVER = "handed_over"
    SUCCESSORS_LOST = "successors_lost"
    SUCCESSOR_MET = "successor_met"
    LEFT_OUT = "left_out"
    """It learns that the others have ended a layout change without its handover."""
    REFUSED = "refused"
    """A node of its layout refuses its connections."""
    ADMITTED = "admitted"
    OTHER_GROUP_MET = "other_group_met"
    """It meets another group, or is left out or refused while it has a majority."""
    MAJORITY_LOST = "majority_lost"
    MAJORITY_MET = "majority_met"
    OTHER_GROUP_GONE = "other_group_gone"
    """The other group has joined this one, or the two no longer meet."""
    LAST_PEER_REMOVED = "last_peer_removed"
    GO_ON_ALONE = "go_on_alone"
    JOIN_AGAIN = "join_again"
    SET_UP_AGAIN = "set_up_again"


_State, _Event = Membership, MembershipEvent

OWNER_CHOICES: Final = (_Event.GO_ON_ALONE, _Event.JOIN_AGAIN, _Event.SET_UP_AGAIN)
"""The events that the owner of a node causes in its own console, whatever the other nodes do."""

TRANSITIONS: Final[Mapping[tuple[Membership, MembershipEvent], Membership]] = {
    (_State.SPARE, _Event.ROLE_GIVEN): _State.MEMBER,
    (_State.SPARE, _Event.REFUSED): _State.BANNED,
    (_State.SPARE, _Event.SET_UP_AGAIN): _State.SPARE,
    (_State.MEMBER, _Event.ROLE_TAKEN): _State.RETIRING,
    (_State.MEMBER, _Event.LEFT_OUT): _State.OUTDATED,
    (_State.MEMBER, _Event.REFUSED): _State.BANNED,
    (_State.MEMBER, _Event.OTHER_GROUP_MET): _State.SPLIT,
    (_State.MEMBER, _Event.LAST_PEER_REMOVED): _State.ALONE,
    (_State.RETIRING, _Event.HANDED_OVER): _State.RETIRED,
    (_State.RETIRING, _Event.ROLE_GIVEN): _State.MEMBER,
    (_State.RETIRING, _Event.LEFT_OUT): _State.OUTDATED,
    (_State.RETIRING, _Event.REFUSED): _State.BANNED,
    (_State.RETIRING, _Event.SET_UP_AGAIN): _State.SPARE,
    (_State.RETIRING, _Event.SUCCESSORS_LOST): _State.STALLED,
    (_State.STALLED, _Event.SUCCESSOR_MET): _State.RETIRING,
    (_State.STALLED, _Event.ROLE_GIVEN): _State.MEMBER,
    (_State.STALLED, _Event.LEFT_OUT): _State.OUTDATED,
    (_State.STALLED, _Event.REFUSED): _State.BANNED,
    (_State.STALLED, _Event.GO_ON_ALONE): _State.ALONE,
    (_State.STALLED, _Event.SET_UP_AGAIN): _State.SPARE,
    (_State.RETIRED, _Event.ROLE_GIVEN): _State.MEMBER,
    (_State.RETIRED, _Event.REFUSED): _State.BANNED,
    (_State.RETIRED, _Event.GO_ON_ALONE): _State.ALONE,
    (_State.RETIRED, _Event.JOIN_AGAIN): _State.MEMBER,
    (_State.RETIRED, _Event.SET_UP_AGAIN): _State.SPARE,
    (_State.OUTDATED, _Event.ROLE_GIVEN): _State.MEMBER,
    (_State.OUTDATED, _Event.MAJORITY_MET): _State.SPLIT,
    (_State.OUTDATED, _Event.GO_ON_ALONE): _State.ALONE,
    (_State.OUTDATED, _Event.JOIN_AGAIN): _State.MEMBER,
    (_State.OUTDATED, _Event.SET_UP_AGAIN): _State.SPARE,
    (_State.BANNED, _Event.ADMITTED): _State.MEMBER,
    (_State.BANNED, _Event.MAJORITY_MET): _State.SPLIT,
    (_State.BANNED, _Event.GO_ON_ALONE): _State.ALONE,
    (_State.BANNED, _Event.JOIN_AGAIN): _State.MEMBER,
    (_State.BANNED, _Event.SET_UP_AGAIN): _State.SPARE,
    (_State.SPLIT, _Event.OTHER_GROUP_GONE): _State.MEMBER,
    (_State.SPLIT, _Event.MAJORITY_LOST): _State.OUTDATED,
    (_State.SPLIT, _Event.GO_ON_ALONE): _State.ALONE,
    (_State.SPLIT, _Event.JOIN_AGAIN): _State.MEMBER,
    (_State.SPLIT, _Event.SET_UP_AGAIN): _State.SPARE,
    (_State.ALONE, _Event.ROLE_GIVEN): _State.MEMBER,
    (_State.ALONE, _Event.OTHER_GROUP_MET): _State.SPLIT,
    (_State.ALONE, _Event.JOIN_AGAIN): _State.MEMBER,
}


def choices(state: Membership) -> list[MembershipEvent]:
    """Return what the owner of a node in this state may choose."""
    return [event for event in OWNER_CHOICES if (state, event) in TRANSITIONS]


class MembershipFacts(NamedTuple):
    is_removed: bool
    """Whether it was left out or is refused, and has no majority."""
    is_left_out: bool
    meets_other_group: bool
    has_role: bool
    had_role: bool
    has_handed_over: bool
    meets_successor: bool
    """Whether it is connected to a storage node of the newest layout version."""
    has_peers: bool
    """Whether another node has a role in an active layout version."""
    had_peers: bool


def state_of(facts: MembershipFacts) -> Membership:
    if facts.is_removed:
        return Membership.OUTDATED if facts.is_left_out else Membership.BANNED
    if facts.has_role:
        if facts.meets_other_group:
            return Membership.SPLIT
        is_alone = facts.had_peers and not facts.has_peers
        return Membership.ALONE if is_alone else Membership.MEMBER
    if not facts.had_role:
        return Membership.SPARE
    if facts.has_handed_over:
        return Membership.RETIRED
    return Membership.RETIRING if facts.meets_successor else Membership.STALLED
