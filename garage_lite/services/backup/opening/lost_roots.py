"""Finds the generations of an encrypted backup that has lost both copies of its root.

The manifest of each generation carries the root that its run was about to write. Only the run's own
metadata is stored in metadata packs, so a client's object can't pass for a manifest.
"""

from __future__ import annotations

import json
from dataclasses import asdict, replace
from typing import Any, Final

from garage_lite.services.backup.repository.blobs import Blob, Blobs
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.backup.repository.root import Generation, Root, decode_body
from garage_lite.services.backup.repository.tables import decode_manifest

_SETTING: Final = "root"
_GENERATIONS_MAX: Final = 100
"""Keeps a manifest small enough to be one blob."""


def with_root(settings: dict[str, Any], root: Root) -> dict[str, Any]:
    """Return the settings for the manifest of a root's newest generation, which is not written
    yet."""
    kept = replace(root, generations=root.generations[:_GENERATIONS_MAX])
    return {**settings, _SETTING: json.dumps(asdict(kept))}


def _root_in(blob: Blob) -> Root | None:
    content = blob.content or b""
    # A manifest is an array of two that begins with a map. Rows are an array of arrays.
    manifest = decode_manifest(content) if b"\x92\x80" <= content[:2] < b"\x92\x90" else None
    text = manifest.settings.get(_SETTING) if manifest else None
    root = decode_body(text.encode()) if isinstance(text, str) else None
    if root is None or not root.generations:
        return None
    newest = replace(root.generations[0], manifest=[blob.name.hex()])
    return replace(root, generations=(newest, *root.generations[1:]))


def _order(root: Root) -> tuple[int, int]:
    return root.sequence, root.generations[0].summary.made_ms if root.generations else 0


async def find_in_packs(blobs: Blobs, known: Root) -> Root:
    """Return the newest root in a manifest, or else `known`. This reads all metadata."""
    await blobs.scratch.query(
        "INSERT OR IGNORE INTO needed (blob)"
        " SELECT blob FROM blobs JOIN packs ON id = pack WHERE kind = ?",
        int(Kind.METADATA),
    )
    newest = known
    async with blobs.read_needed() as batches:
        async for batch in batches:
            roots: list[Root] = await blobs.run(list, filter(None, map(_root_in, batch)))
            newest = max([newest, *(each for each in roots if each.id == known.id)], key=_order)

    def is_there(generation: Generation) -> bool:
        return all(blobs.has(bytes.fromhex(piece)) for piece in generation.manifest)

    # A later change of the retention policy may have removed some.
    kept = await blobs.scratch.run(tuple, filter(is_there, newest.generations))
    return replace(newest, generations=kept)
