"""Encodes and parses the keys under which rows are stored in the LSM tree.

    key = table (1) | partition (1) | rest of the key

    table            rest of the key                                          partition
    bucket      01   bucket id                                                0 (on every node)
    alias       02   name, UTF-8                                              0
    key         03   access key id                                            0
    token       04   token id                                                 0
    setting     05   name, ASCII                                              0
    account     06   name without case, UTF-8                                 0
    object      10   bucket id | escaped key | inverted timestamp             bucket id[0]
    inline      11   bucket id | version id                                   bucket id[0]
    upload      12   bucket id | escaped key | upload id                      bucket id[0]
    part        13   bucket id | upload id | number (2) | inverted timestamp  bucket id[0]
    page        14   bucket id | data id | end offset (8)                     bucket id[0]
    part list   15   bucket id | version id | end offset (8)                  bucket id[0]
    pending     16   bucket id | data id                                      bucket id[0]
    counter     17   bucket id                                                bucket id[0]
    state       18   bucket id                                                bucket id[0]
    k2v item    19   bucket id | escaped partition key | sort key             hash(bucket, pk)[0]
    k2v counter 1a   bucket id | escaped partition key                        same as its items
    block ref   20   block hash | data id                                     hash[0]
    local 80..: node-local rows, never sent to a peer

All rows of a bucket except its K2V rows are in one partition. A version, its inline data, its
block-list pages and the counters therefore commit in one WAL record.

A timestamp is clock (8) | successor (2) | version id (16). It is stored with every bit inverted, so
the newest version of a key sorts first. An escaped key writes 00 as 00 FF and ends with 00 01. This
preserves the byte order of keys and ensures that no key is a prefix of another.

The Bloom filters hash a key without its last `suffix_bytes` (see core/table/specs.py). One lookup
thus tests for any version of an object, any part of an upload, or any reference to a block.

Only this module knows the position of a field in a key. Other modules call its accessors, or, in a
loop that runs for every row written or listed, index with its named positions.
"""

from __future__ import annotations

from enum import IntEnum
from struct import Struct
from typing import Final, NamedTuple

from blake3 import blake3

from garage_lite.core.ids import BlockHash, BucketId, DataId, VersionId
from garage_lite.core.limits import STORED_KEY_BYTES_MAX


class Table(IntEnum):
    """The first byte of a row key. Every member is declared in core/table/specs.py."""

    BUCKET = 0x01
    ALIAS = 0x02
    KEY = 0x03
    TOKEN = 0x04
    SETTING = 0x05
    ACCOUNT = 0x06
    OBJECT = 0x10
    INLINE = 0x11
    UPLOAD = 0x12
    PART = 0x13
    PAGE = 0x14
    PART_LIST = 0x15
    PENDING = 0x16
    COUNTER = 0x17
    BUCKET_STATE = 0x18
    """The bucket settings that a writer must have seen for its write to be accepted."""
    K2V_ITEM = 0x19
    K2V_COUNTER = 0x1A
    BLOCK_REF = 0x20
    RESYNC_DUE = 0x80
    """The resync queue in time order. Key: due time, us (8) | block hash."""
    RESYNC = 0x81
    """Maps a block hash to its resync due time and failure count."""
    CASCADE = 0x82
    """Queued deletions of the data that a removed version, part or upload owned.

    Key: due time, us (8) | bucket id | data, version or upload id | `CascadeKind`. Value: the key
    of the row that records the removal.
    """
    TOMBSTONE = 0x83
    """Tombstones queued for garbage collection. Key: due time, us (8) | row key."""
    NODE = 0x84
    """Small named values of node state: the newest timestamp, the layout, restart counters."""
    DEEP_VERSION = 0x85
    """The deep-version index, keyed like object rows.

    It lists the versions that older or newer rows depend on and that have many newer versions above
    them, so they can be found without reading those (see core/table/version_history.py).
    """
    BALLOT = 0x86
    """This replica's acceptor state for each Paxos register (see core/paxos.py).

    Keyed like the common prefix of an object's versions, or like an alias row.
    """
    UNDECIDED = 0x87
    """Paxos proposals that this replica accepted and whose outcome it does not know.

    Keyed like the proposed row. Readers of that row check this table, and so does a worker.
    """
    REF_CHECK = 0x88
    """Block references that were written concurrently with their block-list page instead of after
    it.

    Key: due time, us (8) | block hash | data id. Value: the key of the page that lists the block.
    """
    BLOCK_LOCATION = 0x89
    """This and the next three tables index the pack files (see core/block/pack_index.py)."""
    PACK_RECORD = 0x8A
    PACK_STATE = 0x8B
    PACK_GARBAGE = 0x8C
    NOTIFICATION = 0x8D
    """Queued event notifications (see core/model/notifications/events.py)."""
    LOST_BLOCK = 0x8E
    """The queued blocks that are lost, and not just late (see core/block/resync.py)."""
    FILE_INDEX = 0x8F
    """The files of the buckets that people open (see core/table/file_index.py)."""


