"""The table of commands, with their names, arguments, options and implementing functions.

It includes every command of Garage 2.5, among them those for buckets, access keys and admin tokens.
The help text, shell completion and the manual's test read this table.
"""

from __future__ import annotations

from typing import Final

from garage_lite.cli.access_grammar import ACCESS
from garage_lite.cli.domain_grammar import DOMAIN
from garage_lite.cli.encryption_grammar import ENCRYPTION
from garage_lite.cli.import_grammar import IMPORTS
from garage_lite.cli.loss_grammar import LOSSES
from garage_lite.cli.mirror_grammar import MIRRORS
from garage_lite.cli.notification_grammar import NOTIFICATIONS
from garage_lite.cli.protection_grammar import PROTECTION
from garage_lite.cli.shell.command import Commands, Option, Positional, command, flag, value_option
from garage_lite.cli.versions_grammar import VERSIONS

_YES: Final = flag("--yes", "Confirm the operation")
_LOCAL: Final = value_option("--local", "KEY", "Use a local alias of this access key", kind="key")
_EXPIRES: Final = value_option("--expires-in", "DURATION", "Valid for this long, for example 90d")
_NEVER: Final = flag("--never-expires", "Never expire")
_SCOPE: Final = value_option("--scope", "NAMES", "Allowed API endpoints, separated by commas, or *")
_PERMISSIONS: Final = (
    Option(("--key",), "Access key: id, name or unique prefix", "KEY", required=True, kind="key"),
    flag("--read", "Permission to read objects"),
    flag("--write", "Permission to write objects"),
    flag("--owner", "Permission to change the bucket's settings"),
)
_BUCKET: Final = Positional("BUCKET", "Bucket: global alias, id or id prefix", kind="bucket")
_KEY: Final = Positional("KEY", "Access key: id, name or unique prefix", kind="key")
_TOKEN: Final = Positional("TOKEN", "Token: id, name or unique prefix", kind="token")
_BACKUP_FOLDER: Final = Positional("DIR", "Backup folder", kind="file")
_FORCE_FOLDER: Final = flag("--force", "Use an empty folder even if it was on another disk before")

BUCKETS: Final = (
    command("bucket list", "List buckets", run="remote.bucket:list_buckets"),
    command("bucket info", "Show a bucket's details", _BUCKET, run="remote.bucket:info"),
    command(
        "bucket create",
        "Create a bucket",
        Positional("BUCKET", "Bucket name"),
        run="remote.bucket:create",
    ),
    command("bucket delete", "Delete an empty bucket", _YES, _BUCKET, run="remote.bucket:delete"),
    command(
        "bucket restore",
        "Restore a versioned bucket to its state at an earlier time",
        _BUCKET,
        Option(("--to",), 'For example "2026-01-31 18:30" or "2 hours ago"', "TIME", required=True),
        value_option("--prefix", "PREFIX", "Restore only keys with this prefix"),
        flag("--yes", "Restore; without this, only show a preview"),
        run="remote.bucket_restore:restore",
    ),
    command(
        "bucket restore-status",
        "Follow the latest restore of a bucket and show its report",
        _BUCKET,
        flag("--cancel", "Stop the running restore and previews"),
        run="remote.bucket_restore:status",
    ),
    command(
        "bucket alias",
        "Add an alias to a bucket",
        _BUCKET,
        Positional("NEW-NAME", "Alias"),
        _LOCAL,
        run="remote.bucket:alias",
    ),
    command(
        "bucket unalias",
        "Remove an alias from a bucket",
        Positional("NAME", "Alias", kind="bucket"),
        _LOCAL,
        run="remote.bucket:unalias",
    ),
    command(
        "bucket allow",
        "Grant a key permissions on a bucket",
        _BUCKET,
        *_PERMISSIONS,
        run="remote.bucket:allow",
    ),
    command(
        "bucket deny",
        "Revoke a key's permissions on a bucket",
        _BUCKET,
        *_PERMISSIONS,
        run="remote.bucket:deny",
    ),
    command(
        "bucket website",
        "Enable or disable website hosting for a bucket",
        flag("--allow", "Enable website hosting"),
        flag("--deny", "Disable website hosting"),
        value_option(
            "--index-document", "KEY", "Index document, for paths that end in / [index.html]", "-i"
        ),
        value_option("--error-document", "KEY", "Error document", "-e"),
        _BUCKET,
        run="remote.bucket:website",
    ),
    command(
        "bucket set-quotas",
        "Set a bucket's quotas",
        _BUCKET,
        value_option("--max-size", "SIZE", "Maximum size, for example 30GiB, or none"),
        value_option("--max-objects", "N", "Maximum number of objects, or none"),
        run="remote.bucket:set_quotas",
    ),
    *ACCESS,
    *ENCRYPTION,
    *VERSIONS,
    command(
        "bucket cleanup-incomplete-uploads",
        "Abort old multipart uploads",
        value_option("--older-than", "DURATION", "Minimum age of the uploads [1d]"),
        Positional("BUCKET", "Buckets", many=True, kind="bucket"),
        run="remote.bucket:cleanup_uploads",
    ),
    command(
        "bucket inspect-object",
        "Show how an object is stored",
        _BUCKET,
        Positional("OBJECT", "The object's key"),
        run="remote.bucket:inspect_object",
    ),
)

