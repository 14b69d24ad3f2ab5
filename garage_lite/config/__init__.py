"""Loads garage.toml and the GARAGE_* environment variables into one frozen `Config`.

Every key of Garage 2.5 is recognised. Keys for features that this version lacks are parsed,
validated and kept. Keys that do not apply here, such as database engine settings, are accepted with
a warning. So are unknown keys, which files retain from old Garage versions and from Garage's own
first example. An unknown key that resembles a known one is an error, because ignoring a misspelt
key can cause data loss.

Command-line flags override the environment, which overrides the file. Errors name the file, the
key, the problem and the allowed values. This package never opens a data directory.

    schema          the keys of each section and their parsers
    blanks          values that a template left empty or unexpanded
    joined          joined.toml, the cluster settings saved by `node join`
    key_path        where the cluster key file is
    kubernetes      location and credentials of the Kubernetes API inside a pod
    minio           the MINIO_* variables of a node with a volume
    minio_addresses those of them that name public addresses
    outgoing        the proxy and the certificate authority for outgoing connections
    paths           `~` and stray blanks in paths
    secret_files    secrets from flags, the environment and files with mode 0600
    volume          one directory for the configuration and the data, as in the container image
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from garage_lite.config.joined import read_joined
from garage_lite.config.key_path import CLUSTER_KEYS_NAME, cluster_key_file
from garage_lite.config.schema import (
    DB_ENGINE_KEYS,
    ROOT_KEYS,
    SECTIONS,
    SettingError,
    ignored_keys,
    parse_config,
    parse_section,
    written_sizes,
)
from garage_lite.config.secret_files import (
    RPC_SECRET_BYTES,
    GlobalFlags,
    choose_secret,
    parse_rpc_secret,
    read_secret,
    secret_origin,
    write_secret,
)
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.errors import ConfigError
from garage_lite.core.limits import BLOCK_BYTES, MEMORY_BODY_BUFFERS
from garage_lite.core.ports import Entropy
from garage_lite.core.text.documents import line_of_key
from garage_lite.core.text.normalize import TextError
from garage_lite.core.text.placeholders import is_placeholder
from garage_lite.core.wire.address import Address, Peer, TcpAddress
from garage_lite.outgoing.settings import Proxy
from garage_lite.units import decimal_point_warning
lazy from garage_lite.core.model.cors import CorsDocument

type _Cors = CorsDocument
"""A dataclass would load the lazy import for a field of that type, but not for its alias."""

DEFAULT_CONFIG_FILE: Final = "/etc/garage.toml"
APPLIANCE_CONFIG_FILE: Final = "/var/lib/garage-lite/garage.toml"
"""The configuration file that the wizard writes on an appliance."""
APPLIANCE_CODE_FILE: Final = "/var/lib/garage-lite/setup-code"
"""It exists while that appliance waits for its owner."""


@dataclass(frozen=True)
class S3ApiConfig:
    s3_region: str
    api_bind_addr: Address | None = None
    root_domain: str | None = None
    public_endpoint: str | None = None
    public_endpoint_path_style: bool | None = None
    strict_region: bool = False
    signature_v2: bool = True
    tls_certificate: str | None = None
    tls_key: str | None = None
    default_cors: _Cors | None = None
    """The rules of buckets that have none. Only MinIO's variables set this and the next fields."""
    public_metrics: bool = False
    more_root_domains: tuple[str, ...] = ()


@dataclass(frozen=True)
class K2vApiConfig:
    api_bind_addr: Address
    public_endpoint: str | None = None
    tls_certificate: str | None = None
    tls_key: str | None = None


@dataclass(frozen=True)
class S3WebConfig:
    bind_addr: Address
    root_domain: str | None = None
    add_host_to_metrics: bool = False
    tls_certificate: str | None = None
    tls_key: str | None = None


@dataclass(frozen=True)
class AdminConfig:
    api_bind_addr: Address | None = None
    admin_token: str | None = field(default=None, repr=False)
    metrics_token: str | None = field(default=None, repr=False)
    metrics_require_token: bool = False
    trace_sink: str | None = None
    tls_certificate: str | None = None
    tls_key: str | None = None


@dataclass(frozen=True)
class ConsoleConfig:
    bind_addr: Address | None = None
    """An additional listen address. The admin port always serves the console too."""
    public_url: str | None = None
    """The console's URL behind a reverse proxy."""
    tls_certificate: str | None = None
    tls_key: str | None = None