class CascadeKind:
    """The last byte of a cascade row's key, which identifies the kind of item that was removed."""

    DATA: Final = b"d"
    """A data id. Its block-list pages are deleted and its block references are marked deleted."""
    PARTS: Final = b"p"
    """A multipart version. Its part lists are deleted, and each part's data id is queued in
    turn."""
    UPLOAD: Final = b"u"
    """A removed upload. Its part rows are deleted, and each part's data id is queued in turn."""
    COMPLETED: Final = b"c"
    """A completed upload. Its part rows are deleted, and data that the version does not use is
    queued in turn."""
    FENCE: Final = b"f"
    """Fenced data or a fenced upload. Either it is removed, or the fence turns out to have
    failed."""
    SUPERSEDED: Final = b"s"
    """A version superseded by one that has blocks. It is deleted once the newer version can no
    longer be aborted."""


TIMESTAMP_BYTES: Final = 26
PART_NUMBER_BYTES: Final = 2
END_OFFSET_BYTES: Final = 8

TABLE_AT: Final = 0
TABLE_AND_PARTITION: Final = slice(0, 2)
BUCKET_ID: Final = slice(2, 34)
BLOCK_HASH: Final = slice(2, 34)
TRAILING_ID: Final = slice(-16, None)
OBJECT_PREFIX: Final = slice(0, -TIMESTAMP_BYTES)
INDEXED_NAME_AT: Final = 35
"""Named positions in a key, for hot loops. The accessors below describe the fields."""

KEY_END: Final = b"\x00\x01"
FOLDER_END: Final = b"\xff"
_PAGES_PREFIX_BYTES: Final = 50
_INVERT: Final = bytes(255 - byte for byte in range(256))
_TIMESTAMP: Final = Struct(">QH16s")
_OBJECT: Final = bytes((Table.OBJECT,))
_INLINE: Final = bytes((Table.INLINE,))
_DEEP_VERSION: Final = bytes((Table.DEEP_VERSION,))
_BALLOT: Final = bytes((Table.BALLOT,))
_UNDECIDED: Final = bytes((Table.UNDECIDED,))


class VersionTimestamp(NamedTuple):
    """The sort key of a version among the versions of its object key. The greatest is current."""

    clock: int
    """Hybrid logical clock value, in microseconds."""
    successor: int
    """Orders versions with the same clock value. A compare-and-set keeps the clock value of the
    version that it was based on and increases this number. See core/table/cas.py."""
    id: VersionId

    @property
    def text(self) -> str:
        """The version id that clients see. It locates the row directly, however many versions
        exist."""
        return _pack_timestamp(self).hex()


def timestamp_from_text(text: str) -> VersionTimestamp | None:
    """Parse the result of `VersionTimestamp.text`. Return None if `text` is invalid."""
    try:
        plain = bytes.fromhex(text)
    except ValueError:
        return None
    if len(plain) != TIMESTAMP_BYTES or plain.hex() != text:
        return None
    return VersionTimestamp(*_TIMESTAMP.unpack(plain))


def escape(name: bytes) -> bytes:
    """Escape an object key so that it keeps its order inside a row key. No terminator is added."""
    return name.replace(b"\x00", b"\x00\xff") if 0 in name else name


def is_storable_key(name: bytes) -> bool:
    return len(escape(name)) <= STORED_KEY_BYTES_MAX


def unescape(escaped: bytes) -> bytes:
    return escaped.replace(b"\x00\xff", b"\x00") if 0 in escaped else escaped


def after_prefix(prefix: bytes) -> bytes:
    """Return the smallest byte string greater than every string that starts with `prefix`.

    `prefix` must contain a byte other than FF.
    """
    kept = prefix.rstrip(b"\xff")
    return kept[:-1] + bytes([kept[-1] + 1])


def table_of(row_key: bytes) -> int:
    return row_key[0]


def is_in_table(table: Table, untrusted: bytes) -> bool:
    """Return whether a byte string, which may be empty, starts like a key of `table`."""
    return bool(untrusted) and untrusted[0] == table


