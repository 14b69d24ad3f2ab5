"""Every bound, its reason, and its share of the memory budget.

The budget: 128 MiB of anonymous memory for a whole node on a 1 GB board. The shares below are
checked at import to fit.
"""

from __future__ import annotations

from typing import Final

KIB: Final = 1024
MIB: Final = 1024 * KIB
GIB: Final = 1024 * MIB
TIB: Final = 1024 * GIB

# --- S3 (AWS's documented limits)
KEY_BYTES_MAX: Final = 1024
METADATA_BYTES_MAX: Final = 2 * KIB
"""Of x-amz-meta-* names and values together."""
PUT_BYTES_MAX: Final = 5 * GIB
OBJECT_BYTES_MAX: Final = 5 * TIB
PART_BYTES_MIN: Final = 5 * MIB
PART_BYTES_MAX: Final = 5 * GIB
PART_NUMBER_MAX: Final = 10_000
LIST_KEYS_MAX: Final = 1000
DELETE_KEYS_MAX: Final = 1000
XML_BYTES_MAX: Final = 3 * MIB
"""CompleteMultipartUpload of 10,000 parts, each with its SHA-512, fits (2.1 MiB); so does
DeleteObjects of 1,000 keys of 1,024 bytes."""
XML_DEPTH_MAX: Final = 32
XML_ELEMENTS_MAX: Final = 45_000
"""CompleteMultipartUpload: 10,000 parts of up to 4 elements."""
HEADER_BYTES_MAX: Final = 16 * KIB
FORM_FIELD_BYTES_MAX: Final = 16 * KIB
FORM_POLICY_BYTES_MAX: Final = 20 * KIB
FORM_BYTES_MAX: Final = 64 * KIB
"""Of all fields before the file, held in memory (AWS: 20 KB)."""
FORM_FIELDS_MAX: Final = 200
PRESIGN_SECONDS_MAX: Final = 604_800
CLOCK_SKEW_SECONDS_MAX: Final = 900

# --- HTTP
CONNECTIONS_MAX: Final = 1024
"""Of each of S3, websites and K2V. One that idles costs 5 KiB; one that carries a body has up to
200 KiB of it in hand: beyond a hundred of those a node may exceed the budget below."""
DOCUMENT_FREE_BYTES: Final = 64 * KIB
DOCUMENTS_BYTES_MAX: Final = 16 * MIB
"""Of all XML and JSON bodies that are on their way in, beyond the first so many bytes of each."""

# --- K2V
K2V_KEY_BYTES_MAX: Final = 1024
"""Of a partition key or a sort key."""
K2V_VALUE_BYTES_MAX: Final = 256 * KIB
"""Also of all values together that one replica has stamped in an item and nobody has overwritten:
what three replicas stamp while they don't see each other is one row that can still be written."""
K2V_ITEM_BYTES_MAX: Final = 512 * KIB
"""Of an item with all its values, where another one would be added."""
K2V_JSON_BYTES_MAX: Final = 2 * MIB
"""Of a request's body."""
K2V_ANSWER_BYTES_MAX: Final = 8 * MIB
"""Items of one answer; who wants more sets limits."""
K2V_ANSWERS_BYTES_MAX: Final = 12 * MIB
"""Of all answers being put together; most are small, and a big one is over in a moment."""
K2V_POLLS_MAX: Final = 512
"""Clients of one node that wait for a change; each costs its connection and little else."""
K2V_CHANGES_MAX: Final = 2048
"""Changes that a node remembers for peers that are about to ask for them again."""

# --- data
BLOCK_BYTES: Final = MIB
BLOCK_BYTES_MAX: Final = 64 * MIB
"""What `block_size` may be set to, and the most that is ever expanded from a compressed block."""
INLINE_BYTES_MAX: Final = 3 * KIB
"""Objects up to here live in the metadata log."""
BLOCKS_IN_FLIGHT_PER_REQUEST: Final = 3
BLOCK_DELETE_DELAY_MS: Final = 600_000
PENDING_LEASE_MS: Final = 24 * 3_600_000

# --- metadata log
LOG_FILE_BYTES: Final = 16 * MIB
TRANSACTION_BYTES_MAX: Final = MIB
COMMIT_QUEUE_BYTES_MAX: Final = 4 * MIB
"""Records waiting for the log; beyond it writers wait."""

