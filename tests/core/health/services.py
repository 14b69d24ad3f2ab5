"""Stand-ins for the services whose declarations find conditions."""

from types import SimpleNamespace

from garage_lite.core.health.conditions import Observations
from garage_lite.services.operations import AllServices


def context_with(queues=(), router_port=None, **services):
    """Return what the declarations read of a NodeContext. `services` are fields of AllServices."""
    registered = AllServices(**services)
    storage = SimpleNamespace(events=SimpleNamespace(summary=lambda: (queues, 0)))
    storage.quotas = SimpleNamespace(refused={})
    storage.mass_changes = SimpleNamespace(open=dict)
    context = SimpleNamespace(services=registered, storage=storage, router_port=router_port)
    context.disks, context.mesh = (), None
    context.membership = SimpleNamespace(awaiting_owner=list, retirement=SimpleNamespace(wait=None))
    context.facts = SimpleNamespace(placeholder_settings=())
    context.catalog, context.clock = returning(access_keys=[]), returning(now_ms=0)
    return context


def observing(**options):
    """Return the observations of a healthy node "a" with `context_with` these arguments."""
    return Observations("a", 0, (), context=context_with(**options))


def returning(**results):
    """Return a service whose methods return these results."""
    return SimpleNamespace(**{name: lambda each=each: each for name, each in results.items()})


def loaded(**results):
    """Like `returning`, for a service within a Lazy."""
    return SimpleNamespace(loaded=returning(**results), error=None)
