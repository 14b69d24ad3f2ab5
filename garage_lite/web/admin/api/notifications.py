"""The types of the Admin API operations on event notifications."""

from typing import NotRequired, TypedDict


class ListNotificationRulesParameters(TypedDict):
    """The query of ListNotificationRules."""

    bucketId: str
    """ID of the bucket"""


class NotificationRule(TypedDict):
    """Garage Lite: a bucket's rule for event notifications."""

    id: str
    """ID of the rule"""
    target: str
    """Name of the target"""
    events: list[str]
    """Event types, such as `s3:ObjectCreated:*`"""
    prefix: str
    """Required key prefix, or empty"""
    suffix: str
    """Required key suffix, or empty"""


class AddNotificationRuleRequest(TypedDict):
    """Garage Lite: a new notification rule."""

    bucketId: str
    """ID of the bucket"""
    target: str
    """Name or ARN of the target"""
    events: list[str]
    """Event types, such as `s3:ObjectCreated:*`"""
    id: NotRequired[str | None]
    """ID of the rule; random by default"""
    prefix: NotRequired[str | None]
    """Required key prefix"""
    suffix: NotRequired[str | None]
    """Required key suffix"""


class RemoveNotificationRuleRequest(TypedDict):
    """Garage Lite: selects a notification rule."""

    bucketId: str
    """ID of the bucket"""
    id: str
    """ID of the rule"""


class NotificationTarget(TypedDict):
    """Garage Lite: a webhook that receives event notifications."""

    name: str
    """Name of the target"""
    arn: str
    """The ARN by which S3 clients name the target"""
    server: str
    """Scheme, host and port of its URL"""
    hasToken: bool
    """Whether a bearer token is sent"""
    buckets: list[str]
    """Names of the buckets whose rules use it"""


class SetNotificationTargetRequest(TypedDict):
    """Garage Lite: the definition of a notification target."""

    name: str
    """Name of the target"""
    url: str
    """The http or https URL to post events to"""
    token: NotRequired[str | None]
    """Bearer token. It is never returned."""


class NotificationTargetRequest(TypedDict):
    """Garage Lite: selects a notification target."""

    name: str
    """Name of the target"""


class TestNotificationTargetResponse(TypedDict):
    """Garage Lite: the result of a test delivery."""

    error: str | None
    """Why it failed, or null if the target accepted it"""


class NotificationQueue(TypedDict):
    """Garage Lite: the events that a node has for one target."""

    target: str
    """Name of the target"""
    length: int
    """Number of events"""
    lagSeconds: int
    """Age of the oldest event"""
    error: str | None
    """Why the last attempt failed"""


class LocalGetNotificationQueuesResponse(TypedDict):
    """Garage Lite: a node's notification queues."""

    queues: list[NotificationQueue]
    """The queues that hold events"""
    dropped: int
    """Events that the node has ever dropped"""
