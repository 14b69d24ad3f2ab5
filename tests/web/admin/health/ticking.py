"""Runs the alert service one tick at a time."""

from garage_lite.services.alerts.dispatcher import Dispatcher
from garage_lite.services.alerts.service import AlertService
from tests.support.waiting import until_async


def started(lone):
    return AlertService(lone.context, Dispatcher(lone.context.clock))


async def after(seconds, lone, service):
    lone.disk.clock.us += seconds * 10**6
    service.tick()
    await until_async(lambda: not (service.heartbeat and service.heartbeat.is_sending), pause=0.002)
