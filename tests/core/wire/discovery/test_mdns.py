"""Tests that nodes on one network find each other and choose unique host names."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from garage_lite.core.wire.discovery.dns import (
    AAAA,
    ANY,
    NSEC,
    PTR,
    SRV,
    TXT,
    A,
    BadMessage,
    DnsMessage,
    DnsQuestion,
    DnsRecord,
    decode,
    encode,
    host_of,
    target_of,
    txt_of,
)
from garage_lite.core.wire.discovery.mdns import (
    NEIGHBOURS_MAX,
    SERVICE,
    Announcer,
    MdnsPhase,
    Neighbours,
    ServiceInfo,
)
from garage_lite.core.wire.interfaces import local_links


def offer(number: int) -> ServiceInfo:
    hosts = (f"192.168.1.{number}", f"fd00::{number}")
    return ServiceInfo(f"gl-{number}", 80, {"v": "1", "st": "new"}, hosts)


class Network:
    """A simulated network that delivers each message to every node, including its sender."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.nodes: list[Announcer] = []
        self.ear = Neighbours()

    def add(self, number: int, wanted: str = "garage") -> Announcer:
        self.nodes.append(Announcer(wanted, offer(number), self.now_ms))
        return self.nodes[-1]

    def send(self, messages: list[DnsMessage]) -> list[DnsMessage]:
        """Deliver the messages and return the responses to them."""
        said = []
        for data in map(encode, messages):
            heard = decode(data)
            self.ear.received(heard, self.now_ms)
            for node in self.nodes:
                said += [answer.message for answer in node.received(heard, self.now_ms)]
        return said

    def run(self, seconds: int) -> None:
        for _ in range(seconds * 100):
            self.now_ms += 10
            for node in self.nodes:
                messages = node.tick(self.now_ms)
                while messages:
                    messages = self.send(messages)

    @property
    def names(self) -> list[str]:
        return [node.host[0] for node in self.nodes]


def test_one_node_gets_the_name_and_is_found() -> None:
    network = Network()
    node = network.add(1)
    network.run(3)
    assert node.phase is MdnsPhase.SETTLED and network.names == ["garage"]
    (found,) = network.ear.now(network.now_ms)
    assert (found.instance, found.name, found.port) == ("gl-1", "garage", 80)
    assert found.hosts == ("192.168.1.1", "fd00::1") and found.facts == {"v": "1", "st": "new"}
    network.send(node.goodbye())
    assert network.ear.now(network.now_ms) == []


def test_a_later_responder_takes_the_next_name() -> None:
    network = Network()
    for number in (1, 2, 3):
        network.add(number)
        network.run(5)
    assert network.names == ["garage", "garage-2", "garage-3"]
    assert len(network.ear.now(network.now_ms)) == 3


def test_simultaneous_responders_settle_on_different_names() -> None:
    network = Network()
    for number in range(1, 6):
        network.add(number)
    network.run(60)
    assert sorted(network.names) == ["garage", *(f"garage-{number}" for number in range(2, 6))]
    assert all(node.phase is MdnsPhase.SETTLED for node in network.nodes)


def test_two_networks_that_are_joined_sort_it_out() -> None:
    """Both nodes have claimed the same name before they can hear each other."""
    left, right = Network(), Network()
    one, other = left.add(1), right.add(2)
    left.run(3)
    right.run(3)
    left.nodes.append(other)
    left.send([one._announcement()])
    left.run(30)
    assert sorted(left.names) == ["garage", "garage-2"]


def test_an_address_that_changes_is_told() -> None:
    network = Network()
    node = network.add(1)
    network.run(3)
    node.changed(replace(node.offer, hosts=("192.168.1.77",)), network.now_ms)
    network.run(3)
    assert [found.hosts for found in network.ear.now(network.now_ms)] == [("192.168.1.77",)]
    node.changed(replace(node.offer, facts={"st": "ok"}), network.now_ms)
    network.run(3)
    assert [found.facts for found in network.ear.now(network.now_ms)] == [{"st": "ok"}]
    assert network.names == ["garage"]


def test_what_is_known_is_not_told_again() -> None:
    network = Network()
    node = network.add(1)
    network.run(3)
    network.now_ms += 5000
    ask = Neighbours.question()
    (answer,) = node.received(ask, network.now_ms)
    assert not answer.unicast and answer.message.answers[0].type == PTR
    assert {record.type for record in answer.message.additional} >= {SRV, TXT, A}
    assert node.received(ask, network.now_ms + 500) == [], "all have just heard it"
    later = network.now_ms + 5000
    assert node.received(replace(ask, answers=answer.message.answers), later) == []
    other = DnsMessage(questions=(DnsQuestion(("printer", "local"), ANY),))
    assert node.received(other, later) == []


def test_a_plain_resolver_gets_an_answer_of_its_own() -> None:
    network = Network()
    node = network.add(1)
    network.run(3)
    ask = DnsMessage(questions=(DnsQuestion(("GARAGE", "local"), A),), id=77)
    (answer,) = node.received(ask, network.now_ms, legacy=True)
    assert answer.unicast and answer.message.id == 77 and answer.message.questions == ask.questions
    assert [host_of(record) for record in answer.message.answers] == ["192.168.1.1"]


def test_a_neighbour_that_falls_silent_is_forgotten_and_there_are_never_too_many() -> None:
    network = Network()
    for number in range(1, NEIGHBOURS_MAX + 20):
        network.ear.received(Announcer("x", offer(number), 0)._announcement(), 0)
    assert len(network.ear.now(0)) == NEIGHBOURS_MAX
    assert network.ear.now(121_000) == []


