"""Turns a command's input into a backup's location: its address, credentials and passphrase."""

from __future__ import annotations

import getpass
import os
import sys
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Final

from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.cli.shell.inputs import parsed
from garage_lite.cli.shell.json_output import notice_stream
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.tables import format_time
from garage_lite.cli.shell.terminal import print_warning
from garage_lite.cli.shell.times import parse_time
from garage_lite.config import find_config_file
from garage_lite.config.outgoing import configure_command
from garage_lite.core.health.backups import FRIEND_PREFIX, RETENTION_FIELDS
from garage_lite.core.text.normalize import printable, trim
from garage_lite.core.text.passwords import TOO_WEAK, is_weak_passphrase
from garage_lite.core.text.placeholders import is_placeholder
from garage_lite.core.wire.address import TcpAddress
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location, Waiting, is_remote, normal_address
from garage_lite.services.backup.passphrase import new_passphrase, normal_passphrase
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.friends.codes import RecoveryCode, decode_recovery, looks_like_code
from garage_lite.services.transfer.mirror.bandwidth import normal_bandwidth
from garage_lite.system import SystemClock
from garage_lite.units import parse_count
from garage_lite.web.admin.protocol.fields import format_date
lazy from garage_lite.services.backup.opening.connect import NoBackup, describe
lazy from garage_lite.services.friends.recovery import recover

_PLACEHOLDER_WARNING: Final = (
    "Warning: this passphrase is a placeholder, which anyone could guess."
    " `garage-lite backup passphrase` changes it."
)
PASSPHRASE_VARIABLE: Final = "GARAGE_BACKUP_PASSPHRASE"
KEY_VARIABLES: Final = ("BACKUP_ACCESS_KEY_ID", "BACKUP_SECRET_ACCESS_KEY")
_NEWER_UNUSABLE: Final = (
    "The newest state of the backup is deleted, damaged or replaced, or has no such generation."
)
_NEWER_LOCKED: Final = (
    "This passphrase opens only older data. The backup has a newer state, whose passphrase may have"
    " been changed. If you changed it, stop and use the new one. If not, someone else may have"
    " replaced the backup."
)


def absolute_path(path: str) -> str:
    if not path:
        raise CommandFailed("A path must not be empty.")
    return os.path.abspath(os.path.expanduser(_valid_text(path, f"The path {path!r}")))


