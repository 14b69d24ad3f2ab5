"""The `auto-update` commands."""

from __future__ import annotations

from garage_lite.cli.shell.context import Api, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.tables import or_dash, print_table
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core.text.normalize import printable
from garage_lite.web.admin.api import ops
from garage_lite.web.i18n import translate
lazy from garage_lite.web.admin.api.updates import SystemUpdateStatus, UpdateStatus


async def status(context: Context, api: Api) -> int:
    return _print_status(context, await api.on_node(ops.GetUpdateStatus()))


async def set_mode(context: Context, api: Api) -> int:
    call = ops.SetUpdateSettings({"mode": context.values["mode"]})
    found = await api.on_nodes(call, context.values["all_nodes"])
    for node, each in found["success"].items():
        print(f"{node[:16]}: {translate('en', 'update.mode_' + each['mode'])}")
    for node, error in found["error"].items():
        print_error(f"{node[:16]}: {printable(error)}")
    return 1 if found["error"] else 0


async def check(context: Context, api: Api) -> int:
    return _print_status(context, await _checked(api))


async def install(context: Context, api: Api) -> int:
    before = await api.on_node(ops.GetUpdateStatus())
    found = await _checked(api)
    # The error may also be that of an earlier download, which the owner is now repeating.
    has_failed = found["error"] and found["checkedAt"] == before["checkedAt"]
    is_expired = found.get("staleList") == "expired"
    if (has_failed and not is_expired) or found["available"] is None:
        return _print_status(context, found)
    if is_expired and found["error"]:
        print_error(printable(found["error"]))
    version = found["available"]["version"]
    await api.on_node(ops.InstallUpdate({"version": version}))
    print(f"The node will install version {version}. See `garage-lite auto-update status`.")
    if problem := found["available"].get("peerProblem"):
        print(f"It waits for another node. {printable(problem)}")
    return 0


async def _checked(api: Api) -> UpdateStatus:
    first = await api.on_node(ops.CheckForUpdate())
    return await follow(
        first,
        lambda found: found["checking"],
        lambda _: api.on_node(ops.GetUpdateStatus()),
    )


def _print_status(context: Context, found: UpdateStatus) -> int:
    context.json.show(found)
    release, failed = found["available"], found["failed"]
    system = found.get("system")
    print_table(
        [
            ("Version:", found["version"]),
            ("Mode:", found["mode"]),
            ("Releases:", found["releaseUrl"] or "not available to this installation"),
            ("Checked:", or_dash(found["checkedAt"])),
            ("Newer version:", or_dash(release and release["version"])),
            *(_system_rows(system) if system else ()),
        ]
    )
    if release and (problem := release.get("peerProblem")):
        print(printable(problem))
    elif found["waitingFor"]:
        print(translate("en", f"update.wait_{found['waitingFor']}"))
    elif found["updating"] and not (system and system["kernelOnTrial"]):
        print(translate("en", "update.running"))
    for line in _system_lines(system) if system else ():
        print(printable(line))
    errors = list(filter(None, (release["refusal"] if release else None, found["error"])))
    if failed and not (release and failed["version"] != release["version"]):
        errors.insert(0, translate("en", "update.not_again", **failed))
    for error in errors:
        print_error(printable(error))
    return 1 if errors else 0


def _system_rows(system: SystemUpdateStatus) -> list[tuple[str, str]]:
    return [
        ("System updated:", or_dash(system["updatedAt"])),
        ("System checked:", or_dash(system["checkedAt"])),
        ("System supported until:", or_dash(system["supportedUntil"])),
        ("Kernel:", system["kernel"] + (" (on trial)" if system["kernelOnTrial"] else "")),
    ]


def _system_lines(system: SystemUpdateStatus) -> list[str]:
    """These leave the exit code alone, which is about the program's updates."""
    lines = []
    if system["error"]:
        lines.append(translate("en", "system.error", why=system["error"]))
    if reason := system["restartReason"]:
        lines.append(translate("en", "system.restart", why=reason))
    if system["lastRestartAttempt"] not in (None, reason):
        lines.append(translate("en", "system.last_attempt", why=system["lastRestartAttempt"]))
    if system["failedKernel"]:
        lines.append(translate("en", "system.kernel_failed", version=system["failedKernel"]))
    if system["kernelProblem"]:
        lines.append(system["kernelProblem"])
    if system["support"] in ("ending", "ended"):
        values = {"version": system["debianVersion"], "until": system["supportedUntil"]}
        lines.append(translate("en", f"system.support_{system['support']}", **values))
        lines.append(translate("en", "action.flash_new_card"))
    return lines
