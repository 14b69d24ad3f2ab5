"""The handshake against the test vector of another implementation of the Secret Handshake.

The values are from src/test.c of https://github.com/sunrise-choir/shs1-c at commit 1e672482.
"""

from __future__ import annotations

import pytest
from nacl.bindings import crypto_scalarmult_base

from garage_lite.core.ids import NodeId
from garage_lite.core.wire.handshake import Handshake, SessionKeys

NETWORK_KEY = bytes.fromhex("6f619f56130d357342d12054ff8c8f559d4a209a9c5a1db98d13b8ff686b7cc6")
CLIENT_SECRET = bytes.fromhex(
    "f3a806322c4ec0b7d2f1bd24b79a847773542f9720201aed40b445145f855cb0"
    "e1a2498849775e54d066e978172ee1f5c64fb00097d046926f175e6519c01e23"
)
CLIENT_EPHEMERAL_SECRET = bytes.fromhex(
    "50a9379d868edb987df0aed1e16d2ebc61e0c1bbc63ae2c118ebd5d63137d568"
)
SERVER_SECRET = bytes.fromhex(
    "7662114d56743a926354c6a423dc49d5f6e0f2e6af7447da3825d442a30e4ad1"
    "2abe719910f8bbc3a3c9bbcc56ee42973473a004f4010c4caa81420cca360146"
)
SERVER_EPHEMERAL_SECRET = bytes.fromhex(
    "b0f8d2b9e24ca299ef9039ceda6102d79b05dfbd161c8955e4e95d4fd9cb3f7d"
)
CLIENT_HELLO = bytes.fromhex(
    "d306149bb2d11e6b01038cf2496574eaf97f83e38e42f0c30d32266007d07cb4"
    "4f4f4deefed781c5eb29b9d02f209225ffedd0d7b65cc96a55569d2935a5b120"
)
SERVER_HELLO = bytes.fromhex(
    "2c8c4fe31799cacb5128723b38a73fa6c909329800ffe293162b54636bc6c6db"
    "a60c3fdaeb883d63e88ea593585d4fb117948139b318c0ae5a3e285333096152"
)
CLIENT_PROOF = bytes.fromhex(
    "502218c32ed3eb425b594162891a56c52004998ea01238b40cab7f262c354a40"
    "37bc1619a11907f3c8c491f9cfd358b200ceadeabc14fbf0c7a95eb4d42096e2"
    "8a2c8deb21985bd71f7e3030dcef61e1674fbe38e3678ec37c0a154c420bc20b"
    "dc0fa3428ae8e40c82ac0489349f4062"
)
SERVER_PROOF = bytes.fromhex(
    "48725c696d30110e1996f23294463119defeff7cc2905472be94fcbd9f849dad"
    "5c0ef7c657e88d53544fe22bc25f0e088ae960287e99cd245fcbc8cadd767e63"
    "2fd8d1db0385f0d8a6b6b6e2d774b142"
)
TO_SERVER_KEY = bytes.fromhex("a21d99967be10aadafc9a022beb39e0eb069e8ee614285c2fa94c707229dae18")
TO_SERVER_NONCE = bytes.fromhex("2c8c4fe31799cacb5128723b38a73fa6c909329800ffe293")
TO_CLIENT_KEY = bytes.fromhex("7d8899076df1ef54e4b08d173a815ae4bc5dbfe0d14393bb2dccb2114de17562")
TO_CLIENT_NONCE = bytes.fromhex("d306149bb2d11e6b01038cf2496574eaf97f83e38e42f0c3")
CLIENT, SERVER = NodeId(CLIENT_SECRET[32:]), NodeId(SERVER_SECRET[32:])


@pytest.fixture(autouse=True)
def seed_is_the_ephemeral_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    """The vector gives ephemeral secret keys, whereas `Handshake` derives them from seeds."""
    monkeypatch.setattr(
        "garage_lite.core.wire.handshake.crypto_box_seed_keypair",
        lambda secret: (crypto_scalarmult_base(secret), secret),
    )


def test_the_client_sends_the_published_messages_and_derives_the_published_keys() -> None:
    client = Handshake(NETWORK_KEY, CLIENT_SECRET, CLIENT_EPHEMERAL_SECRET, SERVER)
    assert client.opening == CLIENT_HELLO
    assert client.receive(SERVER_HELLO) == CLIENT_PROOF
    assert client.receive(SERVER_PROOF) == b""
    assert client.keys == SessionKeys(
        SERVER, TO_SERVER_KEY, TO_SERVER_NONCE, TO_CLIENT_KEY, TO_CLIENT_NONCE
    )


def test_the_server_sends_the_published_messages_and_derives_the_published_keys() -> None:
    server = Handshake(NETWORK_KEY, SERVER_SECRET, SERVER_EPHEMERAL_SECRET, None)
    assert server.receive(CLIENT_HELLO) == SERVER_HELLO
    assert server.receive(CLIENT_PROOF) == SERVER_PROOF
    assert server.keys == SessionKeys(
        CLIENT, TO_CLIENT_KEY, TO_CLIENT_NONCE, TO_SERVER_KEY, TO_SERVER_NONCE
    )
