"""The types and annotations that the other modules of this package share."""

from typing import Annotated, Final, NotRequired, TypedDict


class Schema:
    """JSON Schema keywords for the OpenAPI document, as in `Annotated[Count, Schema(minimum=1)]`.

    A request is not validated against them. Its handler does that, and explains the limit.
    """

    def __init__(self, **keywords: object) -> None:
        self.keywords = keywords


NOT_NEGATIVE: Final = Schema(minimum=0)
"""The exception: a request is validated against this one."""
UNCHECKED: Final = Schema()
"""Marks a member of a request that reaches its handler unchanged, because another parser reads it.
Use it as in `Annotated[list[Rule], UNCHECKED]`."""

Count = Annotated[int, NOT_NEGATIVE]
DateTime = Annotated[str, Schema(format="date-time")]


class NodeSelection(TypedDict):
    """The parameters of a per-node operation."""

    node: str
    """Node ID or a prefix of it, `*` for all nodes, or `self` for the node that receives the
    request"""
    body: NotRequired[object]
    """The request for each node, which that node validates"""


class MultiResponse[T](TypedDict):
    """The responses of the selected nodes."""

    success: dict[str, T]
    """Responses, by node ID"""
    error: dict[str, str]
    """Error messages, by node ID"""


class MessageCode(TypedDict, total=False):
    """Garage Lite: a message as a code and values."""

    messageCode: str
    """Code of the message"""
    values: dict[str, object]
    """The values in the message, by name"""


class ErrorDescription(TypedDict):
    """An error's code and message."""

    code: str
    """Error code, such as InvalidRequest or NoSuchBucket"""
    message: str
    """Human-readable error message"""
    messageCode: NotRequired[str]
    """Identifies the message for translation, whatever its wording"""
    values: NotRequired[dict[str, object]]
    """The values in the message, by name"""
    cause: NotRequired[
        Annotated[
            str, Schema(enum=["nodes_offline", "node_removed", "account_quota", "storage_limit"])
        ]
    ]
    """Garage Lite: present if too few nodes are online, this node was removed, or a storage limit
    or an account's quota is reached"""


class ErrorResponse(ErrorDescription):
    """The reason why a request was rejected or failed."""

    region: str
    """S3 region of the cluster"""
    path: str
    """Request path"""


# Health checks run `status` all day. Its requests are here, so that they load no other types.


class GetClusterStatusParameters(TypedDict, total=False):
    """The query of GetClusterStatus."""

    details: bool
    """Garage Lite: include details that Garage does not report"""


class GetClusterLayoutParameters(TypedDict, total=False):
    """The query of GetClusterLayout."""

    details: bool
    """Garage Lite: include the layout's fault tolerance, and warnings about its zone names"""
