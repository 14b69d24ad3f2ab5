"""The `auto-update` commands."""

from __future__ import annotations

from typing import Any

from garage_lite.cli.shell.context import Api, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.tables import or_dash, print_table
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core.text.normalize import printable
from garage_lite.web.i18n import translate


async def status(context: Context, api: Api) -> int:
    return _print_status(await api.untyped_on_node("GetUpdateStatus"))


async def set_mode(context: Context, api: Api) -> int:
    body = {"mode": context.values["mode"]}
    found = await api.untyped_on_nodes("SetUpdateSettings", context.values["all_nodes"], body)
    for node, each in found["success"].items():
        print(f"{node[:16]}: {translate('en', 'update.mode_' + each['mode'])}")
    for node, error in found["error"].items():
        print_error(f"{node[:16]}: {printable(error)}")
    return 1 if found["error"] else 0


async def check(context: Context, api: Api) -> int:
    return _print_status(await _checked(api))


async def install(context: Context, api: Api) -> int:
    before = await api.untyped_on_node("GetUpdateStatus")
    found = await _checked(api)
    # The error may also be that of an earlier download, which the owner is now repeating.
    has_failed = found["error"] and found["checkedAt"] == before["checkedAt"]
    if has_failed or found["available"] is None:
        return _print_status(found)
    version = found["available"]["version"]
    await api.untyped_on_node(
        "InstallUpdate", {"version": version, "noWayBack": context.values["no_way_back"]}
    )
    print(f"The node will install version {version}. See `garage-lite auto-update status`.")
    return 0


async def _checked(api: Api) -> Any:
    return await follow(
        await api.untyped_on_node("CheckForUpdate"),
        lambda found: found["checking"],
        lambda _: api.untyped_on_node("GetUpdateStatus"),
    )


def _print_status(found: dict[str, Any]) -> int:
    release = found["available"] or {}
    print_table(
        [
            ("Version:", found["version"]),
            ("Mode:", found["mode"]),
            ("Releases:", found["releaseUrl"] or "not available to this installation"),
            ("Checked:", or_dash(found["checkedAt"])),
            ("Newer version:", or_dash(release.get("version"))),
        ]
    )
    if release.get("needsConfirmation"):
        print(translate("en", "update.needs_confirmation"))
    if found["waitingFor"]:
        print(translate("en", f"update.wait_{found['waitingFor']}"))
    elif found["updating"]:
        print(translate("en", "update.running"))
    failed = found["failed"]
    is_replaced = failed and release and failed["version"] != release["version"]
    failed = failed and not is_replaced and translate("en", "update.not_again", **failed)
    errors = list(filter(None, (failed, release.get("refusal"), found["error"])))
    for error in errors:
        print_error(printable(error))
    return 1 if errors else 0
