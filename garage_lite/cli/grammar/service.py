"""The commands that run or update a node, or give access to its console."""

from typing import Final

from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

_DIRECTORY: Final = value_option(
    "--directory", "DIR", "Settings directory [/var/lib/garage-lite]", "-d"
)

COMMANDS: Final = (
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
        value_option(
            "--certs-dir",
            "DIR",
            "With a volume: serve HTTPS with its public.crt and private.key",
            kind="file",
        ),
        flag("--single-node", "Create a single-node layout automatically"),
        flag(
            "--default-access-key",
            "Create the key given by GARAGE_DEFAULT_ACCESS_KEY and GARAGE_DEFAULT_SECRET_KEY",
        ),
        flag("--default-bucket", "Create the bucket GARAGE_DEFAULT_BUCKET for that key"),
        run="local.server:server",
        examples=("--single-node", "/data"),
    ),
    command(
        "quick-start",
        "Run a local node, and print a key, a bucket and an example",
        run="local.quick_start:quick_start",
    ),
    command(
        "appliance",
        "Run a node that is set up in the browser",
        _DIRECTORY,
        Option(("--console",), "Address of the console; may be repeated", "ADDRESS", True),
        value_option("--s3", "ADDRESS", "Address of the S3 API [[::]:3900]"),
        value_option("--rpc", "ADDRESS", "Address for connections from other nodes [[::]:3901]"),
        value_option("--web", "ADDRESS", "Address for websites [[::]:3902]"),
        value_option(
            "--caretaker",
            "SOCKET",
            "Socket of the privileged service [/run/garage-lite-caretaker.socket]",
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
        examples=("--directory /srv/garage-lite",),
    ),
    command(
        "setup-code",
        "Print the setup code for setting the console's first password",
        _DIRECTORY,
        run="local.appliance:setup_code",
        shows=True,
    ),
    command(
        "reset-admin",
        "Reset the console password, and print a code to set a new one",
        _DIRECTORY,
        run="local.appliance:reset_admin",
        shows=True,
    ),
    command(
        "update",
        "Install a new version, and roll back if it fails to start",
        Positional(
            "SOURCE", "An .update file, or a folder or https URL that contains one", kind="file"
        ),
        run="local.update:update",
        examples=("/mnt/usb",),
    ),
)
