"""The root file of a backup, which lists its generations. It is the only file that changes.

    garage-lite backup
    format 2
    encryption none             or: encryption argon2id PASSES KIB SALT KEY (both in hex)
    checksum 41d8...            BLAKE3 of all other lines
    {...}                       `Root` as JSON; if encrypted, padded, sealed and in base64

The first two lines have this form in every version of the format. The checksum tells a damaged
file from a wrong passphrase. There are two copies of the file, in case one is damaged.

The key file of an encrypted backup has the same form, without generations and without padding. Runs
leave it alone, so a fault during a run can't destroy every copy of the master key.

A run makes its packs durable, then replaces the root, and only then removes what the root no longer
needs. A crash at any point therefore leaves every generation of the old or the new root whole.
"""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Final, NamedTuple

from blake3 import blake3

from garage_lite.core.limits import KIB, MIB
from garage_lite.core.model.mass_changes import Hold
from garage_lite.core.text.message import templates_in, with_templates
from garage_lite.services.backup.repository.backend import ROOT as ROOT
from garage_lite.services.backup.repository.backend import ROOT_COPY as ROOT_COPY
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.keys import (
    KDF_KIB,
    KDF_PASSES_MAX,
    Keys,
    Random,
    WrappedKey,
)
from garage_lite.services.backup.repository.retention import Candidate, Retention, kept

FORMAT: Final = 2
DURING_REPAIR: Final = "during_repair"
"""The name in the `history` of a generation that was made while blocks were being restored."""
CHECKPOINT: Final = "checkpoint"
ROOT_BYTES_MAX: Final = 8 * MIB
KEY_FILE_BYTES_MAX: Final = KIB
PADDING_BYTES: Final = 16 * KIB
_LAST_MS: Final = 253_402_214_400_000
"""The last day of the year 9999, which is the last that can be shown."""
_PROBLEM_TEMPLATES: Final = "problem_templates"
"""The member of a stored generation's `history` by which its problems are translated. It is there
because every release keeps unknown members of `history`, and rejects those of a generation."""
_HASH: Final = re.compile("[0-9a-f]{64}")
_VERSION: Final = re.compile(rb"garage-lite backup\nformat (\d{1,9})\n")
_CHECKSUM: Final = re.compile(rb"^checksum [0-9a-f]{64}\n", re.MULTILINE)
_HEADER: Final = re.compile(
    rb"garage-lite backup\nformat 2\nencryption "
    rb"(?:none|argon2id (\d{1,9}) (\d{1,9}) ([0-9a-f]{32}) ([0-9a-f]{144}))\n"
)


class Owner(NamedTuple):
    """The node that last wrote a backup, and its metadata store, as hex ids."""

    node: str
    store: str


@dataclass(frozen=True, slots=True)
class Summary:
    """The time and the totals of a generation."""

    made_ms: int
    hostname: str
    version: str
    buckets: int
    objects: int
    object_bytes: int
    blocks: int
    run: int = 0
    """The run number of the node's schedule for this destination."""


@dataclass(frozen=True, slots=True)
class Generation:
    """The state of a node or a cluster that one run has stored."""

    summary: Summary
    manifest: list[str]
    """The hex hashes of the blobs whose concatenation is the manifest; see `tables.py`."""
    metadata_bytes: int
    block_bytes: int
    lost_blocks: int = 0
    problems: list[str] = field(default_factory=list)
    """What the generation lacks, for people to read."""
    members: list[str] = field(default_factory=list)
    """The hex ids of the cluster's nodes. It is empty for a single node."""
    history: dict[str, Any] = field(default_factory=dict)
    """What tells whether a node has gone back behind this generation."""
    format1: dict[str, Any] | None = None
    """For a generation of format 1, which has no manifest: its settings and its pieces."""

    @property
    def is_complete(self) -> bool:
        return not self.problems

    @property
    def is_checkpoint(self) -> bool:
        """Whether it stands for a first backup that has not finished; see `create/run.py`."""
        return bool(self.history.get(CHECKPOINT))

    @property
    def size(self) -> int:
        """The approximate number of bytes that a restore writes."""
        return self.metadata_bytes + self.block_bytes


@dataclass(frozen=True, slots=True)
class Root:
    id: str
    """Random, and the same for as long as the backup exists."""
    sequence: int
    """Grows with each write of the root, so that a destination that went back is noticed."""
    owner: Owner
    retention: Retention
    generations: tuple[Generation, ...] = ()
    """Newest first."""
    metadata_copies: int = 1
    """In how many packs the metadata was stored. A stored root without this field has one."""
    has_key_file: bool = False
    """Whether the key file was written, so that it is lost if it is missing."""

    def retained(self, is_repairing: bool = False, holds: Sequence[Hold] = ()) -> Root:
        """Return the root without the generations that its policy does not keep.

        During a repair, any earlier generation may have a missing block, so the policy applies only
        to those that were made during one.
        """
        old = self.generations
        candidates = [Candidate(each.summary.made_ms, each.is_complete) for each in old]
        keep = set(kept(candidates, self.retention))
        keep.update(at for hold in holds for at in self._held(hold))
        if is_repairing:
            keep.update(at for at, each in enumerate(old) if not each.history.get(DURING_REPAIR))
        return replace(self, generations=tuple(old[at] for at in sorted(keep)))

    def _held(self, hold: Hold) -> Iterator[int]:
        """Yield the generation that has the files, and a complete one if that is incomplete."""
        for needs_complete in (False, True):
            times = {
                at: each.summary.made_ms
                for at, each in enumerate(self.generations)
                if hold.bucket not in each.history.get("left_out", ())
                if each.is_complete or not (needs_complete or each.is_checkpoint)
            }
            after = [at for at in times if times[at] > hold.before_ms][-1:]
            before = [at for at in times if times[at] <= hold.before_ms][:1]
            in_time = [at for at in after if hold.until_ms is None or times[at] < hold.until_ms]
            yield from after + before if hold.is_unsure else in_time or before or after


