"""The keys of each section of garage.toml and the parsers for their values.

There is one table per section, from which the manual's list of keys is generated. A parser converts
a TOML value or raises ValueError with a user-facing message, to which `parse_section` adds the file
and key. This module does not know where secrets come from or which keys depend on each other.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Any, Final
from urllib.parse import urlsplit
lazy import difflib

from garage_lite.config.blanks import is_left_blank, names_no_peer
from garage_lite.config.paths import typed_path
from garage_lite.core.errors import ConfigError
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.text.documents import fold_name, parse_toml
from garage_lite.core.text.normalize import plain, unquote
from garage_lite.core.wire.address import (
    Address,
    Peer,
    parse_address,
    parse_peer,
    parse_tcp_address,
    without_scheme,
)
from garage_lite.outgoing.settings import parse_exception, parse_proxy
from garage_lite.units import parse_duration_ms, parse_size

BLOCK_BYTES_MIN: Final = 4 * KIB
BLOCK_BYTES_MAX: Final = 16 * MIB
"""Garage recommends up to 10M. Above this limit a few uploads would fill a small machine's
memory."""
TYPO_SIMILARITY: Final = 0.8
"""Similarity to a known key at which an unknown key counts as a typo. `kubernetes_namespace`, from
old Garage versions, is less similar than this to `kubernetes_discovery`."""
_AT_THE_TOP: Final = "at the top of the file, before the first section"


@dataclass(frozen=True)
class Key:
    parse: Callable[[Any], Any]
    about: str
    required: bool = False
    name: str | None = None
    """The name of the `Config` field, if it differs from the key. Field names end in their unit."""


class SettingError(ConfigError):
    """An error in one key, whose line the caller can look up."""

    def __init__(self, message: str, section: str, key: str) -> None:
        super().__init__(message)
        self.section, self.key = section, key


def parse_config(content: bytes) -> dict[str, Any]:
    """Parse garage.toml into a table, with known names in their usual case. Raises TextError."""
    table = _fold_names(parse_toml(content), {*ROOT_KEYS, *SECTIONS})
    for name, keys in SECTIONS.items():
        if isinstance(table.get(name), dict):
            table[name] = _fold_names(table[name], keys)
    return table


def _fold_names(table: Mapping[str, Any], known: Container[str]) -> dict[str, Any]:
    folded: dict[str, Any] = {}
    for name, value in table.items():
        usual = fold_name(name)
        is_free = usual in known and usual not in table and usual not in folded
        folded[usual if is_free else name] = value
    return folded


def parse_section(
    table: Mapping[str, Any],
    section: str,
    keys: Mapping[str, Key],
    where: str,
    whole: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Parse the keys present in a section and return their values by field name.

    `whole` is the file's table, unless `table` is that.
    Raises a ConfigError that names the file, the key and the remedy.
    """
    values: dict[str, Any] = {}
    for name, raw in table.items():
        shown = f"{section}.{name}" if section else name
        if name == "replication_mode" and not section:
            raise ConfigError(
                f"{where}: replication_mode is no longer supported; use replication_factor"
                " (and consistency_mode) instead"
            )
        if (not section and name in SECTIONS) or is_left_blank(name, raw):
            continue
        key = keys.get(name)
        if key is None:
            hint = _hint(name, section, keys, table, whole or table)
            if hint:
                raise SettingError(f"{where}: unknown key {shown} ({hint})", section, name)
            continue  # reported by `ignored_keys`
        try:
            values[key.name or name] = key.parse(raw)
        except ValueError as error:
            raise SettingError(f"{where}: {shown}: {error}", section, name) from error
    for name, key in keys.items():
        if key.required and name not in table:
            raise _missing_key(table, section, name, where)
    return values


def _missing_key(table: Mapping[str, Any], section: str, name: str, where: str) -> ConfigError:
    """A top-level key that was added at the end of the file belongs to the last section."""
    if section:
        return ConfigError(f"{where}: the key {section}.{name} is missing")
    for other, keys in table.items():
        if isinstance(keys, dict) and name in map(fold_name, keys):
            message = f"{where}: {name} is in [{other}], but belongs {_AT_THE_TOP}"
            return SettingError(message, other, name)
    return ConfigError(f"{where}: the key {name} is missing")


