"""A deterministic event loop with virtual time and seeded scheduling, and no threads or sockets.

The same seed gives the same run. Callbacks that are ready at the same time run in random order. An
executor job runs on the loop's own thread after a random virtual delay, and its result arrives
after a second delay, as it would from a thread. Jobs of one executor keep their order.

Several simulated processes share the loop. Everything that a process starts runs in its context, so
the process can be frozen or killed. A frozen process runs nothing until it is thawed. A killed
process never runs again, not even its cleanup code.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import gc
import itertools
import random
import time
from collections import defaultdict, deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator
from concurrent.futures import Executor
from functools import partial
from heapq import heappop, heappush
from typing import Any, Final

from garage_lite.core.ports import Clock

TURNS_MAX: Final = 2_000_000
"""Limit on event loop iterations, ten times what the longest run needs."""
CLOCK_RESOLUTION_SECONDS: Final = 1e-9
JUMP_SECONDS: Final = 20.0
"""How far `fast_forward` moves the clock at once."""
QUIET_SECONDS: Final = 0.25
"""If nothing is due within this time, no executor job runs and no message is on a healthy link."""


class Stuck(RuntimeError):
    """The simulation is deadlocked or does not end."""


class Process:
    """A simulated process, which consists of everything started in its `context`."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.frozen = False
        self.dead = False
        self.held: list[_Handle] = []
        """Callbacks that became ready after the process was frozen or killed."""
        self.context = contextvars.Context()
        self.context.run(_PROCESS.set, self)

    def freeze(self) -> None:
        """Suspend the process, as SIGSTOP does."""
        self.frozen = True
        _loop().halted.append(self)

    def thaw(self) -> None:
        self.frozen = False
        if not self.dead:
            _loop().resume(self)

    def kill(self) -> None:
        """Terminate the process, as SIGKILL does."""
        self.dead = True
        _loop().halted.append(self)
        _loop().unburied |= asyncio.all_tasks()


_PROCESS: contextvars.ContextVar[Process | None] = contextvars.ContextVar("process", default=None)


def _loop() -> SimLoop:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, SimLoop)
    return loop


def _nothing() -> None:
    pass


class _Handle(float):
    """A scheduled callback. It replaces asyncio's Handle and TimerHandle, which are slower.

    Its value is the time at which it is due, so the timer heap is ordered without calling Python
    code. Handles must be compared with `is`.
    """

    __slots__ = ("args", "callback", "context")

    callback: Callable[..., object] | None
    args: tuple[Any, ...]
    context: contextvars.Context

    def __bool__(self) -> bool:
        return True

    def when(self) -> float:
        return float(self)

    def cancel(self) -> None:
        self.callback = None
        self.args = ()

    def cancelled(self) -> bool:
        return self.callback is None


_NO_HANDLE: Final = _Handle()


class _Task[T](asyncio.Task[T]):
    """A task that hashes by creation order.

    Other tasks hash by address, so a set of them would be iterated in another order in each run.
    """

    __slots__ = ("__hash__",)  # set to a built-in callable, which is cheaper than a method


def _outcome[T](func: Callable[..., T], args: Any) -> tuple[T | None, Exception | None]:
    try:
        return func(*args), None
    except Exception as error:
        return None, error


def _deliver(future: asyncio.Future[Any], result: Any, error: Exception | None) -> None:
    if future.done():
        return
    if error is None:
        future.set_result(result)
    else:
        future.set_exception(error)


