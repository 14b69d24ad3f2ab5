"""The `bucket` commands."""

from typing import Final

from garage_lite.cli.grammar.arguments import BUCKET, KEEP_VERSIONS, YES
from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

_LOCAL: Final = value_option("--local", "KEY", "Use a local alias of this access key", kind="key")
_KEY: Final = Option(
    ("--key",), "Access key: id, name or unique prefix", "KEY", required=True, kind="key"
)
_PERMISSIONS: Final = (
    _KEY,
    flag("--read", "Permission to read objects"),
    flag("--write", "Permission to write objects"),
    flag("--owner", "Permission to change the bucket's settings"),
)
_MODE: Final = value_option(
    "--mode", "MODE", "governance, or compliance, which can't be undone [unchanged, or governance]"
)
_TIME_EXAMPLES: Final = 'For example "2026-01-31 18:30" or "2 hours ago"'
_CONFIRM_COMPLIANCE: Final = flag("--yes", "Confirm compliance mode")

COMMANDS: Final = (
    command("bucket list", "List buckets", run="remote.bucket:list_buckets"),
    command("bucket info", "Show a bucket's details", BUCKET, run="remote.bucket:info"),
    command(
        "bucket create",
        "Create a bucket",
        Positional("BUCKET", "Bucket name"),
        run="remote.bucket:create",
    ),
    command("bucket delete", "Delete an empty bucket", YES, BUCKET, run="remote.bucket:delete"),
    command(
        "bucket restore",
        "Restore a versioned bucket to its state at an earlier time",
        BUCKET,
        Option(("--to",), _TIME_EXAMPLES, "TIME", required=True),
        value_option("--prefix", "PREFIX", "Restore only keys with this prefix"),
        flag("--yes", "Restore; without this, only show a preview"),
        shows=True,
        run="remote.bucket_restore:restore",
    ),
    command(
        "bucket restore-status",
        "Follow the latest restore of a bucket and show its report",
        BUCKET,
        flag("--cancel", "Stop the running restore and previews"),
        shows=True,
        run="remote.bucket_restore:status",
    ),
    command(
        "bucket alias",
        "Add an alias to a bucket",
        BUCKET,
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
        BUCKET,
        *_PERMISSIONS,
        KEEP_VERSIONS,
        run="remote.bucket:allow",
    ),
    command(
        "bucket deny",
        "Revoke a key's permissions on a bucket",
        BUCKET,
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
        value_option("--cache-seconds", "N", "How long a cluster node may cache pages, or 0"),
        BUCKET,
        run="remote.bucket:website",
    ),
    command(
        "bucket set-quotas",
        "Set a bucket's quotas",
        BUCKET,
        value_option("--max-size", "SIZE", "Maximum size, for example 30GiB, or none"),
        value_option("--max-objects", "N", "Maximum number of objects, or none"),
        run="remote.bucket:set_quotas",
    ),
    command(
        "bucket policy",
        "Show, set or delete the bucket policy",
        BUCKET,
        value_option("--set", "FILE", "File with the policy in JSON, or - for stdin"),
        flag("--delete", "Delete the policy"),
        run="remote.access:policy",
    ),
    command(
        "bucket public",
        "Show or set whether a bucket is public",
        BUCKET,
        flag("--enable", "Let anyone read its objects without a key"),
        flag("--disable", "Remove public statements, ACLs, the website and share links"),
        run="remote.access:public",
    ),
    command(
        "bucket block-public-access",
        "Show or set whether public access is blocked",
        BUCKET,
        flag("--enable", "Block public policies and ACLs, the website and share links"),
        flag("--disable", "Remove the block"),
        run="remote.access:block_public_access",
    ),
    command(
        "bucket object-acls",
        "Show or set whether ACLs on objects take effect",
        BUCKET,
        flag("--enable", "Let uploads make an object public with the ACL public-read"),
        flag("--disable", "Ignore the ACL public-read"),
        run="remote.access:object_acls",
    ),
    command(
        "bucket encryption",
        "Show or set whether new objects are encrypted",
        flag("--enable", "Encrypt new objects with the cluster key (SSE-S3)"),
        flag("--disable", "Encrypt only the objects whose upload asks for it"),
        flag("--new-buckets", "Show or set the default for buckets that are created later"),
        BUCKET._replace(required=False),
        run="remote.bucket:encryption",
    ),
    command(
        "bucket versioning",
        "Show or set versioning, and show the space that old versions take",
        BUCKET,
        flag("--enable", "Keep the versions that are overwritten or deleted"),
        flag("--suspend", "Stop keeping them; existing versions remain"),
        run="remote.versions:versioning",
    ),
    command(
        "bucket empty",
        "Permanently delete all objects, old versions and incomplete uploads",
        BUCKET,
        flag("--yes", "Confirm the deletion"),
        run="remote.versions:empty",
    ),
    command(
        "bucket purge-writes",
        "Permanently remove what a stolen key wrote after a given time",
        BUCKET,
        Option(("--after",), _TIME_EXAMPLES, "TIME", required=True),
        value_option("--before", "TIME", "Keep what was written after this time"),
        value_option("--key", "KEY_ID", "The id of the stolen key, which may be deleted already"),
        flag("--all-keys", "Remove every write of that period, whoever made it"),
        flag("--yes", "Remove; without this, only show a preview"),
        shows=True,
        run="remote.bucket_restore:purge_writes",
    ),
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
        BUCKET,
        Positional("OBJECT", "The object's key"),
        run="remote.bucket:inspect_object",
    ),
    command(
        "bucket object-lock",
        "Show or enable Object Lock, and set the default retention",
        BUCKET,
        flag("--enable", "Enable versioning and Object Lock; neither can be turned off again"),
        value_option("--days", "N", "Lock each new version for this many days"),
        value_option("--years", "N", "Lock each new version for this many years"),
        _MODE,
        flag("--no-default-retention", "Stop locking new versions by default"),
        _CONFIRM_COMPLIANCE,
        run="remote.protection:object_lock",
    ),
    command(
        "bucket compatibility",
        "Show or set where a bucket behaves as in MinIO or Garage",
        BUCKET,
        value_option("--any-origin", "on|off", "Allow every origin in the CORS rules"),
        value_option("--ignore-leading-slash", "on|off", "Treat the key /a as a"),
        value_option("--anonymous-policy", "on|off", "Apply the policy only to anonymous requests"),
        run="remote.access:compatibility",
    ),
    command(
        "bucket max-retention",
        "Show or limit for how long access keys may lock data",
        BUCKET,
        value_option("--days", "N", "Refuse a retention of more than this many days"),
        value_option("--years", "N", "Refuse a retention of more than this many years"),
        flag("--remove", "Remove the limit; a vault is then limited to its own days"),
        run="remote.protection:max_retention",
    ),
    command(
        "bucket vault",
        "Set up a bucket for backups, with a key that can't destroy them",
        Positional("BUCKET", "Name of a new or an existing bucket", kind="bucket"),
        value_option("--days", "N", "Days to keep deleted and overwritten data [unchanged, or 30]"),
        _MODE,
        value_option("--key", "KEY", "Use this access key instead of creating one", kind="key"),
        _CONFIRM_COMPLIANCE,
        run="remote.protection:vault",
    ),
    command(
        "bucket grant-prefix",
        "Limit a key to a prefix of a bucket",
        BUCKET,
        Positional("PREFIX", "A folder such as alice/, or the start of a name such as 'log-*'"),
        _KEY,
        flag("--read", "List and read objects there"),
        flag("--write", "Also write and delete objects there"),
        run="remote.protection:allow_prefix",
    ),
    command(
        "bucket remove-preset",
        "Revoke what `bucket grant-prefix` or `bucket vault` gave a key",
        BUCKET,
        _KEY,
        value_option("--prefix", "PREFIX", "Revoke only this prefix"),
        run="remote.protection:remove_preset",
    ),
)
