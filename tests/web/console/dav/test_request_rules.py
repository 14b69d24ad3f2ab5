"""How a drive reads URLs, conditions and property updates, and which status an outcome gets."""

import pytest

from garage_lite.core.errors import DiskFull, KeyTooLong, NoSuchKey, Unavailable
from garage_lite.core.limits import STORED_KEY_BYTES_MAX
from garage_lite.core.model.objects import ObjectMeta
from garage_lite.core.store.files.principal import Client, Principal
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.workers.folders.record import Kind, Problem, Record, Request, Stop, Tally
from garage_lite.web.console.dav import conditions
from garage_lite.web.console.dav.errors import DavError, error_response
from garage_lite.web.console.dav.if_header import StateList, StateTest, parse_if
from garage_lite.web.console.dav.jobs import is_same_work, require_success
from garage_lite.web.console.dav.proppatch import plan_update
from garage_lite.web.console.dav.target import Target
from garage_lite.web.s3.protocol.headers import http_date
from garage_lite.web.s3.protocol.xml import Element
from tests.core.store.files.drive_names import ETAG, OTHER_ETAG, file, folder, free_name, version

SHOWN_S = 1_000_000_000
UPLOADED_S = 1_700_000_000
PLAIN = file(b"a", mtime_ms=UPLOADED_S * 1000 + 500)
DATED = file(
    b"a", mtime_ms=UPLOADED_S * 1000, meta=ObjectMeta((("x-amz-meta-mtime", f"{SHOWN_S}.5"),))
)
"""A file whose client has given it an older date."""


def refusal_of(function, argument):
    with pytest.raises(DavError) as refused:
        function(argument)
    return refused.value.status


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("/dav", Target("", b"")),
        ("https://proxy/dav//family/in/a%20%23/?b?c", Target("family", b"in/a #")),
    ],
)
def test_a_url(url, expected):
    assert Target.parse(url) == expected


@pytest.mark.parametrize("url", ["/b/a", "/dav/b/a/#b", "/dav/b/a%2Fb", "/dav/b/a/..", "/dav/%FF"])
def test_a_url_that_names_no_file(url):
    assert refusal_of(Target.parse, url) == 400


def test_the_longest_path():
    longest = "/dav/family/" + "a" * STORED_KEY_BYTES_MAX
    assert Target.parse(longest).href == longest
    with pytest.raises(KeyTooLong):
        Target.parse(longest + "a")


def test_an_if_header():
    token = StateTest("token", is_etag=False, is_negated=False)
    etag = StateTest('"etag"', is_etag=True, is_negated=False)
    assert parse_if("") == []
    assert parse_if('(<token>) </a> (Not <token> ["etag"]) (token)') == [
        StateList(None, [token]),
        StateList("/a", [token._replace(is_negated=True), etag]),
        StateList("/a", [token]),
    ]


@pytest.mark.parametrize("header", ["</a>", "a b)", "()", "(<a>", "(<a> Not)", "((<a>)", "([a)"])
def test_an_unreadable_if_header(header):
    assert refusal_of(parse_if, header) == 400


@pytest.mark.parametrize(
    "header", ["< (token)", "a> (token)", "(token) <", "(Not Not <a>)", "(not NOT [a])", "(Not Not"]
)
def test_an_unclosed_url_or_a_double_negation_is_refused(header):
    assert refusal_of(parse_if, header) == 400


def test_a_url_after_the_last_list_is_ignored():
    assert parse_if("(<token>) </a>") == parse_if("(<token>)")


@pytest.mark.parametrize(
    ("text", "current", "expected"),
    [
        ("<held>", None, True),
        ("<other>", None, False),
        ("Not <other>", None, True),
        (f"[{ETAG}]", version(), True),
        (f"[{OTHER_ETAG}]", version(), False),
        (f"[{ETAG}]", None, False),
    ],
)
def test_a_test_of_the_if_header(text, current, expected):
    (state_list,) = parse_if(f"({text})")
    assert state_list.tests[0].holds(current, {"held"}) is expected


@pytest.mark.parametrize(
    ("name", "headers", "expected"),
    [
        (PLAIN, {}, True),
        (PLAIN, {"if-match": ETAG}, True),
        (PLAIN, {"if-match": OTHER_ETAG}, False),
        (PLAIN, {"if-none-match": "*"}, False),
        (PLAIN, {"if-modified-since": http_date(UPLOADED_S + 1)}, True),
        (DATED, {"if-unmodified-since": http_date(SHOWN_S)}, True),
        (DATED, {"if-unmodified-since": http_date(SHOWN_S + 1)}, False),
        (DATED, {"if-unmodified-since": http_date(UPLOADED_S)}, True),
        (folder(b"a"), {"if-match": "*"}, True),
        (folder(b"a"), {"if-match": ETAG}, False),
        (folder(b"a"), {"if-none-match": "*"}, False),
        (free_name(b"a"), {"if-match": "*"}, False),
        (free_name(b"a"), {"if-none-match": "*"}, True),
    ],
)
def test_the_conditions_of_a_change(name, headers, expected):
    assert conditions.allows_change(headers.get, name) is expected


