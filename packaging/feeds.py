"""Writes the list of releases that garage_lite/updates/feed.py reads, and keeps the earlier
releases that nodes need as steps to the newest.

Besides what nodes read, the list has two members for the next run of this module: `keys`, the
current keys, and `history`, the version, data format and built-in keys of each release so far.
"""

from __future__ import annotations

import http.client
import json
import shutil
import tempfile
import urllib.error
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from nacl.signing import SigningKey

import environment
from builders import inventory
from garage_lite.core.errors import UpdateRefused
from garage_lite.updates.feed import (
    DAY_SECONDS,
    FEED_BYTES_MAX,
    FEED_MAGIC,
    KEYS_MAGIC,
    Feed,
    Keys,
    Listed,
    day_of,
    keys_of,
    next_release,
    read_feed,
    split_feed,
)
from garage_lite.updates.manifest import (
    MANIFEST_NAME,
    InstalledVersion,
    is_signed_with,
    parse_header,
    version_key,
)

STALL_SECONDS: Final = 60


class Published(NamedTuple):
    """A list whose signatures fit the keys that it names."""

    place: str
    """The folder or the URL that has the list and its files."""
    header: bytes
    feed: Feed
    members: dict[str, Any]


class Plan(NamedTuple):
    """What a new list takes over from the previous one."""

    previous: Published | None
    keys: Keys
    key_changes: list[dict[str, str]]
    signer: str
    """The public key with which the new release must be signed, so that earlier ones accept it."""


def public(key: SigningKey) -> str:
    return bytes(key.verify_key).hex()


def fetch(place: str, name: str, target: Path) -> None:
    """Copy a file of a published folder. Exits if that fails."""
    source = f"{place.rstrip('/')}/{name}"
    try:
        if "://" not in place:
            shutil.copy2(source, target)
            return
        with urllib.request.urlopen(source, timeout=STALL_SECONDS) as body, target.open("wb") as to:
            shutil.copyfileobj(body, to)
    except (OSError, ValueError, http.client.HTTPException) as error:
        if isinstance(error, urllib.error.HTTPError):
            error.close()  # It holds the response.
        raise SystemExit(f"{source} can't be read: {error}") from None


def parse(place: str, content: bytes) -> Published | None:
    """Return None for a plain list. Exits if the list is damaged."""
    try:
        header, _, text = split_feed(content)
        if not text:
            parse_header(header)
            return None
        members = json.loads(text)
        changes = members["key_changes"]
        first = json.loads(changes[0]["statement"])["from"] if changes else members["keys"]
        return Published(place, header, read_feed(content, [keys_of(first)]), members)
    except (UpdateRefused, ValueError, TypeError, KeyError) as error:
        raise SystemExit(f"{MANIFEST_NAME} in {place} can't be used: {error}") from None


def fetch_list(place: str) -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        fetch(place, MANIFEST_NAME, file := Path(directory, MANIFEST_NAME))
        return file.read_bytes()


def read_published(place: str) -> Published:
    """Exits unless the place has the list of a whole release."""
    if (published := parse(place, fetch_list(place))) is None:
        raise SystemExit(
            f"{place} has a plain list, which can't be renewed: `sign` its products again, or use"
            " `sign-release`"
        )
    return published


def read_previous(place: str, content: bytes, keys: Keys) -> Published | None:
    """Like `parse`, for the list that a release with these keys will replace."""
    previous = parse(place, content)
    is_remote = "://" in place
    if previous is None:
        version = parse_header(content).manifest.version
        if is_remote:
            raise SystemExit(f"the list in {place} has no history: give your own copy, or --first")
        if not is_signed_with(content, *keys):
            environment.say(
                f"Version {version} was signed with another key. Its nodes accept this release only"
                " if it is signed with their second key."
            )
    elif is_remote and previous.feed.keys[-1] != keys:
        raise SystemExit(
            "the keys differ from those of the published release. A thief of the old key could"
            " have changed that one, so give your own copy of its folder as --previous"
        )
    return previous


def plan(
    previous: Published | None, version: str, keys: Keys, secrets: Sequence[SigningKey]
) -> Plan:
    """`secrets` are the key that signs the list, and the offline key if it was given.

    Exits unless they may sign a release with these built-in keys.
    """
    at_hand = {public(key): key for key in secrets}
    if public(secrets[0]) not in keys:
        raise SystemExit("the signing key is neither of the keys that the products were built with")
    if previous is None:
        return Plan(None, keys, [], public(secrets[-1]))

    def authority(old: Keys) -> SigningKey:
        if old.authority not in at_hand:
            raise SystemExit(
                f"the keys differ from those of the release in {previous.place}, and only the key"
                f" {old.authority} may change them: give its secret as --offline-key. For a release"
                " that no existing node should accept, give --first"
            )
        return at_hand[old.authority]

    changes, (*earlier, last) = list(previous.members["key_changes"]), previous.feed.keys
    if keys != last:
        if {*keys} & ({each for pair in earlier for each in pair} - {*last, ""}) or keys in earlier:
            raise SystemExit("a key that was replaced can't be used again: make a new one")
        statement = json.dumps({"from": last._asdict(), "to": keys._asdict()})
        signature = authority(last).sign(KEYS_MAGIC + statement.encode()).signature.hex()
        changes.append({"statement": statement, "signature": signature})
    # The previous list may be that of this same version, whose run is being repeated.
    older = [each for each in previous.members["history"] if _is_older(each["version"], version)]
    if not older:
        return Plan(previous, keys, changes, public(secrets[-1]))
    known = keys_of(older[-1]["keys"])
    signer = secrets[0] if known == keys else authority(known)
    return Plan(previous, keys, changes, public(signer))


