"""Reads the MINIO_* variables of MinIO's and Bitnami's images, for a node with a volume."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import Any, Final

from garage_lite.config.secret_files import read_secret
from garage_lite.core.errors import ConfigError, InvalidArgument, InvalidName, InvalidSetting
from garage_lite.core.model import cors
from garage_lite.core.store.catalog.names import check_access_key, check_bucket_name
from garage_lite.core.text.normalize import trim
from garage_lite.core.text.placeholders import is_placeholder

_READ: Final = ("ListBucket", "GetObject")
_WRITE: Final = (
    *("ListBucketMultipartUploads", "ListMultipartUploadParts", "AbortMultipartUpload"),
    *("PutObject", "DeleteObject"),
)
_ANONYMOUS_ACTIONS: Final = {
    "none": (),
    "private": (),
    "download": _READ,
    "upload": _WRITE,
    "public": _READ + _WRITE,
}
_ENV_FILE_CHARACTERS_MAX: Final = 1 << 20


class MinioVariables:
    """Remembers which variables were used. Every method can raise ConfigError."""

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._values = dict(environ)
        self._used: set[str] = set()
        if os.path.isfile(environ.get("MINIO_CONFIG_ENV_FILE", "")):
            self._values |= _read_env_file(self.get("MINIO_CONFIG_ENV_FILE"))

    def get(self, *names: str) -> str:
        """Return the value of the first of these variables that has one, or an empty string."""
        for name in names:
            if value := trim(self._values.get(name, "")):
                self._used.add(name)
                return _unquoted(value)
        return ""

    def unused(self) -> list[str]:
        given = {name for name, value in self._values.items() if value}
        return sorted(name for name in given - self._used if name.startswith("MINIO_"))

    def root_key(self) -> tuple[str, str] | None:
        """Return the id and secret of the first key, if they are set."""
        for names in (
            ("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"),
            ("MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"),
        ):
            user, password = map(self._secret, names)
            if not user and not password:
                continue
            if not user or not password:
                raise ConfigError(f"{names[bool(user)]} is missing: set both or neither")
            if is_placeholder(password):
                return user, password  # The caller reports this, and starts without the key.
            try:
                check_access_key(user, password)
            except InvalidArgument as error:
                raise ConfigError(
                    f"{' and '.join(names)} are not a valid access key. {error.message}"
                ) from error
            return user, password
        return None

    def _secret(self, name: str) -> str:
        """As in MinIO, the file takes precedence, a bare file name is one of Docker's secrets, and
        quotation marks are part of the value."""
        if file := self.get(f"{name}_FILE"):
            return read_secret(os.path.join("/run/secrets", file), allow_world_readable=True)
        self._used.add(name)
        return trim(self._values.get(name, ""))

    def buckets(self) -> dict[str, tuple[str, ...]]:
        """Return the buckets to create, each with the actions that need no signature."""
        found = {}
        for entry in re.findall(r"[^,;\s]+", self.get("MINIO_DEFAULT_BUCKETS")):
            name, _, access = entry.partition(":")
            try:
                check_bucket_name(name)
            except InvalidName as error:
                raise ConfigError(f"MINIO_DEFAULT_BUCKETS: {error.message}") from error
            if access and access not in _ANONYMOUS_ACTIONS:
                raise ConfigError(
                    f"MINIO_DEFAULT_BUCKETS: {access!r} is not one of"
                    f" {', '.join(_ANONYMOUS_ACTIONS)}"
                )
            found[name] = _ANONYMOUS_ACTIONS[access or "none"]
        return found

    def s3_settings(self, *, has_root_key: bool) -> dict[str, Any]:
        """Return the fields of S3ApiConfig that the variables set."""
        found: dict[str, Any] = {}
        if region := self.get("MINIO_SITE_REGION", "MINIO_REGION", "MINIO_REGION_NAME"):
            if not re.fullmatch(r"[\w.-]+", region, re.ASCII):
                raise ConfigError(f"MinIO's region variable: {region!r} is not a region")
            found["s3_region"] = region
        if _unquoted(self._values.get("MINIO_PROMETHEUS_AUTH_TYPE", "")).lower() == "public":
            self._used.add("MINIO_PROMETHEUS_AUTH_TYPE")
            found["public_metrics"] = True
        origins = self.get("MINIO_API_CORS_ALLOW_ORIGIN") or ("*" if has_root_key else "off")
        if origins != "off":
            found["default_cors"] = _cors_document(re.findall(r"[^,\s]+", origins))
        return found


def _cors_document(origins: list[str]) -> cors.CorsDocument:
    document = cors.for_any_origin(credentials=True)
    if "*" not in origins:
        del document["rules"][1:]
        document["rules"][0]["origins"] = origins
    try:
        cors.check(document)
    except InvalidSetting as error:
        raise ConfigError(f"MINIO_API_CORS_ALLOW_ORIGIN: {error.message}") from error
    return document


def _read_env_file(path: str) -> dict[str, str]:
    try:
        with open(path, encoding="utf-8-sig") as file:
            text = file.read(_ENV_FILE_CHARACTERS_MAX)
    except (OSError, UnicodeError) as error:
        raise ConfigError(f"MINIO_CONFIG_ENV_FILE: can't read {path}: {error}") from error
    lines = re.findall(r"^[ \t]*(?:export +)?(\w+) *=(.*)$", text, re.MULTILINE)
    return {name: _unquoted(value.strip()) for name, value in lines}


def _unquoted(text: str) -> str:
    """In a compose file's list of variables, quotation marks become part of the value."""
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"" else text
