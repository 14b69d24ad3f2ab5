"""Selects the format in which a test stores the blocks of the simulated node."""

import pytest

from tests.core.workers.block.block_node import Node


@pytest.fixture(params=["packs", "single files"])
def block_format(request, monkeypatch):
    monkeypatch.setattr(Node, "puts_in_packs", request.param == "packs")
    return request.param
