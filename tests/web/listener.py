"""Serves an S3, website or K2V service in the test's own process."""

from garage_lite.system import SystemEntropy
from garage_lite.web.http.server import open_listener


async def listen(service, addresses, **options):
    return await open_listener(
        service, addresses, service._context.clock, SystemEntropy(), **options
    )
