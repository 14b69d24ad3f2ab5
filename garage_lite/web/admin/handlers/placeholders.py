"""The health conditions of secrets that are placeholders (core/text/placeholders.py)."""

from __future__ import annotations

from garage_lite.context.node import NodeContext
from garage_lite.core.health.kinds import ConditionKind, Details, finds
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.text.placeholders import is_placeholder


@finds(ConditionKind("placeholder_setting", "replace_placeholder", is_private=True))
def _ignored_settings(context: NodeContext, is_reported: bool) -> Details:
    for name in context.facts.placeholder_settings:
        yield {"subject": name}


@finds(
    ConditionKind(
        "placeholder_key", "replace_placeholder_key", "keys", is_shared=True, is_private=True
    )
)
def _working_keys(context: NodeContext, is_reported: bool) -> Details:
    """An older release may have created such a key. An application uses it, so it stays valid
    until the owner has replaced it."""
    for key in context.catalog.access_keys():
        if is_placeholder(key.secret) and _works(context, key):
            yield {"subject": key.id}


def _works(context: NodeContext, key: AccessKey) -> bool:
    if key.expired(context.clock.now_ms()):
        return False
    if not key.account:
        return True
    account = context.catalog.account(key.account)
    return account is not None and account.is_active
