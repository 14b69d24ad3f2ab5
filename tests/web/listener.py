"""Serves an S3, website or K2V service in the test's own process."""

from garage_lite.web.http.server import open_listener


async def listen(service, addresses, **options):
    context = service._context
    return await open_listener(service, addresses, context.clock, context.entropy, **options)
