"""`import` and `import-status`."""

from typing import Final

from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

COMMANDS: Final = (
    command(
        "import",
        "Copy a folder, or the buckets of another S3 server",
        Positional(
            "SOURCE",
            "A folder, or an S3 URL with SOURCE_ACCESS_KEY_ID and SOURCE_SECRET_ACCESS_KEY set",
            required=False,
            kind="file",
        ),
        Option(
            ("--bucket",),
            "Bucket to copy; may be repeated [all]. For a folder: where to put it [its name]",
            "NAME",
            many=True,
        ),
        value_option("--users", "FILE", "Import MinIO's users from `mc admin cluster iam export`"),
        flag("--versions", "Also copy older versions and delete markers"),
        flag("--overwrite", "Replace objects that were written here and differ"),
        flag("--keep-both", "Give a file a number if a different one has its name"),
        flag("--check", "Only compare a folder with the bucket, and change nothing"),
        flag(
            "--recheck",
            "Also compare the tags and locks of unchanged objects, or the content of files",
        ),
        flag("--ignore-etags", "Copy objects whose content does not match their ETag"),
        value_option(
            "--garage-admin",
            "URL",
            "Import keys and quotas from Garage's Admin API; set SOURCE_ADMIN_TOKEN",
        ),
        value_option("--region", "REGION", "Region of the source [detected]"),
        value_option("--ca-cert", "FILE", "Certificate to trust, in PEM format"),
        value_option("--set-aside", "NAME", "Copy the missing files of these set-aside rows"),
        flag("--separate", "With --set-aside: copy them all into a new private bucket"),
        flag("--detach", "Return once the import has started"),
        shows=True,
        examples=(
            "/mnt/old/Photos --bucket family/photos",
            "http://old-nas:9000",
            "https://s3.example.org --bucket photos --versions",
        ),
        run="remote.imports:start",
    ),
    command(
        "import-status",
        "Follow the latest import of this node and show its report",
        Positional("ID", "Id of an earlier import, or its prefix", required=False),
        flag("--list", "List the recent imports and their progress instead"),
        flag("--cancel", "Stop the running import"),
        flag("--full", "Print only the full list of what was left out, replaced or renamed"),
        shows=True,
        examples=("--list",),
        run="remote.imports:status",
    ),
)