@pytest.mark.parametrize(
    ("name", "headers", "status"),
    [
        (PLAIN, {"if-modified-since": http_date(UPLOADED_S)}, 304),
        (PLAIN, {"if-modified-since": http_date(UPLOADED_S + 1)}, 200),
        (DATED, {"if-modified-since": http_date(SHOWN_S)}, 200),
        (DATED, {"if-modified-since": http_date(UPLOADED_S)}, 200),
        (PLAIN, {"range": "bytes=1-", "if-range": http_date(UPLOADED_S)}, 206),
        (DATED, {"range": "bytes=1-", "if-range": http_date(SHOWN_S)}, 200),
        (DATED, {"range": "bytes=1-", "if-range": ETAG}, 206),
        (DATED, {"range": "bytes=1-"}, 206),
    ],
)
def test_only_the_etag_or_the_date_of_an_upload_revalidates(name, headers, status):
    assert conditions.delivery_for(headers.get, name.version).status == status


@pytest.mark.parametrize(
    ("headers", "current", "has_other_tests", "expected"),
    [
        ({}, version(), False, None),
        ({}, None, True, WriteCondition(if_none_match="*")),
        ({}, version(), True, WriteCondition(if_match=ETAG.strip('"'))),
        ({"if-match": "*"}, version(), True, WriteCondition(if_match=ETAG.strip('"'))),
        ({"if-match": ETAG}, version(), False, WriteCondition(if_match=ETAG)),
        (
            {"if-none-match": OTHER_ETAG},
            version(),
            True,
            WriteCondition(if_none_match=OTHER_ETAG, if_match=ETAG.strip('"')),
        ),
        ({"if-none-match": "*"}, None, False, WriteCondition(if_none_match="*")),
        ({"if-none-match": "JoplinIgnore-123"}, version(), False, None),
    ],
)
def test_the_condition_at_the_commit(headers, current, has_other_tests, expected):
    stated = conditions.stated_condition(headers.get)
    condition = conditions.condition_at_commit(stated, current, has_other_tests=has_other_tests)
    assert condition == expected


@pytest.mark.parametrize(
    ("texts", "date_s", "statuses"),
    [
        ({"lastmodified": "0"}, 0, [200]),
        ({"getlastmodified": http_date(SHOWN_S), "creationdate": "5"}, SHOWN_S, [200, 200]),
        ({"lastmodified": "yesterday", "colour": "red"}, None, [409, 424]),
        ({"lastmodified": "5", "getetag": "a"}, None, [424, 403]),
        ({"getlastmodified": ""}, None, [403]),
    ],
)
def test_an_update_of_properties_is_all_or_nothing(texts, date_s, statuses):
    elements = []
    for name, text in texts.items():
        elements.append(Element(f"DAV: {name}"))
        elements[-1].text = text
    update = plan_update(elements)
    assert update.date_s == date_s
    assert list(update.statuses.values()) == statuses


@pytest.mark.parametrize(
    ("error", "status", "for_finder"),
    [
        (Unavailable(), 503, 423),
        (OSError(), 500, 423),
        (DiskFull(), 507, 507),
        (NoSuchKey(), 404, 404),
    ],
)
def test_finder_never_takes_a_fault_for_a_missing_file(error, status, for_finder):
    assert error_response(error, is_finder=False).status == status
    assert error_response(error, is_finder=True).status == for_finder


WORK = Request(
    Kind.MOVE, Principal.of_user("ann", Client()), b"1", b"2", Selection.of_keys([b"a/"])
)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"is_repeat": True, "replace": True}, True),
        ({"principal": Principal.of_user("ann", Client("192.0.2.1"))}, True),
        ({"principal": Principal.of_user("bob", Client())}, False),
        ({"kind": Kind.COPY}, False),
        ({"source": b"3"}, False),
        ({"target": b"3"}, False),
        ({"chosen": Selection.of_keys([b"b/"])}, False),
    ],
)
def test_the_job_that_a_request_joins(changes, expected):
    assert is_same_work(WORK, WORK._replace(**changes)) is expected


def ended_job(stop, *reasons):
    tally = Tally(problems=[Problem("a", reason) for reason in reasons])
    return Record("id", WORK, total=tally, done=tally, stop=stop, created_ms=0, created_clock=0)


@pytest.mark.parametrize(
    ("job", "status"),
    [
        (ended_job(Stop.QUOTA), 507),
        (ended_job(Stop.CANCELED), 403),
        (ended_job(Stop.OBSTACLES, "exists"), 412),
        (ended_job(None, "changed"), 423),
        (ended_job(None, "gone"), 403),
    ],
)
def test_only_a_complete_job_is_a_success(job, status):
    require_success(ended_job(None))
    assert refusal_of(require_success, job) == status


@pytest.mark.parametrize(
    ("message", "shown"), [("The disk hangs.", "disk hangs"), ("", "(?i)quota")]
)
def test_the_client_is_told_why_a_job_has_stopped(message, shown):
    job = ended_job(Stop.QUOTA)
    job.message = message
    with pytest.raises(DavError, match=shown):
        require_success(job)
