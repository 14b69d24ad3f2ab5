"""The table of commands, with their names, arguments, options and implementing functions.

It includes every command of Garage 2.5. The help text, shell completion and the manual all use
this table. `arguments` has the shared arguments. Each other module has one group of commands and is
named after their first word, except for these:

    service   `server`, `appliance`, `setup-code`, `reset-admin` and `update`
    node      also `status`, `health`, `events` and `troubles`
    worker    also `stats`
    tools     `convert-db`, `json-api`, `completions` and the hidden commands
    repair    also `offline-repair`, `doctor` and `export`

A new first word also needs an entry in shell/contents.py.
"""

from typing import Final

from garage_lite.cli.grammar import (
    account,
    admin_token,
    auto_update,
    backup,
    block,
    bucket,
    cluster_key,
    disk,
    domain,
    dynamic_dns,
    friend,
    imports,
    key,
    layout,
    loss,
    meta,
    mirror,
    node,
    notification,
    recovery_kit,
    repair,
    service,
    tools,
    worker,
)
from garage_lite.cli.shell.command import Commands, flag, value_option

GLOBAL_OPTIONS: Final = (
    value_option(
        "--config", "FILE", "Configuration file [GARAGE_CONFIG_FILE, /etc/garage.toml]", "-c"
    ),
    value_option("--rpc-host", "ID@HOST:PORT", "Node to connect to [GARAGE_RPC_HOST]", "-h"),
    value_option("--rpc-secret", "HEX", "The cluster's secret [GARAGE_RPC_SECRET]", "-s"),
    value_option(
        "--rpc-secret-file", "FILE", "File with the cluster's secret [GARAGE_RPC_SECRET_FILE]"
    ),
    value_option("--admin-token", "TOKEN", "Admin API token [GARAGE_ADMIN_TOKEN]"),
    value_option(
        "--admin-token-file", "FILE", "File with the Admin API token [GARAGE_ADMIN_TOKEN_FILE]"
    ),
    value_option("--metrics-token", "TOKEN", "Metrics token [GARAGE_METRICS_TOKEN]"),
    value_option(
        "--metrics-token-file", "FILE", "File with the metrics token [GARAGE_METRICS_TOKEN_FILE]"
    ),
    flag("--allow-world-readable-secrets", "Accept secret files that others can read"),
)

_GROUPS: Final = (
    *(service, node, recovery_kit, cluster_key, backup, friend, worker, block, disk, loss, meta),
    *(tools, layout, bucket, key, account, admin_token, notification, imports, mirror, domain),
    *(dynamic_dns, auto_update, repair),
)

COMMANDS: Final[Commands] = {each.path: each for group in _GROUPS for each in group.COMMANDS}
