"""Tests the values that a policy's conditions see, by AWS's definitions of the condition keys."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from garage_lite.core.model.object_lock.configuration import LockMode
from garage_lite.core.model.object_lock.retention import Retention, VersionLock
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.lock_headers import LEGAL_HOLD, MODE, UNTIL
from tests.web.s3.auth.records import (
    BUCKET_ID,
    KEY_ID,
    NOW_S,
    OTHER_BUCKET_ID,
    PLAIN_KEY,
    UNSIGNED,
    Caller,
    bucket_with,
    cases,
    lww_map,
    member,
    request,
)


def facts_of(line, **options):
    return RequestFacts(request(line, **options))


REQUESTERS = {
    "a key's name": (PLAIN_KEY, "aws:username", (KEY_ID,)),
    "a member's name": (member(), "aws:username", ("Mia",)),
    "a member's id": (member(), "aws:userid", (KEY_ID,)),
    "no id": (UNSIGNED, "aws:userid", ()),
    "a user": (PLAIN_KEY, "aws:principaltype", ("User",)),
    "anonymous": (UNSIGNED, "aws:principaltype", ("Anonymous",)),
    "no signature": (UNSIGNED, "s3:authtype", ()),
    "the time": (PLAIN_KEY, "aws:epochtime", (str(NOW_S),)),
}


@cases(("by", "key", "expected"), REQUESTERS)
def test_the_requester(by, key, expected):
    assert facts_of("GET /a", by=by).get(key) == expected


OPTIONS = {
    "a listing's prefix": ("GET /?prefix=a", "s3:prefix", ("a",)),
    "a prefix without effect": ("GET /b?prefix=a", "s3:prefix", ()),
    "an ACL": ("PUT /a", "s3:x-amz-acl", ("private",)),
    "an ETag": ("PUT /a", "s3:if-match", ("etag",)),
    "a new bucket's ownership": ("PUT /", "s3:x-amz-object-ownership", ("ObjectWriter",)),
    "an ownership without effect": ("PUT /a", "s3:x-amz-object-ownership", ()),
}


@cases(("line", "key", "expected"), OPTIONS)
def test_an_option_counts_only_where_it_takes_effect(line, key, expected):
    headers = {"x-amz-acl": "private", "if-match": "etag", "x-amz-object-ownership": "ObjectWriter"}
    assert facts_of(line, headers=headers).get(key) == expected


def test_an_entry_of_a_batch_has_its_own_etag():
    facts = facts_of("POST /?delete", headers={"if-match": "header", "if-none-match": "*"})
    facts.etag = "entry"
    assert facts.get("s3:if-match") == ("entry",)
    assert facts.get("s3:if-none-match") == ()


def test_a_connection_with_tls():
    details = {"sslcontext": object(), "ssl_object": SimpleNamespace(version=lambda: "TLSv1.3")}
    facts = facts_of("GET /a")
    transport = SimpleNamespace(get_extra_info=details.get)
    facts.request.connection = SimpleNamespace(transport=transport)
    assert facts.get("aws:securetransport") == ("true",)
    assert facts.get("s3:tlsversion") == ("1.3",)


SIGNATURES = {
    "header": ("GET /a", None, "REST-HEADER", ()),
    "URL": ("GET /a?X-Amz-Signature=0", None, "REST-QUERY-STRING", ("60000",)),
    "form": ("POST /", {"key": "a"}, "POST", ("60000",)),
}


@cases(("line", "form", "kind", "age_ms"), SIGNATURES)
def test_an_added_header_does_not_hide_the_age_of_a_url_or_form(line, form, kind, age_ms):
    sent = request(line, form=form, headers={"authorization": "AWS4-HMAC-SHA256"})
    sent.verified = sent.verified._replace(timestamp="20291231T235900Z")
    assert RequestFacts(sent).get("s3:authtype") == (kind,)
    assert RequestFacts(sent).get("s3:signatureage") == age_ms


VERSIONS = {
    "Version 2 has no known age": ("", "AWS", "inf"),
    "Version 4 from a fast clock": ("20300101T000100Z", "AWS4-HMAC-SHA256", "0"),
}


@cases(("timestamp", "version", "age_ms"), VERSIONS)
def test_the_version_of_a_presigned_url(timestamp, version, age_ms):
    sent = request("GET /a")
    sent.verified = sent.verified._replace(timestamp=timestamp)
    assert RequestFacts(sent).get("s3:signatureversion") == (version,)
    assert RequestFacts(sent).get("s3:signatureage") == (age_ms,)


LOCKED = {MODE: "GOVERNANCE", UNTIL: "2030-01-02T00:00:01Z", LEGAL_HOLD: "ON"}
IN_THREE_DAYS = Retention(LockMode.COMPLIANCE, (NOW_S + 3 * 86_400) * 1000)
LOCKS = {
    "an upload, with days rounded up": ("PUT /a", None, [("GOVERNANCE",), ("2",), ("ON",)]),
    "headers without effect": ("DELETE /a", None, [(), (), ()]),
    "a body that is not read yet": ("PUT /a?retention", None, [None, None, None]),
    "a retention": (
        "PUT /a?retention",
        VersionLock(IN_THREE_DAYS, None),
        [("COMPLIANCE",), ("3",), ()],
    ),
    "a released hold": (
        "PUT /a?legal-hold",
        VersionLock(None, legal_hold=False),
        [(), (), ("OFF",)],
    ),
}


@cases(("line", "in_body", "expected"), LOCKS)
def test_the_requested_lock(line, in_body, expected):
    facts = facts_of(line, headers=LOCKED)
    facts.lock = in_body
    names = ("mode", "remaining-retention-days", "legal-hold")
    assert [facts.get(f"s3:object-lock-{name}") for name in names] == expected


def test_the_end_of_a_retention_is_in_seconds():
    (until,) = facts_of("PUT /a", headers=LOCKED).get("s3:object-lock-retain-until-date")
    assert float(until) == NOW_S + 86_401


@pytest.mark.parametrize("name", LOCKED)
def test_each_lock_header_implies_its_own_action(name):
    facts = facts_of("PUT /a", headers={name: LOCKED[name]})
    assert facts.sends_retention() is (name != LEGAL_HOLD)
    assert facts.sends_legal_hold() is (name == LEGAL_HOLD)


def test_the_tags_are_those_that_would_be_stored():
    headers = {"x-amz-tagging": "from=header"}
    key = "s3:requestobjecttag/from"
    assert facts_of("PUT /a", headers=headers).get(key) == ["header"]
    form = facts_of("POST /", headers=headers, form={"x-amz-tagging": "from=form"})
    assert form.get(key) == ["form"]
    copy = facts_of("PUT /a", headers=headers | {"x-amz-copy-source": "bucket/b"})
    assert copy.get(key) is None  # It takes those of its source, which is not known yet.


def test_a_bucket_has_only_its_own_local_names():
    aliases = lww_map({"mine": BUCKET_ID.hex(), "other": OTHER_BUCKET_ID.hex()})
    caller = Caller(replace(PLAIN_KEY.key, local_aliases=aliases))
    assert facts_of("GET /a", by=caller).local_names(bucket_with()) == ["mine"]
