"""Selects the format in which the simulated node writes blocks."""

import pytest

from tests.core.workers.block.block_node import Node


@pytest.fixture(params=["packs", "single files"])
def block_format(request, monkeypatch):
    monkeypatch.setattr(Node, "writes_packs", request.param == "packs")
    return request.param
