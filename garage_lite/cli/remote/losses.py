"""The commands `loss list` and `loss accept`. Both ask every node, unless one is named."""

from __future__ import annotations

import sys

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.tables import format_time
from garage_lite.core.health.losses import METADATA_KINDS, LossKind
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.units import format_size
from garage_lite.web.admin.api import NodeCall, ops
from garage_lite.web.i18n import translate
lazy from garage_lite.web.admin.api.common import MultiResponse
lazy from garage_lite.web.admin.api.health import LocalListLossesResponse, NodeLoss


async def list_losses(context: Context, api: Api) -> int:
    """The exit code is 1 if a node did not answer."""
    responses, is_complete = await _ask(context, api, ops.ListLosses())
    context.json.show(responses)
    reports = responses["success"]
    for node, report in reports.items():
        for loss in report["losses"]:
            _print_loss(node, report["name"], loss)
        if report["recovering"]:
            print(f"{printable(report['name'])} is recovering its metadata from the other nodes.")
    kinds = {loss["kind"] for report in reports.values() for loss in report["losses"]}
    if kinds == {LossKind.REPAIRED.value}:
        print("`garage-lite loss accept --kind repaired --yes` dismisses the warning.")
    elif kinds:
        print("`garage-lite troubles` says how to get the objects back.")
        print("`garage-lite loss accept` shows what accepting releases.")
    else:
        print(f"No node {'' if is_complete else 'that answered '}has an unaccepted loss.")
    return int(not is_complete)


async def accept(context: Context, api: Api) -> int:
    kinds, known = context.values["kind"] or [], [kind.value for kind in LossKind]
    if not set(kinds) <= set(known):
        raise CommandFailed(f"--kind must be one of {', '.join(known)}")
    is_confirmed = context.values["yes"]
    call = ops.AcceptLosses({"kinds": kinds}) if is_confirmed else ops.ListLosses()
    responses, is_complete = await _ask(context, api, call)
    for report in responses["success"].values():
        report["losses"] = [one for one in report["losses"] if one["kind"] in (kinds or known)]
    context.json.show(responses)
    is_any = False
    for report in responses["success"].values():
        if found := report["losses"]:
            is_any = True
            names = ", ".join(one["kind"] for one in found)
            verb = "Accepted" if is_confirmed else "To accept"
            print(f"{verb} on {printable(report['name'])}: {names}")
            for line in _consequences(report, {one["kind"] for one in found}):
                print(f"  - {line}")
    if not is_any:
        print("There is no loss to accept.")
    elif not is_confirmed:
        raise CommandFailed("Nothing was accepted. Add --yes to accept.")
    return int(not is_complete)


async def _ask(
    context: Context, api: Api, call: NodeCall[LocalListLossesResponse]
) -> tuple[MultiResponse[LocalListLossesResponse], bool]:
    """Return the responses, and whether every node has answered."""
    node = context.values["node"]
    responses = await api.on_nodes(call, node is None, node=node)
    if not responses["success"]:
        raise CommandFailed(next(iter(responses["error"].values()), "No node answered."))
    for id, why in responses["error"].items():
        print(f"Node {id[:16]} did not answer: {printable(why)}", file=sys.stderr)
    return responses, not responses["error"]


def _print_loss(node: str, name: str, loss: NodeLoss) -> None:
    print(f"==== {loss['kind']} on node {node[:16]}, since {format_time(loss['since'])} ====")
    reason, *more = loss["details"] or ["?"]
    values = {"name": name, "reason": reason, "count": loss["blockCount"]}
    for line in (translate("en", f"alert.{loss['trouble']}.text", **values), *more):
        print(printable(line))
    print(translate("en", f"alert.{loss['trouble']}.safe"))
    if loss["objects"]:
        print(translate("en", "loss.objects", n=loss["objectCount"]))
    for each in loss["objects"]:
        print(f"  {printable(each)}")
    if (left := loss["objectCount"] - len(loss["objects"])) > 0:
        print(f"  {translate('en', 'loss.more', n=left)}")
    print()


def _consequences(report: LocalListLossesResponse, kinds: set[str]) -> list[str]:
    lines = []
    if kinds != {LossKind.REPAIRED.value}:
        lines.append("Once no loss is left, a backup may replace the last complete one.")
    if LossKind.MISSING_BLOCKS.value in kinds:
        lines.append("Objects with missing blocks stay in `troubles` until deleted or replaced.")
    if any(kind.value in kinds for kind in METADATA_KINDS):
        blocks = "Blocks without a reference"
        count, size = report["keptBlocks"], report["keptBytes"]
        if count is not None and size is not None:
            blocks += f" ({format_count(count, 'block')}, {format_size(size)})"
        if report["metadataDamaged"]:
            lines.append(f"{blocks} may be kept until `doctor --repair` has repaired the metadata.")
            lines.append("Until then, lifecycle rules and other cleanups may stay paused.")
        else:
            lines.append(f"{blocks} are deleted after ten minutes, or sooner if space is short.")
            lines.append("Lifecycle rules and other cleanups run again.")
        if any(loss["objects"] for loss in report["losses"] if loss["kind"] in kinds):
            lines.append("Unreadable objects stay in `troubles` until deleted or replaced.")
    if not report["saved"]:
        lines.append("The disk refuses to store this, so a restart may report the loss again.")
    return lines