_CREATE_BUCKET: Final = flag("--create-bucket", "Permission to create buckets through the S3 API")

KEYS: Final = (
    command("key list", "List access keys", run="remote.key:list_keys"),
    command(
        "key info",
        "Show an access key's details",
        _KEY,
        flag("--show-secret", "Also show the secret key"),
        flag("--key-id", "Print only the key id"),
        flag("--secret-key", "Print only the secret key"),
        run="remote.key:info",
    ),
    command(
        "key create",
        "Create an access key",
        Positional("NAME", "Key name [Unnamed key]", required=False),
        _EXPIRES,
        run="remote.key:create",
    ),
    command(
        "key rename",
        "Rename an access key",
        _KEY,
        Positional("NEW-NAME", "Alias"),
        run="remote.key:rename",
    ),
    command(
        "key set", "Change a key's expiry", _KEY, _EXPIRES, _NEVER, run="remote.key:set_expiry"
    ),
    command("key delete", "Delete an access key", _KEY, _YES, run="remote.key:delete"),
    command("key delete-expired", "Delete expired keys", _YES, run="remote.key:delete_expired"),
    command(
        "key allow",
        "Grant a key permission to create buckets",
        _KEY,
        _CREATE_BUCKET,
        run="remote.key:allow",
    ),
    command(
        "key deny",
        "Revoke a key's permission to create buckets",
        _KEY,
        _CREATE_BUCKET,
        run="remote.key:deny",
    ),
    command(
        "key import",
        "Import an existing access key",
        Positional("KEY-ID", "Access key id"),
        Positional("SECRET-KEY", "Secret key"),
        Option(("-n",), "Key name [Imported key]", "NAME"),
        _YES,
        run="remote.key:import_key",
    ),
    command(
        "key export-env",
        "Print a key as environment variables",
        _KEY,
        value_option("--prefix", "TEXT", "Prefix of the variable names [AWS_]"),
        run="remote.key:export_environment",
    ),
)

TOKENS: Final = (
    command("admin-token list", "List Admin API tokens", run="remote.admin_token:list_tokens"),
    command("admin-token info", "Show a token", _TOKEN, run="remote.admin_token:info"),
    command(
        "admin-token create",
        "Create a token",
        Positional("NAME", "Bucket name", required=False),
        _EXPIRES,
        _SCOPE,
        flag("--quiet", "Print only the token", "-q"),
        run="remote.admin_token:create",
    ),
    command(
        "admin-token rename",
        "Rename a token",
        _TOKEN,
        Positional("NEW-NAME", "Alias"),
        run="remote.admin_token:rename",
    ),
    command(
        "admin-token set",
        "Change a token's expiry or scope",
        _TOKEN,
        _EXPIRES,
        _NEVER,
        value_option("--scope", "NAMES", "Allowed endpoints, or +NAMES to add, -NAMES to remove"),
        run="remote.admin_token:set_token",
    ),
    command("admin-token delete", "Delete a token", _TOKEN, _YES, run="remote.admin_token:delete"),
    command(
        "admin-token delete-expired",
        "Delete expired tokens",
        _YES,
        run="remote.admin_token:delete_expired",
    ),
)