def written_sizes(table: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return the key and the text of each size in a valid file."""
    sizes = [(name, table.get(name)) for name in ("block_size", "block_ram_buffer_max")]
    if isinstance(table["data_dir"], list):
        sizes += [("capacity", entry.get("capacity")) for entry in table["data_dir"]]
    return [(name, text) for name, text in sizes if isinstance(text, str)]


def ignored_keys(table: Mapping[str, Any]) -> list[str]:
    """Return the keys and peers that `parse_section` skips, and Garage's database engine keys."""
    found = [name for name in DB_ENGINE_KEYS if name in table]
    for section, keys in {"": {**ROOT_KEYS, **SECTIONS}, **SECTIONS}.items():
        for name, raw in (table.get(section, {}) if section else table).items():
            if name not in keys or is_left_blank(name, raw):
                found.append(f"{section}.{name}" if section else name)
    peers = table.get("bootstrap_peers", ())
    return found + [f"{text!r} in bootstrap_peers" for text in peers if names_no_peer(text)]


def _hint(
    name: str,
    section: str,
    keys: Mapping[str, Key],
    table: Mapping[str, Any],
    whole: Mapping[str, Any],
) -> str:
    """Return a suggestion for an unknown key, or "" if it resembles no key that is missing."""
    known = [*keys, *(() if section else SECTIONS)]
    close = difflib.get_close_matches(name, known, n=1, cutoff=TYPO_SIMILARITY)
    homes = [home for home, others in SECTIONS.items() if name in others]
    if section and name in ROOT_KEYS and name not in whole:
        return f"{name} belongs {_AT_THE_TOP}"
    if homes and not any(name in whole.get(home, ()) for home in homes):
        return f"{name} belongs in [{homes[0]}]"
    if close and (close[0] not in table or close[0] in SECTIONS):
        return f"did you mean {section + '.' if section else ''}{close[0]}?"
    return ""


def parse_flag(text: str) -> bool:
    """Parse a boolean from an environment variable."""
    word = unquote(text).lower()
    if word in ("true", "1", "yes", "on"):
        return True
    if word in ("false", "0", "no", "off"):
        return False
    raise ValueError(f"expected true or false, got {text!r}")


def _string(raw: Any) -> str:
    if not isinstance(raw, str) or not raw:
        raise ValueError("expected a string in quotes")
    return raw


def _name(raw: Any) -> str:
    """Parse a string whose syntax has no typographic characters and no blanks at its ends."""
    return plain(_string(raw)) or raw


def _path(raw: Any) -> str:
    return typed_path(_string(raw))


def parse_root_domain(raw: Any) -> str:
    """Parse a domain, also if it is written as a URL or with the wildcard of its DNS record."""
    domain = re.sub(r"(?i)^(https?://)?\*?|\.?(:\d+)?/?$", "", _name(raw))
    if re.search(r"[*/]", domain):
        raise ValueError(f"expected a domain such as .web.example.org, got {raw!r}")
    return domain or raw


def _bool(raw: Any) -> bool:
    if isinstance(raw, str):
        return parse_flag(raw)
    if not isinstance(raw, bool):
        raise ValueError(f"expected true or false, got {raw!r}")
    return raw


def _strings(raw: Any) -> tuple[str, ...]:
    if not isinstance(raw, list):
        raise ValueError("expected a list of strings")
    return tuple(_string(item) for item in raw)


def _proxies(raw: Any) -> tuple[str, ...]:
    entries = tuple(map(plain, _strings(raw)))
    for entry in entries:
        try:
            if entry != "unix":
                ip_network(entry, strict=False)
        except ValueError:
            raise ValueError(
                f'expected an IP address, a network or "unix", got {entry!r}'
            ) from None
    return entries


def _proxy_exceptions(raw: Any) -> tuple[str, ...]:
    entries = raw.replace(",", " ").split() if isinstance(raw, str) else _strings(raw)
    return tuple(parse_exception(plain(entry)) for entry in entries)


def _integer(low: int, high: int) -> Callable[[Any], int]:
    def parse(raw: Any) -> int:
        if isinstance(raw, str) and re.fullmatch(r"-?[0-9]{1,18}", plain(raw)):
            raw = int(plain(raw))
        if isinstance(raw, bool) or not isinstance(raw, int) or not low <= raw <= high:
            raise ValueError(f"expected a whole number from {low} to {high}, got {raw!r}")
        return raw

    return parse


def _size(low: int = 0, high: int = 2**63 - 1) -> Callable[[Any], int]:
    def parse(raw: Any) -> int:
        size = raw if isinstance(raw, int) and not isinstance(raw, bool) else None
        if size is None:
            size = parse_size(_string(raw))
        if not low <= size <= high:
            raise ValueError(f"{raw!r} is out of range; expected {low} to {high} bytes")
        return size

    return parse


def _duration(raw: Any) -> int:
    milliseconds = parse_duration_ms(_string(raw))
    if milliseconds < 60_000:
        raise ValueError(f"{raw!r} is too short; the minimum is one minute")
    return milliseconds


def _one_of(*allowed: str) -> Callable[[Any], str]:
    def parse(raw: Any) -> str:
        word = plain(str(raw)).lower()
        if word not in allowed:
            raise ValueError(f"expected {' or '.join(allowed)}, got {raw!r}")
        return word

    return parse


def _address(raw: Any) -> Address:
    text = _string(raw)
    return parse_address(text if text.startswith(("/", "unix:")) else without_scheme(text))


def _tcp_address(raw: Any) -> Address:
    address = _address(raw)
    if str(address).startswith("/"):
        raise ValueError("must be an IP address with a port, not a Unix socket")
    return address


def _public_address(raw: Any) -> str:
    return str(parse_tcp_address(without_scheme(_string(raw))))


def _subnet(raw: Any) -> str:
    return str(ip_network(_name(raw), strict=False))


def _peers(raw: Any) -> tuple[Peer, ...]:
    if isinstance(raw, list):
        raw = [text for text in raw if not names_no_peer(text)]
    return tuple(parse_peer(text) for text in _strings(raw))


def _endpoint(raw: Any) -> str:
    """Parse a URL, which must have a scheme. Garage accepts one without but then cannot use it."""
    text = _name(raw)
    parts = urlsplit(text)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError(f"expected a URL such as https://s3.example.org, got {text!r}")
    return text


def _compression(raw: Any) -> int | None:
    if isinstance(raw, str) and plain(raw).lower() == "none":
        return None
    try:
        return _integer(-99, 22)(raw)
    except ValueError:
        raise ValueError(f'expected a zstd level from -99 to 22, or "none"; got {raw!r}') from None


def _data_dir(raw: Any) -> tuple[dict[str, Any], ...]:
    if isinstance(raw, str) and raw:
        return ({"path": typed_path(raw)},)
    if not isinstance(raw, list) or not raw:
        raise ValueError('expected a path, or a list of { path = "...", capacity = "..." }')
    entries = tuple(_data_dir_entry(entry) for entry in raw)
    paths = [entry["path"] for entry in entries]
    if len(set(paths)) < len(paths):
        raise ValueError("the same path is listed twice")
    if all(entry["read_only"] for entry in entries):
        raise ValueError("at least one directory must be writable")
    return entries


def _data_dir_entry(raw: Any) -> dict[str, Any]:
    if not isinstance(raw, dict) or not isinstance(raw.get("path"), str) or not raw["path"]:
        raise ValueError('each entry needs a path: { path = "...", capacity = "..." }')
    path = typed_path(raw["path"])
    for name in raw:
        if name not in ("path", "capacity", "read_only"):
            raise ValueError(f"{path}: unknown key {name}; expected path, capacity, read_only")
    read_only = _bool(raw.get("read_only", False))
    if read_only == ("capacity" in raw):
        raise ValueError(f"{path}: give either a capacity or read_only = true")
    capacity = None if read_only else _size(low=1)(raw["capacity"])
    return {"path": path, "capacity": capacity, "read_only": read_only}


def _pairs(raw: Any) -> tuple[tuple[str, str], ...]:
    if not isinstance(raw, dict):
        raise ValueError("expected a section of strings")
    return tuple((name, _string(value)) for name, value in raw.items())


def _copies(raw: Any) -> int | None:
    if plain(str(raw)).lower() == "auto":
        return None
    try:
        return _integer(1, 16)(raw)
    except ValueError:
        raise ValueError(f'expected a whole number from 1 to 16, or "auto"; got {raw!r}') from None


_MILLISECONDS: Final = _integer(1, 3_600_000)

DB_ENGINE_KEYS: Final = ("db_engine", "lmdb_map_size", "fjall_block_cache_size")
"""Settings for Garage's database engines. They are allowed in `garage.toml` but have no effect."""

ROOT_KEYS: Final[Mapping[str, Key]] = {
    "metadata_dir": Key(_path, "the metadata log, the node's key, small state", required=True),
    "data_dir": Key(
        _data_dir,
        "the blocks: a path, or a list of `{ path, capacity }` and `{ path, read_only = true }`;"
        " each upload goes to one of them, in proportion to the capacities",
        required=True,
    ),
    "metadata_snapshots_dir": Key(
        _path,
        "where snapshots of the metadata go instead of `metadata_dir`; on another disk they are"
        " whole copies",
    ),
    "cluster_key_file": Key(
        _path,
        "the file that holds the cluster keys; keep it off the data's disk. Without"
        " it, `cluster_keys` in `metadata_dir`, or on an appliance beside `garage.toml`",
    ),
    "metadata_fsync": Key(_bool, "acknowledge only metadata that is on stable storage"),
    "data_fsync": Key(_bool, "acknowledge only blocks that are on stable storage"),
    "metadata_auto_snapshot_interval": Key(
        _duration,
        'take a snapshot this often, for example `"6h"`, and keep the last two',
        name="metadata_auto_snapshot_interval_ms",
    ),
    **dict.fromkeys(DB_ENGINE_KEYS, Key(lambda _: None, "accepted without effect")),
    "disable_scrub": Key(
        _bool,
        "don't read all blocks and metadata regularly; a corrupt block is then found only when"
        " it is needed",
    ),
    "use_local_tz": Key(_bool, "days of lifecycle rules end at midnight here, not in UTC"),
    "log_requests": Key(
        _bool,
        "write a log line for every S3, website and K2V request; with `false`, only for those"
        " that fail",
    ),
    "trusted_proxies": Key(
        _proxies,
        'addresses or networks of reverse proxies, such as `["127.0.0.1", "10.0.0.0/8"]`, or'
        ' `"unix"` for a Unix socket; policies trust their `X-Forwarded-For` and'
        " `X-Forwarded-Proto`",
    ),
    "lifecycle_day_seconds": Key(
        _integer(1, 86_400), "the length of a day in lifecycle rules; shorten it to test them"
    ),
    "block_size": Key(_size(BLOCK_BYTES_MIN, BLOCK_BYTES_MAX), "size of the blocks of new objects"),
    "block_ram_buffer_max": Key(_size(MIB), "memory for the bodies of all requests together"),
    "block_max_concurrent_reads": Key(
        _integer(1, 1024), "blocks read from the disks at the same time"
    ),
    "block_max_concurrent_writes_per_request": Key(
        _integer(1, 64),
        "blocks of one upload being written at the same time; a single node queues up to three"
        " more behind each",
    ),
    "compression_level": Key(_compression, 'for zstd, or `"none"`'),
    "replication_factor": Key(
        _copies,
        "copies of everything, each on another node: `1` for a single node, `3` for a cluster"
        ' that can lose a node without an interruption, `"auto"` for as many as there are'
        " storage nodes, 3 at most",
        required=True,
    ),
    "data_replication_factor": Key(
        _integer(1, 16),
        "fewer copies of the blocks alone, where disks are expensive; the metadata stays on"
        " `replication_factor` nodes",
    ),
    "consistency_mode": Key(
        _one_of("consistent", "degraded", "dangerous"),
        'with `"degraded"` a read asks one node and may return old data, so send all requests'
        ' of a multipart upload to one node that stores a copy; with `"dangerous"` a write is'
        " also acknowledged by one node, and is lost if that node fails before it is copied",
    ),
    "rpc_secret": Key(
        _string, "64 hex digits, unless `node join` has stored the secret; commands need it too"
    ),
    "rpc_secret_file": Key(_path, "a file with that secret"),
    "rpc_admission": Key(
        _one_of("secret", "explicit", "restored"),
        'who may be a member: `"secret"`, whoever holds the secret and was not removed;'
        ' `"explicit"`, only who was also named by `node connect`, `node invite` or'
        ' `bootstrap_peers`; `"restored"`, which `recovery-kit restore` writes, acts as'
        ' `"explicit"` once the node has the list of members from a peer',
    ),
    "rpc_bind_addr": Key(
        _address, "where other nodes and the commands find this node", required=True
    ),
    "rpc_bind_outgoing": Key(_bool, "connect to other nodes from the address of `rpc_bind_addr`"),
    "rpc_public_addr": Key(
        _public_address,
        "the host:port announced to other nodes instead of the detected one; the host may be a"
        " name or an IPv6 address",
    ),
    "rpc_public_addr_subnet": Key(
        _subnet, "announce only this machine's addresses in this network"
    ),
    "rpc_timeout_msec": Key(
        _MILLISECONDS, "no call to another node takes longer", name="rpc_timeout_ms"
    ),
    "rpc_ping_timeout_msec": Key(
        _MILLISECONDS,
        "a node is lost if it leaves two pings in a row unanswered for this long, and sends nothing"
        " else during the second; 5000 if not set",
        name="rpc_ping_timeout_ms",
    ),
    "bootstrap_peers": Key(
        _peers, '`"<id>@<host>:<port>"` of some nodes; names are looked up again at each try'
    ),
    "allow_world_readable_secrets": Key(
        _bool, "accept files with secrets that are more open than mode 0600, and leave their modes"
    ),
    "allow_punycode": Key(_bool, "accept bucket names that begin with `xn--`"),
    "outgoing_ca_file": Key(
        _path,
        "a PEM or DER file with private certificate authorities, which the node, commands and lego"
        " trust for HTTPS and mail, besides those of the system or of `SSL_CERT_FILE`",
    ),
    "outgoing_proxy": Key(
        lambda raw: parse_proxy(_string(raw)),
        "`http://[USER:PASSWORD@]HOST:PORT`, the proxy for HTTP requests of the node, commands and"
        " lego. Loopback, link-local and `.local` addresses, mail, other nodes, Kubernetes, the"
        " router and checks of the box's own address bypass it. Without it, only lego and"
        " `update URL` follow `HTTPS_PROXY`",
    ),
    "outgoing_no_proxy": Key(
        _proxy_exceptions,
        'more domains and networks that bypass the proxy, such as `["lan", "10.0.0.0/8"]`; by'
        " default those of `NO_PROXY`. The proxy resolves names, so a network matches only URLs"
        " with an IP address",
    ),
}

_TLS_KEYS: Final[Mapping[str, Key]] = {
    "tls_certificate": Key(_path, "a PEM file with the certificate"),
    "tls_key": Key(_path, "a PEM file with its key"),
}
"""Keys of every section that configures an HTTP listener. Either both or neither must be set."""

S3_API_KEYS: Final[Mapping[str, Key]] = {
    "api_bind_addr": Key(_address, "the S3 endpoint: host:port, or the path of a socket"),
    "s3_region": Key(_name, "the region that the node reports to clients", required=True),
    "strict_region": Key(_bool, "refuse S3 and K2V requests that are signed for another region"),
    "signature_v2": Key(_bool, "accept Signature V2 in headers, URLs and forms"),
    "root_domain": Key(
        parse_root_domain,
        'with `".s3.example.org"`, clients may call the bucket `photos` at `photos.s3.example.org`',
    ),
    "public_endpoint": Key(
        _endpoint, "the public URL of this endpoint, used in links and client settings"
    ),
    "public_endpoint_path_style": Key(_bool, "whether bucket names go in the path of that URL"),
    **_TLS_KEYS,
}

K2V_API_KEYS: Final[Mapping[str, Key]] = {
    "api_bind_addr": Key(
        _address, "the K2V endpoint: host:port, or the path of a socket", required=True
    ),
    "public_endpoint": Key(_endpoint, "the public URL that the Admin API reports"),
    **_TLS_KEYS,
}

S3_WEB_KEYS: Final[Mapping[str, Key]] = {
    "bind_addr": Key(
        _address, "where websites are served: host:port, or the path of a socket", required=True
    ),
    "root_domain": Key(
        parse_root_domain,
        'with `".web.example.org"`, `blog.web.example.org` shows the bucket `blog`',
    ),
    "add_host_to_metrics": Key(_bool, "also count requests by website"),
    **_TLS_KEYS,
}

ADMIN_KEYS: Final[Mapping[str, Key]] = {
    "api_bind_addr": Key(
        _address, "web console, status page, health, metrics, Admin API, this manual"
    ),
    "admin_token": Key(
        _string, "a token for the whole Admin API; `garage-lite admin-token` creates limited ones"
    ),
    "admin_token_file": Key(_path, "a file with that token"),
    "metrics_token": Key(_string, "a token for `/metrics`, which then requires one"),
    "metrics_token_file": Key(_path, "a file with that token"),
    "metrics_require_token": Key(
        _bool, "`/metrics` asks for a token even if `metrics_token` is not set"
    ),
    "trace_sink": Key(
        _name, "an OpenTelemetry collector that takes OTLP over HTTP, such as `http://...:4318`"
    ),
    **_TLS_KEYS,
}

CONSOLE_KEYS: Final[Mapping[str, Key]] = {
    "bind_addr": Key(
        _address, "a second address with all that the admin address has, such as `[::]:80`"
    ),
    "public_url": Key(
        _endpoint, "where a reverse proxy shows the console, such as `https://box.example.org`"
    ),
    **_TLS_KEYS,
}

HTTPS_KEYS: Final[Mapping[str, Key]] = {
    "bind_addr": Key(_tcp_address, "S3, websites and, on request, the console, by host name"),
    "http_bind_addr": Key(
        _tcp_address,
        "certificate challenges and redirects; if the console listens on this port, they share it",
    ),
    "public_port": Key(_integer(1, 65_535), "the port in public addresses and redirects"),
}

CONSUL_KEYS: Final[Mapping[str, Key]] = {
    "api": Key(_one_of("catalog", "agent"), '`"catalog"` or `"agent"`'),
    "consul_http_addr": Key(_name, "the catalogue's address", required=True),
    "service_name": Key(_string, "the name to register", required=True),
    "ca_cert": Key(_path, "the certificate authority for `https`, instead of the system's"),
    "client_cert": Key(_path, "this node's certificate for `https`"),
    "client_key": Key(_path, "the key of that certificate"),
    "token": Key(_string, "sent to Consul with each request"),
    "tls_skip_verify": Key(_bool, "accept any certificate"),
    "tags": Key(_strings, "added to this node's entry"),
    "meta": Key(_pairs, "added to this node's entry"),
    "datacenters": Key(_strings, "where to look; one that fails is logged and skipped"),
}

KUBERNETES_KEYS: Final[Mapping[str, Key]] = {
    "namespace": Key(_string, "where the objects are", required=True),
    "service_name": Key(_string, "the objects' label", required=True),
    "skip_crd": Key(_bool, "don't create the GarageNode custom resource definition"),
}

SECTIONS: Final[Mapping[str, Mapping[str, Key]]] = {
    "s3_api": S3_API_KEYS,
    "k2v_api": K2V_API_KEYS,
    "s3_web": S3_WEB_KEYS,
    "admin": ADMIN_KEYS,
    "console": CONSOLE_KEYS,
    "https": HTTPS_KEYS,
    "consul_discovery": CONSUL_KEYS,
    "kubernetes_discovery": KUBERNETES_KEYS,
}
