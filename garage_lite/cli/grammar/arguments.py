"""The arguments that several groups of commands have."""

from typing import Final

from garage_lite.cli.shell.command import Positional, flag, value_option

KEEP_VERSIONS: Final = flag("--keep-versions", "Don't allow deleting versions permanently")
YES: Final = flag("--yes", "Confirm the operation")
EXPIRES_IN: Final = value_option("--expires-in", "DURATION", "Valid for this long, for example 90d")
NEVER_EXPIRES: Final = flag("--never-expires", "Never expire")
BUCKET: Final = Positional("BUCKET", "Bucket: global alias, id or id prefix", kind="bucket")
ALL_NODES: Final = flag("--all-nodes", "Run on all nodes of the cluster", "-a")
ON_NODE: Final = value_option(
    "--node", "NODE", "Run on this node: id or unique prefix", kind="node"
)
POLICY_CHANGE: Final = (
    value_option("--set", "FILE", "Set the policy from a JSON file, or from standard input for -"),
    flag("--delete", "Remove the policy"),
)
