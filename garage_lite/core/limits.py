"""Resource limits, with the reason for each and its share of the memory budget.

The budget is 128 MiB for a whole node on a 1 GB board, including mapped files. A check at import
time verifies that the shares fit.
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
"""Maximum total size of the x-amz-meta-* names and values."""
STORED_KEY_BYTES_MAX: Final = 2 * KEY_BYTES_MAX
"""Maximum size of an imported key. A zero byte counts twice, as it does in a row's key, so no row
key gets longer than a client can make it."""
STORED_HEADERS_BYTES_MAX: Final = 128 * KIB
"""Maximum total size of an imported object's headers. The completion of an upload writes them twice
in one transaction, beside the list of 10,000 parts."""
PUT_BYTES_MAX: Final = 5 * GIB
"""Maximum size of one PUT, one copy or one part."""
OBJECT_BYTES_MAX: Final = 5 * TIB
"""Lower than AWS's limit of 50 TB."""
PART_NUMBER_MAX: Final = 10_000
LIST_KEYS_MAX: Final = 1000
DELETE_KEYS_MAX: Final = 1000
XML_BYTES_MAX: Final = 3 * MIB
"""Large enough for a CompleteMultipartUpload of 10,000 parts with a SHA-512 each (2.1 MiB), and for
a DeleteObjects of 1,000 keys of 1,024 bytes."""
XML_DEPTH_MAX: Final = 32
XML_ELEMENTS_MAX: Final = 45_000
"""Large enough for a CompleteMultipartUpload of 10,000 parts with up to 4 elements each."""
THUMBNAIL_BYTES_MAX: Final = 32 * KIB
THUMBNAIL_PIXELS_MAX: Final = 1024
"""For each side. A browser thus needs at most 4 MiB to decode a thumbnail."""
HEADER_BYTES_MAX: Final = 16 * KIB
FORM_FIELD_BYTES_MAX: Final = 16 * KIB
BUCKET_POLICY_BYTES_MAX: Final = 20 * KIB
"""AWS's limit."""
BUCKET_POLICY_DEPTH_MAX: Final = 16
"""Nesting of JSON in a bucket policy. A valid one needs 6 levels."""
BUCKET_POLICY_CACHE_BYTES: Final = 256 * KIB
"""Total text of the bucket policies that are kept compiled."""
IDENTITY_CACHE_BYTES: Final = 2 * MIB
"""Estimated memory of the rights of accounts and keys that are kept compiled."""
FORM_POLICY_BYTES_MAX: Final = 20 * KIB
FORM_BYTES_MAX: Final = 64 * KIB
"""Maximum total size of the form fields before the file, which are held in memory (AWS: 20 KB)."""
FORM_FIELDS_MAX: Final = 200
PRESIGN_SECONDS_MAX: Final = 604_800
CLOCK_SKEW_SECONDS_MAX: Final = 900

# --- HTTP
CONNECTIONS_MAX: Final = 1024
"""Maximum connections for each of the S3, website and K2V listeners.

An idle connection uses 5 KiB. A connection that transfers a body needs up to 200 KiB with TLS, so
with more than a hundred of those a node may exceed the memory budget below.
"""
DOCUMENT_FREE_BYTES: Final = 64 * KIB
DOCUMENTS_BYTES_MAX: Final = 16 * MIB
"""Maximum total size of the XML and JSON bodies being received, not counting the first
`DOCUMENT_FREE_BYTES` of each."""

# --- K2V
K2V_KEY_BYTES_MAX: Final = 1024
"""Maximum size of a partition key or a sort key."""
K2V_VALUE_BYTES_MAX: Final = 256 * KIB
"""Maximum size of a value, and of all live values that one replica has timestamped in an item.

The values that three partitioned replicas accept therefore merge into a row that is still small
enough to be written.
"""
K2V_ITEM_BYTES_MAX: Final = 512 * KIB
"""Maximum size of an item with all its values, checked when another value would be added."""
K2V_JSON_BYTES_MAX: Final = 2 * MIB
"""Maximum size of a request body."""
K2V_RESPONSE_BYTES_MAX: Final = 8 * MIB
"""Maximum size of the items in one response. A client that needs more must paginate with limits."""
K2V_RESPONSES_TOTAL_BYTES_MAX: Final = 12 * MIB
"""Maximum total size of the responses being built. Most are small, and large ones are
short-lived."""
K2V_POLLS_MAX: Final = 512
"""Maximum clients that long-poll one node. Each uses a connection and little else."""
K2V_CHANGES_MAX: Final = 2048
"""Number of recent changes that a node retains for peers that are about to poll again."""

