"""Describes the generations of a backup, for `backup list` and the Admin API. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from garage_lite.core.health.backups import DamagedGeneration
from garage_lite.services.backup.left_out import buckets_json, left_out_of
from garage_lite.services.backup.opening import Description
from garage_lite.services.backup.repository.backend import WrongPassphrase
from garage_lite.web.admin.protocol.fields import format_date


def generations_json(
    found: Description, damaged: Sequence[DamagedGeneration] = ()
) -> dict[str, Any]:
    """Return the result of ListBackupGenerations. Raises WrongPassphrase."""
    if found.root is None:
        raise WrongPassphrase(
            f"The backup in {found.address} is encrypted, and its passphrase is needed."
        )
    lacking = {each.made_ms for each in damaged if each.backup == found.root.id}
    return {
        "destination": found.address,
        "isEncrypted": found.is_encrypted,
        "retention": found.root.retention._asdict(),
        "generations": [
            {
                "madeAt": format_date(each.summary.made_ms),
                "hostname": each.summary.hostname,
                "nodes": max(1, len(each.members)),
                "buckets": each.summary.buckets,
                "objects": each.summary.objects,
                "objectBytes": each.summary.object_bytes,
                "bytes": each.size,
                "isComplete": each.is_complete,
                "isDamaged": each.summary.made_ms in lacking,
                "problems": each.problems,
                "leftOut": buckets_json(left_out_of(each)),
            }
            for each in found.root.generations
        ],
    }