GLOBAL_OPTIONS: Final = (
    value_option(
        "--config",
        "FILE",
        "Configuration file [GARAGE_CONFIG_FILE, /etc/garage.toml]",
        "-c",
        "file",
    ),
    value_option("--rpc-host", "ID@HOST:PORT", "Node to connect to [GARAGE_RPC_HOST]", "-h"),
    value_option("--rpc-secret", "HEX", "The cluster's secret [GARAGE_RPC_SECRET]", "-s"),
    value_option(
        "--rpc-secret-file",
        "FILE",
        "File with the cluster's secret [GARAGE_RPC_SECRET_FILE]",
        kind="file",
    ),
    value_option("--admin-token", "TOKEN", "Admin API token [GARAGE_ADMIN_TOKEN]"),
    value_option(
        "--admin-token-file",
        "FILE",
        "File with the Admin API token [GARAGE_ADMIN_TOKEN_FILE]",
        kind="file",
    ),
    value_option("--metrics-token", "TOKEN", "Metrics token [GARAGE_METRICS_TOKEN]"),
    value_option(
        "--metrics-token-file",
        "FILE",
        "File with the metrics token [GARAGE_METRICS_TOKEN_FILE]",
        kind="file",
    ),
    flag("--allow-world-readable-secrets", "Accept secret files that others can read"),
)

_ALL_NODES: Final = flag("--all-nodes", "Run on all nodes of the cluster", "-a")
_NODE_OPTION: Final = value_option(
    "--node", "NODE", "Run on this node: id or unique prefix", kind="node"
)
_NODE: Final = Positional("NODE", "Node id, or a unique prefix", kind="node")
_FOLLOW: Final = flag("--follow", "Show progress until it finishes", "-f")


SHELLS: Final = {
    "bash": 'eval "$(garage-lite completions bash)"',
    "zsh": 'eval "$(garage-lite completions zsh)"',
    "fish": "garage-lite completions fish | source",
}