# --- data
BLOCK_BYTES: Final = MIB
BLOCK_BYTES_MAX: Final = 64 * MIB
"""Upper limit of `block_size`, and of the decompressed size of a block."""
INLINE_BYTES_MAX: Final = 3 * KIB
"""Objects up to this size are stored inline in the metadata store."""
BLOCKS_IN_FLIGHT_PER_REQUEST: Final = 3
UPLOAD_BATCH_BLOCKS: Final = 4
UPLOAD_BATCH_BYTES: Final = 4 * MIB
"""Maximum size of the blocks that a single node hashes and stores together. They are part of
`MEMORY_BODY_BUFFERS`, of which one upload with three batches in flight uses 12 MiB."""
UPLOAD_STAGED_BLOCKS: Final = 64
"""An upload is synced and its rows are committed once this many blocks have been appended. A sync
costs a spinning disk four seeks, which is the time of six blocks. Only the rows are in memory
meanwhile, less than 1 KiB for each block."""
REPLICA_STAGED_BLOCKS: Final = 64
"""What a replica stages for all uploads together before it syncs without being asked."""
SHARED_PUTS_MAX: Final = 32
SHARED_PUT_BYTES_MAX: Final = 3 * MIB // 2
"""The objects of one block that share a message to a replica. They count in `MEMORY_BODY_BUFFERS`
or `MEMORY_STRAGGLERS` at the coordinator, and in `MEMORY_BLOCKS_IN` at the replica. Each of the
last two holds two messages."""
BLOCK_DELETE_DELAY_MS: Final = 600_000
PENDING_LEASE_MS: Final = 24 * 3_600_000
STORAGE_LIMIT_BYTES_MIN: Final = 2_000_000
"""A smaller storage limit is almost certainly a number whose unit was forgotten."""

# --- metadata store
LOG_FILE_BYTES: Final = 16 * MIB
TRANSACTION_BYTES_MAX: Final = MIB
COMMIT_QUEUE_BYTES_MAX: Final = 4 * MIB
"""Maximum size of the records queued for the WAL. Above it, writers wait (backpressure)."""
SNAPSHOT_LOG_ROW_BYTES: Final = 256 * KIB
"""A larger memtable is flushed before a backup's snapshot, since the backup would hold a copy."""

# --- peers
LINGERING_BYTES_MAX: Final = MIB
"""Maximum size of the writes still in flight to one node after they have reached their quorum.
Above it, that node receives the remaining writes by anti-entropy."""
ROWS_RESPONSE_BYTES_MAX: Final = 512 * KIB
"""Approximate maximum size of the rows in one range-read response. A page of 1,000 keys fits."""
FORWARDED_BYTES_MIN: Final = 32 * KIB
"""A smaller block is sent to every replica, because forwarding it costs more than it saves."""
FORWARD_BACKLOG_BYTES: Final = 16 * MIB
FORWARD_BACKLOG_BLOCKS: Final = 256
"""The acknowledged blocks that a replica may have yet to fetch from another one. They take 13 s at
10 Mbps. Beyond this, coordinators send it their blocks directly."""
READ_LEASES_MAX: Final = 4096
"""Maximum read leases that a node holds for long reads by its peers, about 300 bytes each."""
SETTINGS_FEED_ROWS_MAX: Final = 4096
"""Number of buckets, aliases and keys whose order of last change a node remembers. A peer that is
further behind receives all of them again."""

