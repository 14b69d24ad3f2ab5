"""Edits the file of wpa_supplicant, and explains why it has not joined a network. No I/O.

The console and the settings on the memory card share that file. Each adds its network in front of
the known ones, so a wrong password never costs the box a connection that works.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from typing import Final, NamedTuple

NETWORKS_MAX: Final = 8
NAMES_SHOWN_MAX: Final = 10
_PRIORITY: Final = "\tpriority=1\n"
_ON_TRIAL: Final = '\tid_str="on-trial"\n'
"""Marks an entry from the card that has never worked. wpa_supplicant only passes this label on."""
_BLOCK: Final = re.compile(r"^network=\{\n.*?^\}\n", re.MULTILINE | re.DOTALL)
_COUNTRY: Final = re.compile(r"^country=.*\n", re.MULTILINE)


class Wifi(NamedTuple):
    ssid: str
    password: str
    """Empty for an open network."""
    country: str


def with_network(text: str, network: str, passphrase: str, country: str) -> str:
    """Return the wpa_supplicant.conf(5) text with a network added at the highest priority."""
    return _with_first(text, Wifi(network, passphrase, country), mark="")


def with_network_on_trial(text: str, wifi: Wifi) -> str:
    """Like `with_network`, but mark a new entry, so that `without_trial` can remove it again."""
    text = without_trial(text)
    is_known = _block(wifi) in map(_plain, _BLOCK.findall(text))
    return _with_first(text, wifi, mark="" if is_known else _ON_TRIAL)


def without_trial(text: str) -> str:
    """Remove the entry that has never worked.

    With a mistyped name or a forgotten password, it would join anyone's open network of that name.
    """
    return _BLOCK.sub(lambda block: "" if _ON_TRIAL in block[0] else block[0], text)


def with_trial_passed(text: str) -> str:
    return text.replace(_ON_TRIAL, "")


def with_country(text: str, country: str) -> str:
    """An empty country leaves the text as it is."""
    return f"country={country}\n{_COUNTRY.sub('', text)}" if country else text


def _with_first(text: str, wifi: Wifi, mark: str) -> str:
    block = _block(wifi)
    known = [each.replace(_PRIORITY, "") for each in _BLOCK.findall(text)]
    kept = [each for each in known if _plain(each) != block]
    preferred = block.replace("}\n", f"{mark}{_PRIORITY}}}\n")
    others = with_country(_BLOCK.sub("", text), wifi.country)
    return "".join([others, preferred, *kept[: NETWORKS_MAX - 1]])


def _block(wifi: Wifi) -> str:
    """The file stores the derived key instead of the password, which may also be used elsewhere.
    The network name is hex-encoded, so that it cannot be interpreted as configuration syntax."""
    name = wifi.ssid.encode()
    access = "key_mgmt=NONE"
    if wifi.password:
        key = hashlib.pbkdf2_hmac("sha1", wifi.password.encode(), name, 4096, 32)
        access = f"psk={key.hex()}"
    return f"network={{\n\tscan_ssid=1\n\tssid={name.hex()}\n\t{access}\n}}\n"


def _plain(block: str) -> str:
    return block.replace(_PRIORITY, "").replace(_ON_TRIAL, "")


def has_joined(wifi: Wifi, text: str, status: str) -> bool:
    """Return whether `status`, the output of `wpa_cli status`, shows a connection with exactly
    these settings. `text` is the file that wpa_supplicant has read.

    The name is not enough, because an earlier entry may have another password for it.
    wpa_supplicant numbers the entries from 0, in the order of the file.
    """
    fields = dict(re.findall(r"(?m)^(\w+)=(.*)$", status))
    entries = {str(number): _plain(block) for number, block in enumerate(_BLOCK.findall(text))}
    used = entries.get(fields.get("id", ""))
    return fields.get("wpa_state") == "COMPLETED" and used == _block(wifi)


def networks_in_range(scan_results: str) -> dict[bytes, str]:
    """Parse the output of `wpa_cli scan_results`, which has the strongest access point first.

    Return the flags of all access points of each name, such as "[WPA2-PSK-CCMP][ESS]".
    """
    found: dict[bytes, str] = {}
    for flags, escaped in re.findall(r"(?m)^[0-9a-f:]{17}\t\d+\t-?\d+\t(.*?)\t(.+)$", scan_results):
        name = re.sub(rb"\\(x[0-9a-f]{2}|.)", _unescaped, escaped.encode())
        if name.strip(b"\0"):  # A hidden network sends zeros.
            found[name] = found.get(name, "") + flags
    return found


def _unescaped(match: re.Match[bytes]) -> bytes:
    code = match[1]
    if len(code) == 3:
        return bytes.fromhex(code[1:].decode())
    return {b"e": b"\x1b", b"n": b"\n", b"r": b"\r", b"t": b"\t"}.get(code, code)


def why_not_joined(wifi: Wifi, in_range: Mapping[bytes, str] | None) -> tuple[str, str]:
    """Return the setting to correct, and the likely cause. `in_range` is None without an adapter.

    The cause follows from the scans. wpa_supplicant's own report of a wrong key is not used,
    because some adapters check the key in their firmware, and only say that they were rejected.
    """
    if in_range is None:
        return "ssid", "This box has no Wi-Fi adapter that it can use. Connect a network cable."
    flags = in_range.get(wifi.ssid.encode())
    if flags is None:
        return "ssid", _not_found(in_range)
    takes_password = "PSK" in flags
    is_open = not re.search("WPA|RSN|WEP", flags)
    if not (takes_password or is_open):
        return "ssid", (
            "This Wi-Fi network does not accept WPA2 with a password. Allow that in the settings of"
            " your router, or connect a network cable."
        )
    if takes_password and not wifi.password:
        return "password", (
            'This Wi-Fi network needs a password. Add a line password = "...", without # before it.'
        )
    if is_open and wifi.password:
        return "password", "This Wi-Fi network has no password. If it is yours, delete this line."
    if is_open:
        return "ssid", "The box sees this Wi-Fi network, but can't join it. Move the box closer."
    return "password", (
        "The box sees this Wi-Fi network, but can't join it. The password is probably wrong. If it"
        " is right, move the box closer to the router."
    )


def _not_found(in_range: Mapping[bytes, str]) -> str:
    decoded = (name.decode(errors="replace") for name in in_range)
    names = [f'"{name}"' for name in decoded if name.isprintable()][:NAMES_SHOWN_MAX]
    seen = f"It sees {', '.join(names)}." if names else "It sees no other network either."
    return (
        f"The box finds no Wi-Fi network of this name. {seen} Check the name, including its capital"
        " letters and spaces, and the country. Some boxes see only networks at 2.4 GHz."
    )