_NODE_COMMANDS: Final = (
    command(
        "server",
        "Run the node",
        Positional(
            "VOLUME",
            "Keep the configuration and the data in this directory, and listen on MinIO's ports",
            required=False,
            many=True,
            kind="file",
        ),
        value_option("--address", "ADDRESS", "With a volume: address of the S3 API [:9000]"),
        value_option(
            "--console-address", "ADDRESS", "With a volume: address of the console [:9001]"
        ),
        flag("--single-node", "Create a single-node layout automatically"),
        flag(
            "--default-access-key",
            "Create the key given by GARAGE_DEFAULT_ACCESS_KEY and GARAGE_DEFAULT_SECRET_KEY",
        ),
        flag("--default-bucket", "Create the bucket GARAGE_DEFAULT_BUCKET for that key"),
        run="local.server:server",
    ),
    command(
        "appliance",
        "Run a node that is set up in the browser",
        value_option("--directory", "DIR", "Settings directory [/var/lib/garage-lite]", "-d"),
        Option(("--console",), "Address of the console; may be repeated", "ADDRESS", True),
        value_option("--s3", "ADDRESS", "Address of the S3 API [[::]:3900]"),
        value_option("--rpc", "ADDRESS", "Address for connections from other nodes [[::]:3901]"),
        value_option("--web", "ADDRESS", "Address for websites [[::]:3902]"),
        value_option(
            "--caretaker",
            "SOCKET",
            "Socket of the privileged helper [/run/garage-lite-caretaker.socket]",
            kind="file",
        ),
        Option(
            ("--code-file",),
            "Write the setup code to this file until it is used; may be repeated",
            "FILE",
            True,
            kind="file",
        ),
        value_option(
            "--card",
            "DIR",
            "The memory card's first partition, whose garage-lite.toml may set the setup code",
            kind="file",
        ),
        run="local.appliance:appliance",
    ),
    command(
        "setup-code",
        "Print the setup code for setting the console's first password",
        value_option("--directory", "DIR", "Settings directory [/var/lib/garage-lite]", "-d"),
        run="local.appliance:setup_code",
    ),
    command(
        "reset-admin",
        "Reset the console password, and print a code to set a new one",
        value_option("--directory", "DIR", "Settings directory [/var/lib/garage-lite]", "-d"),
        run="local.appliance:reset_admin",
    ),
    command(
        "update",
        "Install a new version, and roll back if it fails to start",
        flag("--downgrade", "Allow an older version"),
        flag("--no-way-back", "Allow a version that can't be rolled back"),
        Positional(
            "SOURCE", "An .update file, or a folder or https URL that contains one", kind="file"
        ),
        run="local.update:update",
    ),
    command("status", "List the cluster's nodes and their status", run="remote.status:status"),
    command(
        "health",
        "Show the cluster's health; exit code 1 if it is unavailable",
        flag("--quiet", "Print nothing", "-q"),
        run="remote.status:health",
    ),
    command(
        "node id",
        "Print this node's id and address",
        flag("--quiet", "Print only the key id", "-q"),
        run="local.server:node_id",
    ),
    command(
        "node connect",
        "Connect to a node",
        Positional("PEER", "<64 hex digits>@<host>:<port>"),
        run="remote.nodes:connect",
    ),
    command(
        "node invite",
        "Create a join string that lets one new node join the cluster",
        value_option("--expires-in", "DURATION", "Valid for this long [24h]"),
        flag("--quiet", "Print only the join string", "-q"),
        run="remote.nodes:invite",
    ),
    command(
        "node invitations", "List this node's open invitations", run="remote.nodes:invitations"
    ),
    command(
        "node revoke",
        "Revoke an invitation",
        Positional("ID", "Invitation id, or a unique prefix"),
        run="remote.nodes:revoke",
    ),
    command(
        "node join",
        "Join a cluster with a join string; the node must be stopped",
        Positional("STRING", "The join string", many=True),
        run="local.join:join",
    ),
    command(
        "node admit",
        "Admit a node to the cluster, even one that was removed",
        Positional("ID", "Full node id (64 hex digits)"),
        run="remote.nodes:admit",
    ),
    command(
        "node remove",
        "Remove a node from the cluster and refuse its connections",
        _YES,
        Positional("ID", "Node id, or a unique prefix", kind="node"),
        run="remote.nodes:remove",
    ),
    command(
        "node limit",
        "Show or set a node's storage limit",
        _ALL_NODES,
        _NODE_OPTION,
        Positional("SIZE", "New limit, for example 500G, or `none`", required=False),
        run="remote.nodes:limit",
    ),
    command(
        "node reachable",
        "Check whether other nodes can connect to this one",
        run="remote.health:reachable",
    ),
    command(
        "events", "List past problems in the cluster, newest first", run="remote.health:events"
    ),
    command(
        "troubles",
        "List current problems and their fixes; exit code 1 if there are any",
        run="remote.health:troubles",
    ),
    command(
        "recovery-kit create",
        "Save this node's identity in an encrypted file; not a backup",
        value_option("--output", "FILE", "File to write the recovery kit to", "-o", "file"),
        run="local.recovery:create",
    ),
    command(
        "recovery-kit restore",
        "Restore a stopped node's identity, but not its files",
        Positional("FILE", "Recovery kit file", kind="file"),
        run="local.recovery:restore",
    ),
    command(
        "cluster-key list",
        "List the cluster keys used for SSE-S3",
        run="local.cluster_key:list_keys",
    ),
    command("cluster-key rotate", "Use a new key for new objects", run="local.cluster_key:rotate"),
    command(
        "cluster-key import",
        "Restore lost cluster keys on a running node",
        Positional("FILE", "A recovery kit, a backup folder or a key file", kind="file"),
        run="local.cluster_key:import_keys",
    ),
    command(
        "cluster-key give-up",
        "Stop reporting a key that is permanently lost",
        Positional("ID", "The key's id"),
        _YES,
        run="local.cluster_key:give_up",
    ),
    command(
        "backup create",
        "Back up a single node into a folder, or update the backup there",
        _BACKUP_FOLDER,
        flag("--verify", "Also verify the blocks already in the folder, and replace damaged ones"),
        _FORCE_FOLDER,
        run="local.backup:create_backup",
    ),
    command(
        "backup verify",
        "Check every file of a backup",
        _BACKUP_FOLDER,
        run="local.backup:verify_backup",
    ),
    command(
        "backup restore",
        "Restore a backup to an empty, stopped node",
        _BACKUP_FOLDER,
        value_option(
            "--into", "DIR", "Restore to this directory instead of the original paths", kind="file"
        ),
        value_option("--directory", "DIR", "Restore for the appliance in DIR", kind="file"),
        value_option("--owner", "USER", "As root: the user who will run the node"),
        flag("--partial", "Restore even if some blocks are missing or damaged"),
        flag("--last-complete", "If the newest backup is incomplete, use the last complete one"),
        run="local.backup:restore_backup",
    ),
    command(
        "backup schedule",
        "Schedule regular backups",
        Positional("DIR", "A folder that the node may write to", required=False, kind="file"),
        value_option("--every", "DURATION", "The interval, for example 6h [1d]"),
        flag("--off", "Turn scheduled backups off"),
        _FORCE_FOLDER,
        run="local.backup:schedule",
    ),
    command("backup run", "Run the scheduled backup now", run="local.backup:run_now"),
    command("backup status", "Show the schedule and the last backup", run="local.backup:status"),
    command(
        "stats",
        "Show statistics of the node and the cluster",
        _ALL_NODES,
        _NODE_OPTION,
        run="remote.status:stats",
    ),
    command(
        "worker list",
        "List background workers",
        flag("--busy", "Show only busy workers", "-b"),
        flag("--errors", "Show only workers with errors", "-e"),
        _NODE_OPTION,
        run="remote.maintenance:worker_list",
    ),
    command(
        "worker info",
        "Show a worker's details",
        Positional("TID", "Task id", kind="worker"),
        _NODE_OPTION,
        run="remote.maintenance:worker_info",
    ),
    command(
        "worker get",
        "Show the workers' variables",
        _ALL_NODES,
        _NODE_OPTION,
        Positional(
            "VARIABLE", "Variable name; all variables if omitted", required=False, kind="variable"
        ),
        run="remote.maintenance:worker_get",
    ),
    command(
        "worker set",
        "Set a worker variable",
        _ALL_NODES,
        _NODE_OPTION,
        Positional("VARIABLE", "Variable name", kind="variable"),
        Positional("VALUE", "New value"),
        run="remote.maintenance:worker_set",
    ),
    command(
        "block list-errors",
        "List blocks that failed to resync",
        _NODE_OPTION,
        run="remote.blocks:block_errors",
    ),
    command(
        "block info",
        "Show a block's references",
        Positional("HASH", "Block hash, or a unique prefix"),
        run="remote.blocks:block_info",
    ),
    command(
        "block retry-now",
        "Retry the resync of blocks now",
        flag("--all", "Retry all blocks with errors"),
        _NODE_OPTION,
        Positional("HASH", "Block hashes", required=False, many=True),
        run="remote.blocks:block_retry",
    ),
    command(
        "block purge",
        "Permanently delete all objects that use these blocks",
        _YES,
        Positional("HASH", "Block hashes", many=True),
        run="remote.blocks:block_purge",
    ),
    *LOSSES,
    command(
        "meta snapshot",
        "Take a snapshot of the metadata",
        flag("--all", "Run on all nodes of the cluster", "-a"),
        _NODE_OPTION,
        run="remote.maintenance:snapshot",
    ),
    command(
        "meta compact",
        "Free the space of deleted metadata",
        flag("--all", "Run on all nodes of the cluster", "-a"),
        _NODE_OPTION,
        run="remote.maintenance:compact",
    ),
    command(
        "convert-db",
        "Convert a metadata database",
        Option(("-i",), "Input path", "PATH", required=True),
        Option(("-a",), "Input engine", "ENGINE", required=True),
        Option(("-o",), "Output path", "PATH", required=True),
        Option(("-b",), "Output engine", "ENGINE", required=True),
        value_option("--lmdb-map-size", "SIZE", "Accepted for compatibility; has no effect"),
        run="local.unsupported:convert_db",
    ),
    command(
        "json-api",
        "Call an endpoint of the Admin API and print its JSON",
        Positional("ENDPOINT", "Endpoint name, for example GetClusterStatus", kind="endpoint"),
        Positional("JSON", "Parameters; - reads them from standard input", required=False),
        run="remote.maintenance:json_api",
    ),
    command(
        "completions",
        "Print a completion script",
        Positional("SHELL", "Shell name", choices=SHELLS),
        run="completions:completions",
    ),
    command(
        "caretaker",
        "Run the appliance's privileged helper; started by systemd",
        value_option("--user", "NAME", "User that the node runs as [garage-lite]"),
        hidden=True,
        run="local.privileged:caretaker",
    ),
    command(
        "admin-api-schema",
        "Print the Admin API's schema",
        run="local.schema:print_schema",
        hidden=True,
    ),
    command(
        "completion-words",
        "Print shell completions for a command line",
        Positional("LINE", "The command line typed so far"),
        hidden=True,
        run="completions:words",
    ),
)

