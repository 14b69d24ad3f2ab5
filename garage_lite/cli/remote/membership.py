"""The commands for a removed node: `node membership`, `go-on-alone`, `join-again`,
`delete-set-aside` and `give-up-copy`."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.tables import format_time
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.membership import PreviewGoingOnAloneResponse

_STATES: Final = {
    "spare": "This node has no role.",
    "member": "This node has a role in its cluster.",
    "retiring": "This node has lost its role, and is still handing its data over.",
    "stalled": "This node has lost its role, but reaches no node that could take its data.",
    "retired": "This node has lost its role, and has handed all its data over.",
    "outdated": "This node was removed before it had handed its data over. It serves nothing.",
    "banned": "The other nodes refuse this node's connections. It serves nothing.",
    "split": "The cluster has split into two groups, and each serves its own files.",
    "alone": "This node is the only one that is left in its cluster.",
}
_CHOICES: Final = {
    "go_on_alone": "garage-lite node go-on-alone",
    "join_again": "garage-lite node join-again [INVITATION]",
}


async def membership(context: Context, api: Api) -> None:
    found = await api.call(ops.GetNodeMembership())
    context.json.show(found)
    print(_STATES.get(found["state"], printable(found["state"])))
    if names := ", ".join(node["name"] for node in found["otherGroup"]):
        print(printable(f"The other group: {names}"))
    if found["isJoining"]:
        print("It is joining its cluster again.")
    if found["error"]:
        print(printable(f"It could not join: {found['error']}"))
    if commands := [_CHOICES[name] for name in found["choices"] if name in _CHOICES]:
        print("\n  ".join(["You can run:", *commands]))
    for rows in found["setAside"]:
        print(printable(f"Rows are set aside as {rows['name']}, in {rows['path']}"))


async def go_on_alone(context: Context, api: Api) -> None:
    if "go_on_alone" in (await api.call(ops.GetNodeMembership()))["choices"]:
        for line in _preview_lines(await api.call(ops.PreviewGoingOnAlone())):
            print(printable(line))
        context.require_yes(
            "This node will be a cluster of its own, with one copy of each file, and will refuse"
            " the other nodes. Add --yes to confirm."
        )
    else:
        context.require_yes("This node has not been removed. See `garage-lite node membership`.")
    await api.call(ops.GoOnAlone())
    print("This node now goes on alone.")


def _preview_lines(found: PreviewGoingOnAloneResponse) -> list[str]:
    if kept := found.get("setAsideOn"):
        return [
            f"It has set aside the files that it had on {format_time(kept)}. Its buckets are empty"
            " until you run `garage-lite import --set-aside`, so pause programs that sync with"
            " them. Later changes are missing."
        ]
    date = format_time(found["asOf"]) if found["asOf"] else "an unknown date"
    lines = [
        f"Its files and rights are from {date}. Access that was revoked since will work again.",
        f"It lists {format_count(found['files'], 'file')}, and lacks the content of"
        f" {found['filesLacking']} of the {found['filesChecked']} that were checked.",
    ]
    if found["bucketsLacking"]:
        lines.append(f"It lacks all files of: {', '.join(found['bucketsLacking'])}")
    if found["clusterFiles"] is not None:
        lines.append(f"The other nodes now list {format_count(found['clusterFiles'], 'file')}.")
    return lines


async def join_again(context: Context, api: Api) -> None:
    if "join_again" in (await api.call(ops.GetNodeMembership()))["choices"]:
        context.require_yes(
            "This node will take the files, keys and settings of the cluster. What only this node"
            " has is set aside, and can be imported afterwards. Add --yes to confirm."
        )
    else:
        context.require_yes("This node can't join again now. See `garage-lite node membership`.")
    invitation = "\n".join(context.values["invitation"] or ())
    await api.call(ops.JoinClusterAgain({"invitation": invitation}))
    print("This node is joining its cluster again. See `garage-lite node membership`.")


async def delete_set_aside(context: Context, api: Api) -> None:
    context.require_yes(
        "Files that only these rows have will be deleted permanently. Add --yes to confirm."
    )
    await api.call(ops.DeleteSetAsideRows({"name": context.values["name"]}))
    print("The rows are deleted. The blocks that only they needed are freed in the background.")


async def give_up_copy(context: Context, api: Api) -> None:
    context.require_yes(
        "If the node that takes over fails before it has every file, the files are lost. Add --yes"
        " to confirm."
    )
    done = await api.on_nodes(ops.GiveUpRetirementCopy(), False, node=context.values["node"])
    if done["error"]:
        raise CommandFailed(next(iter(done["error"].values())))
    print(
        "The node goes on retiring. Keep it on until `garage-lite layout history` says otherwise."
    )
