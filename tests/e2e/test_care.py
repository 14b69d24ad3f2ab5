"""Tests cluster maintenance in the console: recovery kits, alerts, invitations and remedies."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from datetime import datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import Page, Route, expect

from tests.e2e.browser import PASSWORD, Watched, check_accessible, picture
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.e2e.files_page import go_to
from tests.e2e.overview_page import answer, details_of, problem
from tests.e2e.rescue import look

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def client(node: ConsoleNode) -> Client:
    return Client(node)


def test_a_recovery_kit_is_asked_for_until_there_is_one(page: Page, node: ConsoleNode) -> None:
    def with_second_node(route):
        status = Client(node).ask("GET", "/v2/GetClusterStatus", details="true")
        status["nodes"].append(status["nodes"][0] | {"id": "ab" * 32})
        route.fulfill(json=status)

    page.route("**/v2/GetClusterStatus*", with_second_node)  # A single box needs no kit.
    page.goto(f"{node.url}/#/overview")
    reminder = problem(page, "This box has no recovery kit.")
    expect(details_of(reminder)).to_contain_text("Create a recovery kit")
    reminder.get_by_role("link", name="Recovery kit").click()
    page.get_by_role("button", name="Download recovery kit").click()
    page.get_by_role("dialog").get_by_label("Password").fill(PASSWORD)
    with page.expect_download() as download:
        page.get_by_role("button", name="Download", exact=True).click()
    phrase = page.get_by_role("dialog").locator("code").inner_text()
    assert len(phrase.split()) == 6
    kit = Path(download.value.path()).read_text()
    assert kit.startswith("Recovery kit of") and phrase not in kit
    assert '"Recover a lost box"' in kit, "as the setup calls it"
    page.get_by_role("button", name="Done").click()
    expect(page.get_by_text("Your latest recovery kit is up to date.")).to_be_visible()
    page.goto(f"{node.url}/#/overview")
    expect(problem(page, "No alerts are set up")).to_be_visible()
    expect(page.get_by_role("link", name="See what takes the room")).to_be_visible()
    expect(problem(page, "recovery kit")).to_have_count(0)


@pytest.fixture
def receiver() -> Iterator[tuple[str, list[bytes]]]:
    """Provide a webhook URL and the list of request bodies that it receives."""
    got: list[bytes] = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_error(405)

        def do_POST(self) -> None:
            got.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, format: str, *args: object) -> None:
            """Suppress request logging."""

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}/alerts", got
        server.shutdown()
        thread.join()


def test_alerts_arrive(page: Page, node: ConsoleNode, receiver: tuple[str, list[bytes]]) -> None:
    address, got = receiver
    page.goto(f"{node.url}/#/settings/alerts")
    page.get_by_role("button", name="Add a webhook").click()
    page.get_by_label("Webhook URL").fill(address)
    page.get_by_role("button", name="Save").click()
    page.get_by_role("button", name="Send a test alert").click()
    expect(page.get_by_text("Test alert sent: Webhook")).to_be_visible()
    assert b"This is a test alert" in got[0]


def test_a_heartbeat_is_set_tested_and_removed(
    page: Page, node: ConsoleNode, receiver: tuple[str, list[bytes]]
) -> None:
    """The receiver takes only POST, so the heartbeat is refused."""
    page.goto(f"{node.url}/#/settings/alerts")
    page.get_by_role("button", name="Set the heartbeat address").click()
    page.get_by_label("Heartbeat URL").fill(receiver[0])
    look(page, "heartbeat-address")
    page.get_by_role("button", name="Save").click()
    card = page.locator("section").filter(has=page.get_by_role("heading", name="Heartbeat"))
    expect(card.get_by_text("sends it every minute")).to_be_visible()
    page.get_by_role("button", name="Send a test heartbeat").click()
    expect(card.get_by_text("127.0.0.1 responded with HTTP status 405.")).to_be_visible()
    look(page, "heartbeat")
    page.goto(f"{node.url}/#/overview")
    failed = problem(page, "This box can’t reach the service that watches whether it is on.")
    expect(details_of(failed)).to_contain_text(
        "can’t send its heartbeat. 127.0.0.1 responded with HTTP status 405."
    )
    look(page, "heartbeat-failed")
    page.goto(f"{node.url}/#/settings/alerts")
    card.get_by_role("button", name="Remove").click()
    expect(page.get_by_text("No heartbeat is set up.")).to_be_visible()
    page.get_by_role("button", name="Set up email").click()
    expect(page.get_by_text("require an app password")).to_be_visible()
    look(page, "mail-settings")


def test_a_mail_server_keeps_its_port(page: Page, node: ConsoleNode, client: Client) -> None:
    page.goto(f"{node.url}/#/settings/alerts")
    first = {"to": "a@box.test", "sender": "b@box.test", "host": "127.0.0.1", "port": "9"}
    for fields in (first, {"to": "c@box.test"}):
        page.get_by_role("button", name="Set up email").click()
        for name, value in fields.items():
            page.locator(f"[name={name}]").fill(value)
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_text(fields["to"])).to_be_visible()
        expect(page.get_by_role("dialog")).to_have_count(0)
        assert client.ask("GET", "/v2/GetAlertSettings")["mail"]["port"] == 9
    page.get_by_role("listitem").filter(has_text="c@box.test").get_by_role("button").click()
    expect(page.get_by_text("c@box.test")).to_have_count(0)


def test_an_invitation_is_made_and_taken_back(
    page: Page, node: ConsoleNode, client: Client
) -> None:
    page.goto(f"{node.url}/#/nodes")
    page.get_by_role("button", name="Invite a node").dblclick()
    text = page.get_by_role("dialog").locator("code").inner_text()
    assert text.startswith("GL1")
    page.get_by_role("button", name="Done").click()
    page.get_by_role("button", name="Revoke").click()
    expect(page.get_by_text("Pending invitations")).to_have_count(0)
    assert client.ask("GET", "/v2/ListClusterInvitations") == []


def test_advice_leads_to_what_it_says(page: Page, node: ConsoleNode, client: Client) -> None:
    """The reported problem is mocked, but the API calls that apply its remedy are real."""
    own = client.ask("GET", "/v2/GetClusterStatus")["nodes"][0]["id"]
    role = {"id": own, "zone": "cellar", "capacity": 10**11, "tags": []}
    actions = [
        {"name": "wait", "by": None, "refusal": None, "isFinal": False, "asksFor": [], "calls": []},
        {
            "name": "replace_node",
            "by": "pi5",
            "refusal": None,
            "isFinal": False,
            "asksFor": [],
            "calls": [
                {"operation": name, "query": {}, "body": json.dumps(body)}
                for name, body in (
                    ("UpdateClusterLayout", {"roles": [role]}),
                    ("PreviewClusterLayoutChanges", {}),
                    ("ApplyClusterLayout", {"version": 2}),
                )
            ],
        },
    ]
    trouble = {
        "kind": "metadata_failed",
        "topic": "metadata_failed",
        "node": "ab" * 32,
        "detail": {"name": "old-pi", "reason": "Input/output error"},
        "since": "2026-01-01T00:00:00Z",
        "actions": actions,
    }
    safety = {"copies": 3, "leastCopies": 2, "writable": True, "readable": True}

    real = client.ask("GET", "/v2/ListClusterTroubles")

    def with_trouble(route: Route) -> None:
        route.fulfill(json={**real, "safety": safety, "troubles": [trouble]})

    page.route("**/v2/ListClusterTroubles*", with_trouble)
    page.goto(f"{node.url}/#/overview")
    failed = problem(page, "The disk on which old-pi keeps its list of files has failed.")
    expect(answer(page)).to_have_text("Something needs your attention")
    failed.get_by_role("button", name="What to do").click()
    expect(
        failed.get_by_text("The metadata disk of old-pi has failed (Input/output error).")
    ).to_be_visible()
    check_accessible(page)
    picture(page, "advice")
    page.get_by_role("button", name="Review the replacement").click()
    expect(page.get_by_role("dialog")).to_contain_text("The metadata disk of old-pi has failed")
    page.get_by_role("dialog").get_by_role("button", name="Review the replacement").click()
    expect(page.get_by_role("heading", name="Staged changes")).to_be_visible()
    expect(page.get_by_text("will change to: cellar, 100 GB")).to_be_visible()
    assert client.ask("GET", "/v2/GetClusterLayout")["version"] == 1, "it is not applied yet"


def test_a_node_that_hangs_is_no_longer_said_to_work(page, node):
    page.goto(f"{node.url}/#/overview")
    expect(answer(page)).to_have_text("Not yet", timeout=30_000)
    held = []
    page.route("**/v2/ListClusterTroubles*", lambda route: held.append(route))
    expect(answer(page).get_by_role("heading")).to_have_text("Status unknown", timeout=40_000)
    page.unroute_all()
    expect(answer(page)).to_have_text("Not yet", timeout=30_000)


def test_nodes_that_are_off_are_shown_even_without_a_quorum(
    watched: tuple[Page, Watched], node: ConsoleNode
) -> None:
    page, seen = watched
    seen.tolerated = ["503 (Service"]
    few = {"code": "ServiceUnavailable", "message": "1 of the 2 required nodes responded"}
    page.route("**/v2/GetClusterStatistics", lambda route: route.fulfill(status=503, json=few))
    page.goto(f"{node.url}/#/overview")
    expect(page.get_by_text("Some files can’t be read or written right now")).to_be_visible()
    go_to(page, "Advanced")
    expect(page.locator(".node-cards > li")).to_have_count(1)


def test_a_layout_can_be_applied_when_too_few_are_on(watched, node, client):
    page, seen = watched
    seen.tolerated = ["503 (Service"]
    few = {"code": "ServiceUnavailable", "message": "1 of the 2 required nodes responded"}
    page.route("**/v2/GetClusterStatistics", lambda route: route.fulfill(status=503, json=few))
    layout = client.ask("GET", "/v2/GetClusterLayout")
    role = {"id": layout["roles"][0]["id"], "zone": "loft", "capacity": 10**10, "tags": []}
    client.ask("POST", "/v2/UpdateClusterLayout", {"roles": [role]})
    try:
        page.goto(f"{node.url}/#/nodes")
        expect(page.get_by_role("button", name="Apply these changes")).to_be_visible()
    finally:
        client.ask("POST", "/v2/RevertClusterLayout")


def test_a_dead_node_is_taken_off_the_list(page: Page, node: ConsoleNode, client: Client) -> None:
    """A dead node can be removed once it no longer has a role."""
    status = client.ask("GET", "/v2/GetClusterStatus")
    dead = "ab" * 32
    gone = {"id": dead, "hostname": "old-pi", "isUp": False, "draining": False, "role": None}
    status["nodes"].append({**gone, "lastSeenSecsAgo": 90, "addr": None, "garageVersion": None})
    page.route("**/v2/GetClusterStatus*", lambda route: route.fulfill(json=status))
    page.goto(f"{node.url}/#/nodes")
    expect(page.get_by_role("heading", name="old-pi (abababab)", exact=True)).to_be_visible()
    page.get_by_role("button", name="Remove").click()
    with page.expect_response("**/v2/RemoveClusterNode") as answer:
        page.get_by_role("dialog", name="Remove old-pi (abababab)?").get_by_role(
            "button", name="Remove"
        ).click()
    assert answer.value.ok and answer.value.request.post_data_json == {"id": dead}


def test_it_says_how_long_data_will_be_on_the_move(
    page: Page, node: ConsoleNode, client: Client
) -> None:
    status = client.ask("GET", "/v2/GetClusterStatus?details=true")
    (here,) = status["nodes"]
    here |= {"resyncQueueLen": 5000, "resyncSecsLeft": 7150, "alarms": []}
    tracker = {"ack": 2, "sync": 1, "syncAck": 1}
    moves = {"currentVersion": 2, "updateTrackers": {here["id"]: tracker}}
    page.route("**/v2/GetClusterStatus*", lambda route: route.fulfill(json=status))
    page.route("**/v2/GetClusterLayoutHistory", lambda route: route.fulfill(json=moves))
    page.goto(f"{node.url}/#/nodes")
    moving = page.get_by_role("status").filter(has_text="Moving data between the nodes")
    expect(moving).to_contain_text("About 2 hours left. Expected end: ")
    # The blocks of a first copy follow for weeks after the layout change has ended.
    here["resyncSecsLeft"], moves["updateTrackers"] = 19 * 86400, None
    end = datetime.now() + timedelta(days=19)
    status["nodes"].append(status["nodes"][0] | {"id": "ab" * 32, "resyncSecsLeft": None})
    page.reload()
    until = f"Online, syncing until about {end.day} {end:%b}"
    expect(page.get_by_text(until)).to_be_visible()


def test_a_node_that_is_off_is_not_said_to_be_copying(page, node, client):
    status = client.ask("GET", "/v2/GetClusterStatus?details=true")
    (here,) = status["nodes"]
    off = {"id": "ab" * 32, "hostname": "attic", "isUp": False, "role": None, "draining": True}
    status["nodes"].append({**here, **off, "layoutWaitsFor": "data"})
    trackers = {one["id"]: {"ack": 2, "sync": 1, "syncAck": 1} for one in status["nodes"]}
    moves = {"currentVersion": 2, "minAck": 2, "updateTrackers": trackers}
    page.route("**/v2/GetClusterStatus*", lambda route: route.fulfill(json=status))
    page.route("**/v2/GetClusterLayoutHistory", lambda route: route.fulfill(json=moves))
    page.goto(f"{node.url}/#/nodes")
    moving = page.get_by_role("status").filter(has_text="Moving data between the nodes")
    expect(moving).to_contain_text(
        "Offline: attic (abababab). The change is waiting for attic (abababab). It continues"
    )
    assert "attic" not in moving.inner_text().split("Still copying:")[1]


def test_no_copies_are_promised_that_are_still_being_made(
    page: Page, node: ConsoleNode, client: Client
) -> None:
    found = client.ask("GET", "/v2/ListClusterTroubles")
    found["notices"] = [{"kind": "copying", "names": ["attic"]}]
    found["durability"] |= {"survival": "reads_and_writes", "copies": 3, "places": 3}
    status = client.ask("GET", "/v2/GetClusterStatus", details="true")
    status["nodes"].append(status["nodes"][0] | {"id": "ab" * 32})
    page.route("**/v2/GetClusterStatus*", lambda route: route.fulfill(json=status))
    page.route("**/v2/ListClusterTroubles*", lambda route: route.fulfill(json=found))
    page.goto(f"{node.url}/#/overview")
    expect(answer(page)).to_have_text("Running, and still copying data")
    copying = problem(page, "attic is still copying files, so don’t replace a box or a disk yet.")
    expect(details_of(copying)).to_contain_text("attic is still syncing its data. Wait until")
    expect(page.get_by_text("You have this protection once all boxes are online")).to_be_visible()
    picture(page, "still-copying")


def test_a_risky_removal_says_so(page: Page, node: ConsoleNode, client: Client) -> None:
    found = client.ask("GET", "/v2/PreviewLostNodeRemoval")
    found["nodes"] = [{"id": "ab" * 32, "name": "<b>attic"}, {"id": "cd" * 32, "name": "office"}]
    reasons = {"home": "copying", "shed": "full"}
    found["incomplete"] = [{"id": n, "name": n, "reason": why} for n, why in reasons.items()]
    found["copies"] = 3
    page.route("**/v2/PreviewLostNodeRemoval", lambda route: route.fulfill(json=found))
    for verdict, title, buttons in (
        ("recent_writes", "The latest changes may be lost", 1),
        ("unsure", "It is not certain that every file is safe", 1),
        ("no_copy", "Some files may have no other copy", 0),
    ):
        found["verdict"] = verdict
        page.goto(f"{node.url}/#/nodes/gone")
        expect(page.get_by_role("heading", name=title)).to_be_visible(timeout=30_000)
        button = page.get_by_role("button", name="Go on without <b>attic, office")
        expect(button).to_have_count(buttons)
        expect(page.get_by_text("shed is full")).to_have_count(int(verdict == "unsure"))
        expect(page.get_by_text("This page updates")).to_have_count(0)
        look(page, f"gone-{verdict}")
