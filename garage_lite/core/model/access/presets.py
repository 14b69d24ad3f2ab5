"""Lists what a bucket policy gives each access key, and adds and removes presets.

The policy is the only record of a preset (see grants.py). All other statements keep their content
and order. The functions are pure, and expect a policy that has already been validated.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable, Mapping, Set
from typing import Any, Final, Literal

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.access.actions import (
    DESTROY_HISTORY,
    LISTINGS,
    ON_BUCKETS,
    ON_OBJECTS,
    WRITES,
)
from garage_lite.core.model.access.grants import Access, Grant, KeyPresets, Members, statements_of
from garage_lite.core.model.access.parser import ARN, key_id_of
from garage_lite.core.model.access.settings import compiled, policy_of
from garage_lite.core.model.access_keys import DEVICE
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.compatibility import ANONYMOUS_POLICY
from garage_lite.core.text.message import said

AccessKind = Literal["read", "list", "write", "read-settings", "change-settings"]
_KINDS: Final[dict[AccessKind, Set[str]]] = {
    "read": ON_OBJECTS - WRITES,
    "list": LISTINGS,
    "write": ON_OBJECTS & WRITES,
    "read-settings": ON_BUCKETS - WRITES - LISTINGS,
    "change-settings": ON_BUCKETS & WRITES,
}
"""The words that summarize a policy's actions."""


def parse_prefix(text: str) -> str:
    """Return the prefix that an operator means: `alice` and `/alice/*` are the folder `alice/`, and
    `log-*` is the prefix `log-`. Raises InvalidArgument."""
    if text.startswith("s3://"):
        raise InvalidArgument("Give the prefix without s3:// and the bucket's name, as in alice/.")
    prefix = text.lstrip("/").removesuffix("*")
    if not prefix.strip():
        raise InvalidArgument(
            "The prefix is empty. To give a key the whole bucket, use `garage-lite bucket allow`."
        )
    if any(special in prefix for special in ("*", "?", "${")) or not prefix.isprintable():
        raise InvalidArgument(
            "A prefix can't contain ?, ${ or unprintable characters, and * only at its end."
        )
    if not text.endswith(("*", "/")):
        prefix += "/"
    if len(prefix.encode()) > KEY_BYTES_MAX:
        raise InvalidArgument(said(t"A prefix can have at most {KEY_BYTES_MAX:,} bytes."))
    return prefix


def format_prefix(prefix: str) -> str:
    """Return the text that `parse_prefix` turns into this prefix."""
    return prefix if prefix.endswith("/") else f"{prefix}*"


def stored_text(bucket: Bucket) -> str | None:
    return None if bucket.policy.value is None else str(bucket.policy.value["text"])


def grants_of(bucket: Bucket) -> list[Grant]:
    """Return the presets in the bucket's policy, including those of deleted keys."""
    policy = policy_of(bucket)
    return [grant for own in policy.presets.values() for grant in own.grants] if policy else []


def other_access(bucket: Bucket) -> dict[str, list[AccessKind]]:
    """Return, by access key, the kinds of access that the policy gives it apart from presets.

    Resources, conditions and Deny statements can narrow them.
    """
    policy = policy_of(bucket)
    if policy is None or bucket.documents.get(ANONYMOUS_POLICY):
        return {}
    found: dict[str, set[str]] = {}
    for index, statement in enumerate(policy.statements):
        for key_id in () if statement.deny else statement.named_keys:
            if not policy.is_preset(index, key_id):
                found.setdefault(key_id, set()).update(statement.actions)
    return {
        key_id: [kind for kind, actions in _KINDS.items() if actions & found[key_id]]
        for key_id in sorted(found)
    }


def rewrite(
    text: str | None, bucket_name: str, keep: Callable[[Grant], bool], add: Grant | None = None
) -> str | None:
    """Return the policy without the grants that `keep` rejects, and with `add`, which replaces the
    grant for the same key and prefix. Return None if no statement is left.

    The presets of other keys stay as they are, unless the bucket has been renamed.
    """
    presets = {} if text is None else compiled(text).presets

    def edit(statements: list[Members]) -> list[Members]:
        # A key's grants can share statements, so they are all written again if one changes.
        outdated = {}
        for key_id, of_key in presets.items():
            gains_grant = add is not None and add.key_id == key_id
            loses_grant = not all(map(keep, of_key.grants))
            if gains_grant or loses_grant or _has_old_name(of_key, statements, bucket_name):
                outdated[key_id] = of_key
        added = []
        for grant in _grants_to_write(outdated.values(), keep, add):
            added += statements_of(grant, bucket_name)
        return _joined(_without_presets(statements, outdated, add), added)

    return edit_statements(text, edit)