@given(st.binary(max_size=300))
@example(b"\0" * 4 + b"\0\1" + b"\0" * 6 + b"\xc0\x0c\0\1\0\1")
def test_no_bytes_do_harm(data: bytes) -> None:
    try:
        message = decode(data)
    except BadMessage:
        return
    network = Network()
    network.add(1)
    network.run(3)
    network.nodes[0].received(message, network.now_ms)
    network.ear.received(message, network.now_ms)


@given(st.data())
def test_no_change_of_a_real_message_does_harm(data: st.DataObject) -> None:
    whole = bytearray(encode(Announcer("garage", offer(1), 0)._announcement()))
    for _ in range(data.draw(st.integers(1, 4))):
        whole[data.draw(st.integers(0, len(whole) - 1))] = data.draw(st.integers(0, 255))
    try:
        message = decode(bytes(whole[: data.draw(st.integers(0, len(whole)))]))
    except BadMessage:
        return
    node, ear = Announcer("garage", offer(1), 0), Neighbours()
    node.received(message, 0)
    ear.received(message, 0)


def test_names_that_point_back_are_read_and_circles_are_not() -> None:
    head = b"\0\0\x84\0\0\0\0\1\0\0\0\0"
    compressed = head + b"\1a\5local\0" + b"\0\x0c\0\1\0\0\0\x78\0\4\1b\xc0\x0e"
    (record,) = decode(compressed).answers
    assert target_of(record) == (0, ("b", "local"))
    for name in (b"\xc0\x0c", b"\1a\xc0\x0c", b"\xc0\x20", b"\x40a"):
        with pytest.raises(BadMessage):
            decode(head + name + b"\0\1\0\1\0\0\0\x78\0\0")


def test_facts_are_read_as_far_as_they_are_facts() -> None:
    record = DnsRecord((), TXT, b"\3a=b\1x\3a=c\0\7c=\xff", 1)
    assert txt_of(record) == {"a": "b", "c": "\ufffd"}
    assert SERVICE[0] == "_garage-lite"


HOST = ("garage", "local")
ROUTES = """Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
eth0 00000000 0101A8C0 0003 0 0 100 00000000 0 0 0
docker0 000011AC 00000000 0001 0 0 0 0000FFFF 0 0 0
eth0 0001A8C0 00000000 0001 0 0 100 00FFFFFF 0 0 0
"""
IF_INET6 = "fd000000000000000000000000000001 03 40 00 80 docker0\n"
ONLY_A = b"\6garage\5local\0" + b"\0\1\x40"


def with_docker(number: int) -> Announcer:
    hosts = ("172.17.0.1", f"192.168.1.{number}", "fd00::1")
    links = local_links(hosts, ROUTES, IF_INET6)
    return Announcer("garage", ServiceInfo(f"gl-{number}", 80, {}, hosts, links), 0)


def settled(node: Announcer) -> Announcer:
    for now_ms in range(0, 5000, 250):
        node.tick(now_ms)
    return node


@pytest.mark.parametrize("type", [AAAA, 65])
def test_a_missing_record_type_is_denied(type: int) -> None:
    node = settled(Announcer("garage", ServiceInfo("gl", 80, {}, ("192.168.1.5",)), 0))
    (response,) = node.received(DnsMessage(questions=(DnsQuestion(HOST, type),)), 9000)
    (answer,) = decode(encode(response.message)).answers
    assert (answer.name, answer.type, answer.data) == (HOST, NSEC, ONLY_A)
    (response,) = node.received(DnsMessage(questions=(DnsQuestion(HOST, A),)), 11_000)
    assert answer in response.message.additional


def test_each_network_hears_only_its_own_addresses() -> None:
    node = settled(with_docker(5))
    (response,) = node.received(DnsMessage(questions=(DnsQuestion(HOST, A),)), 9000)

    def records(source: str) -> tuple[DnsRecord, ...]:
        message = node.for_network(response.message, source)
        return (*message.answers, *message.additional)

    assert set(map(host_of, records("192.168.1.5"))) == {None, "192.168.1.5"}
    assert set(map(host_of, records("172.17.0.1"))) == {None, "172.17.0.1", "fd00::1"}
    assert [each.data for each in records("192.168.1.5") if each.type == NSEC] == [ONLY_A]


def test_two_nodes_with_several_networks_agree_on_their_names() -> None:
    nodes = {"192.168.1.5": with_docker(5), "192.168.1.6": with_docker(6)}
    for now_ms in range(0, 10_000, 250):
        queue = [(host, each) for host, node in nodes.items() for each in node.tick(now_ms)]
        while queue:
            source, message = queue.pop(0)
            message = nodes[source].for_network(message, source)
            for host, node in nodes.items():
                queue += [(host, r.message) for r in node.received(message, now_ms, source=source)]
    assert [node.host[0] for node in nodes.values()] == ["garage-2", "garage"]
    assert {node.phase for node in nodes.values()} == {MdnsPhase.SETTLED}


@pytest.mark.parametrize(
    ("source", "is_answered"),
    [("192.168.1.9", True), ("127.0.0.1", True), ("192.168.2.9", False), ("203.0.113.1", False)],
)
def test_unicast_queries_are_answered_only_on_the_link(source: str, is_answered: bool) -> None:
    query = DnsMessage(questions=(DnsQuestion(HOST, A),))
    responses = settled(with_docker(5)).received(query, 9000, legacy=True, source=source)
    assert bool(responses) is is_answered


def test_the_address_that_a_node_was_heard_from_comes_first() -> None:
    """An older node lists the addresses of all its networks."""
    (response,) = settled(with_docker(5)).received(Neighbours.question(), 9000)
    neighbours = Neighbours()
    neighbours.received(response.message, 9000, "192.168.1.5")
    assert neighbours.now(9000)[0].hosts[0] == "192.168.1.5"