def partition_of_row(row_key: bytes) -> int:
    return row_key[1]


def partition_prefix(table: int, partition: int) -> bytes:
    """Return the key prefix of the rows of `table` in one partition."""
    return bytes((table, partition))


def rest_of(row_key: bytes) -> bytes:
    """Return the key without its table and partition: the `rest` of `catalog_row` and
    `local_row`."""
    return row_key[2:]


def with_table(table: int, row_key: bytes) -> bytes:
    """Return the key that differs from `row_key` only in its table."""
    return bytes((table,)) + row_key[1:]


def bucket_of(row_key: bytes) -> BucketId:
    """Return the bucket of a BUCKET row, or of any row or prefix that is stored per bucket."""
    return BucketId(row_key[2:34])


def bucket_prefix_of(row_key: bytes) -> bytes:
    """Return the key up to and including its bucket id."""
    return row_key[:34]


def after_bucket(row_key: bytes) -> bytes:
    """Return the part of the key that follows its bucket id."""
    return row_key[34:]


def data_id_of(row_key: bytes) -> DataId:
    """Return the data id in the key of a PENDING, PAGE or BLOCK_REF row."""
    return DataId(row_key[34:50])


def version_id_of(row_key: bytes) -> VersionId:
    """Return the version or upload id in the key of an INLINE, PART or PART_LIST row."""
    return VersionId(row_key[34:50])


def trailing_id_of(row_key: bytes) -> bytes:
    """Return the last 16 bytes of the key: the id in a PENDING or UPLOAD row, and the inverted
    version id in an OBJECT row."""
    return row_key[-16:]


def in_bucket(table: Table, bucket: BucketId) -> bytes:
    """Return the key prefix of a bucket's rows in `table`."""
    return bytes((table, bucket[0])) + bucket


def object_prefix(bucket: BucketId, name: bytes) -> bytes:
    """Return the key prefix of all versions of an object. The Bloom filter hashes this prefix."""
    return b"".join((_OBJECT, bucket[:1], bucket, escape(name), KEY_END))


def object_prefix_of(row_key: bytes) -> bytes:
    """Return the `object_prefix` of an object row's key."""
    return row_key[:-TIMESTAMP_BYTES]


def before_object(prefix: bytes) -> bytes:
    """Return a position just before the rows of an `object_prefix`.

    It ends with a zero byte, and still follows the rows of all smaller keys without that byte.
    """
    return prefix[:-1]


def object_around(position: bytes) -> bytes | None:
    """Return the `object_prefix` among whose rows a position lies, or None between keys."""
    end = position.find(KEY_END, 34)
    return None if end < 0 else position[: end + len(KEY_END)]


def object_name_of_prefix(prefix: bytes) -> bytes:
    """Return the object key in an OBJECT or UPLOAD row's key without its Bloom filter suffix."""
    return unescape(prefix[34:-2])


def object_row(prefix: bytes, timestamp: VersionTimestamp) -> bytes:
    return prefix + _pack_timestamp(timestamp).translate(_INVERT)


def deep_version_row(object_row_key: bytes) -> bytes:
    """Convert an object row's key, or a prefix of one, to its DEEP_VERSION counterpart."""
    return _DEEP_VERSION + object_row_key[1:]


def object_row_of(deep_version_key: bytes) -> bytes:
    return _OBJECT + deep_version_key[1:]


def ballot_row(register: bytes) -> bytes:
    """Return the BALLOT row key of a Paxos register, given as an object prefix or an alias row
    key."""
    return _BALLOT + register[1:]


def register_of(ballot_row_key: bytes) -> bytes | None:
    """Return the Paxos register of a BALLOT row, or None for the row that represents forgotten
    registers.

    Objects and aliases cannot be confused. A bucket id in partition 0 starts with a zero byte, and
    an alias never does.
    """
    rest = ballot_row_key[2:]
    if not rest:
        return None
    is_object = rest[0] == ballot_row_key[1]
    return (_OBJECT if is_object else bytes((Table.ALIAS,))) + ballot_row_key[1:]


def undecided_row(row_key: bytes) -> bytes:
    """Return the UNDECIDED row key for a row that may be about to be written."""
    return _UNDECIDED + row_key[1:]


def _pack_timestamp(timestamp: VersionTimestamp) -> bytes:
    return (
        timestamp.clock.to_bytes(8, "big") + timestamp.successor.to_bytes(2, "big") + timestamp.id
    )


def _inverted_timestamp(timestamp: VersionTimestamp) -> bytes:
    return _pack_timestamp(timestamp).translate(_INVERT)