@dataclass(frozen=True)
class HttpsConfig:
    """The ports that are opened once a domain is set."""

    bind_addr: TcpAddress = TcpAddress("::", 443)
    http_bind_addr: TcpAddress = TcpAddress("::", 80)
    public_port: int = 443
    """The port at which the internet reaches `bind_addr`."""


@dataclass(frozen=True)
class ConsulConfig:
    consul_http_addr: str
    service_name: str
    api: str = "catalog"
    ca_cert: str | None = None
    client_cert: str | None = None
    client_key: str | None = None
    token: str | None = field(default=None, repr=False)
    tls_skip_verify: bool = False
    tags: tuple[str, ...] = ()
    meta: tuple[tuple[str, str], ...] = ()
    datacenters: tuple[str, ...] = ()


@dataclass(frozen=True)
class KubernetesConfig:
    namespace: str
    service_name: str
    skip_crd: bool = False


@dataclass(frozen=True)
class Config:
    metadata_dir: str
    data_dir: tuple[DataDirectory, ...]
    rpc_bind_addr: Address
    s3_api: S3ApiConfig
    replication_factor: int | None
    """None means one replica per storage node, up to 3."""
    data_replication_factor: int | None = None
    """Number of copies of each block. None means the same number as for metadata."""
    rpc_secret: bytes | None = field(default=None, repr=False)
    """32 bytes. A server cannot start without it. The CLI reports it as missing only when it needs
    it."""
    metadata_snapshots_dir: str | None = None
    cluster_key_file: str | None = None
    """None means CLUSTER_KEYS_NAME in `metadata_dir`."""
    metadata_fsync: bool = True
    data_fsync: bool = True
    metadata_auto_snapshot_interval_ms: int | None = None
    disable_scrub: bool = False
    use_local_tz: bool = False
    log_requests: bool = True
    trusted_proxies: tuple[str, ...] = ()
    lifecycle_day_seconds: int = 86_400
    """Only tests use a shorter day."""
    block_size: int = BLOCK_BYTES
    block_ram_buffer_max: int = MEMORY_BODY_BUFFERS
    block_max_concurrent_reads: int = 16
    block_max_concurrent_writes_per_request: int = 3
    compression_level: int | None = 1
    """The zstd level. None stores blocks uncompressed."""
    consistency_mode: str = "consistent"
    rpc_admission: str = "secret"
    """With "secret", any node that has rpc_secret is a peer. With "explicit", only admitted node
    ids are."""
    rpc_bind_outgoing: bool = False
    rpc_public_addr: str | None = None
    """An unresolved host:port. The host may be a DNS name."""
    rpc_public_addr_subnet: str | None = None
    rpc_timeout_ms: int | None = None
    rpc_ping_timeout_ms: int | None = None
    bootstrap_peers: tuple[Peer, ...] = ()
    allow_world_readable_secrets: bool = False
    allow_punycode: bool = False
    outgoing_ca_file: str | None = None
    outgoing_proxy: Proxy | None = None
    outgoing_no_proxy: tuple[str, ...] | None = None
    """These three are without their environment variables, which config/outgoing.py adds."""
    k2v_api: K2vApiConfig | None = None
    s3_web: S3WebConfig | None = None
    admin: AdminConfig = AdminConfig()
    console: ConsoleConfig = ConsoleConfig()
    https: HttpsConfig = HttpsConfig()
    consul_discovery: ConsulConfig | None = None
    kubernetes_discovery: KubernetesConfig | None = None
    tls_keys_of_any_mode: bool = False
    """Whether the keys come from MinIO's certificate directory, where any mode is accepted."""
    source: str | None = None
    """The file that the configuration was read from. None for the built-in default."""
    warnings: tuple[str, ...] = ()
    """Warnings to log at startup."""
    placeholder_settings: tuple[str, ...] = ()
    """The settings, variables and files that are ignored, because they hold a placeholder."""

    @property
    def cluster_key_paths(self) -> tuple[str, ...]:
        """The cluster key file, followed by the default one if that is a different file."""
        default = f"{self.metadata_dir}/{CLUSTER_KEYS_NAME}"
        return (default,) if self.cluster_key_file is None else (self.cluster_key_file, default)


_OPTIONAL_SECTIONS: Final[Mapping[str, type]] = {
    "k2v_api": K2vApiConfig,
    "s3_web": S3WebConfig,
    "console": ConsoleConfig,
    "https": HttpsConfig,
    "kubernetes_discovery": KubernetesConfig,
    "consul_discovery": ConsulConfig,
}


