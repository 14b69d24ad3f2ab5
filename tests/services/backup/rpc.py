"""The RPC between the command and a running node, without a connection."""

import contextlib

import msgpack

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.net.rpc.session import RpcReply
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.services.backup.api import remote


class Client:
    """Passes requests and responses through msgpack, as a link does."""

    def __init__(self, handle):
        self.session, self._handle = self, handle

    async def call(self, endpoint, payload, **options):
        try:
            reply = await self._handle(msgpack.unpackb(msgpack.packb(payload[1])))
        except GarageLiteError as error:
            raise PeerFailed(error.code, error.message, 500) from error
        reply = reply if isinstance(reply, RpcReply) else RpcReply(reply)
        return RpcReply(msgpack.unpackb(msgpack.packb(reply.payload)), reply.stream)


@contextlib.asynccontextmanager
async def serving(host):
    async with host.running() as node:
        server = remote.SourceServer(node.service, host.entropy)
        yield node, server
        await server.stop()
