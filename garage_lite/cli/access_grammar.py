"""The commands that configure access control. `grammar.py` adds them to its table."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.shell.command import Positional, command, flag, value_option

_BUCKET: Final = Positional("BUCKET", "Bucket: global alias, id or id prefix", kind="bucket")

ACCESS: Final = (
    command(
        "bucket policy",
        "Show, set or delete the bucket policy",
        _BUCKET,
        value_option("--set", "FILE", "File with the policy in JSON, or - for stdin", kind="file"),
        flag("--delete", "Delete the policy"),
        run="remote.access:policy",
    ),
    command(
        "bucket public",
        "Show or set whether a bucket is public",
        _BUCKET,
        flag("--enable", "Let anyone read its objects without a key"),
        flag("--disable", "Remove public statements, ACLs, the website and share links"),
        run="remote.access:public",
    ),
    command(
        "bucket block-public-access",
        "Show or set whether public access is blocked",
        _BUCKET,
        flag("--enable", "Block public policies and ACLs, the website and share links"),
        flag("--disable", "Remove the block"),
        run="remote.access:block_public_access",
    ),
    command(
        "bucket object-acls",
        "Show or set whether ACLs on objects take effect",
        _BUCKET,
        flag("--enable", "Let uploads make an object public with the ACL public-read"),
        flag("--disable", "Ignore the ACL public-read"),
        run="remote.access:object_acls",
    ),
)
