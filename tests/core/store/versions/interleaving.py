"""Lets a test act between two steps of the store, as a concurrent request would."""


def before(monkeypatch, owner, name, action, *, times=1):
    """Await `action()` before the next calls of a coroutine function, but not within itself."""
    original = getattr(owner, name)

    async def interleaved(*arguments, **options):
        monkeypatch.setattr(owner, name, original)
        await action()
        if times > 1:
            before(monkeypatch, owner, name, action, times=times - 1)
        return await original(*arguments, **options)

    monkeypatch.setattr(owner, name, interleaved)


async def time_out():
    raise TimeoutError