class SealedRoot(NamedTuple):
    """A root file whose checksum is right."""

    wrapped: WrappedKey | None
    body: bytes


def format_of(data: bytes) -> int | None:
    """Return the format version that a root file states, or None if that can't be read."""
    match = _VERSION.match(data)
    return None if match is None else int(match[1])


def checksum_line(header: bytes, body: bytes) -> bytes:
    return f"checksum {blake3(header + body).hexdigest()}\n".encode()


def has_right_checksum(data: bytes) -> bool:
    """This works for a root of any format that has such a line."""
    match = _CHECKSUM.search(data)
    return match is not None and match[0] == checksum_line(
        data[: match.start()], data[match.end() :]
    )


def encode_key_file(root: Root, keys: Keys, random: Random) -> bytes:
    return encode_root(Root(root.id, 0, root.owner, root.retention), keys, random, padding=1)


def encode_root(root: Root, keys: Keys, random: Random, padding: int = PADDING_BYTES) -> bytes:
    """Raises BackupFailed rather than return a file that could not be read again."""
    body, encryption = _encode_body(root), "none"
    assert decode_body(body) is not None, "the root is not valid"
    if keys.wrapped is not None:
        passes, memory_kib, salt, box = keys.wrapped
        encryption = f"argon2id {passes} {memory_kib} {salt.hex()} {box.hex()}"
        padded = body + b" " * (-len(body) % padding)
        body = base64.b64encode(keys.seal_message(padded, random))
    header = f"garage-lite backup\nformat {FORMAT}\nencryption {encryption}\n".encode()
    data = header + checksum_line(header, body + b"\n") + body + b"\n"
    if len(data) >= ROOT_BYTES_MAX:
        raise BackupFailed("The list of the backup's generations is too long. Keep fewer of them.")
    return data


def parse_root(data: bytes) -> SealedRoot | None:
    """Return None if the file is damaged, or asks for more work than this version ever does."""
    match = _HEADER.match(data)
    if match is None:
        return None
    checksum, newline, body = data[match.end() :].partition(b"\n")
    if checksum + newline != checksum_line(match[0], body):
        return None
    if match[1] is None:
        return SealedRoot(None, body)
    passes, memory_kib = int(match[1]), int(match[2])
    if not (1 <= passes <= KDF_PASSES_MAX and 8 <= memory_kib <= KDF_KIB):
        return None
    salt, box = bytes.fromhex(match[3]), bytes.fromhex(match[4])
    return SealedRoot(WrappedKey(passes, memory_kib, salt, box), body)


def open_root(sealed: SealedRoot, keys: Keys) -> Root | None:
    """Return None if the root was altered."""
    if sealed.wrapped is None:
        return None if keys.is_encrypting else decode_body(sealed.body)
    try:
        box = base64.b64decode(sealed.body)
    except binascii.Error:
        return None
    return decode_body(keys.open_message(box) or b"") if keys.is_encrypting else None


def _encode_body(root: Root) -> bytes:
    fields = asdict(root)
    for each in fields["generations"]:
        if templates := templates_in(each["problems"]):
            each["history"][_PROBLEM_TEMPLATES] = templates
    return json.dumps(fields).encode()


def _with_problem_templates(generation: Generation) -> Generation:
    history = dict(generation.history)
    problems = with_templates(generation.problems, history.pop(_PROBLEM_TEMPLATES, None))
    return replace(generation, problems=problems, history=history)


def decode_body(body: bytes) -> Root | None:
    """Return None unless it is the JSON of a valid root."""
    try:
        found = json.loads(body)
        generations = tuple(
            Generation(**{**each, "summary": Summary(**each["summary"])})
            for each in found["generations"]
        )
        owner, retention = Owner(*found["owner"]), Retention(*found["retention"])
        copies = 2 if found.get("metadata_copies") == 2 else 1
        additions = copies, found.get("has_key_file") is True
        root = Root(found["id"], found["sequence"], owner, retention, generations, *additions)
    except ValueError, TypeError, KeyError, RecursionError:
        return None
    is_valid = _are(str, [root.id, *owner]) and _are_numbers(root.sequence) and retention.is_valid
    if not (is_valid and all(map(is_valid_generation, generations))):
        return None
    return replace(root, generations=tuple(map(_with_problem_templates, generations)))


def _are(kind: type, values: object) -> bool:
    return isinstance(values, list) and all(type(value) is kind for value in values)


def _are_numbers(*values: object) -> bool:
    return all(type(value) is int and abs(value) < 1 << 63 for value in values)


def is_valid_generation(generation: Generation) -> bool:
    summary = generation.summary
    return (
        _are_numbers(summary.made_ms, summary.buckets, summary.objects, summary.object_bytes)
        and _are_numbers(summary.blocks, summary.run, generation.lost_blocks)
        and _are_numbers(generation.metadata_bytes, generation.block_bytes)
        and 0 <= summary.made_ms <= _LAST_MS
        and _are(str, [summary.hostname, summary.version])
        and _are(str, generation.problems)
        and _are(str, generation.members)
        and _are(str, generation.manifest)
        and all(map(_HASH.fullmatch, generation.manifest))
        and _are(dict, [generation.history])
        and (generation.format1 is None or _are(dict, [generation.format1]))
    )