class SimLoop(asyncio.BaseEventLoop):
    """The event loop described in the module docstring. `time()` is in virtual seconds from 0."""

    def __init__(self, seed: int) -> None:
        super().__init__()
        self.random = random.Random(seed)
        self._now = 0.0
        self._soon: list[_Handle] = []
        self._timers: list[_Handle] = []
        # Every future calls these two. Built-in callables are cheaper than the inherited methods.
        self.get_debug = bool  # type: ignore[method-assign]
        self.create_future = partial(asyncio.Future, loop=self)  # type: ignore[method-assign]
        self._free_at: dict[Executor, float] = {}
        self._jobs: defaultdict[Executor, deque[tuple[Any, ...]]] = defaultdict(deque)
        self._turns = 0
        self._task_numbers = itertools.count()
        self.turn_seconds = 0.0
        """Maximum duration of one loop iteration. If it is 0, no message or timer ever comes
        between a callback and the callbacks that it schedules, as they do on a busy machine."""
        self.job_seconds = 5e-4
        """Maximum duration of an executor job."""
        self._observer: Callable[[], None] = _nothing
        self._observe_every = 0
        self._observe_at = 0
        self.halted: list[Process] = []
        """Every process that was ever frozen or killed."""
        self.unforeseen: list[BaseException] = []
        """Exceptions raised by callbacks, which no caller can catch."""
        self.unburied: set[asyncio.Task[Any]] = set()
        """References to tasks, including those of killed processes. Nothing else holds those, and a
        task that is garbage-collected would run its `finally` blocks."""

    def time(self) -> float:
        return self._now

    def observe(self, observer: Callable[[], None], turns: int) -> None:
        """Call `observer` after every `turns` turns from now on. It must not change anything."""
        self._observer = observer
        self._observe_every = turns
        self._observe_at = self._turns + turns - 1

    def call_soon(  # type: ignore[override]
        self,
        callback: Callable[..., object],
        *args: Any,
        context: contextvars.Context | None = None,
    ) -> _Handle:
        handle = _Handle()
        handle.callback = callback
        handle.args = args
        handle.context = contextvars.copy_context() if context is None else context
        self._soon.append(handle)
        return handle

    def call_at(  # type: ignore[override]
        self,
        when: float,
        callback: Callable[..., object],
        *args: Any,
        context: contextvars.Context | None = None,
    ) -> _Handle:
        handle = _Handle(when)
        handle.callback = callback
        handle.args = args
        handle.context = contextvars.copy_context() if context is None else context
        heappush(self._timers, handle)
        return handle

    def call_later(  # type: ignore[override]
        self,
        delay: float,
        callback: Callable[..., object],
        *args: Any,
        context: contextvars.Context | None = None,
    ) -> _Handle:
        handle = _Handle(self._now + delay)
        handle.callback = callback
        handle.args = args
        handle.context = contextvars.copy_context() if context is None else context
        heappush(self._timers, handle)
        return handle

    def create_task[T](  # type: ignore[override]
        self,
        coro: Coroutine[Any, Any, T],
        *,
        name: str | None = None,
        context: contextvars.Context | None = None,
    ) -> asyncio.Task[T]:
        task: _Task[T] = _Task.__new__(_Task)
        task.__hash__ = next(self._task_numbers).__index__  # Task.__init__ already hashes the task
        asyncio.Task.__init__(task, coro, loop=self, name=name or "simulated", context=context)
        return task

    def run_in_executor[T](  # type: ignore[override]
        self, executor: Executor | None, func: Callable[..., T], *args: Any
    ) -> asyncio.Future[T]:
        future: asyncio.Future[T] = self.create_future()
        begin = self._now
        if executor is not None:
            begin = max(begin, self._free_at.get(executor, 0.0))
        begin += self.random.uniform(1e-6, self.job_seconds)
        if executor is None:
            self.call_at(begin, self._run_job, future, func, args)
        else:
            self._free_at[executor] = begin
            jobs = self._jobs[executor]
            jobs.append((future, func, args))  # several may be due in one iteration
            self.call_at(begin, lambda: self._run_job(*jobs.popleft()))
        return future

    def busy(self, executor: Executor, seconds: float) -> None:
        """Keep `executor` from starting another job for `seconds`."""
        self._free_at[executor] = self._now + seconds

    def _run_job[T](self, future: asyncio.Future[T], func: Callable[..., T], args: Any) -> None:
        result, error = _outcome(func, args)
        self.call_later(self.random.uniform(1e-6, 5e-4), _deliver, future, result, error)
        del future, error  # the error refers to this frame, as it does in `ThreadPool`

    def renew_turns(self) -> None:
        """Allow another TURNS_MAX turns, for a run that is long on purpose."""
        self._observe_at -= self._turns
        self._turns = 0

    def forget_idle_executors(self) -> None:
        """A long run makes thousands of executors, which the loop would otherwise keep."""
        for executor, free_at in list(self._free_at.items()):
            if free_at <= self._now and not self._jobs[executor]:
                del self._free_at[executor], self._jobs[executor]

    def jump_if_quiet(self, seconds: float = JUMP_SECONDS, quiet: float = QUIET_SECONDS) -> None:
        """Move the clock forward by `seconds`, unless something is due within `quiet` seconds."""
        near = self._now + quiet
        if not self._soon and all(one > near or one.cancelled() for one in self._timers):
            self._now += seconds

    def _process_events(self, event_list: list[Any]) -> None:
        pass

    def _write_to_self(self) -> None:
        raise RuntimeError("a thread woke the loop: the run can't be repeated")

    def _asyncgen_finalizer_hook(self, agen: AsyncGenerator[Any, Any]) -> None:
        """Close an unfinished async generator. The base class would wake the loop through a
        pipe."""
        self._asyncgens.discard(agen)  # type: ignore[attr-defined]
        if not self.is_closed():
            self.create_task(agen.aclose())

    def _run_once(self) -> None:
        """Run turns until the loop is stopped. A turn runs all that is due, in a random order."""
        timers, soon, halted = self._timers, self._soon, self.halted
        draw = self.random.random
        random_key = partial(next, iter(draw, None))  # several times faster than shuffle()
        while True:
            self._turns += 1
            if self._turns > TURNS_MAX:
                self._turns = 0
                raise Stuck("the simulation does not come to an end")
            while timers and timers[0].callback is None:
                heappop(timers)
            if not soon and not self._stopping:  # type: ignore[attr-defined]
                if not timers:
                    raise Stuck("deadlock: nothing is left to happen, and somebody waits")
                if timers[0] > self._now:
                    self._now = float(timers[0])
            due = self._now + CLOCK_RESOLUTION_SECONDS
            while timers and timers[0] <= due:
                soon.append(heappop(timers))
            turn = soon
            self._soon = soon = []
            if len(turn) > 1:
                turn.sort(key=random_key)
            for handle in turn:
                if halted:
                    process = handle.context.get(_PROCESS)
                    if process is not None and (process.frozen or process.dead):
                        process.held.append(handle)
                        continue
                if handle.callback is not None:
                    try:
                        if handle.args:
                            handle.context.run(handle.callback, *handle.args)
                        else:
                            handle.context.run(handle.callback)
                    except (Exception, asyncio.CancelledError) as error:
                        self._callback_failed(handle, error)
            if self.turn_seconds:
                self._now += self.turn_seconds * draw() ** 4  # most iterations are short
            if self._turns == self._observe_at:
                self._observe_at += self._observe_every
                self._observer()
            # Dropping a callback can finalize an async generator, which schedules a task.
            turn.clear()
            handle = _NO_HANDLE
            if self._stopping:  # type: ignore[attr-defined]
                return

    def _callback_failed(self, handle: _Handle, error: BaseException) -> None:
        self.unforeseen.append(error)
        message = f"Exception in callback {handle.callback!r}"
        self.call_exception_handler({"message": message, "exception": error})

    def close(self) -> None:
        super().close()
        self._soon.clear()
        self._timers.clear()

    def resume(self, process: Process) -> None:
        """Schedule the held callbacks of `process`, which then run in random order."""
        self._soon.extend(process.held)
        process.held.clear()

    def bury(self) -> None:
        """Resume all halted processes at the end of a simulation, so their tasks can be
        cancelled."""
        for process in self.halted:
            self.resume(process)
        self.halted.clear()