def timestamp_of(row_key: bytes) -> VersionTimestamp:
    """Return the timestamp at the end of an object or part row's key."""
    return tuple.__new__(
        VersionTimestamp, _TIMESTAMP.unpack(row_key[-TIMESTAMP_BYTES:].translate(_INVERT))
    )


def encoded_timestamp_of(row_key: bytes) -> bytes:
    """Return the timestamp at the end of an object row's key as it is stored, inverted."""
    return row_key[-TIMESTAMP_BYTES:]


def object_name_of(row_key: bytes) -> bytes:
    """Return the object key contained in an object row's key."""
    return unescape(row_key[34 : -TIMESTAMP_BYTES - 2])


def inline_row(bucket: BucketId, version: VersionId) -> bytes:
    return b"".join((_INLINE, bucket[:1], bucket, version))


def upload_row(bucket: BucketId, name: bytes, upload: VersionId) -> bytes:
    return in_bucket(Table.UPLOAD, bucket) + escape(name) + KEY_END + upload


def upload_name_of(row_key: bytes) -> bytes:
    return unescape(row_key[34:-18])


def upload_id_of(row_key: bytes) -> VersionId:
    return VersionId(row_key[-16:])


def parts_prefix(bucket: BucketId, upload: VersionId) -> bytes:
    return in_bucket(Table.PART, bucket) + upload


def parts_prefix_of(part_row_key: bytes) -> bytes:
    return part_row_key[: -PART_NUMBER_BYTES - TIMESTAMP_BYTES]


def part_number_prefix(bucket: BucketId, upload: VersionId, number: int) -> bytes:
    return parts_prefix(bucket, upload) + number.to_bytes(2, "big")


def part_row(
    bucket: BucketId, upload: VersionId, number: int, timestamp: VersionTimestamp
) -> bytes:
    return part_number_prefix(bucket, upload, number) + _inverted_timestamp(timestamp)


def part_number_prefix_of(row_key: bytes) -> bytes:
    return row_key[:-TIMESTAMP_BYTES]


def part_identity_of(row_key: bytes) -> bytes:
    """Return 12 bytes that identify a part row and sort like it: its number (2), its inverted clock
    value (8) and the start of its inverted id (2)."""
    start = len(row_key) - 2 - TIMESTAMP_BYTES
    # The successor counter is skipped because parts never use it.
    return row_key[start : start + 10] + row_key[start + 12 : start + 14]


def part_number_of(row_key: bytes) -> int:
    return int.from_bytes(row_key[-TIMESTAMP_BYTES - 2 : -TIMESTAMP_BYTES], "big")


def pages_prefix(bucket: BucketId, data: DataId) -> bytes:
    return in_bucket(Table.PAGE, bucket) + data


def common_pages_prefix(start: bytes, end: bytes | None) -> bytes | None:
    """Return the `pages_prefix` of a key range that lies within one block list."""
    prefix = start[:_PAGES_PREFIX_BYTES]
    if len(prefix) < _PAGES_PREFIX_BYTES or prefix[TABLE_AT] != Table.PAGE or end is None:
        return None
    return prefix if end <= after_prefix(prefix) else None


def page_row(bucket: BucketId, data: DataId, *, end: int) -> bytes:
    """Return the key of the block-list page whose last byte is at offset `end` - 1.

    Pages are keyed by their end offset, so the first row at or after `page_row(..., end=start + 1)`
    is the page that contains byte `start`. A ranged read can seek to it without reading earlier
    pages.
    """
    return pages_prefix(bucket, data) + end.to_bytes(8, "big")


def part_lists_prefix(bucket: BucketId, version: VersionId, name: bytes = b"") -> bytes:
    """Return the key prefix of the part lists with this `ObjectVersion.part_lists_name`.

    Without a name, a scan of the prefix finds the lists of all completions of the upload.
    """
    return in_bucket(Table.PART_LIST, bucket) + version + name


def part_list_row(bucket: BucketId, version: VersionId, name: bytes = b"", *, end: int) -> bytes:
    """Return the key of the part list whose last byte is at object offset `end` - 1. See
    `page_row`."""
    return part_lists_prefix(bucket, version, name) + end.to_bytes(8, "big")


def end_of_page(row_key: bytes) -> int:
    """Return the end offset in the key of a block-list page or part list."""
    return int.from_bytes(row_key[-8:], "big")


def pending_row(bucket: BucketId, data: DataId) -> bytes:
    return in_bucket(Table.PENDING, bucket) + data


