"""Reads the ZIP archive of `mc admin cluster iam export`. Pure.

A user becomes an account with one policy, made of the user's policies and those of its groups. Its
credentials and its service accounts become keys of that account. What can't be carried over exactly
gives less access, never more, and is reported.
"""

from __future__ import annotations

import io
import json
import re
import zipfile
import zlib
from dataclasses import replace
from typing import Any, Final

from garage_lite.core.errors import CallerError, InvalidArgument, MalformedPolicy
from garage_lite.core.limits import MIB
from garage_lite.core.model.accounts import NODE_ADMIN, folded
from garage_lite.core.store.catalog.names import check_access_key
from garage_lite.core.text.message import value_of
from garage_lite.core.text.normalize import decode_text
from garage_lite.services.provisioning.declaration import (
    Declaration,
    DeclaredKey,
    DeclaredUser,
    Statements,
    allow,
    minio_policy,
)

ARCHIVE_BYTES_MAX: Final = 8 * MIB
"""The limit for the archive, and for its unpacked files together."""
_PARTS: Final = ("users", "policies", "groups", "svcaccts", "user_mappings", "group_mappings")
_EVERYTHING: Final = [allow(["s3:*"], "*")]
_EXPIRED: Final = "1970-01-01T00:00:01Z"
_ON: Final = ("enabled", "on", "")


def read_archive(content: bytes, source_key: tuple[str, str] | None) -> Declaration:
    """`source_key` is an id and a secret that MinIO accepts. If the archive does not have that id,
    it is the root user's. Raises InvalidArgument."""
    try:
        return _Archive(_unpacked(content)).declaration(source_key)
    except (
        *(zipfile.BadZipFile, zlib.error, EOFError, RuntimeError),
        *(ValueError, LookupError, TypeError, AttributeError),
    ) as error:
        raise InvalidArgument(
            "The file is not an intact ZIP archive from `mc admin cluster iam export ALIAS`."
        ) from error


def _unpacked(content: bytes) -> dict[str, Any]:
    too_large = InvalidArgument(f"The archive has more than {ARCHIVE_BYTES_MAX // MIB} MiB.")
    if len(content) > ARCHIVE_BYTES_MAX:
        raise too_large
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        # People unpack the archive and pack it again, in a folder of any name.
        files = {re.split(r"[/\\]", each.filename)[-1]: each for each in archive.infolist()}
        wanted = {name: files[f"{name}.json"] for name in _PARTS}
        if sum(each.file_size for each in wanted.values()) > ARCHIVE_BYTES_MAX:
            raise too_large
        return {
            name: json.loads(decode_text(archive.open(each).read(each.file_size))) or {}
            for name, each in wanted.items()
        }


class _Archive:
    def __init__(self, parts: dict[str, Any]) -> None:
        self._parts, self._found = parts, Declaration()

    def declaration(self, source_key: tuple[str, str] | None) -> Declaration:
        users, services, found = self._parts["users"], self._parts["svcaccts"], self._found
        parents, taken = set(users), {NODE_ADMIN}
        for name in sorted(users):
            account = name
            while folded(account) in taken or not account[:1].isalnum():
                account = f"minio-{account}"
            taken.add(folded(account))
            self._add_user(name, account)
        if source_key and source_key[0] not in users and source_key[0] not in services:
            root, secret = source_key
            parents.add(root)
            for key in (DeclaredKey(root, secret, "MinIO root"), *self._service_keys(root, "")):
                found.keys.append(replace(key, policy=_EVERYTHING) if key.policy is None else key)
        found.problems += [
            f"The service account {name} was left out, because its user {each['parent']} is not in"
            " the archive. If that is the root user, import with its key. LDAP and OpenID users"
            " can't be imported."
            for name, each in services.items()
            if each["parent"] not in parents
        ]
        found.problems[:] = dict.fromkeys(found.problems)
        return found

    def _add_user(self, name: str, account: str) -> None:
        parts, user = self._parts, self._parts["users"][name]
        groups = {n: each for n, each in parts["groups"].items() if name in (each["members"] or ())}
        mappings = [parts["user_mappings"].get(name)]
        mappings += [parts["group_mappings"].get(n) for n in groups if groups[n]["status"] in _ON]
        names = [one.strip() for each in mappings if each for one in each["policy"].split(",")]
        policy = [
            statement
            for each in sorted(set(names) & parts["policies"].keys())
            for statement in self._statements(each, parts["policies"][each], name, account)
        ]
        try:
            check_access_key(name, user["secretKey"])
        except CallerError as error:
            self._found.problems.append(
                f"The user {name} and its service accounts were left out. {error.message}"
            )
            return
        keys = [DeclaredKey(name, user["secretKey"], name), *self._service_keys(name, account)]
        # MinIO refuses every request of a user who is in a disabled group.
        disabled = any(each["status"] not in _ON for each in (user, *groups.values())) or None
        self._found.users.append(DeclaredUser(account, policy, keys, disabled))

    def _service_keys(self, parent: str, account: str) -> list[DeclaredKey]:
        keys = []
        for name, each in sorted(self._parts["svcaccts"].items()):
            if each["parent"] != parent or name == "site-replicator-0":
                continue
            document, policy = each.get("sessionPolicy") or {}, None
            if document.get("Statement") or document.get("Version"):
                policy = self._statements(f"of {name}", document, parent, account)
            ends = each.get("expiration") or ""
            ends = _EXPIRED if each["status"] not in _ON else ends if ends >= "1971" else None
            keys.append(
                DeclaredKey(name, each["secretKey"], each.get("name") or name, policy, ends)
            )
        return keys

    def _statements(self, title: str, document: Any, user: str, account: str) -> Statements:
        found = []
        for each in document.get("Statement") or ():
            text = json.dumps({name: value for name, value in each.items() if value})
            if account != user:
                text = re.sub(r"\$\{aws:user(name|id)\}", lambda _: json.dumps(user)[1:-1], text)
            statement = json.loads(text)
            if (why := _problem(statement, is_renamed=account != user)) is None:
                found.append(statement)
            elif statement["Effect"] == "Allow":
                self._report(title, "an Allow statement was left out", why)
            else:
                found.append(_widened(statement))
                self._report(title, "a Deny statement now denies more", why)
        return found

    def _report(self, title: str, what: str, why: str) -> None:
        self._found.problems.append(
            f"In the policy {title}, {what}. {why.rstrip('.')}. Edit it with"
            " `garage-lite account policy` or `garage-lite key policy`."
        )


def _problem(statement: dict[str, Any], *, is_renamed: bool = False) -> str | None:
    tested = {key.lower() for tests in statement.get("Condition", {}).values() for key in tests}
    if "aws:userid" in tested or (is_renamed and "aws:username" in tested):
        return "It tests a name or an id that is different here"
    try:
        minio_policy([statement])
    except MalformedPolicy as error:
        return value_of(error.message, "why") or error.message
    return None


def _widened(denial: dict[str, Any]) -> dict[str, Any]:
    """Return a Deny without the parts that can't be evaluated here."""
    kept = {"Effect": "Deny", "Action": "s3:*", "Resource": "*"}
    for name in ("Action", "Resource"):
        if name in denial and _problem(kept | {name: denial[name]}) is None:
            kept[name] = denial[name]
    return kept
