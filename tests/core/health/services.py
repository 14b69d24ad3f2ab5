"""Stand-ins for the services whose declarations find conditions."""

from types import SimpleNamespace

from garage_lite.context.services import Services
from garage_lite.core.health.conditions import Observations
from garage_lite.services import operations  # noqa: F401 - It declares the services' kinds.


def context_with(services=(), queues=(), router_port=None):
    """Return what the declarations read of an AdminContext. `services` are by ServiceKey."""
    registered = Services()
    for key, service in dict(services).items():
        registered.add(key, service)
    storage = SimpleNamespace(events=SimpleNamespace(summary=lambda: (queues, 0)))
    storage.quotas = SimpleNamespace(refused={})
    storage.mass_changes = SimpleNamespace(open=dict)
    context = SimpleNamespace(services=registered, storage=storage, router_port=router_port)
    context.disks, context.mesh = (), None
    context.membership = SimpleNamespace(awaiting_owner=list, retirement=SimpleNamespace(wait=None))
    context.facts = SimpleNamespace(placeholder_settings=())
    context.catalog, context.clock = returning(access_keys=[]), returning(now_ms=0)
    return context


def observing(*arguments, **options):
    """Return the observations of a healthy node "a" with `context_with` these arguments."""
    return Observations("a", 0, (), context=context_with(*arguments, **options))


def returning(**results):
    """Return a service whose methods return these results."""
    return SimpleNamespace(**{name: lambda each=each: each for name, each in results.items()})


def loaded(**results):
    """Like `returning`, for a service within a Lazy."""
    return SimpleNamespace(loaded=returning(**results), error=None)
