"""Runs every command against a real node and checks its output and exit code."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import boto3
import pytest
from botocore.config import Config

from garage_lite.cli import main
from garage_lite.cli.grammar import COMMANDS
from tests.cli.session import Session, steps
from tests.support.process import REGION, NodeProcess

HERE = Path(__file__).parent
TEXTS = [(HERE / f"session_{name}.txt").read_text() for name in ("fresh", "used")]
ELSEWHERE = {
    "doctor": "test_doctor.py, over stopped nodes",
    "server": "the node that all this runs against",
    "node give-up-copy": "tests/cluster/test_retirement.py",
    "node join": "test_join.py, with two nodes",
    **dict.fromkeys(
        ("node membership", "node go-on-alone", "node join-again", "node delete-set-aside"),
        "tests/cluster/test_membership.py",
    ),
    **dict.fromkeys(
        (" ".join(path) for path in COMMANDS if path[0] == "disk"),
        "tests/disks, with disks that fail",
    ),
    **dict.fromkeys(("loss list", "loss accept"), "tests/e2e/test_losses.py"),
    **dict.fromkeys(
        ("events", "troubles", "recovery-kit create", "recovery-kit restore"),
        "test_troubles.py, and that of tests/cluster where a node breaks",
    ),
    **dict.fromkeys(
        (" ".join(path) for path in COMMANDS if path[0] == "backup"),
        "tests/services/backup, with two machines",
    ),
    **dict.fromkeys(
        (" ".join(path) for path in COMMANDS if path[0] == "notification"),
        "tests/notifications, with a receiver",
    ),
    **dict.fromkeys(
        (" ".join(path) for path in COMMANDS if path[0] == "domain"),
        "tests/services/certificates, with a certificate authority",
    ),
    **dict.fromkeys(
        (f"cluster-key {verb}" for verb in ("list", "rotate", "import", "give-up")),
        "test_cluster_key.py",
    ),
    **dict.fromkeys(
        ("bucket policy", "bucket block-public-access", "bucket object-acls"), "test_access.py"
    ),
    **dict.fromkeys(
        (" ".join(path) for path in COMMANDS if path[0] == "mirror"),
        "test_mirror.py, with two nodes",
    ),
    **dict.fromkeys(("bucket versioning", "bucket empty", "bucket public"), "test_versions.py"),
    **{f"auto-update {v}": "test_auto_update.py" for v in ("set", "status", "check", "install")},
    **{f"dynamic-dns {verb}": "test_dynamic_dns.py" for verb in ("set", "status", "remove")},
    **dict.fromkeys(
        (" ".join(path) for path in COMMANDS if path[0] == "friend"),
        "tests/services/friends, with two nodes",
    ),
    **{" ".join(path): "test_accounts.py" for path in COMMANDS if path[0] == "account"},
    "key policy": "test_accounts.py",
    "export": "tests/cli/export",
    **dict.fromkeys(
        (f"bucket {verb}" for verb in ("object-lock", "vault", "grant-prefix", "remove-preset")),
        "test_protection.py",
    ),
    **dict.fromkeys(("bucket restore", "bucket restore-status"), "test_bucket_restore.py"),
    **dict.fromkeys(("import", "import-status"), "tests/services/transfer/importing"),
    "bucket purge-writes": "test_bucket_purge.py",
    "bucket expire-uploads": "test_expire_uploads.py",
    "bucket max-retention": "test_vault_commands.py",
    "bucket compatibility": "tests/services/transfer/importing",
    "meta compact": "test_cluster_output.py",
    "node acknowledge-undervoltage": "tests/e2e/test_hardware.py, with a sensor",
    "appliance": "tests/e2e, in a browser",
    "caretaker": "tests/privileged/test_command.py, started as systemd does",
    **dict.fromkeys(("setup-code", "reset-admin"), "test_appliance.py, without a node"),
    "quick-start": "test_quick_start.py",
    "update": "tests/updates, with programs of two versions",
    "completion-words": "test_completions.py, in three shells",
}


@pytest.fixture(name="node")
def node_without_layout(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path).running(lay_out=False) as node:
        yield node


def test_a_session(node: NodeProcess, capsys: pytest.CaptureFixture[str]) -> None:
    def run(words: list[str]) -> tuple[int, str, str]:
        code = main(["-c", str(node.config), *words])
        out, err = capsys.readouterr()
        # The temporary directory may be on tmpfs, in a container or without a journal.
        return code, out, re.sub(r"(?m)^Warning: .*The file system of .*\n", "", err)

    session = Session(run)
    for step in steps(TEXTS[0]):
        session.do(step)
    _fill(node, session.words)
    for step in steps(TEXTS[1]):
        session.do(step)


def _fill(node: NodeProcess, words: dict[str, str]) -> None:
    client = boto3.client(
        "s3",
        endpoint_url=node.endpoint,
        region_name=REGION,
        aws_access_key_id=words["key"],
        aws_secret_access_key=words["secret"],
        config=Config(s3={"addressing_style": "path"}),
    )
    body = bytes(1 << 20) + b"\1" * 451_424
    client.put_object(Bucket="photos", Key="a/b", Body=body, ContentType="image/png")
    client.create_multipart_upload(Bucket="photos", Key="big")
    client.close()


def test_the_session_has_every_command() -> None:
    seen = set(ELSEWHERE)
    for step in (step for text in TEXTS for step in steps(text)):
        words = tuple(shlex.split(step.line))
        seen |= {" ".join(path) for path in COMMANDS if words[: len(path)] == path}
    assert {" ".join(path) for path in COMMANDS} <= seen