REPAIRS: Final = {
    "tables": "Sync all metadata tables",
    "blocks": "Check and sync every block",
    "versions": "Propagate deletions of objects",
    "mpu": "Propagate deletions of multipart uploads",
    "block-refs": "Propagate deletions of versions",
    "block-rc": "Recount block references",
    "aliases": "Fix bucket aliases",
    "rebalance": "Move blocks to the correct data directory",
    "clear-resync-queue": "Empty the block resync queue; run `repair blocks` afterwards",
    "scrub": "Read and check every block: start, pause, resume or cancel",
}
SCRUB_STEPS: Final = {
    "start": "Start a scrub now",
    "pause": "Pause for one day",
    "resume": "Resume now",
    "cancel": "Cancel this scrub; the next one starts as scheduled",
}
OFFLINE_REPAIRS: Final = {
    "object_counters": "Object and byte counters of buckets",
    "k2v_item_counters": "K2V items",
}

_REPAIRS: Final = (
    command(
        "repair",
        "Check and repair stored data",
        _ALL_NODES,
        _NODE_OPTION,
        _YES,
        _FOLLOW,
        Positional("WHAT", "Type of repair", choices=REPAIRS),
        Positional("STEP", "Scrub command", required=False, choices=SCRUB_STEPS),
        run="remote.maintenance:repair",
    ),
    command(
        "offline-repair",
        "Recount bucket contents; not needed in Garage Lite",
        _YES,
        Positional("WHAT", "Type of repair", choices=OFFLINE_REPAIRS),
        run="local.unsupported:offline_repair",
    ),
    command(
        "doctor",
        "Check, and optionally repair, the disks of a stopped node",
        value_option(
            "--report", "FILE", "Write the findings as JSON to this new file", kind="file"
        ),
        flag("--repair", "Repair the damage; damaged files are quarantined, never deleted"),
        flag("--blocks", "Also read and verify every block"),
        value_option(
            "--metadata-dir",
            "DIR",
            "Metadata directory to check instead of the configured one",
            kind="file",
        ),
        Option(
            ("--data-dir",),
            "Data directory to check instead of the configured ones; may be repeated",
            "DIR",
            True,
            kind="file",
        ),
        run="local.doctor:doctor",
    ),
    command(
        "export",
        "Export a bucket as ordinary files",
        Positional("BUCKET", "Bucket name or id", kind="bucket"),
        Positional("DIR", "A new or empty directory, or that of an earlier export", kind="file"),
        flag("--all-versions", "Also export versions that are not current"),
        Option(("--sse-c-key-file",), "An SSE-C key; may be repeated", "FILE", True, kind="file"),
        flag("--offline", "Read the disks of a stopped node instead of connecting to it"),
        value_option("--metadata-dir", "DIR", "Read this metadata directory offline", kind="file"),
        Option(
            ("--data-dir",),
            "Data directory to read offline; may be repeated",
            "DIR",
            True,
            kind="file",
        ),
        value_option(
            "--cluster-key-file", "FILE", "Cluster key file, for SSE-S3 objects", kind="file"
        ),
        run="local.export:export",
    ),
)