# --- peers
LINGERING_BYTES_MAX: Final = MIB
"""Writes still on their way to one node when their quorums are there; beyond it that node gets
the rest by anti-entropy."""
ROWS_ANSWER_BYTES_MAX: Final = 512 * KIB
"""Rows of one answer to a range read, about: a page of 1,000 listed keys fits."""
READ_LEASES_MAX: Final = 4096
"""Long reads of peers that one node leaves the data for, some 300 bytes each."""
SETTINGS_FEED_ROWS_MAX: Final = 4096
"""Buckets, names and keys of which a node remembers in which order they last changed; a peer that
knows of less is told all of them again."""

# --- admin tokens
SLOW_HASH_BYTES: Final = 16 * MIB
"""Of one hash of a token, borrowed from clients' bodies; there is never more than one."""
SLOW_HASHES_MAX: Final = 16
"""Being made or waiting, about 20 ms each; further ones are told to come back."""
TOKENS_REMEMBERED_MAX: Final = 1024
"""Tokens that were right, some 200 bytes each; another one only costs its hash again."""
ADMIN_TOKENS_MAX: Final = 10_000
"""Of a cluster: every node has them in memory."""
SHARED_SETTINGS_MAX: Final = 256
"""Names of the cluster's settings, once set; every node has them in memory."""
SHARED_SETTING_BYTES_MAX: Final = 64 * KIB

# --- shares of the memory budget
MEMORY_BYTES: Final = 128 * MIB
MEMORY_KEPT: Final = 88 * MIB
"""Beyond it the allocator gives back what it keeps of freed memory."""
MEMORY_BASE: Final = 38 * MIB
"""Interpreter, libraries, server: an idle node of a cluster has 37."""
MEMORY_BODY_BUFFERS: Final = 20 * MIB
"""Blocks being received or sent, all clients together."""
MEMORY_ROW_CACHE: Final = 256 * KIB
"""Small metadata rows by themselves, such as the buckets'."""
MEMORY_VERSIONS: Final = 2 * MIB + 256 * KIB
"""Of objects that were read lately, some 2,000."""
MEMORY_BLOCK_CACHE: Final = 6 * MIB - MEMORY_ROW_CACHE - MEMORY_VERSIONS
"""Decoded metadata blocks."""
MEMORY_SMALL_BLOCKS: Final = 2 * MIB
"""Of objects: a hundred pages of a website, or more."""
MEMORY_INDEX_CACHE: Final = 6 * MIB
MEMORY_MEMTABLE: Final = 6 * MIB
"""Each of two: the active one and the one being written out."""
MEMORY_COMMIT: Final = COMMIT_QUEUE_BYTES_MAX
MEMORY_BACKGROUND: Final = 8 * MIB
"""Compaction, scrub, resync."""
MEMORY_SLACK: Final = MIB
"""Sockets' buffers in user space, threads."""

MEMORY_MESSAGES_IN: Final = 5 * MIB
"""Questions of peers that are not answered yet, and answers on their way in: ten pages of a
listing, or thousands of messages as they are."""
MEMORY_RELAYS: Final = 7 * MIB
"""Links of others that pass through this node; see relay."""
MEMORY_WINDOWS_IN: Final = 7 * MIB + MEMORY_RELAYS // 2
"""What peers may send of streams before it is read: blocks, and one way of each relayed link. The
other way is the relay's own call."""
MEMORY_BLOCKS_IN: Final = 3 * MIB
"""Blocks that peers send, being received."""
MEMORY_BLOCKS_OUT: Final = 2 * MIB
"""Blocks that peers read, being sent."""
MEMORY_STRAGGLERS: Final = 3 * MIB
"""Blocks that were acknowledged and are still on their way to a slow node; see block_sending."""

if SLOW_HASH_BYTES > MEMORY_BODY_BUFFERS:
    raise AssertionError("a slow hash does not fit what it is borrowed from")
if (
    MEMORY_BASE
    + MEMORY_BODY_BUFFERS
    + MEMORY_ROW_CACHE
    + MEMORY_VERSIONS
    + MEMORY_BLOCK_CACHE
    + MEMORY_SMALL_BLOCKS
    + MEMORY_INDEX_CACHE
    + 2 * MEMORY_MEMTABLE
    + MEMORY_COMMIT
    + MEMORY_BACKGROUND
    + MEMORY_SLACK
    + MEMORY_MESSAGES_IN
    + MEMORY_WINDOWS_IN
    + MEMORY_RELAYS // 2
    + MEMORY_BLOCKS_IN
    + MEMORY_BLOCKS_OUT
    + MEMORY_STRAGGLERS
    > MEMORY_BYTES
):
    raise AssertionError("the memory shares exceed the budget")
