"""`import` and `import-status`."""

from typing import Final

from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

COMMANDS: Final = (
    command(
        "import",
        "Copy buckets from another S3 server",
        Positional(
            "URL", "The source's S3 API; set SOURCE_ACCESS_KEY_ID and SOURCE_SECRET_ACCESS_KEY"
        ),
        Option(("--bucket",), "Bucket to copy; may be repeated [all]", "NAME", many=True),
        value_option("--users", "FILE", "Import MinIO's users from `mc admin cluster iam export`"),
        flag("--versions", "Also copy older versions and delete markers"),
        flag("--overwrite", "Replace objects that were written here and differ"),
        flag("--recheck", "Also compare the tags and locks of unchanged objects"),
        flag("--ignore-etags", "Copy objects whose content does not match their ETag"),
        value_option(
            "--garage-admin",
            "URL",
            "Import keys and quotas from Garage's Admin API; set SOURCE_ADMIN_TOKEN",
        ),
        value_option("--region", "REGION", "Region of the source [detected]"),
        value_option("--ca-cert", "FILE", "Certificate to trust, in PEM format"),
        flag("--detach", "Return once the import has started"),
        shows=True,
        examples=("http://old-nas:9000", "https://s3.example.org --bucket photos --versions"),
        run="remote.imports:start",
    ),
    command(
        "import-status",
        "Follow the latest import of this node and show its report",
        Positional("ID", "Id of an earlier import, or its prefix", required=False),
        flag("--list", "List the recent imports and their progress instead"),
        flag("--cancel", "Stop the running import"),
        shows=True,
        examples=("--list",),
        run="remote.imports:status",
    ),
)
