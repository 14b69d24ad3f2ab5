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
from garage_lite.cli.mirror_grammar import MIRRORS
from garage_lite.cli.notification_grammar import NOTIFICATIONS
from garage_lite.cli.protection_grammar import PROTECTION
from garage_lite.cli.shell.command import Commands, Option, Positional, command, flag, value_option
from garage_lite.cli.versions_grammar import VERSIONS

_YES: Final = flag("--yes", "Really do it")
_LOCAL: Final = value_option("--local", "KEY", "In the name space of this access key", kind="key")
_EXPIRES: Final = value_option("--expires-in", "DURATION", "Valid for this long, for example 90d")
_NEVER: Final = flag("--never-expires", "Valid for ever")
_SCOPE: Final = value_option(
    "--scope", "NAMES", "API endpoints it may use, separated by commas, or *"
)
_PERMISSIONS: Final = (
    Option(("--key",), "Access key: id, name or unique prefix", "KEY", required=True, kind="key"),
    flag("--read", "Reading objects"),
    flag("--write", "Writing objects"),
    flag("--owner", "Settings of the bucket"),
)
_BUCKET: Final = Positional(
    "BUCKET", "Bucket: a global alias, or an id or its prefix", kind="bucket"
)
_KEY: Final = Positional("KEY", "Access key: id, name or unique prefix", kind="key")
_TOKEN: Final = Positional("TOKEN", "Token: id, name or unique prefix", kind="token")
_BACKUP_FOLDER: Final = Positional("DIR", "The folder of the backup", kind="file")
_FORCE_FOLDER: Final = flag("--force", "Use an empty folder although it was on another disk before")

