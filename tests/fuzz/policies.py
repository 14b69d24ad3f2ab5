"""Fuzz targets for bucket policies and their wildcards."""

from __future__ import annotations

import json
import re

from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.model.access import conditions, parser, statements, wildcard
from tests.fuzz.s3 import rejection
from tests.fuzz.target import Target

KEY_ID = "GK" + "0" * 24
FACTS = {
    conditions.SOURCE_IP: ["192.0.2.7"],
    "aws:currenttime": ["1767225600"],
    "aws:epochtime": ["1767225600"],
    "aws:securetransport": ["true"],
}


def check_policy(data):
    try:
        text = parser.policy_text(data)
        policy = parser.parse_policy(text, ["b"])
    except MalformedPolicy as error:
        rejection(error)
        return False
    text.encode()
    # A policy that was accepted must load again from its stored text, and decide any request.
    assert parser.parse_policy(text).is_public == policy.is_public
    for others in ([], ["a/b"], ["1", "\udcff"]):

        def facts(name, others=others):
            return FACTS.get(name, others)

        for action in {action for each in policy.statements for action in sorted(each.actions)[:1]}:
            for key in (None, "a/b"):
                allowed = policy.permits(action, KEY_ID, key, facts, False, False)
                assert policy.permits(action, KEY_ID, key, facts, True, False) or not allowed
    return True


def _policies():
    allow = {"Sid": "a", "Effect": "Allow", "Principal": "*", "Action": "s3:Get*"}
    objects = {"Resource": ["arn:aws:s3:::b/a?*c", "arn:aws:s3:::b/a/*"]}
    listing = {"Action": ["s3:ListBucket"], "Resource": "arn:aws:s3:::b"}
    deny = {"Effect": "Deny", "NotPrincipal": {"AWS": [KEY_ID]}, "NotAction": "s3:PutObject"}
    network = {
        "IpAddress": {"aws:SourceIp": ["192.0.2.0/24", "2001:db8::/32"]},
        "Bool": {"aws:SecureTransport": True},
        "DateLessThan": {"aws:CurrentTime": "2027-01-01T00:00:00Z"},
    }
    names = {
        "StringLikeIfExists": {"s3:prefix": "a*"},
        "NumericLessThan": {"s3:max-keys": 10},
        "ForAnyValue:StringNotEquals": {"aws:Referer": ["a", "b"]},
        "Null": {"aws:UserAgent": "false"},
    }
    for statement in (
        allow | objects,
        [allow | objects | {"Action": "s3:GetObject", "Condition": network}],
        [allow | listing | {"Condition": names}],
        [deny | {"NotResource": "arn:aws:s3:::b/a"}],
    ):
        yield json.dumps({"Version": "2012-10-17", "Statement": statement}).encode()


def check_wildcard(data):
    """Compare with a regular expression. The lengths keep its backtracking short."""
    pattern, _, text = data.decode(errors="replace").partition("\0")
    pattern, text = pattern[:8], text[:12]
    expression = "".join({"*": ".*", "?": "."}.get(char, re.escape(char)) for char in pattern)
    matches = wildcard.Patterns([pattern]).matches(text)
    assert matches == bool(re.fullmatch(expression, text, re.DOTALL))
    return matches


TARGETS = {
    "policies": Target(check_policy, [parser, conditions, statements, wildcard], [*_policies()]),
    "wildcards": Target(check_wildcard, [wildcard], [b"a*b?a*c\0aabbxacc", b"a*\0ab", b"*?\0a"]),
}
