"""The commands and groups of the top-level help, by task. Only the help imports this."""

from typing import Final, NamedTuple


class Entry(NamedTuple):
    summary: str
    """Its line in the top-level help."""
    about: str = ""
    """For a group, the introduction to its own help."""
    examples: tuple[str, ...] = ()
    """For a group, the usual steps. Each is what follows the group's name."""


SECTIONS: Final = {
    "First Steps": {
        "quick-start": Entry("Run a local node, and print a key, a bucket and an example"),
        "appliance": Entry("Run a node that is set up in the browser"),
        "server": Entry("Run a node from a configuration file or a folder"),
        "status": Entry("List the cluster's nodes and their status"),
        "bucket": Entry(
            "Create buckets, and manage their access and settings",
            "A bucket holds objects. A key can use it once it has been allowed to.",
            ("create photos", "allow photos --read --write --key laptop", "list --json"),
        ),
        "key": Entry(
            "Create and manage the access keys that applications use",
            "An access key is an id and a secret with which an application signs its requests.",
            ("create laptop", "info laptop --show-secret"),
        ),
    },
    "Access Commands": {
        "account": Entry(
            "Manage the accounts of other people",
            "An account lets a person log in to the console and have keys of their own.",
            ("create alice", "info alice"),
        ),
        "admin-token": Entry(
            "Manage the tokens of the Admin API",
            "A token lets a program call the Admin API, or only the operations in its scope.",
            ("create monitoring --scope Metrics", "list"),
        ),
        "domain": Entry(
            "Serve HTTPS under your own domain",
            "The node obtains and renews the certificates for a domain itself.",
            ("status",),
        ),
        "dynamic-dns": Entry(
            "Keep a name pointing to this network",
            "The node tells a DNS provider when the public address of its network changes.",
            ("status",),
        ),
        "notification": Entry(
            "Send a bucket's events to webhooks",
            "A target is a webhook. A rule sends the events of one bucket to a target.",
            ("set-target indexer https://indexer.example/events", "add-rule photos indexer"),
        ),
        "setup-code": Entry("Print the code for setting the console's first password"),
        "reset-admin": Entry("Reset the console password"),
    },
    "Backup and Transfer Commands": {
        "backup": Entry(
            "Make, schedule, verify and restore backups",
            "A backup holds the objects and the settings, as generations in one destination.",
            ("create /mnt/usb/backup", "verify /mnt/usb/backup", "status"),
        ),
        "friend": Entry(
            "Keep backups on friends' boxes, and theirs on yours",
            "One box makes a code, and the friend's box accepts it. The backups are encrypted.",
            ("list",),
        ),
        "recovery-kit": Entry(
            "Save or restore this node's identity",
            "A recovery kit lets a new machine take this node's place. It holds no objects.",
        ),
        "cluster-key": Entry(
            "Manage the keys of server-side encryption",
            "Objects that the server encrypts (SSE-S3) can't be read without their cluster key.",
            ("list",),
        ),
        "import": Entry("Copy a folder or another S3 server"),
        "import-status": Entry("Follow the latest import and show its report"),
        "mirror": Entry(
            "Copy buckets to another S3 server on a schedule",
            "A mirror keeps a copy of one bucket on another server, as ordinary objects.",
            ("status",),
        ),
        "export": Entry("Export a bucket as ordinary files"),
    },
    "Cluster Commands": {
        "node": Entry(
            "Invite, join, connect and remove nodes",
            "A new node joins with a string from `node invite`. It then needs a role.",
            ("invite", "id"),
        ),
        "layout": Entry(
            "Choose which nodes store data, and how much",
            "Changes to the layout are staged, and take effect when they are applied.",
            ("assign 563e -z home -c 2T", "show", "apply --version 1"),
        ),
        "update": Entry("Install a new version, and roll back if it fails to start"),
        "auto-update": Entry(
            "Manage automatic updates",
            "A node can look for new releases, and install them when the cluster allows it.",
            ("status",),
        ),
    },
    "Troubleshooting Commands": {
        "troubles": Entry("List current problems and their fixes"),
        "health": Entry("Show whether the cluster can serve reads and writes"),
        "events": Entry("List past problems"),
        "stats": Entry("Show statistics of the node and the cluster"),
        "disk": Entry(
            "Show, replace and remove disks",
            "These commands act on the disks of a running node.",
            ("list",),
        ),
        "loss": Entry(
            "List and accept losses of data",
            "A loss is reported until you have restored the data or accepted it.",
            ("list",),
        ),
        "doctor": Entry("Check, and optionally repair, the disks of a stopped node"),
        "repair": Entry("Check and repair the data of a running node"),
    },
    "Other Commands": {
        "worker": Entry(
            "Show and tune background work",
            "Workers do a node's background work. Their variables set its pace.",
            ("list --busy", "set peer-bandwidth 1M"),
        ),
        "block": Entry(
            "Inspect blocks that failed to resync",
            "Objects are stored as blocks, each of which is named by its hash.",
            ("list-errors", "retry-now --all"),
        ),
        "meta": Entry(
            "Snapshot or compact the metadata",
            "The metadata is everything but the blocks: buckets, keys and the list of objects.",
        ),
        "json-api": Entry("Call an operation of the Admin API"),
        "completions": Entry("Print a completion script for a shell"),
        "convert-db": Entry("Not needed here: to move from Garage, use import"),
        "offline-repair": Entry("Not needed here: accepted for Garage's scripts"),
    },
}

ENTRIES: Final = {name: entry for entries in SECTIONS.values() for name, entry in entries.items()}
