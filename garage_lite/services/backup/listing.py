"""Describes the generations of a backup, for `backup list` and the Admin API. No I/O."""

from __future__ import annotations

from collections.abc import Sequence

from garage_lite.core.health.backups import DamagedGeneration
from garage_lite.core.text.message import said
from garage_lite.services.backup.left_out import buckets_json, left_out_of
from garage_lite.services.backup.opening.connect import Description
from garage_lite.services.backup.repository.backend import WrongPassphrase
from garage_lite.services.backup.repository.retention import retention_json
from garage_lite.web.admin.protocol.fields import format_date
lazy from garage_lite.services.backup.repository.root import Generation
lazy from garage_lite.web.admin.api.backup import BackupGeneration, BackupGenerations


def generations_json(
    found: Description, damaged: Sequence[DamagedGeneration] = ()
) -> BackupGenerations:
    """Return the result of ListBackupGenerations. Raises WrongPassphrase."""
    if found.root is None:
        raise WrongPassphrase(
            said(t"The backup in {found.address} is encrypted, and its passphrase is needed.")
        )
    lacking = {each.made_ms for each in damaged if each.backup == found.root.id}
    return {
        "destination": found.address,
        "isEncrypted": found.is_encrypted,
        "retention": retention_json(found.root.retention),
        "generations": [
            generation_json(each, is_damaged=each.summary.made_ms in lacking)
            for each in found.root.generations
        ],
    }


def generation_json(generation: Generation, *, is_damaged: bool = False) -> BackupGeneration:
    summary = generation.summary
    return {
        "madeAt": format_date(summary.made_ms),
        "hostname": summary.hostname,
        "nodes": max(1, len(generation.members)),
        "buckets": summary.buckets,
        "objects": summary.objects,
        "objectBytes": summary.object_bytes,
        "bytes": generation.size,
        "isComplete": generation.is_complete,
        "isDamaged": is_damaged,
        "problems": [*generation.problems],
        "leftOut": buckets_json(left_out_of(generation)),
    }
