"""Peer discovery through Consul or Kubernetes. It lives outside `core`, which has no HTTP client.

Once a minute the node publishes its address, reads the other nodes' addresses and passes them to
the mesh, which dials them. If a registry fails, the failure is logged and the next round retries.
Meanwhile the mesh uses the addresses that it has. The requests are built in
core/wire/discovery/catalogs.py.
"""

from __future__ import annotations

import asyncio
import json
import logging
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass
from typing import Any, Final, Protocol

lazy from aiohttp import ClientSession

from garage_lite.config import Config, ConsulConfig, KubernetesConfig
from garage_lite.config.kubernetes import KubernetesApi, kubernetes_api
from garage_lite.core.disk.fs.causes import why_unreadable
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import ConfigError, NodeError
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.ports import OpenMode
from garage_lite.core.tasks import in_background
from garage_lite.core.wire.address import Peer
from garage_lite.core.wire.discovery.catalogs import (
    Advertisement,
    Consul,
    HttpCall,
    Kubernetes,
    make_crd,
    read_consul,
    read_kubernetes,
)
from garage_lite.outgoing.client import (
    SHORT_SECONDS,
    Route,
    configured_route,
    direct_route,
    new_session,
)
from garage_lite.outgoing.failures import FAILURES, describe_failure, without_secrets
from garage_lite.outgoing.trust import own_context

log = logging.getLogger(__name__)

ROUND_SECONDS: Final = 60.0
STOP_SECONDS: Final = 3.0
RESPONSE_BYTES_MAX: Final = MIB
TOKEN_BYTES_MAX: Final = 64 * KIB


class DirectoryFailed(NodeError):
    """Consul or Kubernetes could not be asked; the message says why."""


class PeerRegistry(Protocol):
    """A service registry in which nodes publish their addresses."""

    async def nodes(self) -> list[Peer]:
        """Return the registered nodes that could be read.

        Raises DirectoryFailed or WireDamaged if no part of the registry could be read.
        """
        ...

    async def publish(self, own: Advertisement) -> None:
        """Register this node's address. Raises DirectoryFailed."""
        ...

    async def withdraw(self, node: NodeId) -> None:
        """Deregister this node at shutdown. Raises DirectoryFailed."""
        ...


@dataclass(frozen=True)
class HttpClient:
    """An HTTP client for one server. Every failure is raised as DirectoryFailed."""

    url: str
    context: ssl.SSLContext | None = None
    headers: Callable[[], dict[str, str]] = dict
    route: Route = configured_route

    async def call(self, request: HttpCall, allow_404: bool = False) -> Any:
        """Send a request and return the response's JSON.

        Return None if the body is empty, or if the status is 404 and `allow_404` is set.
        """
        server = without_secrets(self.url)
        try:
            headers = self.headers()
        except (OSError, ValueError) as error:
            raise DirectoryFailed(f"{server}: {error}") from error
        try:
            async with new_session(
                SHORT_SECONDS, route=self.route, context=self.context, headers=headers
            ) as session:
                return await self._call(session, request, allow_404)
        except (json.JSONDecodeError, UnicodeDecodeError) as error:
            raise DirectoryFailed(f"{server}: {error}") from error
        except (*FAILURES, ValueError) as error:
            raise DirectoryFailed(describe_failure(server, error)) from None

    async def _call(self, session: ClientSession, request: HttpCall, allow_404: bool) -> Any:
        body = None if request.body is None else json.dumps(request.body).encode()
        headers = {} if body is None else {"Content-Type": request.content_type}
        async with session.request(
            request.method,
            self.url + request.path,
            data=body,
            headers=headers,
            allow_redirects=False,
        ) as response:
            content = await response.content.read(RESPONSE_BYTES_MAX + 1)
            while len(content) <= RESPONSE_BYTES_MAX and (more := await response.content.readany()):
                content += more
            if response.status == 404 and allow_404:
                return None
            where = without_secrets(self.url) + request.path
            if not 200 <= response.status < 300:
                excerpt = content[:200].decode("utf-8", "replace")
                raise DirectoryFailed(f"{where}: {response.status} {excerpt}")
            if len(content) > RESPONSE_BYTES_MAX:
                raise DirectoryFailed(f"{where}: the answer is too long")
            return json.loads(content) if content.strip() else None


class ConsulRegistry:
    """The Consul catalog, written through either the catalog API or the agent API."""

    def __init__(self, config: ConsulConfig) -> None:
        """Raise ConfigError if the certificates are unusable."""
        self._consul = Consul(
            config.service_name,
            config.api == "agent",
            config.tags,
            dict(config.meta),
            config.datacenters,
        )
        url = config.consul_http_addr.rstrip("/")
        token = {} if config.token is None else {"X-Consul-Token": config.token}
        self._http = HttpClient(
            url if "://" in url else f"http://{url}",
            _tls(config.ca_cert, config.client_cert, config.client_key, config.tls_skip_verify),
            lambda: dict(token),
        )
        self._failing: set[HttpCall] = set()
        """The queries whose failure has been logged."""

    async def nodes(self) -> list[Peer]:
        queries = self._consul.queries()
        peers: list[Peer] = []
        errors: dict[HttpCall, NodeError] = {}
        for query in queries:
            try:
                peers += read_consul(await self._http.call(query))
            except NodeError as error:
                errors[query] = error
        if errors.keys() == set(queries):
            raise errors[queries[0]]
        for query in errors.keys() - self._failing:
            log.warning("Discovery skips a datacenter: %s", errors[query])
        self._failing = set(errors)
        return peers

    async def publish(self, own: Advertisement) -> None:
        await self._http.call(self._consul.register(own))

    async def withdraw(self, node: NodeId) -> None:
        await self._http.call(self._consul.deregister(node))


