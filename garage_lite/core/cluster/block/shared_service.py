"""The replica's side of a message that stores the blocks of several objects of one block each.

    block/put/many  [layout version, [item, ...], content | nil, is timed], and a stream if nil
                    -> [[error | nil, newest clock value | nil], ...], one per item; if timed,
                    within a response as for block/put

    item = [block, [compressed, uncompressed size, stored size] | nil, references, rows,
            object prefix | nil]
    error = [code, message, the message's code | nil]

The content is the concatenation of the blocks in stored form. For references and rows, see
service.py. An item has a block and references if the replica owns that block, and rows if it stores
the bucket. With a prefix, it asks for the newest clock value of that key. The answer is nil if the
replica cannot tell, which does not fail the item.

The blocks share one thread job and one sync, and all rows one WAL record. If that fails for a
reason that may concern one item, each is stored by itself. An item without an error is durable.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from garage_lite.core.block.format import StoredBlock, plain_size
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.block.service import (
    STORED_BYTES_MAX,
    BlockService,
    BlockWithRows,
    ReferenceRow,
    read_block,
    read_companion_rows,
    read_references,
)
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.messages import object_key
from garage_lite.core.errors import (
    STORAGE_LIMIT_REACHED,
    BlockCorrupt,
    DamagedRow,
    DiskFull,
    InvalidArgument,
    NodeError,
    StorageFailed,
)
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BLOCK_BYTES_MAX, SHARED_PUTS_MAX
from garage_lite.core.model.rowkeys import partition_of_row, timestamp_of
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Buffer
from garage_lite.core.table.schema import Update
from garage_lite.core.table.version_history import newest_row
from garage_lite.core.text.message import code_of, restored, template_json, with_code

_MALFORMED: Final = "a peer sent a malformed block message"
_OF_ONE_ITEM: Final = (BlockCorrupt, DamagedRow, DiskFull)
_LIMIT_WORDS: Final = "storage limit reached: node"
"""0.6.0 neither sends nor reads the message's code, and knows a storage limit by these words."""


class Item(NamedTuple):
    """What one request has for one replica."""

    block: BlockHash
    stored: StoredBlock | None
    references: Sequence[ReferenceRow]
    rows: Sequence[Update]
    prefix: bytes | None

    def pack(self) -> list[Any]:
        stored = self.stored
        form = None if stored is None else (stored.compressed, plain_size(stored), stored.size)
        return [self.block, form, self.references, self.rows, self.prefix]


class Answer(NamedTuple):
    """A replica's response to one item."""

    error: tuple[str, str] | None
    newest_clock: int | None

    def pack(self) -> list[Any]:
        if self.error is None:
            return [None, self.newest_clock]
        code, message = self.error
        lacks_words = code_of(message) == STORAGE_LIMIT_REACHED and _LIMIT_WORDS not in message
        text = f"{_LIMIT_WORDS} ({message})" if lacks_words else message
        return [[code, text, template_json(message)], self.newest_clock]

    @classmethod
    def unpack(cls, sent: Any) -> Answer:
        """Raises StorageFailed."""
        match sent:
            case [None, int() | None as clock, *_]:
                return cls(None, clock)
            case [[str() as code, str() as text, message_code, *_], int() | None as clock, *_]:
                return cls((code, restored(text, message_code)), clock)
            case [[str() as code, str() as text], int() | None as clock, *_]:  # from 0.6.0
                message = with_code(text, STORAGE_LIMIT_REACHED) if _LIMIT_WORDS in text else text
                return cls((code, message), clock)
        raise StorageFailed("a peer sent a malformed response to a write")


class _Form(NamedTuple):
    compressed: bool
    plain_size: int
    size: int


