"""Creates recovery kits and tracks which nodes have an up-to-date one.

Only a node itself can create its kit, because the kit contains the node's key. The cluster setting
`recovery-kits` records the layout version at which each node's last kit was created.
"""

from __future__ import annotations

import asyncio
import textwrap
from typing import Final

from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.store.keyring.keys import id_of
from garage_lite.core.wire.pairing.recovery_kit import CONFIG_CHARS_MAX, RecoveryKit, seal
from garage_lite.core.wire.pairing.wordlist import new_phrase
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.health_probes import display_name
from garage_lite.web.admin.handlers.peers import cluster_name
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import require_mesh
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads
from garage_lite.web.i18n import translate
lazy from garage_lite.web.admin.api.cluster_keys import (
    CreateRecoveryKitResponse,
    ListRecoveryKitsResponse,
)

KITS: Final = "recovery-kits"
_LINE_CHARS: Final = 72


@changes(ops.CreateRecoveryKit, body=Body.NONE, password=True, refresh=False)
async def create_kit(context: AdminContext, request: None) -> CreateRecoveryKitResponse:
    """Return a recovery kit and its passphrase. Both are returned only once and are not stored."""
    mesh = require_mesh(context)
    keys = await context.storage.keyring.keys_for_kit()
    kit = _kit(context, mesh, await asyncio.to_thread(context.config_text), keys)
    random = context.storage.entropy.token
    phrase = new_phrase(random)
    name = display_name(context, context.facts.node) or context.facts.node.hex()[:16]
    title = (
        f"Recovery kit of {name}{f', cluster {kit.cluster}' if kit.cluster else ''}, made"
        f" {format_date(1000 * kit.made_s)[:10]}\n"
        f"{textwrap.fill(_scope(kit), _LINE_CHARS, break_on_hyphens=False)}\n"
        "Keep this file and its six words in different places. To use it: choose\n"
        f'"{translate("en", "cluster.restore")}" when you set up a new box or a new disk,\n'
        "or run: garage-lite recovery-kit restore FILE"
    )
    text = await context.access.tokens.hasher.run(lambda: seal(kit, phrase, title, random))
    node, made = context.facts.node.hex(), [kit.layout_version, kit.made_s]
    await context.settings.change(KITS, lambda before: {**(before or {}), node: made})
    return {
        "fileName": (
            f"garage-lite-{_safe_file_name(name)}-{format_date(1000 * kit.made_s)[:10]}.txt"
        ),
        "kit": text,
        "phrase": phrase,
        "scope": _scope(kit),
        "clusterKeyIds": [id_of(key) for key in keys],
    }


def _scope(kit: RecoveryKit) -> str:
    """Say what the kit can and cannot restore."""
    more = "kit.copies" if kit.copies > 1 else "kit.one_copy"
    return f"{translate('en', 'kit.hint')} {translate('en', more)}"


@reads(ops.ListRecoveryKits, refresh=False)
async def get_kits(context: AdminContext, request: None) -> ListRecoveryKitsResponse:
    """Report for each node in the layout whether its last kit was created under the current layout
    version. No kit is current while a cluster key that is in use has not been saved."""
    made = context.catalog.setting(KITS) or {}
    version = context.layout.history.current.number
    records = context.storage.keyring.records()
    lacks_key = any(record.used and not record.saved for record in records)
    shown: ListRecoveryKitsResponse = []
    for node in sorted({*context.layout.history.current.roles, context.facts.node}):
        at, made_s = made.get(node.hex()) or (None, None)
        shown.append(
            {
                "node": node.hex(),
                "name": display_name(context, node),
                "madeAt": None if made_s is None else format_date(1000 * made_s),
                "isCurrent": at == version and not lacks_key,
            }
        )
    return shown


def _kit(context: AdminContext, mesh: Mesh, config: str, keys: list[bytes]) -> RecoveryKit:
    current = context.layout.history.current
    peers = [f"{peer.node.hex()}@{peer.address}" for peer in mesh.peers() if peer.address]
    return RecoveryKit(
        made_s=context.clock.now_ms() // 1000,
        hostname=context.facts.hostname,
        cluster=cluster_name(context),
        node_key=mesh.key.secret,
        rpc_secret=mesh.network_key.hex(),
        rpc_admission=mesh.admission.mode.value,
        peers=peers,
        layout_version=current.number,
        roles=[
            [node.hex(), role.zone, role.capacity, list(role.tags)]
            for node, role in sorted(current.roles.items())
        ],
        data_dirs=[directory.path for directory in context.blocks.files.directories],
        config=config[:CONFIG_CHARS_MAX],
        copies=min(current.copies, current.data_copies) if current.ready else 1,
        cluster_keys=keys,
    )


def _safe_file_name(name: str) -> str:
    """Return a form of `name` that is valid on any file system."""
    return "".join(each if each.isascii() and each.isalnum() else "-" for each in name)[:40]
