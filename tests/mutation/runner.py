"""A pytest plugin that runs the tests of each mutant in a forked process.

A first run without a mutant records which tests each mutant would affect. Only those then run for
it, the quickest first, until one fails.
"""

import faulthandler
import importlib
import json
import os
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import suppress
from itertools import zip_longest
from typing import NamedTuple

import pytest


class Baseline(NamedTuple):
    """What a test did without a mutant."""

    seconds: float
    setup_seconds: float
    cpu_seconds: float
    affected_by: list[int]
    failure: str


def _in_child(function, *arguments):
    """Run a generator in a child process. Return what it has yielded, even if it was killed."""
    with tempfile.TemporaryFile("w+") as results:
        child = os.fork()
        if child == 0:
            os.setsid()
            try:
                for result in function(*arguments):
                    print(json.dumps(result), file=results, flush=True)
            except BaseException:
                traceback.print_exc()
            finally:
                os._exit(0)
        try:
            os.waitpid(child, 0)
        finally:
            with suppress(ProcessLookupError):  # It may have left no node running.
                os.killpg(child, signal.SIGKILL)
        results.seek(0)
        return [json.loads(line) for line in results]


class Runner:
    def __init__(self, mutants, shared, outcomes, tests_max):
        self._mutants = mutants
        self._shared = shared
        self._outcomes = outcomes
        self._tests_max = tests_max
        self._reports = []
        self._baselines = {}
        self._independent = set()
        self._ends_at_failure = False

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session):
        if session.testsfailed:
            raise session.Interrupted("some tests could not be collected")
        *baselines, modules = _in_child(self._measure, session.items)
        for item, fields in zip(session.items, baselines, strict=True):
            baseline = Baseline(*fields)
            if baseline.failure:
                print(f"Not used, as it fails without a mutant: {item.nodeid}\n{baseline.failure}")
            else:
                self._baselines[item] = baseline
        for name in modules:  # Otherwise each child would import them again.
            importlib.import_module(name)
        for mutant in self._mutants:
            self._try(mutant)
        return True

    def pytest_runtest_logreport(self, report):
        self._reports.append(report)
        if report.failed and self._ends_at_failure:
            os._exit(0)

    @pytest.hookimpl(tryfirst=True)
    def pytest_report_teststatus(self):
        return "", "", ""  # Print nothing for a single test.

    def _measure(self, items):
        """Yield the `Baseline` of each test, and then the product's modules that were imported."""
        numbers = [mutant.number for mutant in self._mutants]
        for item, following in zip_longest(items, items[1:]):
            for number in numbers:
                self._shared[number] = 0
            self._reports.clear()
            started = time.process_time()
            item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
            yield Baseline(
                seconds=sum(each.duration for each in self._reports),
                setup_seconds=self._reports[0].duration,
                cpu_seconds=time.process_time() - started,
                affected_by=[number for number in numbers if self._shared[number]],
                failure="".join(each.longreprtext[-500:] for each in self._reports if each.failed),
            )
        yield [name for name in sys.modules if name.startswith("garage_lite.")]

    def _tests_for(self, mutant):
        """Return the tests that a mutant affects, in the order in which to try them."""
        setup_seconds = Counter()
        for item, baseline in self._baselines.items():
            setup_seconds[item.path] = max(setup_seconds[item.path], baseline.setup_seconds)
        costs = {}
        cases = Counter()
        for item, baseline in self._baselines.items():
            if mutant.number in baseline.affected_by:
                # Another test is more likely to fail than a further case of the same test.
                cases[item.function] += 1
                costs[item] = (baseline.seconds + setup_seconds[item.path]) * cases[item.function]
                if item.nodeid == self._outcomes.last_killer(mutant):
                    costs[item] = 0
        return sorted(costs, key=costs.get)

    def _try(self, mutant):
        affected = self._tests_for(mutant)
        tried = affected[: self._tests_max]
        # The tests of one file stay together, because they may share a node.
        paths = [item.path for item in tried]
        tried.sort(key=lambda item: paths.index(item.path))
        self._shared[0] = mutant.number
        passed = _in_child(self._run_until_failure, tried) if tried else []
        self._shared[0] = 0
        if len(passed) == len(tried):
            self._outcomes.record_survival(mutant, len(tried), len(affected))
            return
        failed = tried[len(passed)]
        if self._passes_alone(failed):
            self._outcomes.record_kill(mutant, failed.nodeid)
        else:
            print(f"Not used, as it fails alone without a mutant: {failed.nodeid}")
            del self._baselines[failed]
            self._try(mutant)

    def _passes_alone(self, item):
        """A test that depends on an earlier one would seem to kill every mutant."""
        if item.function not in self._independent and _in_child(self._run_until_failure, [item]):
            self._independent.add(item.function)
        return item.function in self._independent

    def _run_until_failure(self, items):
        """Yield each test that passes. The process ends when one fails, hangs or loops."""
        self._ends_at_failure = True
        discarded = os.open(os.devnull, os.O_WRONLY)
        for item, following in zip_longest(items, items[1:]):
            baseline = self._baselines[item]
            signal.setitimer(signal.ITIMER_PROF, 4 + 4 * baseline.cpu_seconds)
            faulthandler.dump_traceback_later(30 + 5 * baseline.seconds, exit=True, file=discarded)
            item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
            yield item.nodeid
