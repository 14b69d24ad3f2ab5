"""Reads and validates a provisioning file. The manual's page `provisioning` has its format."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from garage_lite.core.errors import ConfigError, GarageLiteError
from garage_lite.core.limits import MIB
from garage_lite.core.model.access import actions
from garage_lite.core.model.access.identity import LEVEL_ACTIONS
from garage_lite.core.model.access.identity_policy import parse_identity_policy
from garage_lite.core.model.access.parser import parse_policy, policy_text
from garage_lite.core.model.access.presets import parse_prefix
from garage_lite.core.model.accounts import Level, folded, valid_name
from garage_lite.core.model.website import check_cache_seconds
from garage_lite.core.store.catalog.names import check_access_key, check_bucket_name
from garage_lite.core.text.documents import fold_name, parse_toml
from garage_lite.core.text.normalize import decode_text, trim
from garage_lite.services.provisioning.declaration import (
    Declaration,
    DeclaredBucket,
    DeclaredKey,
    DeclaredUser,
    Statements,
    allow,
    minio_policy,
)
from garage_lite.units import decimal_point_warning, parse_size

_BUILT_IN: Final = {
    "readonly": [allow([actions.GET_LOCATION, actions.GET_OBJECT], "*")],
    "writeonly": [allow([actions.PUT_OBJECT], "*")],
    "readwrite": [allow(["s3:*"], "*")],
}
_SECRETS: Final = ("secret", "secret_file", "secret_env")
_USER: Final = dict.fromkeys(_SECRETS, str) | {"policies": list, "access": dict, "disabled": bool}
_BUCKET: Final = {
    "versioning": bool,
    "object_lock": bool,
    "public": bool,
    "quota": str,
    "policy": str,
    "website_cache_seconds": int,
}
_TYPE_NAMES: Final = {
    str: "text in quotes",
    bool: "true or false",
    int: "a whole number",
    list: "a list",
    dict: "a table",
}


def read_declaration(path: str, environ: Mapping[str, str]) -> Declaration:
    """Raises ConfigError, which names the entry and never shows a secret."""
    folder, found, policies = Path(path).parent, Declaration(), dict(_BUILT_IN)
    with _within(path):
        tables = dict.fromkeys(["policies", "buckets", "users"], dict)
        root = _checked(parse_toml(_read(Path(path))), tables)
        for name, value in root.get("policies", {}).items():
            with _within(f"policies.{name}"):
                parse_identity_policy(text := _policy(value, folder))
                given = json.loads(text)["Statement"]
                policies[name] = [given] if isinstance(given, dict) else given
        for name, value in root.get("buckets", {}).items():
            with _within(f"buckets.{name}"):
                fields = _checked(value, _BUCKET)
                quota = fields.get("quota", "")
                found.buckets.append(_bucket(name, fields, folder))
                if warning := decimal_point_warning(quota):
                    found.warnings.append(f"buckets.{name}: {warning}")
        for name, value in root.get("users", {}).items():
            with _within(f"users.{name}"):
                fields = _checked(value, _USER)
                check_access_key(valid_name(name), secret := _secret(fields, folder, environ))
                if any(folded(each.account) == folded(name) for each in found.users):
                    raise ValueError("another user's name differs only in letter case")
                minio_policy(policy := _statements(fields, policies))
                found.used_buckets |= {each.partition("/")[0] for each in fields.get("access", ())}
                keys = [DeclaredKey(name, secret, name)]
                found.users.append(DeclaredUser(name, policy, keys, fields.get("disabled")))
    return found


@contextmanager
def _within(place: str) -> Iterator[None]:
    try:
        yield
    except (GarageLiteError, ValueError) as error:
        raise ConfigError(f"{place}: {error}") from error


def _read(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            content = file.read(MIB + 1)
    except OSError as error:
        raise ValueError(f"can't read {path}: {error.strerror}") from error
    if len(content) > MIB:
        raise ValueError(f"{path} is larger than 1 MiB")
    return content


def _checked(table: Any, types: Mapping[str, type]) -> dict[str, Any]:
    if not isinstance(table, dict):
        raise ValueError("this must be a table")
    fields = {fold_name(name): value for name, value in table.items()}
    for name, value in fields.items():
        if name not in types:
            hint = " A name with a dot needs quotes." if isinstance(value, dict) else ""
            raise ValueError(f"{name} is unknown; use {', '.join(types)}.{hint}")
        if not isinstance(value, types[name]):
            raise ValueError(f"{name} must be {_TYPE_NAMES[types[name]]}")
    return fields


def _policy(value: Any, folder: Path) -> str:
    if not isinstance(value, str):
        raise ValueError("a policy must be JSON text, or the name of a file")
    return policy_text(value.encode() if "{" in value else _read(folder / value))


def _bucket(name: str, fields: dict[str, Any], folder: Path) -> DeclaredBucket:
    check_bucket_name(name, allow_punycode=True)
    if "policy" in fields:
        if "public" in fields:
            raise ValueError("give either public or policy")
        fields["policy"] = _policy(fields["policy"], folder)
        parse_policy(fields["policy"], [name])
    if fields.get("object_lock") and fields.get("versioning") is False:
        raise ValueError("object_lock needs versioning")
    if "quota" in fields:
        fields["quota"] = parse_size(fields["quota"])
    check_cache_seconds(fields.get("website_cache_seconds", 0))
    return DeclaredBucket(name, **fields)


def _secret(fields: dict[str, Any], folder: Path, environ: Mapping[str, str]) -> str:
    if sum(name in fields for name in _SECRETS) != 1:
        raise ValueError(f"give exactly one of {', '.join(_SECRETS)}")
    if "secret_file" in fields:
        return trim(decode_text(_read(folder / fields["secret_file"])))
    if "secret" in fields:
        if fields["secret"].startswith("${") and fields["secret"].endswith("}"):
            raise ValueError("variables are not replaced in secret; use secret_env")
        return str(fields["secret"])
    if not (secret := environ.get(fields["secret_env"])):
        raise ValueError("the variable that secret_env names is not set")
    return secret


def _statements(fields: dict[str, Any], policies: Mapping[str, Statements]) -> Statements:
    found: Statements = []
    for name in map(str, fields.get("policies", ())):
        if name not in policies:
            raise ValueError(f"the policy {name} is unknown; use {', '.join(policies)}")
        found += policies[name]
    for place, level in fields.get("access", {}).items():
        if level not in (Level.READ, Level.WRITE):
            raise ValueError(f'the access to {place} must be "read" or "write"')
        bucket, _, rest = place.partition("/")
        check_bucket_name(bucket, allow_punycode=True)
        inside = f"{parse_prefix(rest) if rest.strip('/*') else ''}*"
        found.append(allow(sorted(LEVEL_ACTIONS[Level(level)]), f"{bucket}/{inside}"))
        if inside != "*":
            test = {"Condition": {"StringLike": {"s3:prefix": inside}}}
            found += [allow(sorted(actions.LISTINGS), bucket) | test]
            found += [allow([actions.GET_LOCATION], bucket)]
    return found