# --- admin tokens
SLOW_HASH_BYTES: Final = 16 * MIB
"""The most memory for one hash of a token or password, taken from the budget for request bodies.
Hashes run one at a time."""
SLOW_HASHES_MAX: Final = 16
"""Maximum hashes running or queued, about 20 ms each. Further clients are asked to retry."""
TOKENS_REMEMBERED_MAX: Final = 1024
"""Size of the cache of verified tokens, about 200 bytes each. A miss only costs another hash."""
ACCOUNTS_MAX: Final = 1000
"""Maximum accounts in a cluster. Every node keeps all of them in memory."""
ACCOUNT_BYTES_MAX: Final = 64 * KIB
"""Beyond this size of its row, an account gets no further bucket or folder."""
ACCOUNT_BUCKETS_MAX: Final = 20
"""The buckets that share an account's quota. A write to one reads the usage of all."""
ACCOUNT_KEYS_MAX: Final = 200
"""The keys that a member can ever create. A deleted key keeps its row."""
ADMIN_TOKENS_MAX: Final = 10_000
"""Maximum admin tokens in a cluster. Every node keeps all of them in memory."""
SHARED_SETTINGS_MAX: Final = 256
"""Maximum number of cluster settings that were ever set. Every node keeps all of them in memory."""
SHARED_SETTING_BYTES_MAX: Final = 64 * KIB
SHARE_LINKS_MAX: Final = 1000
ACCOUNT_LINKS_MAX: Final = 250
"""Keeps one account from using up the links of all."""
SHARE_LINK_BYTES_MAX: Final = 44 * KIB
"""The share links in one setting. The rest of it is kept for revocations."""
SHARE_LINK_PAGES: Final = 8
"""The settings that one node may fill with links."""
SHARE_LINK_SECONDS_MAX: Final = 3650 * 86_400
UPLOAD_LINK_FILES_MAX: Final = 10_000
"""A limit on bytes alone would admit any number of empty files."""
LINK_ARCHIVES_MAX: Final = 4
LINK_ARCHIVE_BYTES: Final = MIB
"""The compressed central directory of each zip archive that a node sends through a link."""
LINK_COUNTS_MAX: Final = 4
"""The folders whose files a node counts for visitors at once. Each has 100 lookups in flight."""
NOTIFICATION_TARGETS_MAX: Final = 16
"""They share one cluster setting, and each can have one open connection."""
NOTIFICATION_RULES_MAX: Final = 100
NOTIFICATION_XML_BYTES_MAX: Final = 64 * KIB
NOTIFICATION_QUEUE_MAX: Final = 100_000
"""Events that a node keeps for one target. They are on disk, and none is kept in memory."""
CLUSTER_KEYS_MAX: Final = 128
"""Maximum number of cluster keys that were ever in use. Each takes one cluster setting."""
CLUSTER_KEYS_HELD_MAX: Final = 1024
"""Maximum number of keys in a node's key file, which may also hold unused ones."""