class KubernetesRegistry:
    """A registry of GarageNode custom resources. It creates their definition unless `skip_crd` is
    set."""

    def __init__(self, config: KubernetesConfig, api: KubernetesApi) -> None:
        """Raise ConfigError if the CA certificate is unusable."""
        self._kubernetes = Kubernetes(config.namespace, config.service_name)
        self._crd_exists = config.skip_crd
        self._http = HttpClient(
            api.url, _tls(api.ca_file), lambda: _bearer(api.token_file), direct_route
        )

    async def nodes(self) -> list[Peer]:
        return read_kubernetes(await self._http.call(self._kubernetes.query()))

    async def publish(self, own: Advertisement) -> None:
        """Register this node, even if the definition cannot be created: an administrator may have
        installed it."""
        crd_error = None
        if not self._crd_exists:
            try:
                await self._http.call(make_crd())
                self._crd_exists = True
            except DirectoryFailed as error:
                crd_error = error
        try:
            found = await self._http.call(self._kubernetes.lookup(own.node), allow_404=True)
            await self._http.call(self._kubernetes.publish(own, found))
        except DirectoryFailed as error:
            if crd_error is None:
                raise
            raise DirectoryFailed(f"{crd_error.message}; then {error.message}") from error
        if crd_error is not None:
            self._crd_exists = True
            log.info("Discovery uses the existing GarageNode definition: %s", crd_error)

    async def withdraw(self, node: NodeId) -> None:
        """Do nothing. As in Garage, the resource stays and is replaced when the node returns."""


def _bearer(token_file: str | None) -> dict[str, str]:
    """Return the Authorization header for a token file. Raises OSError or ValueError."""
    if token_file is None:
        return {}
    with closing(LocalFiles().open(token_file, OpenMode.READ)) as file:
        token = file.read_at(0, TOKEN_BYTES_MAX).decode("ascii").strip()
    return {"Authorization": f"Bearer {token}"}


def _tls(
    ca: str | None, certificate: str | None = None, key: str | None = None, skip: bool = False
) -> ssl.SSLContext | None:
    """Return a TLS context, or None to use the shared one. Raises ConfigError."""
    if (certificate is None) != (key is None):
        raise ConfigError("[consul_discovery]: client_cert and client_key go together")
    if ca is None and certificate is None and not skip:
        return None
    try:
        context = own_context()
        if skip:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        elif ca is not None:
            context.load_verify_locations(ca)
        if certificate is not None:
            context.load_cert_chain(certificate, key)
    except (OSError, ssl.SSLError) as error:
        paths = [path for path in (None if skip else ca, certificate, key) if path]
        why = why_unreadable(*paths) or f"{', '.join(paths)}: {error}"
        raise ConfigError(f"the certificates for discovery can't be used: {why}") from error
    return context


def configured_registries(config: Config) -> list[PeerRegistry]:
    """Return the configured registries. Raises ConfigError."""
    found: list[PeerRegistry] = []
    if config.consul_discovery is not None:
        found.append(ConsulRegistry(config.consul_discovery))
    if config.kubernetes_discovery is not None:
        found.append(KubernetesRegistry(config.kubernetes_discovery, kubernetes_api()))
    return found


class Discovery:
    """Polls the registries for as long as the node runs."""

    def __init__(self, mesh: Mesh, registries: list[PeerRegistry], hostname: str) -> None:
        self._mesh = mesh
        self._registries = registries
        self._hostname = hostname

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Advertise this node and discover its peers while the context is active."""
        try:
            async with in_background(self._run()):
                yield
        finally:
            await self._withdraw()

    async def _withdraw(self) -> None:
        """Deregister this node, waiting at most STOP_SECONDS per registry."""
        for registry in self._registries:
            try:
                async with asyncio.timeout(STOP_SECONDS):
                    await registry.withdraw(self._mesh.key.node)
            except (NodeError, TimeoutError) as error:
                log.warning("Can't withdraw from discovery: %s", error)

    async def _run(self) -> None:
        while self._registries:
            for registry in self._registries:
                # A node that may not register can still find the others and connect to them.
                for step in (self._publish, self._read):
                    try:
                        await step(registry)
                    except NodeError as error:
                        self._mesh.warnings.log_once(f"Discovery fails: {error}")
                    except Exception:
                        log.exception("Discovery failed")
            await asyncio.sleep(ROUND_SECONDS)

    async def _publish(self, registry: PeerRegistry) -> None:
        own = self._mesh.published_addresses()
        if own:
            key = self._mesh.key.node
            await registry.publish(Advertisement(key, self._hostname, own[0]))

    async def _read(self, registry: PeerRegistry) -> None:
        for peer in await registry.nodes():
            self._mesh.discovered(peer)
