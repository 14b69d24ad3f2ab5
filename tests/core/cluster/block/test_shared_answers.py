"""Tests that the error of an item in a shared put keeps its message's code between nodes."""

import pytest

from garage_lite.core.cluster.block.shared_service import Answer
from garage_lite.core.errors import STORAGE_LIMIT_REACHED, StorageFailed
from garage_lite.core.text.message import code_of, with_code
from garage_lite.core.wire.mux import pack_payload, unpack_payload

LIMIT_IN_0_6_0 = "storage limit reached: node"


def sent(message):
    return unpack_payload(pack_payload(Answer(("DiskFull", message), 7).pack()))


@pytest.mark.parametrize("code", [STORAGE_LIMIT_REACHED, "any.other", None])
def test_a_message_keeps_its_code_whatever_its_words(code):
    received = Answer.unpack(sent(with_code("Any words", code) if code else "Any words"))
    assert (received.error[0], received.newest_clock) == ("DiskFull", 7)
    assert code_of(received.error[1]) == code


def test_a_storage_limit_has_the_words_that_0_6_0_looks_for():
    (_, text, _), _ = sent(with_code("Any words", STORAGE_LIMIT_REACHED))
    assert LIMIT_IN_0_6_0 in text and "Any words" in text


@pytest.mark.parametrize(
    ("text", "code"), [(f"{LIMIT_IN_0_6_0} a is full", STORAGE_LIMIT_REACHED), ("disk full", None)]
)
def test_a_storage_limit_of_0_6_0_gets_its_code(text, code):
    _, message = Answer.unpack([["DiskFull", text], None]).error
    assert (message, code_of(message)) == (text, code)


@pytest.mark.parametrize("malformed", [None, [None], [["DiskFull"], None], [None, "clock"]])
def test_a_malformed_answer_is_a_failure(malformed):
    with pytest.raises(StorageFailed):
        Answer.unpack(malformed)