_LAYOUT: Final = (
    command(
        "layout assign",
        "Assign a role to nodes",
        Positional("NODE", "Node ids, or unique prefixes", many=True, kind="node"),
        value_option("--zone", "ZONE", "Zone the node is in", "-z"),
        value_option("--capacity", "SIZE", "Storage capacity, for example 500G", "-c"),
        flag("--gateway", "Make the node a gateway, which stores no data", "-g"),
        Option(("-t", "--tag"), "A tag; may be repeated", "TAG", many=True),
        Option(("--replace",), "Node it replaces; may be repeated", "NODE", True, kind="node"),
        run="remote.layout:assign",
    ),
    command("layout remove", "Remove a node's role", _NODE, run="remote.layout:remove"),
    command(
        "layout config",
        "Set layout parameters",
        value_option(
            "--redundancy", "N|none|max", "Minimum number of zones that store each object", "-r"
        ),
        run="remote.layout:configure",
    ),
    command("layout show", "Show the layout and the staged changes", run="remote.layout:show"),
    command(
        "layout apply",
        "Apply the staged changes",
        value_option("--version", "N", "Number of the new layout version, as a safety check"),
        run="remote.layout:apply",
    ),
    command("layout revert", "Discard the staged changes", _YES, run="remote.layout:revert"),
    command("layout history", "Show the history of layout versions", run="remote.layout:history"),
    command(
        "layout skip-dead-nodes",
        "Finish a layout change without nodes that are permanently offline",
        Option(("--version",), "Layout version to advance to", "N", required=True),
        flag("--allow-missing-data", "Accept the loss of data that only those nodes have"),
        run="remote.layout:skip_dead_nodes",
    ),
)

COMMANDS: Final[Commands] = {
    each.path: each
    for group in (
        _NODE_COMMANDS,
        _LAYOUT,
        BUCKETS,
        PROTECTION,
        KEYS,
        TOKENS,
        NOTIFICATIONS,
        IMPORTS,
        MIRRORS,
        DOMAIN,
        _REPAIRS,
    )
    for each in group
}
