"""Checks the history of one busy key on three real nodes whose links keep stalling."""

from __future__ import annotations

import hashlib

import pytest

from tests.cluster.load import SIZES, Values, Worker, ask, content_of, read_all
from tests.cluster.slow_links import slow_cluster
from tests.sim.harness.checkers import not_linearizable
from tests.sim.harness.history import Kind, Outcome, printed

KEY = "lock"
CLIENTS = 6
OPERATIONS_MIN = 400
STALL_MS = 600
"""Far below the deadline of a quorum request, so that no stall justifies a failed plain write."""
EXPECTED = {
    *((kind, Outcome.OK) for kind in (Kind.PUT, Kind.DELETE, Kind.GET, Kind.CREATE, Kind.SWAP)),
    (Kind.CREATE, Outcome.REFUSED),
    (Kind.SWAP, Outcome.REFUSED),
}


class MixedWorker(Worker):
    """Adds writes and deletes on the condition that the value is the one just read."""

    def _step(self, key, node):
        match self._random.randrange(7):
            case 0 | 1:
                self._do(node, Kind.PUT, key, "PUT", self._value())
            case 2:
                self._do(node, Kind.DELETE, key, "DELETE")
            case choice:
                self._do(node, Kind.GET, key, "GET")
                found = self.operations[-1].found
                if choice == 3:
                    return
                if found is None or choice == 4:
                    self._do(node, Kind.CREATE, key, "PUT", self._value())
                    return
                method, value = ("PUT", self._value()) if choice == 5 else ("DELETE", None)
                etag = hashlib.md5(content_of(found)).hexdigest()
                self._do(node, Kind.SWAP, key, method, value, {"if-match": f'"{etag}"'})
                self.operations[-1].expected = found

    def _value(self):
        """Return a new value that is inline or has one small block."""
        while SIZES[(value := self._values.next()) % len(SIZES)] > 100_000:
            pass
        return value


@pytest.mark.timeout(600)
def test_a_busy_key_is_linearizable_on_stalling_links(tmp_path):
    with slow_cluster(tmp_path, delay_ms=5, mbps=1000, stall_ms=STALL_MS) as cluster:
        nodes, key, values = cluster.nodes, cluster.key, Values()
        assert ask(nodes[0], key, "PUT").status == 200
        workers = [MixedWorker(f"client {n}", nodes, key, values, [KEY]) for n in range(CLIENTS)]

        def is_covered():
            done = [op for worker in workers for op in worker.operations[:-1]]
            seen = {(op.kind, op.outcome) for op in done}
            is_broken = any(worker.broken for worker in workers)
            return is_broken or (len(done) >= OPERATIONS_MIN and seen >= EXPECTED)

        for worker in workers:
            worker.start()
        try:
            cluster.until(is_covered, seconds=400)
        finally:
            for worker in workers:
                worker.stopping.set()
        history = [op for worker in workers for op in worker.end()]
        for node in nodes:
            history += read_all(node, key, [KEY])
    plain = [op for op in history if op.kind in (Kind.PUT, Kind.DELETE)]
    failed = [op for op in plain if op.outcome is not Outcome.OK]
    assert not failed, printed(failed)
    wrong = not_linearizable(history)
    assert not wrong, wrong[0]
