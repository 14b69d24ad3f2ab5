"""Lets a test act between two steps of the store, as a concurrent request would."""


def before(monkeypatch, owner, name, action):
    """Await `action()` before the next call of a coroutine function."""
    original = getattr(owner, name)

    async def interleaved(*arguments, **options):
        monkeypatch.setattr(owner, name, original)
        await action()
        return await original(*arguments, **options)

    monkeypatch.setattr(owner, name, interleaved)


async def time_out():
    raise TimeoutError