def _has_old_name(presets: KeyPresets, statements: list[Members], bucket_name: str) -> bool:
    """Return whether a statement of a key's presets lacks the bucket's present name."""
    for index in presets.statements:
        text = _json(statements[index])
        names_bucket = f'"{ARN}{bucket_name}"' in text
        names_objects = f'"{ARN}{bucket_name}/' in text
        if not (names_bucket or names_objects):
            return True
    return False


def _grants_to_write(
    presets: Iterable[KeyPresets], keep: Callable[[Grant], bool], add: Grant | None
) -> list[Grant]:
    """Return the kept grants, and `add` in place of the one for the same key and prefix."""
    by_sid = {grant.sid: grant for of_key in presets for grant in of_key.grants if keep(grant)}
    if add is not None:
        by_sid[add.sid] = add
    return list(by_sid.values())


def _without_presets(
    statements: list[Members], presets: Mapping[str, KeyPresets], add: Grant | None
) -> list[Members]:
    """Return the statements without these keys' presets, and without an earlier form of `add`.

    Clients merge statements, so one that also names other keys remains for those.
    """
    remaining = []
    for index, statement in enumerate(statements):
        key_ids = {key_id for key_id, of_key in presets.items() if index in of_key.statements}
        # A preset that was edited by hand is no longer in `presets`, but its Sid identifies it.
        if add is not None and str(statement.get("Sid")).startswith(add.sid):
            key_ids.add(add.key_id)
        for_other_keys = _without_keys(statement, key_ids)
        if for_other_keys is not None:
            remaining.append(for_other_keys)
    return remaining


def _joined(kept: list[Members], added: list[Members]) -> list[Members]:
    """Return both lists. To keep Sids unique, a kept statement loses one that an added one has."""
    added_sids = {statement["Sid"] for statement in added}
    copies = [dict(statement) for statement in kept]
    for statement in copies:
        if str(statement.get("Sid")) in added_sids:
            del statement["Sid"]
    return copies + added


def _without_keys(members: Members, key_ids: Collection[str]) -> Members | None:
    """Return the statement without these principals, or None if it has no others."""
    if not key_ids or "Principal" not in members:
        return members
    principal = members["Principal"]
    rest = {}
    for kind, names in (principal if isinstance(principal, dict) else {"AWS": principal}).items():
        listed = names if isinstance(names, list) else [names]
        if others := [name for name in listed if key_id_of(str(name)) not in key_ids]:
            rest[kind] = others
    return {**members, "Principal": rest} if rest else None


def edit_statements(text: str | None, edit: Callable[[list[Members]], list[Members]]) -> str | None:
    """Return the policy with the statements that `edit` returns, or None if there are none."""
    document = {"Version": "2012-10-17"} if text is None else _load(text)
    statements = edit(_statements(document))
    if not statements:
        return None
    # One statement a line is readable, and much smaller than indented JSON.
    head = "".join(f"{_json(n)}:{_json(v)}," for n, v in document.items() if n != "Statement")
    return "{" + head + '"Statement":[\n' + ",\n".join(map(_json, statements)) + "\n]}"


def without_permanent_deletion(text: str | None, *, narrows: bool) -> str | None:
    """Return a key's identity policy with a Deny of every action that destroys old versions.
    `narrows` means that the key has an account, so that the policy must allow all the rest."""
    everything = {"Resource": f"{ARN}*"}
    rest = []
    if narrows and text is None:
        rest.append({"Effect": "Allow", "Action": "s3:*", **everything})
    denial = {"Sid": "KeepVersions", "Effect": "Deny", "Action": sorted(DESTROY_HISTORY)}
    return edit_statements(text, lambda found: [*found, *rest, denial | everything])


def device_policy(bucket_name: str, folder: str, *, is_drive: bool = False) -> str:
    """Return the identity policy of a device's key: one folder, without permanent deletion.

    The folder "" is the whole bucket, and the bucket "*" is every bucket.
    """
    dropped = ("Sid", "Principal") if folder else ("Sid", "Principal", "Condition")
    statements = [
        {name: value for name, value in each.items() if name not in dropped}
        for each in statements_of(Grant("", Access.EDIT, folder), bucket_name)
    ]
    if is_drive:
        statements[0]["Sid"] = "GarageLiteDrive"  # The key's page in the console looks for this.
    document = {"Version": "2012-10-17", "Id": DEVICE, "Statement": statements}
    return json.dumps(document, ensure_ascii=False, indent=2)


def _load(text: str) -> dict[str, Any]:
    """Parse a policy. A number that might not survive a round trip becomes a string, which means
    the same in a policy."""
    document: dict[str, Any] = json.loads(
        text, parse_float=str, parse_int=lambda digits: int(digits) if len(digits) < 20 else digits
    )
    return document


def _statements(document: dict[str, Any]) -> list[Members]:
    found = document.get("Statement", [])
    return found if isinstance(found, list) else [found]


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))
