"""OpenAPI schemas of events, alerts and recovery. These operations are specific to Garage Lite."""

from __future__ import annotations

from typing import Final

OBJECTS: Final[dict[str, tuple[str, dict[str, str]]]] = {
    "ClusterEvent": (
        "Garage Lite: something that went wrong, or is over.",
        {
            "at": "date-time; When it was noted",
            "turn": "string; `begun`, `ended`, or `noticed` where it does not last",
            "kind": "string; What it is",
            "node": "string; Id of the node that it is about",
            "detail": "ConditionDetail; Names and numbers for its text",
        },
    ),
    "ConditionDetail": (
        "Garage Lite: what is known of something that is wrong.",
        {
            "name?": "string; The node's host name",
            "path?": "string; Where the disk is",
            "reason?": "string; What the system says",
            "percent?": "integer; Of the disk that is free",
            "seconds?": "signed; By which the clock is ahead",
            "count?": "integer; How many",
            "version?": "integer; Of the layout",
        },
    ),
    "ListClusterTroublesResponse": (
        "Garage Lite: what is wrong now.",
        {
            "safety": "ClusterSafety; How all that is stored stands",
            "troubles": "ClusterTrouble[]; What lasts, with advice",
        },
    ),
    "ClusterSafety": (
        "Garage Lite: how that stands which has the fewest living copies.",
        {
            "copies": "integer; Copies that there should be",
            "leastCopies": "integer; Living copies",
            "writable": "boolean; Whether everything can be written",
            "readable": "boolean; Whether everything can be read",
        },
    ),
    "ClusterTrouble": (
        "Garage Lite: something that is wrong and lasts.",
        {
            "kind": "string; What it is",
            "node": "string; Id of the node that it is about",
            "detail": "ConditionDetail; Names and numbers for its text",
            "since": "date-time; Since when it is known",
            "actions": "TroubleAction[]; What can be done",
        },
    ),
    "TroubleAction": (
        "Garage Lite: something that can be done.",
        {
            "name": "string; What it is",
            "by": "string|null; The node that takes over",
            "refusal": "string|null; Why it can't be done now",
            "isFinal": "boolean; Whether it can't be taken back",
            "asksFor": "string[]; What a person fills in where calls say `$name`",
            "calls": "TroubleCall[]; Requests that do it, in this order; none: done by hand",
        },
    ),
    "TroubleCall": (
        "Garage Lite: a request to this API.",
        {
            "operation": "string; Its name",
            "query": "string{}; Its query",
            "body": "string; Its body, which is JSON",
        },
    ),
    "AlertSettings": (
        "Garage Lite: where alerts go. Secrets are not shown.",
        {
            "language": "string; In which language they are written",
            "awaySeconds": "integer; How long a node may be off before that is told",
            "webhook": "AlertWebhook|null; A web address that takes them",
            "mail": "AlertMail|null; E-mail",
        },
    ),
    "AlertWebhook": (
        "Garage Lite: a web address that takes alerts.",
        {
            "host": "string; Its host",
            "plain": "boolean; Whether it gets plain text, not JSON",
        },
    ),
    "AlertMail": (
        "Garage Lite: how alerts are mailed.",
        {
            "host": "string; Mail server",
            "port": "integer; Its port",
            "security": "string; `tls`, `starttls` or `none`",
            "user": "string; User there, or nothing",
            "sender": "string; Address that they come from",
            "to": "string[]; Who gets them",
            "hasPassword": "boolean; Whether a password is set",
        },
    ),
    "UpdateAlertSettingsRequest": (
        "Garage Lite: what to change of it; what is left out stays.",
        {
            "language?": "string|null; `en` or `fr`",
            "awaySeconds?": "integer|null; How long a node may be off before that is told",
            "webhook?": "AlertWebhookRequest|null; A web address that takes alerts",
            "mail?": "AlertMailRequest|null; E-mail",
        },
    ),
    "AlertWebhookRequest": (
        "Garage Lite: a web address that takes alerts.",
        {
            "remove?": "boolean|null; Use none any more",
            "url?": "string|null; The address; the one that is set unless given",
            "plain?": "boolean|null; Send plain text, not JSON",
        },
    ),
    "AlertMailRequest": (
        "Garage Lite: how to mail alerts.",
        {
            "remove?": "boolean|null; Mail none any more",
            "host?": "string|null; Mail server",
            "port?": "integer|null; Its port; the usual one unless given",
            "security?": "string|null; `tls`, `starttls` or `none`",
            "user?": "string|null; User there",
            "password?": "string|null; Password; for the same host and user the one that is set",
            "sender?": "string|null; Address that they come from",
            "to?": "string[]|null; Who gets them",
        },
    ),
    "SentAlert": (
        "Garage Lite: what came of sending an alert.",
        {
            "by": "string; `webhook` or `mail`",
            "error": "string|null; Why it failed",
        },
    ),
    "CreateRecoveryKitResponse": (
        "Garage Lite: a recovery kit.",
        {
            "fileName": "string; What to call the file",
            "kit": "string; The file's text",
            "phrase": "string; The words that open it, kept nowhere",
        },
    ),
    "RecoveryKitInfo": (
        "Garage Lite: a node's last recovery kit.",
        {
            "node": "string; The node's id",
            "name": "string; Its host name",
            "madeAt": "date-time|null; When it was made",
            "isCurrent": "boolean; Whether it is younger than the layout",
        },
    ),
    "CheckReachabilityResponse": (
        "Garage Lite: whether others can call this node.",
        {
            "verdict": "string; `reachable`, `reachable_at_home`, `not_reachable` or `alone`",
            "advice": "string[]; What to try, in this order",
            "publicHost": "string|null; Where this network's calls come from",
            "port": "integer|null; The port that others call",
            "routerPort": "RouterPort|null; What the router lets in for this node",
            "tried": "TriedAddress[]; What other nodes found",
        },
    ),
    "SetRouterPortRequest": (
        "Garage Lite: whether the router is to let other nodes in.",
        {"open?": "boolean|null; Let them in"},
    ),
    "RouterPort": (
        "Garage Lite: a port that the router lets in.",
        {
            "host": "string|null; The router's address outside",
            "port": "integer; The port there",
            "seconds": "integer; For how long; it is renewed in time",
        },
    ),
    "TriedAddress": (
        "Garage Lite: another node's attempt to call this one.",
        {
            "by": "string; Id of the other node",
            "address": "string; Where it called",
            "reached": "boolean; Whether this node answered there",
            "error": "string|null; Why not",
        },
    ),
}
