"""The `node` commands, and those that show the cluster's state."""

from typing import Final

from garage_lite.cli.grammar.arguments import ALL_NODES, ON_NODE, YES
from garage_lite.cli.shell.command import Positional, command, flag, value_option

_ID: Final = "563e1ac825ee3323aa441e72c26d1030d6d4414aeb3dd25287c531e7fc2bc95d"

COMMANDS: Final = (
    command(
        "status",
        "List the cluster's nodes and their status",
        shows=True,
        run="remote.status:status",
    ),
    command(
        "health",
        "Show the cluster's health; exit code 1 if it is unavailable",
        flag("--quiet", "Print nothing", "-q"),
        shows=True,
        run="remote.status:health",
    ),
    command(
        "node id",
        "Print this node's id and address",
        flag("--quiet", "Print only the id and address, without instructions", "-q"),
        shows=True,
        run="local.server:node_id",
    ),
    command(
        "node connect",
        "Connect to a node",
        Positional("PEER", "<64 hex digits>@<host>:<port>"),
        examples=(f"{_ID}@192.168.1.20:3901",),
        run="remote.nodes:connect",
    ),
    command(
        "node invite",
        "Create an invitation that lets one new node join the cluster",
        value_option("--expires-in", "DURATION", "Valid for this long [24h]"),
        flag("--quiet", "Print only the invitation", "-q"),
        shows=True,
        examples=("--expires-in 2h",),
        run="remote.nodes:invite",
    ),
    command(
        "node invitations",
        "List this node's open invitations",
        shows=True,
        run="remote.nodes:invitations",
    ),
    command(
        "node revoke",
        "Revoke an invitation",
        Positional("ID", "Invitation id, or a unique prefix"),
        examples=("3f9a",),
        run="remote.nodes:revoke",
    ),
    command(
        "node join",
        "Join a cluster with an invitation; the node must be stopped",
        Positional("STRING", "The invitation", many=True),
        run="local.join:join",
    ),
    command(
        "node admit",
        "Admit a node to the cluster, even one that was removed",
        Positional("ID", "Full node id (64 hex digits), or the first 16 of a former member"),
        run="remote.nodes:admit",
    ),
    command(
        "node remove",
        "Remove a node from the cluster and refuse its connections",
        YES,
        Positional("ID", "Node id, or a unique prefix", kind="node"),
        examples=("--yes 563e1ac8",),
        run="remote.nodes:remove",
    ),
    command(
        "node membership",
        "Show whether this node was removed, and what you can do about it",
        shows=True,
        run="remote.membership:membership",
    ),
    command(
        "node go-on-alone",
        "Make this removed node a cluster of its own, with the files that it has",
        YES,
        run="remote.membership:go_on_alone",
    ),
    command(
        "node join-again",
        "Make this node join its cluster again; what only it has is set aside",
        YES,
        Positional("INVITATION", "Not needed if it has a role there", required=False, many=True),
        run="remote.membership:join_again",
    ),
    command(
        "node delete-set-aside",
        "Delete rows that this node has set aside, and the blocks that only they need",
        YES,
        Positional("NAME", "As `node membership` shows it"),
        examples=("--yes 2027-01-03T09-30-00.000000Z",),
        run="remote.membership:delete_set_aside",
    ),
    command(
        "node give-up-copy",
        "Let a node retire although it can't keep a copy of its files meanwhile",
        YES,
        ON_NODE,
        run="remote.membership:give_up_copy",
    ),
    command(
        "node limit",
        "Show or set a node's storage limit",
        ALL_NODES,
        ON_NODE,
        Positional("SIZE", "New limit, for example 500G, or `none`", required=False),
        shows=True,
        examples=("500G", "--all-nodes"),
        run="remote.nodes:limit",
    ),
    command(
        "node reachable",
        "Check whether other nodes can connect to this one",
        shows=True,
        run="remote.health:reachable",
    ),
    command(
        "node open-port",
        "Ask the router to let other nodes in, now and after restarts",
        fails_if="no public address is open",
        shows=True,
        run="remote.nodes:open_port",
    ),
    command("node close-port", "Close the port on the router", run="remote.nodes:close_port"),
    command(
        "node acknowledge-undervoltage",
        "Dismiss the warning about low voltage until the voltage drops again",
        ON_NODE,
        run="remote.nodes:acknowledge_undervoltage",
    ),
    command(
        "events",
        "List past problems in the cluster, newest first",
        shows=True,
        run="remote.health:events",
    ),
    command(
        "troubles",
        "List current problems and their fixes; exit code 1 if there are any",
        shows=True,
        run="remote.health:troubles",
    ),
)