def _valid_text(text: str, what: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise CommandFailed(f"{what} is not valid UTF-8.") from None
    return text


def address_of(text: str) -> str:
    """Return the address of a destination. Anything but a URL or `friend:NAME` is a folder."""
    if is_remote(text):
        return normal_address(_valid_text(text, "The address"))
    return normal_address(absolute_path(text))


def time_ms(text: str | None) -> int | None:
    """Parse the value of --to."""
    if text is None:
        return None
    now = datetime.fromtimestamp(SystemClock().now_ms() / 1000, UTC)
    moment = parsed(lambda each: parse_time(each, now), text, "--to: ")
    return (moment - datetime.fromtimestamp(0, UTC)) // timedelta(milliseconds=1)


def given_credentials(context: Context, address: str) -> tuple[str, ...] | None:
    """Return the access key in the environment, if there is one and `address` is an S3 address."""
    key, secret = (trim(context.environ.get(name, "")) for name in KEY_VARIABLES)
    if not address.startswith("http") or not (key or secret):
        return None
    if not (key and secret):
        raise CommandFailed(f"Set both {' and '.join(KEY_VARIABLES)}.")
    pair = _valid_text(key, KEY_VARIABLES[0]), _valid_text(secret, KEY_VARIABLES[1])
    token = trim(context.environ.get("BACKUP_SESSION_TOKEN", ""))
    return (*pair, _valid_text(token, "BACKUP_SESSION_TOKEN")) if token else pair


def given_region(context: Context, address: str) -> str | None:
    region = trim(context.environ.get("BACKUP_REGION", ""))
    return _valid_text(region, "BACKUP_REGION") if region and address.startswith("http") else None


def given_retention(context: Context) -> dict[str, int]:
    """Return the numbers of the --keep options that are given."""
    texts = {name: context.values[f"keep_{name}"] for name in RETENTION_FIELDS}
    return {
        name: parsed(parse_count, text, f"--keep-{name}: ")
        for name, text in texts.items()
        if text is not None
    }


def given_passphrase(context: Context, variable: str = PASSPHRASE_VARIABLE) -> str | None:
    text = context.environ.get(variable)
    return normal_passphrase(_valid_text(text, variable)) if text else None


def ask_passphrase(address: str) -> str:
    """Prompt for the passphrase of an encrypted backup. Raises CommandFailed without a terminal."""
    if not sys.stdin.isatty():
        raise CommandFailed(
            f"The backup in {address} is encrypted. Set {PASSPHRASE_VARIABLE} to its passphrase."
        )
    return prompt_passphrase(f"Passphrase of {address}: ")


def prompt_passphrase(prompt: str) -> str:
    try:
        text = getpass.getpass(printable(prompt))
    except EOFError, UnicodeError:
        text = ""
    if not text:
        raise CommandFailed("No passphrase was given.")
    return normal_passphrase(_valid_text(text, "The passphrase"))


def show_passphrase(passphrase: str) -> None:
    print(
        f"The passphrase of this backup is:\n\n    {passphrase}\n\n"
        "Write it down and keep it away from this machine. It is not shown again, and\n"
        "nothing can be restored without it.",
        file=notice_stream(),
        flush=True,
    )


def warn_if_weak(passphrase: str) -> None:
    if is_weak_passphrase(passphrase):
        print_warning(f"{TOO_WEAK} `garage-lite backup passphrase` changes it.")


def warn_unencrypted(address: str) -> None:
    print_warning(f"{PASSPHRASE_VARIABLE} is set, but the backup in {address} is not encrypted.")


async def location_of(
    context: Context,
    host: Host,
    text: str,
    *,
    encrypt: bool = False,
    may_be_new: bool = False,
    on_generated: Callable[[str], None] = lambda _: None,
) -> Location:
    """Return a location with all that is needed to open it. Raises CommandFailed, GarageLiteError.

    It prompts only for a backup that is encrypted. With `may_be_new`, it generates and shows the
    passphrase of an encrypted backup that does not exist yet, unless the environment has one.
    """
    bandwidth = normal_bandwidth(given) if (given := context.values.get("bandwidth")) else ""
    if looks_like_code(text):
        if may_be_new:
            raise CommandFailed("A friend's code is no destination. See `garage-lite friend add`.")
        return replace(await _recovered(context, host, decode_recovery(text)), bandwidth=bandwidth)
    address = address_of(text)
    if address.startswith(FRIEND_PREFIX):
        raise CommandFailed(
            "Only the node can reach a friend's box. Use `garage-lite backup schedule`, `run`,"
            " `list` and `verify`, or the console. To restore or export, give the recovery code"
            " in place of the destination."
        )
    credentials = given_credentials(context, address)
    if address.startswith("http") and credentials is None:
        raise CommandFailed(f"Set {' and '.join(KEY_VARIABLES)} to an access key for {address}.")
    if address.startswith("http"):
        configure_command(find_config_file(context.flags), context.environ)
    location = Location(
        address,
        passphrase=given_passphrase(context),
        encrypt=encrypt or not address.startswith("/"),
        credentials=credentials,
        region=given_region(context, address),
        bandwidth=bandwidth,
    )
    if (is_encrypted := await _is_encrypted(host, location)) is None:
        if may_be_new and location.encrypt and location.passphrase is None:
            passphrase = new_passphrase(host.entropy.token)
            show_passphrase(passphrase)
            on_generated(passphrase)
            location = replace(location, passphrase=passphrase)
        elif may_be_new and location.encrypt and location.passphrase is not None:
            warn_if_weak(location.passphrase)
    elif is_encrypted:
        passphrase = location.passphrase or ask_passphrase(address)
        if is_placeholder(passphrase):
            print(_PLACEHOLDER_WARNING, file=sys.stderr)
        location = replace(location, passphrase=passphrase, encrypt=True)
    elif location.passphrase is not None and not location.encrypt:
        warn_unencrypted(address)
    return location


def waiting(location: Location) -> Location:
    """Have a command wait through the outages of a destination, and say so."""

    def notify(cause: str) -> None:
        ProgressLine().clear()
        text = f"{cause}\nWaiting, and trying again until it is back. Ctrl-C stops this."
        lines = text.split("\n") if cause else [f"{location.address} answers again."]
        print(*map(printable, lines), sep="\n", file=sys.stderr, flush=True)

    return replace(location, waiting=Waiting(notify))


def announce_wait(address: TcpAddress) -> None:
    print(f"The friend's box does not answer. Waiting for it to dial {address}.", file=sys.stderr)


async def _recovered(context: Context, host: Host, code: RecoveryCode) -> Location:
    passphrase = given_passphrase(context) or ask_passphrase(code.address)
    at_ms = time_ms(context.values.get("to"))
    found = await recover(code, passphrase, host.entropy, at_ms=at_ms, on_wait=announce_wait)
    if found.earlier_ms is not None:
        cause = _NEWER_LOCKED if found.is_newer_locked else _NEWER_UNUSABLE
        print_warning(
            f"{cause} Using the state that the friend's box received at"
            f" {format_time(format_date(found.earlier_ms))}."
        )
    return Location(
        code.address,
        passphrase,
        encrypt=True,
        connect=found.connect,
        is_compromised=found.is_compromised,
    )


async def _is_encrypted(host: Host, location: Location) -> bool | None:
    """Return None if there is no backup."""
    try:
        return (await describe(host, replace(location, passphrase=None))).is_encrypted
    except NoBackup:
        return None
    except BackupDamaged:  # The command reports it, and a run may repair it.
        return location.encrypt
