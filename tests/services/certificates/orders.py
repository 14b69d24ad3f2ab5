"""An order that succeeds, and the wait for the end of an order."""

import pytest

from tests.support.waiting import until_async
from tests.web.certificates import make_certificate


async def outcome(service):
    await until_async(lambda: not service.certificates()[0].is_busy)
    return service.certificates()[0]


@pytest.fixture
def issuing(tmp_path):
    """A script that adds a character to the file `orders` and delivers a certificate."""
    make_certificate(tmp_path, "box.test")
    return f"echo >> {tmp_path}/orders; mkdir certificates; cp {tmp_path}/box.test.* certificates"
