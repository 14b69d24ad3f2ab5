"""Tests that nodes on one network find each other and choose unique host names."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from garage_lite.core.wire.discovery.dns import (
    ANY,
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


def test_who_comes_later_takes_the_next_name() -> None:
    network = Network()
    for number in (1, 2, 3):
        network.add(number)
        network.run(5)
    assert network.names == ["garage", "garage-2", "garage-3"]
    assert len(network.ear.now(network.now_ms)) == 3


def test_who_come_together_settle_on_different_names() -> None:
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
