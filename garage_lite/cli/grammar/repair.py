"""The commands that check, repair or export stored data."""

from typing import Final

from garage_lite.cli.grammar.arguments import ALL_NODES, ON_NODE, YES
from garage_lite.cli.grammar.backup import BANDWIDTH
from garage_lite.cli.shell.command import Option, Positional, command, flag, value_option

_FOLLOW: Final = flag("--follow", "Show progress until it finishes", "-f")
_REPAIRS: Final = {
    "tables": "Sync all metadata tables",
    "blocks": "Check and sync every block",
    "versions": "Propagate deletions of objects",
    "mpu": "Propagate deletions of multipart uploads",
    "block-refs": "Propagate deletions of versions",
    "block-rc": "Recount block references",
    "aliases": "Fix bucket aliases",
    "rebalance": "Empty the read_only data directories, and even out the others",
    "clear-resync-queue": "Empty the block resync queue; run `repair blocks` afterwards",
    "scrub": "Read and check every block: start, pause, resume or cancel",
}
_SCRUB_STEPS: Final = {
    "start": "Start a scrub now",
    "pause": "Pause for one day",
    "resume": "Resume now",
    "cancel": "Cancel this scrub; the next one starts as scheduled",
}
_OFFLINE_REPAIRS: Final = {
    "object_counters": "Object and byte counters of buckets",
    "k2v_item_counters": "K2V items",
}


def _data_dirs(purpose: str) -> Option:
    about = f"Data directory {purpose}; may be repeated"
    return Option(("--data-dir",), about, "DIR", many=True, kind="file")


COMMANDS: Final = (
    command(
        "repair",
        "Check and repair stored data",
        ALL_NODES,
        ON_NODE,
        YES,
        _FOLLOW,
        Positional("WHAT", "Type of repair", choices=_REPAIRS),
        Positional("STEP", "Scrub command", required=False, choices=_SCRUB_STEPS),
        run="remote.maintenance:repair",
        examples=("--yes scrub start", "--yes --all-nodes blocks"),
    ),
    command(
        "offline-repair",
        "Recount bucket contents; not needed in Garage Lite",
        YES,
        Positional("WHAT", "Type of repair", choices=_OFFLINE_REPAIRS),
        run="local.unsupported:offline_repair",
    ),
    command(
        "doctor",
        "Check, and optionally repair, the disks of a stopped node",
        value_option("--report", "FILE", "Write the findings as JSON to this new file"),
        flag("--repair", "Repair the damage; damaged files are quarantined, never deleted"),
        flag("--blocks", "Also read and verify every block"),
        value_option(
            "--metadata-dir",
            "DIR",
            "Metadata directory to check instead of the configured one",
            kind="file",
        ),
        _data_dirs("to check instead of the configured ones"),
        run="local.doctor:doctor",
        shows=True,
        examples=("--blocks", "--repair --report report.json"),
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
        _data_dirs("to read offline"),
        value_option("--cluster-key-file", "FILE", "Cluster key file, for SSE-S3 objects"),
        value_option("--from-backup", "DEST", "Read this backup instead of a node", kind="file"),
        value_option("--to", "TIME", "Use the newest generation at or before this time"),
        flag("--history", "Take the state at exactly that time, from old versions too"),
        BANDWIDTH,
        run="local.export:export",
        shows=True,
        examples=("photos /mnt/usb/photos", "photos ./photos --from-backup /mnt/usb/backup"),
    ),
)
