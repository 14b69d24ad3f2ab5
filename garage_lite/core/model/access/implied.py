"""The table of the actions that each operation implies, on its target and on a copy's source.

It follows "Required permissions for Amazon S3 API operations" in the Amazon S3 User Guide, and that
guide's pages on conditional writes and deletes. authority.py evaluates it for every front end.

CreateBucket has no further rules. AWS also asks for the actions behind its ACL, lock and ownership
headers, but here they apply only to a new bucket, which has no policy and belongs to its creator.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final, NamedTuple

from garage_lite.core.model.access.actions import GET_OBJECT, LIST_BUCKET, LIST_VERSIONS, VERSIONED
from garage_lite.core.model.access.facts import ACL, OperationFacts
from garage_lite.core.model.access.settings import has_object_acls
from garage_lite.core.model.object_lock.configuration import is_lock_enabled
from garage_lite.core.model.policy import PUBLIC_READ

GET_TAGS: Final = "s3:GetObjectTagging"
GET_RETENTION: Final = "s3:GetObjectRetention"
GET_LEGAL_HOLD: Final = "s3:GetObjectLegalHold"
BYPASS: Final = "s3:BypassGovernanceRetention"


class Need(Enum):
    ALLOWED = auto()
    """The request is refused unless the action is allowed."""
    NOT_DENIED = auto()
    """The request is refused only by a Deny statement that names the action. This is for actions
    that give the requester nothing beyond the operation's other actions."""
    OPTIONAL = auto()
    """The request proceeds without the part that needs the action."""


class Rule(NamedTuple):
    action: str
    """If the target is named by its version id, the action for versions applies instead."""
    need: Need = Need.ALLOWED
    when: Callable[[OperationFacts], bool] | None = None
    """Returns whether the request implies the action. None means always."""
    reason: str = ""
    """What implies the action, for the error message."""


def _sets_tags(facts: OperationFacts) -> bool:
    return bool(facts.request_tags()) and not facts.keeps_tags


def _keeps_tags(facts: OperationFacts) -> bool:
    return bool(facts.request_tags()) and facts.keeps_tags


def _removes_tags(facts: OperationFacts) -> bool:
    return facts.request_tags() == ()


def _drops_tags(facts: OperationFacts) -> bool:
    return facts.drops_tags


def _copies_tags(facts: OperationFacts) -> bool:
    return facts.copies_tags and bool(facts.stored_tags())


def _sends_acl(facts: OperationFacts) -> bool:
    return facts.sends_acl()


def _publishes(facts: OperationFacts) -> bool:
    return PUBLIC_READ in (facts.sent(ACL) or ()) and has_object_acls(facts.bucket)


def _sets_retention(facts: OperationFacts) -> bool:
    return facts.sends_retention() and is_lock_enabled(facts.bucket)


def _sets_legal_hold(facts: OperationFacts) -> bool:
    return facts.sends_legal_hold() and is_lock_enabled(facts.bucket)


def _compares_etag(facts: OperationFacts) -> bool:
    return any(text and text.strip() != "*" for text in facts.etag_conditions())


_READ: Final = (
    Rule(GET_OBJECT),
    *(Rule(action, Need.OPTIONAL) for action in (GET_TAGS, GET_RETENTION, GET_LEGAL_HOLD)),
)
_PUT: Final = Rule("s3:PutObject")
_NEW_OBJECT: Final = (
    _PUT,
    Rule("s3:PutObjectTagging", Need.ALLOWED, _sets_tags, "the new object would have tags"),
    Rule("s3:PutObjectTagging", Need.NOT_DENIED, _keeps_tags, "the new object would have tags"),
    Rule("s3:PutObjectAcl", Need.ALLOWED, _publishes, "the new object would be public"),
    Rule("s3:PutObjectAcl", Need.NOT_DENIED, _sends_acl, "it has an ACL header"),
    Rule("s3:PutObjectRetention", Need.ALLOWED, _sets_retention, "it sets a retention"),
    Rule("s3:PutObjectLegalHold", Need.ALLOWED, _sets_legal_hold, "it sets a legal hold"),
)
_CONDITIONAL: Final = Rule(GET_OBJECT, Need.ALLOWED, _compares_etag, "it compares an ETag")
_BYPASS: Final = Rule(BYPASS, Need.OPTIONAL)

TARGET_RULES: Final[dict[str, tuple[Rule, ...]]] = {
    "GetObject": _READ,
    "HeadObject": _READ,
    "GetObjectAttributes": (Rule(GET_OBJECT), Rule("s3:GetObjectAttributes", Need.NOT_DENIED)),
    **dict.fromkeys(["PutObject", "PostObject"], (*_NEW_OBJECT, _CONDITIONAL)),
    "CopyObject": (
        *_NEW_OBJECT,
        _CONDITIONAL,
        Rule("s3:PutObjectTagging", Need.NOT_DENIED, _drops_tags, "it removes all tags"),
        Rule("s3:DeleteObjectTagging", Need.NOT_DENIED, _drops_tags, "it removes all tags"),
    ),
    "CreateMultipartUpload": _NEW_OBJECT,
    "UploadPart": (_PUT,),
    "UploadPartCopy": (_PUT,),
    "CompleteMultipartUpload": (_PUT, _CONDITIONAL),
    **dict.fromkeys(
        ["DeleteObject", "DeleteObjects"], (Rule("s3:DeleteObject"), _CONDITIONAL, _BYPASS)
    ),
    "PutObjectRetention": (Rule("s3:PutObjectRetention"), _BYPASS),
    "PutObjectTagging": (
        Rule("s3:PutObjectTagging"),
        Rule("s3:DeleteObjectTagging", Need.NOT_DENIED, _removes_tags, "it removes all tags"),
    ),
    "AbortMultipartUpload": (Rule("s3:AbortMultipartUpload"),),
    "ListParts": (Rule("s3:ListMultipartUploadParts"),),
    **dict.fromkeys(["HeadBucket", "ListObjects", "ListObjectsV2"], (Rule(LIST_BUCKET),)),
    "ListObjectVersions": (Rule(LIST_VERSIONS),),
    "ListMultipartUploads": (Rule("s3:ListBucketMultipartUploads"),),
}
"""The rules for the target of each operation. The first is the operation's own action. An operation
that is missing here needs only one action."""
SOURCE_RULES: Final[dict[str, tuple[Rule, ...]]] = {
    "CopyObject": (
        Rule(GET_OBJECT),
        Rule(GET_TAGS, Need.ALLOWED, _copies_tags, "it copies the tags of its source"),
    ),
    "UploadPartCopy": (Rule(GET_OBJECT),),
}


def versioned(action: str, version_id: str | None) -> str:
    return VERSIONED.get(action, action) if version_id else action