BUCKETS: Final = (
    command("bucket list", "List buckets", run="remote.bucket:list_buckets"),
    command("bucket info", "Show a bucket", _BUCKET, run="remote.bucket:info"),
    command(
        "bucket create",
        "Make a bucket",
        Positional("BUCKET", "Its name"),
        run="remote.bucket:create",
    ),
    command("bucket delete", "Delete an empty bucket", _YES, _BUCKET, run="remote.bucket:delete"),
    command(
        "bucket restore",
        "Restore a versioned bucket to its state at an earlier time",
        _BUCKET,
        Option(("--to",), 'For example "2026-01-31 18:30" or "2 hours ago"', "TIME", required=True),
        value_option("--prefix", "PREFIX", "Only the keys that start with this"),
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
        "Give a bucket another name",
        _BUCKET,
        Positional("NEW-NAME", "The name"),
        _LOCAL,
        run="remote.bucket:alias",
    ),
    command(
        "bucket unalias",
        "Take a name from a bucket",
        Positional("NAME", "The name", kind="bucket"),
        _LOCAL,
        run="remote.bucket:unalias",
    ),
    command(
        "bucket allow", "Let a key use a bucket", _BUCKET, *_PERMISSIONS, run="remote.bucket:allow"
    ),
    command(
        "bucket deny", "Take that away again", _BUCKET, *_PERMISSIONS, run="remote.bucket:deny"
    ),
    command(
        "bucket website",
        "Serve a bucket as a web site",
        flag("--allow", "Serve it"),
        flag("--deny", "Don't"),
        value_option("--index-document", "KEY", "For paths that end in / [index.html]", "-i"),
        value_option("--error-document", "KEY", "For errors", "-e"),
        _BUCKET,
        run="remote.bucket:website",
    ),
    command(
        "bucket set-quotas",
        "Limit a bucket",
        _BUCKET,
        value_option("--max-size", "SIZE", "For example 30GiB, or none"),
        value_option("--max-objects", "N", "A number, or none"),
        run="remote.bucket:set_quotas",
    ),
    *ACCESS,
    *ENCRYPTION,
    *VERSIONS,
    command(
        "bucket cleanup-incomplete-uploads",
        "Abort old multipart uploads",
        value_option("--older-than", "DURATION", "At least this old [1d]"),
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

_CREATE_BUCKET: Final = flag("--create-bucket", "Make buckets by S3's CreateBucket")

KEYS: Final = (
    command("key list", "List access keys", run="remote.key:list_keys"),
    command(
        "key info",
        "Show a key",
        _KEY,
        flag("--show-secret", "With its secret"),
        flag("--key-id", "Print the id alone"),
        flag("--secret-key", "Print the secret alone"),
        run="remote.key:info",
    ),
    command(
        "key create",
        "Make a key",
        Positional("NAME", "Its name [Unnamed key]", required=False),
        _EXPIRES,
        run="remote.key:create",
    ),
    command(
        "key rename",
        "Rename a key",
        _KEY,
        Positional("NEW-NAME", "The name"),
        run="remote.key:rename",
    ),
    command(
        "key set", "Change a key's expiry", _KEY, _EXPIRES, _NEVER, run="remote.key:set_expiry"
    ),
    command("key delete", "Delete a key", _KEY, _YES, run="remote.key:delete"),
    command("key delete-expired", "Delete expired keys", _YES, run="remote.key:delete_expired"),
    command("key allow", "Let a key do more", _KEY, _CREATE_BUCKET, run="remote.key:allow"),
    command("key deny", "Take that away again", _KEY, _CREATE_BUCKET, run="remote.key:deny"),
    command(
        "key import",
        "Add a key made elsewhere",
        Positional("KEY-ID", "Its id"),
        Positional("SECRET-KEY", "Its secret"),
        Option(("-n",), "Its name [Imported key]", "NAME"),
        _YES,
        run="remote.key:import_key",
    ),
    command(
        "key export-env",
        "Print a key as environment variables",
        _KEY,
        value_option("--prefix", "TEXT", "Before each name [AWS_]"),
        run="remote.key:export_environment",
    ),
)

TOKENS: Final = (
    command("admin-token list", "List Admin API tokens", run="remote.admin_token:list_tokens"),
    command("admin-token info", "Show a token", _TOKEN, run="remote.admin_token:info"),
    command(
        "admin-token create",
        "Make a token",
        Positional("NAME", "Its name", required=False),
        _EXPIRES,
        _SCOPE,
        flag("--quiet", "Print the token alone", "-q"),
        run="remote.admin_token:create",
    ),
    command(
        "admin-token rename",
        "Rename a token",
        _TOKEN,
        Positional("NEW-NAME", "The name"),
        run="remote.admin_token:rename",
    ),
    command(
        "admin-token set",
        "Change a token",
        _TOKEN,
        _EXPIRES,
        _NEVER,
        value_option("--scope", "NAMES", "What it may use, or +NAMES to add, -NAMES to take away"),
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
    value_option("--rpc-host", "ID@HOST:PORT", "Node to talk to [GARAGE_RPC_HOST]", "-h"),
    value_option("--rpc-secret", "HEX", "The cluster's secret [GARAGE_RPC_SECRET]", "-s"),
    value_option(
        "--rpc-secret-file", "FILE", "File that holds it [GARAGE_RPC_SECRET_FILE]", kind="file"
    ),
    value_option("--admin-token", "TOKEN", "Admin API token [GARAGE_ADMIN_TOKEN]"),
    value_option(
        "--admin-token-file", "FILE", "File that holds it [GARAGE_ADMIN_TOKEN_FILE]", kind="file"
    ),
    value_option("--metrics-token", "TOKEN", "Metrics token [GARAGE_METRICS_TOKEN]"),
    value_option(
        "--metrics-token-file",
        "FILE",
        "File that holds it [GARAGE_METRICS_TOKEN_FILE]",
        kind="file",
    ),
    flag("--allow-world-readable-secrets", "Accept secret files that others can read"),
)

_ALL_NODES: Final = flag("--all-nodes", "On all nodes of the cluster", "-a")
_NODE_OPTION: Final = value_option(
    "--node", "NODE", "On this node: its id, or a unique prefix", kind="node"
)
_NODE: Final = Positional("NODE", "Node id, or a unique prefix", kind="node")
_FOLLOW: Final = flag("--follow", "Stay and show how it goes, until it is done", "-f")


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
        flag("--single-node", "Set up a layout of this node alone"),
        flag("--default-access-key", "Make the key of GARAGE_DEFAULT_ACCESS_KEY, ..._SECRET_KEY"),
        flag("--default-bucket", "Make the bucket GARAGE_DEFAULT_BUCKET for that key"),
        run="local.server:server",
    ),
    command(
        "appliance",
        "Run a box that is set up in the browser",
        value_option(
            "--directory", "DIR", "Where it keeps its settings [/var/lib/garage-lite]", "-d"
        ),
        Option(("--console",), "Address of the console; may be repeated", "ADDRESS", True),
        value_option("--s3", "ADDRESS", "Of the S3 API [[::]:3900]"),
        value_option("--rpc", "ADDRESS", "For other nodes [[::]:3901]"),
        value_option("--web", "ADDRESS", "Of the websites [[::]:3902]"),
        value_option(
            "--caretaker",
            "SOCKET",
            "Where root takes requests [/run/garage-lite-caretaker.socket]",
            kind="file",
        ),
        Option(
            ("--code-file",),
            "Write the setup code here until somebody has used it; may be repeated",
            "FILE",
            True,
            kind="file",
        ),
        value_option(
            "--card",
            "DIR",
            "The memory card's first partition: garage-lite.toml there may hold the setup code",
            kind="file",
        ),
        run="local.appliance:appliance",
    ),
    command(
        "setup-code",
        "Print the code with which the console's first password is set",
        value_option("--directory", "DIR", "The appliance's settings [/var/lib/garage-lite]", "-d"),
        run="local.appliance:setup_code",
    ),
    command(
        "reset-admin",
        "Forget the console's password, and print a code to set a new one",
        value_option("--directory", "DIR", "The appliance's settings [/var/lib/garage-lite]", "-d"),
        run="local.appliance:reset_admin",
    ),
    command(
        "update",
        "Install a new version of the program, and go back if it does not run",
        flag("--downgrade", "Also an older version"),
        flag("--no-way-back", "Also one whose data this version can't read"),
        Positional(
            "SOURCE", "Its .update file, or the folder or https address with it", kind="file"
        ),
        run="local.update:update",
    ),
    command("status", "Nodes of the cluster", run="remote.status:status"),
    command(
        "health",
        "Health of the cluster; exit code 1 if it is unavailable",
        flag("--quiet", "Print nothing", "-q"),
        run="remote.status:health",
    ),
    command(
        "node id",
        "Print this node's id and address",
        flag("--quiet", "Print the id alone", "-q"),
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
        "Make a join string, with which one new node can join the cluster",
        value_option("--expires-in", "DURATION", "Valid for this long [24h]"),
        flag("--quiet", "Print the join string alone", "-q"),
        run="remote.nodes:invite",
    ),
    command(
        "node invitations", "List this node's open invitations", run="remote.nodes:invitations"
    ),
    command(
        "node revoke",
        "Take back an invitation",
        Positional("ID", "Its id, or a unique beginning of it"),
        run="remote.nodes:revoke",
    ),
    command(
        "node join",
        "Join the cluster that a join string invites to; the node must not run",
        Positional("STRING", "The join string"),
        run="local.join:join",
    ),
    command(
        "node admit",
        "Admit a node's key to the cluster, also one that was removed",
        Positional("ID", "64 hex digits"),
        run="remote.nodes:admit",
    ),
    command(
        "node remove",
        "Shut a node's key out of the cluster",
        _YES,
        Positional("ID", "Node id, or a unique prefix", kind="node"),
        run="remote.nodes:remove",
    ),
    command(
        "node limit",
        "Show or set the most that a node may store",
        _ALL_NODES,
        _NODE_OPTION,
        Positional("SIZE", "New limit, for example 500G, or `none`", required=False),
        run="remote.nodes:limit",
    ),
    command(
        "node reachable",
        "Ask other nodes whether they can call this one",
        run="remote.health:reachable",
    ),
    command("events", "What went wrong in the cluster, the last first", run="remote.health:events"),
    command(
        "troubles",
        "What is wrong now, and what can be done; exit code 1 if something is",
        run="remote.health:troubles",
    ),
    command(
        "recovery-kit create",
        "Save this node's identity in an encrypted file; not a backup",
        value_option("--output", "FILE", "Where to write it", "-o", "file"),
        run="local.recovery:create",
    ),
    command(
        "recovery-kit restore",
        "Restore a stopped node's identity, but not its files",
        Positional("FILE", "Its recovery kit", kind="file"),
        run="local.recovery:restore",
    ),
    command("cluster-key list", "List the keys of SSE-S3", run="local.cluster_key:list_keys"),
    command("cluster-key rotate", "Use a new key for new objects", run="local.cluster_key:rotate"),
    command(
        "cluster-key import",
        "Restore lost cluster keys on a running node",
        Positional("FILE", "A recovery kit, a backup folder or a key file", kind="file"),
        run="local.cluster_key:import_keys",
    ),
    command(
        "cluster-key give-up",
        "Stop reporting a key that is lost for good",
        Positional("ID", "The key's id"),
        _YES,
        run="local.cluster_key:give_up",
    ),
    command(
        "backup create",
        "Back up a single node into a folder, or update the backup there",
        _BACKUP_FOLDER,
        flag("--verify", "Also read the blocks that the folder has, and replace damaged ones"),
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
        value_option("--into", "DIR", "Put the node here, not at its earlier paths", kind="file"),
        value_option("--directory", "DIR", "Restore for the appliance in DIR", kind="file"),
        value_option("--owner", "USER", "As root: the user who will run the node"),
        flag("--partial", "Restore what is there even if blocks are missing or damaged"),
        flag("--last-complete", "If the newest backup is incomplete, use the last complete one"),
        run="local.backup:restore_backup",
    ),
    command(
        "backup schedule",
        "Make the node back itself up regularly",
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
        "Statistics of the node and the cluster",
        _ALL_NODES,
        _NODE_OPTION,
        run="remote.status:stats",
    ),
    command(
        "worker list",
        "Background workers",
        flag("--busy", "Only those at work", "-b"),
        flag("--errors", "Only those with errors", "-e"),
        _NODE_OPTION,
        run="remote.maintenance:worker_list",
    ),
    command(
        "worker info",
        "One worker in detail",
        Positional("TID", "Task id", kind="worker"),
        _NODE_OPTION,
        run="remote.maintenance:worker_info",
    ),
    command(
        "worker get",
        "Show the workers' variables",
        _ALL_NODES,
        _NODE_OPTION,
        Positional("VARIABLE", "Which; all if left out", required=False, kind="variable"),
        run="remote.maintenance:worker_get",
    ),
    command(
        "worker set",
        "Set a variable",
        _ALL_NODES,
        _NODE_OPTION,
        Positional("VARIABLE", "Which", kind="variable"),
        Positional("VALUE", "To what"),
        run="remote.maintenance:worker_set",
    ),
    command(
        "block list-errors",
        "Blocks that could not be synced",
        _NODE_OPTION,
        run="remote.blocks:block_errors",
    ),
    command(
        "block info",
        "Where a block is referenced",
        Positional("HASH", "Hash, or prefix"),
        run="remote.blocks:block_info",
    ),
    command(
        "block retry-now",
        "Sync blocks again now",
        flag("--all", "All that had errors"),
        _NODE_OPTION,
        Positional("HASH", "Hashes", required=False, many=True),
        run="remote.blocks:block_retry",
    ),
    command(
        "block purge",
        "Permanently delete all objects that use these blocks",
        _YES,
        Positional("HASH", "Hashes", many=True),
        run="remote.blocks:block_purge",
    ),
    command(
        "meta snapshot",
        "Take a snapshot of the metadata",
        flag("--all", "On all nodes of the cluster", "-a"),
        _NODE_OPTION,
        run="remote.maintenance:snapshot",
    ),
    command(
        "meta compact",
        "Free the space of deleted metadata",
        flag("--all", "On all nodes of the cluster", "-a"),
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
        value_option("--lmdb-map-size", "SIZE", "Accepted, without effect"),
        run="local.unsupported:convert_db",
    ),
    command(
        "json-api",
        "Call an endpoint of the Admin API and print its JSON",
        Positional("ENDPOINT", "Name, for example GetClusterStatus", kind="endpoint"),
        Positional("JSON", "Parameters; - reads them from standard input", required=False),
        run="remote.maintenance:json_api",
    ),
    command(
        "completions",
        "Print a completion script",
        Positional("SHELL", "Which", choices=SHELLS),
        run="completions:completions",
    ),
    command(
        "caretaker",
        "Do as root what an appliance's node asks for; systemd runs it",
        value_option("--user", "NAME", "Whom the node runs as [garage-lite]"),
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
        "Print what a shell may complete",
        Positional("LINE", "What was typed so far"),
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
    "block-rc": "Count block references again",
    "aliases": "Fix bucket aliases",
    "rebalance": "Move blocks to their right data directory",
    "clear-resync-queue": "Empty the block resync queue; run `repair blocks` afterwards",
    "scrub": "Read and check every block: start, pause, resume or cancel",
}
SCRUB_STEPS: Final = {
    "start": "Begin now",
    "pause": "Rest for a day, then go on",
    "resume": "Go on now",
    "cancel": "End it; the next one starts as scheduled",
}
OFFLINE_REPAIRS: Final = {
    "object_counters": "Objects and bytes of buckets",
    "k2v_item_counters": "K2V items",
}

_REPAIRS: Final = (
    command(
        "repair",
        "Check and mend what is stored",
        _ALL_NODES,
        _NODE_OPTION,
        _YES,
        _FOLLOW,
        Positional("WHAT", "One of", choices=REPAIRS),
        Positional("STEP", "For scrub, one of", required=False, choices=SCRUB_STEPS),
        run="remote.maintenance:repair",
    ),
    command(
        "offline-repair",
        "Count again what buckets hold; nothing to do here",
        _YES,
        Positional("WHAT", "One of", choices=OFFLINE_REPAIRS),
        run="local.unsupported:offline_repair",
    ),
    command(
        "doctor",
        "Check (and mend) what a stopped node has on its disks",
        value_option(
            "--report", "FILE", "Write what is found as JSON to this new file", kind="file"
        ),
        flag("--repair", "Mend it: adds and sets aside, deletes nothing"),
        flag("--blocks", "Read and verify every block, too"),
        value_option("--metadata-dir", "DIR", "In place of that of the configuration", kind="file"),
        Option(("--data-dir",), "The same; may be repeated", "DIR", True, kind="file"),
        run="local.doctor:doctor",
    ),
    command(
        "export",
        "Write a bucket as ordinary files",
        Positional("BUCKET", "Bucket name or id", kind="bucket"),
        Positional("DIR", "A new or empty directory, or that of an earlier export", kind="file"),
        flag("--all-versions", "Also export versions that are not current"),
        Option(("--sse-c-key-file",), "An SSE-C key; may be repeated", "FILE", True, kind="file"),
        flag("--offline", "Read the disks of the stopped node, and never call a node"),
        value_option("--metadata-dir", "DIR", "Read this metadata directory offline", kind="file"),
        Option(("--data-dir",), "Its data directory; may be repeated", "DIR", True, kind="file"),
        value_option("--cluster-key-file", "FILE", "Its cluster keys, for SSE-S3", kind="file"),
        run="export.command:export",
    ),
)

_LAYOUT: Final = (
    command(
        "layout assign",
        "Give nodes a role",
        Positional("NODE", "Node ids, or unique prefixes", many=True, kind="node"),
        value_option("--zone", "ZONE", "Zone the node is in", "-z"),
        value_option("--capacity", "SIZE", "Space it gives, for example 500G", "-c"),
        flag("--gateway", "It stores nothing", "-g"),
        Option(("-t", "--tag"), "A tag; may be repeated", "TAG", many=True),
        Option(("--replace",), "Node it replaces; may be repeated", "NODE", True, kind="node"),
        run="remote.layout:assign",
    ),
    command("layout remove", "Take a node's role away", _NODE, run="remote.layout:remove"),
    command(
        "layout config",
        "Set parameters of the layout",
        value_option("--redundancy", "N|none|max", "Zones that must hold each object", "-r"),
        run="remote.layout:configure",
    ),
    command("layout show", "Show the layout and what is staged", run="remote.layout:show"),
    command(
        "layout apply",
        "Apply what is staged",
        value_option("--version", "N", "The new version's number, as a check"),
        run="remote.layout:apply",
    ),
    command("layout revert", "Forget what is staged", _YES, run="remote.layout:revert"),
    command("layout history", "Versions of the layout in use", run="remote.layout:history"),
    command(
        "layout skip-dead-nodes",
        "Go on without nodes that will not come back",
        Option(("--version",), "Version to go on to", "N", required=True),
        flag("--allow-missing-data", "Also give up data that only they have"),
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