def find_config_file(flags: GlobalFlags) -> str | None:
    """Return the configuration file to read, or None if there is none.

    The file named in `flags` comes first, then /etc/garage.toml, then the file of the volume or,
    without a volume, of the appliance.
    """
    if flags.config_file is not None:
        return flags.config_file
    own = os.path.join(flags.volume, "garage.toml") if flags.volume else APPLIANCE_CONFIG_FILE
    usual = (DEFAULT_CONFIG_FILE, own)
    return next((path for path in usual if os.path.exists(path)), None)


def load(path: str, flags: GlobalFlags) -> Config:
    """Read a garage.toml. `flags` must already include the environment. Raises ConfigError."""
    try:
        with open(path, "rb") as file:
            content = file.read()
    except OSError as error:
        raise ConfigError(f"can't read the configuration file {path}: {error.strerror}") from error
    try:
        return from_table(parse_config(content), path, flags)
    except TextError as error:
        raise ConfigError(f"{path} is not valid TOML: {error}") from error
    except SettingError as error:
        line = line_of_key(content, error.section, error.key)
        raise ConfigError(error.message + (f" (line {line})" if line else "")) from error


def from_table(table: Mapping[str, Any], source: str | None, flags: GlobalFlags) -> Config:
    """Build a `Config` from parsed TOML. Relative paths are resolved against the working
    directory."""
    where = source or "the configuration"
    _check_tls(table, where)
    values = parse_section(table, "", ROOT_KEYS, where)
    allow = flags.allow_world_readable_secrets
    if allow is None:
        allow = values.get("allow_world_readable_secrets", False)
    values["allow_world_readable_secrets"] = allow
    for name in ("metadata_dir", "metadata_snapshots_dir"):
        if name in values:
            values[name] = os.path.abspath(values[name])
    values["cluster_key_file"] = cluster_key_file(
        values.get("cluster_key_file"), values["metadata_dir"], source
    )
    values["data_dir"] = tuple(
        DataDirectory(**{**entry, "path": os.path.abspath(entry["path"])})
        for entry in values["data_dir"]
    )
    values["s3_api"] = _s3_api(table, where)
    for name, kind in _OPTIONAL_SECTIONS.items():
        if name in table:
            values[name] = kind(**_parse(table, name, where))
    admin, own = _parse(table, "admin", where), values["metadata_dir"]
    for name in ("admin_token", "metrics_token"):
        admin[name] = choose_secret(admin, name, f"admin.{name}", flags, allow, where, own)
    if _section(table, "admin", where).get("metrics_token") == "":
        admin["metrics_require_token"] = True  # Garage keeps /metrics closed too.
    values["admin"] = AdminConfig(**{k: v for k, v in admin.items() if not k.endswith("_file")})
    secret = choose_secret(values, "rpc_secret", "rpc_secret", flags, allow, where, own)
    if secret is None:
        joined = read_joined(own)
        secret = joined.get("rpc_secret")
        values = joined | values
    values["rpc_secret"] = None if secret is None else parse_rpc_secret(secret)
    values.pop("rpc_secret_file", None)
    values = {name: value for name, value in values.items() if name not in DB_ENGINE_KEYS}
    directories = [values["metadata_dir"], *(each.path for each in values["data_dir"])]
    config = Config(**values, source=source, warnings=_warnings(table, where, directories))
    for name in ("admin_token", "metrics_token"):
        if is_placeholder(admin[name] or ""):
            config = with_placeholder_setting(config, secret_origin(admin, name, flags))
    return config


def with_placeholder_setting(config: Config, name: str) -> Config:
    """Record for the log and for `troubles` that a setting's secret is a placeholder."""
    warning = (
        f"{name} is ignored: its value is a placeholder, such as $NAME or $(command), that nothing"
        " has replaced. Run `openssl rand -hex 32`, put its output there, and restart the node"
    )
    return replace(
        config,
        warnings=(*config.warnings, warning),
        placeholder_settings=(*config.placeholder_settings, name),
    )


def require_rpc_secret(config: Config) -> bytes:
    """Return the network key, or raise a ConfigError that explains how to set one."""
    if config.rpc_secret is None:
        raise ConfigError(
            f"{config.source or 'the configuration'} has no rpc_secret: set rpc_secret or"
            " rpc_secret_file (generate one with: openssl rand -hex 32), or join a cluster with"
            " `garage-lite node join`"
        )
    return config.rpc_secret


def embedded_directory(environ: Mapping[str, str]) -> str:
    """Return the directory in which a node without a configuration file stores everything."""
    data_home = environ.get("XDG_DATA_HOME", "")
    if not os.path.isabs(data_home):
        home = environ.get("HOME") or os.path.expanduser("~")
        data_home = os.path.join(home, ".local", "share")
    return os.path.join(data_home, "garage-lite")


