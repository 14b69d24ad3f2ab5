"""Runs `doctor` on a real node's directories."""

from __future__ import annotations

import subprocess

from tests.durability.crashes import BUCKET
from tests.support.process import Key, NodeProcess

SMALL = {f"small-{number:02}": b"%02d " % number * 80 for number in range(60)}


def doctor(node: NodeProcess, *words: str) -> tuple[int, str]:
    """Run `doctor` and return its exit code and combined output."""
    command = [*node._command(), "doctor", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout + done.stderr


def served(node: NodeProcess, key: Key) -> dict[str, bytes]:
    """Start the node and return the small objects that it serves."""
    node.start()
    client = node.s3_client(key)
    replies = {name: client.call("GET", BUCKET, name) for name in SMALL}
    client.close()
    node.kill()
    assert {reply.status for reply in replies.values()} <= {200, 404}
    return {name: reply.body for name, reply in replies.items() if reply.status == 200}
