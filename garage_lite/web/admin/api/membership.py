"""The types of the operations on a node's own membership in its cluster."""

from __future__ import annotations

from typing import Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.health import NamedNode

MembershipState = Literal[
    "spare", "member", "retiring", "stalled", "retired", "outdated", "banned", "split", "alone"
]
"""Garage Lite: a node's place in its cluster. An `outdated` or `banned` node serves nothing."""


class SetAsideRowsInfo(TypedDict):
    """Garage Lite: the metadata that a node had before it joined again or retired."""

    name: str
    """It identifies these rows on this node."""
    path: str
    """The folder that `export --metadata-dir` reads."""
    date: str | None
    """When they were set aside, in RFC 3339 format, or null if the folder was renamed."""


class GetNodeMembershipResponse(TypedDict):
    """Garage Lite: a node's membership, and what its owner can choose."""

    state: MembershipState
    """The state of the node that received the request."""
    choices: list[str]
    """Any of `go_on_alone`, `join_again` and `set_up_again`."""
    otherGroup: list[NamedNode]
    """The running nodes that follow another layout, or that refuse this node."""
    hasRole: bool
    """Whether the other group has a role for this node, so that it needs no invitation."""
    isJoining: bool
    """Whether it has been asked to join, and has yet to take its role."""
    error: str | None
    """Why the last attempt to join has failed."""
    setAside: list[SetAsideRowsInfo]
    """The rows that it has set aside, oldest first."""


class PreviewGoingOnAloneResponse(TypedDict):
    """Garage Lite: what a node has without the others."""

    asOf: str | None
    """The date of its files and rights in RFC 3339 format, or null if that is unknown."""
    files: int
    """The number of files that it lists."""
    filesChecked: int
    """Fewer than `files` if their content could not all be checked in a few seconds."""
    filesLacking: int
    """The checked files of which some content is only on other nodes."""
    bucketsLacking: list[str]
    """The buckets whose list of files only other nodes have."""
    setAsideOn: str | None
    """When it set its files aside for its retirement, if it has. They can be imported later."""
    clusterFiles: int | None
    """The number of files that the other nodes have now, or null if none can be asked."""


class JoinClusterAgainRequest(TypedDict):
    """Garage Lite: the cluster to join again."""

    invitation: NotRequired[str | None]
    """An invitation from one of its nodes. It is not needed while the node has a role there."""


class DeleteSetAsideRowsRequest(TypedDict):
    """Garage Lite: the set-aside rows to delete."""

    name: str
    """Their name in GetNodeMembership."""


LocalGiveUpRetirementCopyResponse = dict[str, object]
"""The response of one node to GiveUpRetirementCopy."""