# --- shares of the memory budget
MEMORY_BYTES: Final = 128 * MIB
MEMORY_KEPT: Final = 88 * MIB
"""Memory use above which the allocator returns freed memory to the operating system."""
MEMORY_TIGHT: Final = 104 * MIB
"""Memory use above which it does so at every check. Neither figure includes mapped files."""
MEMORY_SHORT: Final = 92 * MIB
"""Memory use above which a backup holds one pack at a time, to leave room for transfers."""
MEMORY_BEFORE_HASH: Final = 100 * MIB
"""Memory use above which a slow hash waits for a backup's pack to be sent. Besides the hash, this
leaves 12 MiB for mapped files, the single file's launcher and requests that arrive meanwhile."""
MEMORY_GARBAGE: Final = 8 * MIB
"""Growth above MEMORY_KEPT after which unreachable reference cycles are collected at once."""
MEMORY_BASE: Final = 73 * MIB
"""The interpreter, libraries and server, as measured on the single file after a login and a backup:
63 MiB of anonymous memory, and about 10 MiB of mapped files that stay in use when memory is short.
A node that runs from source needs 8 MiB more."""
MEMORY_CONNECTIONS: Final = 8 * MIB
"""A hundred transfers over TLS, each with its state and the chunk it has yet to account for."""
MEMORY_BODY_BUFFERS: Final = 20 * MIB
"""Blocks being received from or sent to clients, in total. Backups and slow hashes borrow it."""
MEMORY_ROW_CACHE: Final = 256 * KIB
"""Cache of individual small metadata rows, such as bucket rows."""
MEMORY_VERSIONS: Final = 2 * MIB + 256 * KIB
"""Cache of the versions of recently read objects, about 2,000 entries."""
WEBSITE_MISSING_BYTES: Final = 768 * KIB
WEBSITE_QUEUE_BYTES: Final = 128 * KIB
WEBSITE_VERSIONS_BYTES: Final = MEMORY_VERSIONS - WEBSITE_MISSING_BYTES - WEBSITE_QUEUE_BYTES
"""Only a single node has that cache. In a cluster, the website cache takes its share, for missing
keys, for keys that wait for revalidation, and for versions."""
WEBSITE_CONTENT_BYTES_MAX: Final = 128 * KIB
"""The largest page whose content is cached, within `MEMORY_SMALL_BLOCKS`. It fits the buffer of a
connection."""
MEMORY_BLOCK_CACHE: Final = 3 * MIB // 2
"""Cache of decoded SSTable blocks."""
MEMORY_SMALL_BLOCKS: Final = 2 * MIB
"""Cache of small blocks and inline content, enough for a hundred web pages or more."""
SMALL_BLOCK_ENTRY_BYTES: Final = 400
"""Memory used by an entry of that cache besides its content."""
MEMORY_LISTING_CHUNKS: Final = 2 * MIB
"""Cache of the key ranges that listings found mostly deleted, for about 400,000 deleted keys.
It can't skip the deleted versions of a single key, which slow listings until they expire."""
MEMORY_INDEX_CACHE: Final = 2 * MIB
MEMORY_BLOOM_FILTERS: Final = MIB
"""Bloom filters of half a million rows. Those of further SSTables are read from their files."""
MEMORY_FILE_INDEX: Final = 2 * MIB
"""The job that builds a bucket's file index, and the range reads of that index."""
MEMORY_MEMTABLE: Final = 3 * MIB
"""Size of each of the two memtables: the active one and the one being flushed."""
MEMORY_COMMIT: Final = COMMIT_QUEUE_BYTES_MAX
MEMORY_BACKGROUND: Final = 8 * MIB
"""Compaction, scrub, resync, anti-entropy."""
RANGE_DIGESTS_BYTES: Final = 2 * MIB
"""The digests of key ranges, within `MEMORY_BACKGROUND`: about 12,000 ranges for all shards."""
MEMORY_FORWARDED: Final = 3 * MIB
"""The forwarded blocks that a replica is fetching, within `MEMORY_BACKGROUND`."""

MEMORY_MESSAGES_IN: Final = 5 * MIB
"""Pending requests from peers and responses being received. Enough for ten listing pages, or for
thousands of typical messages."""
MEMORY_RELAYS: Final = 7 * MIB
"""Links between other nodes that this node relays. See core/net/mesh/relay.py."""
MEMORY_WINDOWS_IN: Final = 7 * MIB + MEMORY_RELAYS // 2
"""Receive windows of peer streams, used for blocks and for one direction of each relayed link. The
other direction is the relay's own RPC."""
MEMORY_BLOCKS_IN: Final = 3 * MIB
"""Blocks being received from peers."""
MEMORY_BLOCKS_OUT: Final = 2 * MIB
"""Blocks being sent to peers that read them."""
MEMORY_STRAGGLERS: Final = 3 * MIB
"""Acknowledged blocks that are still in flight to a slow node. See core/cluster/block/sender.py."""

