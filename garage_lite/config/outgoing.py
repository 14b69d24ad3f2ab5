"""The keys `outgoing_*` and their environment variables, which override them."""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Mapping
from typing import Any, Final

from garage_lite.config.schema import ROOT_KEYS, parse_config, parse_section
from garage_lite.core.errors import ConfigError
from garage_lite.core.limits import MIB
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import TextError, unquote
from garage_lite.outgoing.settings import OutgoingSettings, parse_exception, use_settings
lazy from garage_lite.outgoing.trust import certificates_in

CA_FILE_BYTES_MAX: Final = MIB
_VARIABLES: Final = {
    "outgoing_ca_file": "GARAGE_OUTGOING_CA_FILE",
    "outgoing_proxy": "GARAGE_OUTGOING_PROXY",
    "outgoing_no_proxy": "GARAGE_OUTGOING_NO_PROXY",
}


def outgoing_settings(values: Mapping[str, Any], environ: Mapping[str, str]) -> OutgoingSettings:
    """Combine the parsed keys with the environment, and read the file of authorities.

    Raises ConfigError for an invalid variable. A bad file is only noted in the result, because a
    node must start without it, for example after a restore on another machine.
    """
    chosen = {key: values.get(key) for key in _VARIABLES}
    for key, variable in _VARIABLES.items():
        try:
            if text := unquote(environ.get(variable, "")):
                chosen[key] = ROOT_KEYS[key].parse(text)
        except ValueError as error:
            raise ConfigError(f"{variable}: {error}") from None
    exceptions = chosen["outgoing_no_proxy"]
    if exceptions is None:
        exceptions = _usual_exceptions(environ)
    pem = problem = ""
    if path := chosen["outgoing_ca_file"]:
        try:
            pem = _read_certificates(path)
        except (OSError, ValueError) as error:
            why = getattr(error, "strerror", None) or error
            problem = said(t"The file {path} of outgoing_ca_file can't be used: {why:message}")
    return OutgoingSettings(chosen["outgoing_proxy"], exceptions, pem, problem)


def settings_of_file(path: str | None, environ: Mapping[str, str]) -> OutgoingSettings:
    """Like `outgoing_settings`, for work that needs no node and thus no valid configuration.

    Only these keys are parsed. A file that this user can't read as TOML counts as empty.
    """
    table: dict[str, Any] = {}
    if path is not None:
        with contextlib.suppress(OSError, TextError), open(path, "rb") as file:
            table = parse_config(file.read())
    keys = {key: ROOT_KEYS[key] for key in _VARIABLES if key in table}
    values = parse_section({key: table[key] for key in keys}, "", keys, str(path))
    return outgoing_settings(values, environ)


def configure_command(path: str | None, environ: Mapping[str, str]) -> None:
    """Apply the settings to a command that is about to connect. Raises ConfigError."""
    settings = settings_of_file(path, environ)
    if settings.ca_problem:
        raise ConfigError(settings.ca_problem)
    use_settings(settings)


def _usual_exceptions(environ: Mapping[str, str]) -> tuple[str, ...]:
    found = []
    for entry in (environ.get("no_proxy") or environ.get("NO_PROXY", "")).replace(",", " ").split():
        with contextlib.suppress(ValueError):  # it may be meant for another program
            found.append(parse_exception(entry))
    return tuple(found)


def _read_certificates(path: str) -> str:
    """Raises OSError or ValueError."""
    status = os.stat(path)
    if not stat.S_ISREG(status.st_mode) or status.st_size > CA_FILE_BYTES_MAX:
        raise ValueError("it is not a file of at most 1 MiB")
    with open(path, "rb") as file:
        return certificates_in(file.read(CA_FILE_BYTES_MAX))