def embedded(environ: Mapping[str, str], flags: GlobalFlags, entropy: Entropy | None) -> Config:
    """Return the built-in default configuration: a single node on loopback, in one directory.

    A server passes `entropy`, and the RPC secret is then generated on first use. A client passes
    None, and a missing secret then raises ConfigError.
    """
    directory = embedded_directory(environ)
    secret_file = os.path.join(directory, "rpc_secret")
    own = flags.rpc_secret is None and flags.rpc_secret_file is None
    if own and not os.path.exists(secret_file):
        if entropy is None and os.path.exists(APPLIANCE_CODE_FILE):
            raise ConfigError(
                "this box is not set up yet: open its console in a browser, and enter the code"
                " that `garage-lite setup-code` prints"
            )
        if entropy is None:
            raise ConfigError(
                f"no configuration: {DEFAULT_CONFIG_FILE} does not exist and no node was started"
                f" without one (nothing in {directory}); pass -c FILE or set GARAGE_CONFIG_FILE"
            )
        write_secret(secret_file, entropy.token(RPC_SECRET_BYTES).hex())
    config = from_table(embedded_table(directory), None, flags)
    if not own:
        return config
    text = read_secret(secret_file, allow_world_readable=True)  # The node restores its mode.
    return replace(config, rpc_secret=parse_rpc_secret(text))


def embedded_table(directory: str) -> dict[str, Any]:
    """Return the settings of a node without a configuration file, as parsed TOML."""
    return {
        "metadata_dir": os.path.join(directory, "meta"),
        "data_dir": os.path.join(directory, "data"),
        "replication_factor": 1,
        "rpc_bind_addr": "127.0.0.1:3901",
        "rpc_public_addr": "127.0.0.1:3901",
        "s3_api": {"api_bind_addr": "127.0.0.1:3900", "s3_region": "garage"},
        "admin": {"api_bind_addr": "127.0.0.1:3903"},
    }


def rpc_address(config: Config) -> Address:
    """Return the address at which a local CLI reaches the node: its bind address, or loopback if
    that is a wildcard."""
    bound = config.rpc_bind_addr
    if isinstance(bound, TcpAddress) and bound.host in ("::", "0.0.0.0"):
        return TcpAddress("127.0.0.1", bound.port)
    return bound


def _section(table: Mapping[str, Any], name: str, where: str) -> Mapping[str, Any]:
    section = table.get(name, {})
    if not isinstance(section, dict):
        raise ConfigError(f"{where}: [{name}] must be a section")
    return section


def _parse(table: Mapping[str, Any], name: str, where: str) -> dict[str, Any]:
    return parse_section(_section(table, name, where), name, SECTIONS[name], where, table)


def _s3_api(table: Mapping[str, Any], where: str) -> S3ApiConfig:
    """Parse [s3_api]. As in Garage 2.5, URLs must be path-style if there is no root domain."""
    if "s3_api" not in table:
        raise ConfigError(f"{where}: the section [s3_api] is missing")
    parsed = S3ApiConfig(**_parse(table, "s3_api", where))
    if parsed.root_domain is None:
        if parsed.public_endpoint_path_style is False:
            raise ConfigError(
                f"{where}: s3_api.public_endpoint_path_style = false needs s3_api.root_domain"
            )
        parsed = replace(parsed, public_endpoint_path_style=True)
    return parsed


def _check_tls(table: Mapping[str, Any], where: str) -> None:
    """Raise ConfigError if a section has a certificate without a key, or a key without a
    certificate."""
    for name in SECTIONS:
        section = _section(table, name, where)
        if ("tls_certificate" in section) != ("tls_key" in section):
            raise ConfigError(
                f"{where}: {name}.tls_certificate and {name}.tls_key must be set together"
            )


def _warnings(table: Mapping[str, Any], where: str, directories: list[str]) -> tuple[str, ...]:
    warnings = [
        f"{where}: using {path}, which exists in a folder named ~ and not in the home directory."
        " Write this absolute path in the configuration"
        for path in directories
        if "/~/" in f"{path}/" and f"{path}/".startswith(f"{os.path.abspath('~')}/")
    ]
    if ignored := ", ".join(ignored_keys(table)):
        warnings.append(f"{where}: these settings have no effect and are ignored: {ignored}")
    for name, text in written_sizes(table):
        if warning := decimal_point_warning(text):
            warnings.append(f"{where}: {name}: {warning}")
    return tuple(warnings)