class SharedService:
    """Stores items on this node, by direct calls locally and by RPC for peers."""

    def __init__(self, store: BlockStore, layout: ClusterLayout, service: BlockService) -> None:
        self._store = store
        self._layout = layout
        self._service = service
        self.is_disk_slow = service.is_disk_slow

    async def keep(self, items: Sequence[Item], *, verify: bool) -> list[Answer]:
        """Store the items durably, and answer each."""
        clocks = [self._newest_clock(item.prefix) for item in items]
        errors = await self._keep([BlockWithRows(*item[:4]) for item in items], verify)
        return list(map(Answer, errors, clocks, strict=True))

    async def _keep(
        self, puts: Sequence[BlockWithRows], verify: bool
    ) -> list[tuple[str, str] | None]:
        try:
            await self._service.keep_together(puts, verify=verify)
        except NodeError as error:
            if len(puts) == 1 or not isinstance(error, _OF_ONE_ITEM):
                return [(error.code, error.message)] * len(puts)
        else:
            return [None] * len(puts)
        return [(await self._keep([put], verify))[0] for put in puts]

    def _newest_clock(self, prefix: bytes | None) -> int | None:
        """Return this replica's part of `Tables.newest_clocks`, or None if it may lack rows."""
        store, layout = self._store, self._layout
        if prefix is None or not store.tables.rows.can_serve(prefix):
            return None
        if not layout.lookup.holds(layout.node, partition_of_row(prefix)):
            return None
        try:
            row = newest_row(store.replica.durable, prefix)
        except NodeError:
            return None  # The coordinator then makes a quorum read, which reports the error.
        return 0 if row is None else timestamp_of(row).clock

    async def on_put(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [
                int() as version,
                list() as sent,
                bytes() | None as content,
                bool() as is_timed,
                *_,
            ] if 0 < len(sent) <= SHARED_PUTS_MAX:
                announced = [_read_item(each) for each in sent]
            case _:
                raise InvalidArgument(_MALFORMED)
        forms = [form for _, form in announced if form is not None]
        size = sum(form.size for form in forms)
        if size > STORED_BYTES_MAX:
            raise InvalidArgument("a peer sent a block that is too big")
        self._layout.refuse_stale(request.peer, version)
        # The blocks are expanded one at a time.
        expanded = max((form.plain_size for form in forms if form.compressed), default=0)
        async with self._service.incoming.hold(size + expanded):
            if request.stream is not None:
                pieces = await self._service.receive(request.stream, size, False)
            elif content is not None and len(content) == size:
                pieces = [content]
            else:
                raise BlockCorrupt("a block is not as long as announced")
            items = list(_with_content(announced, pieces))
            self._layout.refuse_stale(request.peer, version)
            read_at = asyncio.get_running_loop().time()
            answers = [answer.pack() for answer in await self.keep(items, verify=True)]
        return self._service.timed_response(answers, request, read_at) if is_timed else answers


def _read_item(sent: Any) -> tuple[Item, _Form | None]:
    """Return an item without its content, and the form of that."""
    match sent:
        case [name, form, list() as references, list() as rows, bytes() | None as prefix, *_]:
            block = read_block(name)
        case _:
            raise InvalidArgument(_MALFORMED)
    prefix = None if prefix is None else object_key(prefix)
    item = Item(block, None, read_references(references, block), read_companion_rows(rows), prefix)
    match form:
        case None if not references:
            return item, None
        case [bool() as compressed, int() as plain, int() as size, *_] if references:
            if not (0 <= plain <= BLOCK_BYTES_MAX and 0 <= size <= STORED_BYTES_MAX):
                raise InvalidArgument("a peer sent a block that is too big")
            return item, _Form(compressed, plain, size)
    raise InvalidArgument(_MALFORMED)


def _with_content(
    announced: Sequence[tuple[Item, _Form | None]], pieces: Sequence[Buffer]
) -> Iterator[Item]:
    """Divide the content among the items, without copying it. The sizes must add up."""
    rest = deque(memoryview(piece) for piece in pieces)
    for item, form in announced:
        if form is None:
            yield item
            continue
        buffers: list[Buffer] = []
        left = form.size
        while left:
            piece = rest.popleft()
            if len(piece) > left:
                rest.appendleft(piece[left:])
                piece = piece[:left]
            buffers.append(piece)
            left -= len(piece)
        stored = StoredBlock(form.compressed, buffers)
        if plain_size(stored) != form.plain_size:
            raise BlockCorrupt(f"block {item.block.hex()} is not as long as announced")
        yield item._replace(stored=stored)