def check_path(previous: Published | None, since: str) -> None:
    """Exit if the published releases lead no node to `since`, the oldest version that can be
    updated to the new release. Without a published list, only say so."""
    if previous is None:
        environment.say(
            f"This list has no earlier release, so nodes older than {since} must be updated by"
            " hand."
        )
    elif all(_is_older(each["version"], since) for each in previous.members["history"]):
        raise SystemExit(
            f"no node could get to {since}, which this release requires, because the newest version"
            f" in {previous.place} is {previous.feed.version}. Publish {since} first"
        )


def _is_older(version: str, other: str) -> bool:
    return version_key(version) < version_key(other)


def write(
    folder: Path, planned: Plan, key: SigningKey, now_s: int, valid_days: int
) -> list[Listed]:
    """Replace the plain list in `folder`, and return the earlier releases that it still names."""
    header = (folder / MANIFEST_NAME).read_bytes()
    newest, previous = Listed(header, parse_header(header).manifest), planned.previous
    version = newest.manifest.version
    history: list[dict[str, Any]] = []
    releases: list[Listed] = []
    if previous is not None:
        history = [each for each in previous.members["history"] if each["version"] != version]
        releases = [r for r in previous.feed.releases if _is_older(r.manifest.version, version)]
        if _is_older(version, previous.feed.version):
            environment.say(f"This withdraws version {previous.feed.version}.")
    releases.append(newest)
    steps = {
        each["version"]: _steps(releases, each)
        for each in history
        if _is_older(each["version"], version)
    }
    kept = [each for each in releases[:-1] if any(each in found for found in steps.values())]
    history.append(
        {"version": version, "format": newest.manifest.format, "keys": planned.keys._asdict()}
    )
    members = {
        "keys": planned.keys._asdict(),
        "key_changes": planned.key_changes,
        "history": sorted(history, key=lambda each: version_key(each["version"])),
        "releases": [{"header": each.header.decode()} for each in (*kept, newest)],
        "signed": previous.feed.signed_s if previous else 0,
    }
    (folder / MANIFEST_NAME).write_bytes(signed(header, members, key, now_s, valid_days))
    return kept


def _steps(releases: Sequence[Listed], earlier: dict[str, Any]) -> list[Listed]:
    """Return what nodes of an earlier version install next, for each kind of product."""
    keys, found, stranded = keys_of(earlier["keys"]), [], set()
    for product in releases[-1].manifest.products:
        node = InstalledVersion(earlier["version"], earlier["format"], product.arch, product.form)
        if step := next_release(releases, node, keys):
            found.append(step)
        else:
            stranded.add(product.arch)
    if stranded:
        environment.say(
            f"Nodes of version {earlier['version']} ({', '.join(sorted(stranded))}) can install no"
            " release in this folder. Check --previous."
        )
    return found or [releases[-1]]


def copy_kept(folder: Path, place: str, kept: Sequence[Listed]) -> list[Path]:
    """Copy the products of earlier releases, and return them with their update files."""
    made = []
    for release in kept:
        for product in release.manifest.products:
            file = folder / Path(product.name).name
            fetch(place, product.name, file)
            if inventory.sha256(file) != product.sha256:
                raise SystemExit(f"{product.name} in {place} does not match its signature")
            update = file.with_name(f"{file.name}.update")
            # The header's last line, which names the product, is not signed.
            update.write_bytes(release.header[:-1] + f"{file.name}\n".encode() + file.read_bytes())
            made += [file, update]
    return made


def signed(
    header: bytes, members: dict[str, Any], key: SigningKey, now_s: int, valid_days: int
) -> bytes:
    """Return the file of a list. `members` has the time of the list that this one replaces."""
    if members["signed"] > now_s + DAY_SECONDS:
        environment.say(
            f"The previous list is dated {day_of(members['signed'])}, and today is {day_of(now_s)}."
            " If this machine's clock is behind, correct it and sign again before you publish."
        )
    else:
        now_s = max(now_s, members["signed"] + 1)
    dates = {"signed": now_s, "expires": now_s + valid_days * DAY_SECONDS}
    text = json.dumps(members | dates, sort_keys=True, separators=(",", ":")).encode()
    signature = key.sign(FEED_MAGIC + text).signature.hex().encode()
    content = header + FEED_MAGIC + signature + b"\n" + text + b"\n"
    if len(content) > FEED_BYTES_MAX:
        raise SystemExit(f"nodes read only {FEED_BYTES_MAX} bytes of {MANIFEST_NAME}")
    return content