BACKUP_JOBS_MAX: Final = 3
"""The runs, checks and restores that are active at once. Each has threads, a temporary database
and a part of the buffers. Three allow a disk and a friend beside a destination that hangs."""
BACKUP_FILTER_BYTES: Final = 256 * KIB
"""The Bloom filter of the blocks that a run will copy. It is precise for up to 200,000."""
BACKUP_BLOCK_BYTES: Final = 4 * MIB
"""Blocks that all runs together read at once. A run alone takes half."""
BACKUP_PACK_BYTES: Final = 8 * MIB
"""The largest pack of data in a backup. The format derives the padding of packs from it."""
BACKUP_PACK_FILL_BYTES: Final = 13 * MIB // 2
"""What a run puts into a pack. Below 6 MiB, an encrypted one would need more padding."""
BACKUP_PACK_BYTES_MIN: Final = 2 * MIB
"""The pack that a run gets even if others hold all the buffers."""
BACKUP_METADATA_PACK_BYTES: Final = 2 * MIB
BACKUP_PACKS_IN_MEMORY: Final = 2
"""Two uploads at once keep a link busy while one of them waits for its response."""
BACKUP_BUFFER_BYTES: Final = BACKUP_PACKS_IN_MEMORY * BACKUP_PACK_BYTES + BACKUP_METADATA_PACK_BYTES
"""The packs and the read-ahead of all jobs. Three runs each get a pack of 6 MiB, which is the
smallest that needs little padding. See services/backup/repository/buffers.py."""
BACKUP_RANGE_BYTES: Final = 2 * MIB
"""One request for a part of a backup's pack. A job reads up to four at once."""
BACKUP_SCRATCH_BYTES: Final = 1792 * KIB
"""The cache of a backup's temporary database. A query may take as much to sort, and again for a
temporary table."""
BACKUP_CACHE_BYTES: Final = 512 * KIB
"""The pages of a backup's cache file that one job keeps in memory."""
BACKUP_SQLITE_BYTES: Final = 3 * BACKUP_SCRATCH_BYTES + BACKUP_CACHE_BYTES + 512 * KIB
"""Above this for all jobs together, SQLite reuses its pages instead of adding any."""
BACKUP_SNAPSHOT_CACHE_BYTES: Final = 512 * KIB
"""Each of the two caches of a run's snapshot."""
BACKUP_BORROWED_BYTES: Final = 16 * MIB
BODY_BYTES_KEPT: Final = 4 * MIB
"""A job borrows from `MEMORY_BODY_BUFFERS`, which keeps at least this much. Uploads then wait."""
MEMORY_BACKUP: Final = (
    BACKUP_PACKS_IN_MEMORY * BACKUP_PACK_FILL_BYTES
    + BACKUP_BLOCK_BYTES // 2
    + BACKUP_SCRATCH_BYTES
    + BACKUP_CACHE_BYTES
    + 2 * BACKUP_SNAPSHOT_CACHE_BYTES
    + SNAPSHOT_LOG_ROW_BYTES
    + BACKUP_FILTER_BYTES
)
"""A run that is copying data: its packs and reads, its database, and its snapshot. A second run
shares the packs."""

_MEMORY_ALWAYS: Final = (
    MEMORY_BASE
    + MEMORY_ROW_CACHE
    + MEMORY_VERSIONS
    + MEMORY_BLOCK_CACHE
    + MEMORY_SMALL_BLOCKS
    + MEMORY_LISTING_CHUNKS
    + MEMORY_INDEX_CACHE
    + MEMORY_BLOOM_FILTERS
    + MEMORY_FILE_INDEX
    + 2 * MEMORY_MEMTABLE
)
"""The shares that can stay full while the node does something else."""
_MEMORY_PEERS: Final = (
    MEMORY_MESSAGES_IN
    + MEMORY_WINDOWS_IN
    + MEMORY_RELAYS // 2
    + MEMORY_BLOCKS_IN
    + MEMORY_BLOCKS_OUT
    + MEMORY_STRAGGLERS
)
_MEMORY_LOADS: Final = {
    "large transfers": MEMORY_CONNECTIONS + MEMORY_BODY_BUFFERS + MEMORY_BACKGROUND,
    "large transfers during a backup": (
        MEMORY_CONNECTIONS + MEMORY_BODY_BUFFERS - BACKUP_BORROWED_BYTES + MEMORY_BACKUP
    ),
    "a login during a backup": SLOW_HASH_BYTES + MEMORY_BACKUP,
    "a login during small writes": (
        SLOW_HASH_BYTES + MEMORY_CONNECTIONS + MEMORY_COMMIT + MEMORY_BACKGROUND
    ),
    "peers that fill every buffer": _MEMORY_PEERS + MEMORY_BACKGROUND,
}
"""The shares that each load fills on top of those. All loads together would not fit if every share
were full at the same moment. tests/bench/memory.py measures what they take in practice."""

if SLOW_HASH_BYTES > MEMORY_BODY_BUFFERS:
    raise AssertionError("a slow hash does not fit what it is borrowed from")
for _load, _bytes in _MEMORY_LOADS.items():
    if _MEMORY_ALWAYS + _bytes > MEMORY_BYTES:
        raise AssertionError(f"the memory shares exceed the budget with {_load}")