def counter_row(bucket: BucketId) -> bytes:
    return in_bucket(Table.COUNTER, bucket)


def bucket_state_row(bucket: BucketId) -> bytes:
    return in_bucket(Table.BUCKET_STATE, bucket)


def enabling_row(bucket: BucketId) -> bytes:
    """Return the key of a second `BucketState`, which is ENABLED while a cluster is enabling
    versioning and OFF when it has finished. See core/store/catalog/versioning.py."""
    return bucket_state_row(bucket) + b"\x01"


def k2v_prefix(bucket: BucketId, partition_key: bytes) -> bytes:
    """Return the key prefix of the items of one K2V partition key.

    Each partition key is hashed to a layout partition, which spreads a bucket's load over all
    nodes.
    """
    partition = blake3(bucket + partition_key).digest(1)
    rest = bucket + escape(partition_key) + KEY_END
    return bytes((Table.K2V_ITEM,)) + partition + rest


def k2v_prefix_of(row_key: bytes) -> bytes:
    """Return the `k2v_prefix` of an item's row key. The rest of the key is the sort key."""
    return row_key[: row_key.index(KEY_END, 34) + len(KEY_END)]


def k2v_counter_row(prefix: bytes) -> bytes:
    """Return the key of the row that counts the items under a `k2v_prefix`."""
    return bytes((Table.K2V_COUNTER,)) + prefix[1:]


def k2v_partition_key_of(counter_row_key: bytes) -> bytes:
    return unescape(counter_row_key[34 : -len(KEY_END)])


def index_entry_of(row_key: bytes, name_bytes: int) -> tuple[bytes, bytes]:
    """Return the object key and the rank in the key of an entry of the file index.

    In that table, the bucket id and a byte for the kind of row precede INDEXED_NAME_AT.
    """
    end, name_at = row_key.index(FOLDER_END, INDEXED_NAME_AT), len(row_key) - name_bytes
    return row_key[INDEXED_NAME_AT:end] + row_key[name_at:], row_key[end + 1 : name_at]


def block_refs_prefix(block: BlockHash) -> bytes:
    return bytes((Table.BLOCK_REF, block[0])) + block


def block_ref_row(block: BlockHash, data: DataId) -> bytes:
    return block_refs_prefix(block) + data


def block_of(row_key: bytes) -> BlockHash:
    """Return the block in the key of a BLOCK_REF or RESYNC row."""
    return BlockHash(row_key[2:34])


def block_refs_prefix_of(row_key: bytes) -> bytes:
    return row_key[:-16]


def ref_check_row(due_us: int, block_ref: bytes) -> bytes:
    """Return the key that schedules a check of the reference with row key `block_ref`."""
    return local_row(Table.REF_CHECK, due_us.to_bytes(8, "big") + block_ref[2:])


def checked_ref(row_key: bytes) -> bytes:
    """Return the row key of the block reference that a REF_CHECK row refers to."""
    return bytes((Table.BLOCK_REF, row_key[10])) + row_key[10:]


def cascade_row(bucket: BucketId, removed: bytes, kind: bytes, due_us: int = 0) -> bytes:
    """Return the key of a cascade row.

    `removed` is the 16-byte data, version or upload id, and `kind` is a `CascadeKind`.
    """
    return local_row(Table.CASCADE, due_us.to_bytes(8, "big") + bucket + removed + kind)


def cascade_of(row_key: bytes) -> tuple[BucketId, bytes, bytes]:
    """Return the bucket, the removed id and the kind in a cascade row's key."""
    return BucketId(row_key[10:42]), row_key[42:58], row_key[58:]


def due_us_of(row_key: bytes) -> int:
    """Return the due time in the key of a CASCADE, REF_CHECK, RESYNC_DUE or TOMBSTONE row."""
    return int.from_bytes(row_key[2:10], "big")


def queued_item_of(row_key: bytes) -> bytes:
    """Return what follows the due time: a block hash in RESYNC_DUE, a row key in TOMBSTONE."""
    return row_key[10:]


def catalog_row(table: Table, rest: bytes) -> bytes:
    """Return the key of a catalog row (bucket, alias, key, token, setting), which every node
    stores."""
    return bytes((table, 0)) + rest


EVENT_LOGS: Final = catalog_row(Table.SETTING, b"events:")
"""The prefix of the settings that hold the nodes' health events."""


def local_row(table: Table, rest: bytes) -> bytes:
    """Return the key of a node-local row."""
    return bytes((table, 0)) + rest