async def fast_forward(seconds: float) -> None:
    """Sleep through a long delay, such as that before a block is deleted, with less CPU time.

    An idle node spends its time in workers that poll every few seconds. Here the clock jumps
    whenever the cluster is quiet, as if all machines were suspended, so timers fire up to
    JUMP_SECONDS late. At least the last JUMP_SECONDS pass normally, so that leases are renewed.
    """
    loop = _loop()
    end = loop.time() + seconds
    while loop.time() + 1 + 2 * JUMP_SECONDS < end:
        await asyncio.sleep(loop.random.uniform(0.5, 1))
        loop.jump_if_quiet()
    await asyncio.sleep(end - loop.time())


async def suspend(seconds: float) -> None:
    """Move the clock forward in one step once the cluster is quiet, as if all machines were
    suspended. Each timer that became due then fires once."""
    loop = _loop()
    end, quiet = loop.time() + seconds, QUIET_SECONDS
    while loop.time() < end:
        await asyncio.sleep(loop.random.uniform(0.5, 1))
        loop.jump_if_quiet(seconds, quiet)
        quiet *= 0.95  # Some workers poll ten times a second while they wait for a peer.


_full_collection_due = 0.0


@contextlib.contextmanager
def collecting_afterwards() -> Iterator[None]:
    """Suspend the garbage collector, and collect the young objects once on exit.

    Collections during a run free next to nothing, and finalizers that run at arbitrary moments
    would make it unrepeatable. A cluster that is unreachable on exit is traversed only once.
    Some are still reachable then, so every tenth collection is a full one, as long as those take
    less than a twentieth of the CPU time. They also traverse all that earlier tests have left.
    """
    global _full_collection_due
    if not gc.isenabled():
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.collect(1)
        if gc.get_count()[2] >= 10 and (started := time.process_time()) >= _full_collection_due:
            gc.collect()
            _full_collection_due = started + 20 * (time.process_time() - started)
        gc.enable()


def run[T](main: Coroutine[Any, Any, T], seed: int = 0) -> T:
    """Run a coroutine to completion in a new simulated loop."""
    with collecting_afterwards():
        return _run(main, seed)


def _run[T](main: Coroutine[Any, Any, T], seed: int) -> T:
    loop = SimLoop(seed)
    asyncio.set_event_loop(loop)
    try:
        return loop.run_until_complete(main)
    finally:
        while pending := asyncio.all_tasks(loop):  # a cancelled task may start new ones
            for task in pending:
                task.cancel()
            loop.bury()
            loop.run_until_complete(asyncio.gather(*pending, return_exceptions=True))
        asyncio.set_event_loop(None)
        loop.close()


class SimClock(Clock):
    """A `Clock` based on the loop's virtual time. `skew_us` offsets its wall clock."""

    def __init__(self, skew_us: int = 0) -> None:
        self.skew_us = skew_us

    def now_us(self) -> int:
        return 1_700_000_000_000_000 + self.monotonic_us() + self.skew_us

    def monotonic_us(self) -> int:
        return int(asyncio.get_running_loop().time() * 1_000_000)


class SimEntropy:
    """A seeded, reproducible source of random bytes."""

    def __init__(self, seed: int = 0) -> None:
        self._random = random.Random(seed)

    def token(self, length: int) -> bytes:
        return self._random.randbytes(length)
