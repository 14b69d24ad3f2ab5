"""The `appliance` command, and the commands for getting into the console without its password."""

from __future__ import annotations

import logging
import os
from typing import Final

from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.config.secret_files import GlobalFlags, variable_and_option
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.disk.fs.attributes import give_to
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import ConfigError
from garage_lite.system import SystemEntropy
lazy from garage_lite.appliance.console_addresses import default_addresses
lazy from garage_lite.appliance.main import CONFIG_NAME, ApplianceOptions, run_appliance
lazy from garage_lite.cli.local.server import prepare_process
lazy from garage_lite.console_files import ACCOUNT_NAME, CODE_NAME
lazy from garage_lite.web.console.auth.account import RESET_NAME
lazy from garage_lite.web.console.auth.setup_code import new_code

log = logging.getLogger(__name__)

DIRECTORY: Final = "/var/lib/garage-lite"


def appliance(context: Context) -> int:
    """Run the appliance until it is stopped."""
    prepare_process(context)
    values = context.values
    given = {name: values[name] for name in ("s3", "rpc", "web", "caretaker") if values[name]}
    directory = os.path.abspath(values["directory"] or DIRECTORY)
    config_path = f"{directory}/{CONFIG_NAME}"
    for option in _ignored_options(context.flags, config_path):
        log.warning("%s is ignored: an appliance reads only the file %s", option, config_path)
    given["console"] = tuple(values["console"] or default_addresses(LocalFiles(), config_path))
    if values["code_file"]:
        given["code_files"] = tuple(os.path.abspath(path) for path in values["code_file"])
    if values["card"]:
        given["card"] = os.path.abspath(values["card"])
    return run_appliance(ApplianceOptions(directory, **given))


def _ignored_options(flags: GlobalFlags, config_path: str) -> list[str]:
    """Name the given options and variables that `server` would use, and an appliance does not.

    Using them now would replace the working secrets of boxes that have always ignored them.
    """
    ignored = [
        variable_and_option(name)
        for secret in ("rpc_secret", "admin_token", "metrics_token")
        for name in (secret, f"{secret}_file")
        if getattr(flags, name) is not None
    ]
    if flags.config_file and os.path.realpath(flags.config_file) != os.path.realpath(config_path):
        ignored.append("GARAGE_CONFIG_FILE (-c)")
    return ignored


def setup_code(context: Context) -> None:
    """Print the setup code. Raises CommandFailed if there is none."""
    directory = _directory(context)
    try:
        code = read_whole(LocalFiles(), f"{directory}/{CODE_NAME}", 64)
    except OSError as error:
        raise CommandFailed(f"can't read {directory}/{CODE_NAME}: {error.strerror}") from error
    if code is None:
        claimed = os.path.exists(f"{directory}/{ACCOUNT_NAME}")
        raise CommandFailed(
            "The console already has a password. If you forgot it, run: garage-lite reset-admin"
            if claimed
            else f"There is no setup code in {directory}: it is created when the node first starts."
        )
    text = code.decode("ascii", "replace").strip()
    context.json.show({"code": text})
    print(text)


def reset_admin(context: Context) -> None:
    """Print a code for setting a new console password. The reset takes effect when the login page
    is next loaded.

    Raises CommandFailed if the console has no password yet.
    """
    directory = _directory(context)
    if not os.path.exists(f"{directory}/{ACCOUNT_NAME}"):
        raise CommandFailed("The console has no password yet. Run: garage-lite setup-code")
    code = new_code(SystemEntropy())
    try:
        replace_whole(LocalFiles(), directory, RESET_NAME, f"{code}\n".encode())
        owner = os.stat(directory)
        give_to(f"{directory}/{RESET_NAME}", owner.st_uid, owner.st_gid)
    except OSError as error:
        raise CommandFailed(f"can't write to {directory}: {error.strerror}") from error
    context.json.show({"code": code})
    print(f"Open the console and set a new password with this code: {code}")


def _directory(context: Context) -> str:
    """Return the directory of the console's files: the appliance's directory or the node's metadata
    directory."""
    if context.values["directory"]:
        return os.path.abspath(str(context.values["directory"]))
    file = context.flags.config_file
    directory = os.path.dirname(os.path.realpath(file)) if file else DIRECTORY
    if os.path.exists(f"{directory}/setup.json"):
        return directory
    try:
        return str(context.config.metadata_dir)
    except ConfigError:
        # Until its wizard has begun, an appliance has only the code.
        if not (file and os.path.exists(file)) and os.path.exists(f"{directory}/{CODE_NAME}"):
            return directory
        raise
