"""The `events`, `troubles` and `node reachable` commands, which report problems and their
remedies.
"""

from __future__ import annotations

import sys
from collections.abc import Container

from garage_lite.cli.shell.context import Api, Context
from garage_lite.cli.shell.tables import Row, format_time, print_table
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.file_systems import Risk
from garage_lite.core.health.kinds import HealthCondition, kind_named
from garage_lite.core.health.notices import NoticeKind
from garage_lite.core.text.normalize import printable
from garage_lite.web.admin.api import Operation, ops
from garage_lite.web.admin.handlers.durability import file_system_text, zone_warning_text
from garage_lite.web.admin.handlers.event_messages import (
    notice_text,
    objects_text,
    sentence_of,
    text_key,
)
from garage_lite.web.i18n import texts, translate
lazy from garage_lite.web.admin.api.health import (
    ClusterEvent,
    ClusterTrouble,
    ListClusterTroublesResponse,
    ProblemParameters,
    TroubleAction,
)

LANGUAGE = "en"


async def with_details[Response](
    api: Api, operation: Operation[ProblemParameters, Response]
) -> Response:
    """List the problems or the events. A node of version 0.6.0 has to be asked for all of them."""
    return await api.call(operation({"details": True}))


async def events(context: Context, api: Api) -> None:
    found = await with_details(api, ops.ListClusterEvents)
    context.json.show(found)
    if not found:
        print("No events have been recorded. For the current state, run `garage-lite troubles`.")
        return
    rows: list[Row] = [("When", "What")]
    rows += [(format_time(each["at"]), _with_objects(each)) for each in found]
    print_table(rows)


async def troubles(context: Context, api: Api) -> int:
    """Print the current problems with their remedies, and the notices. The exit code is 1 if there
    are any."""
    found, health = (
        await with_details(api, ops.ListClusterTroubles),
        await api.call(ops.GetClusterHealth()),
    )
    context.json.show({"troubles": found, "health": health})
    if not context.json.is_wanted:  # The result has them.
        print_warnings(found)
    remarks = _remarks(found)
    if not (remarks or found["troubles"]):
        print("Nothing is wrong.")
        return 0
    if health["partitions"]:
        safety = found["safety"]
        fails = "fails" if health["status"] == "unavailable" else "can fail"
        print(
            f"Living copies: at least {safety['leastCopies']} of {safety['copies']}. Reading "
            f"{'works' if safety['readable'] else fails}, writing "
            f"{'works' if safety['writable'] else fails}.\n"
        )
    paragraphs = [
        "\n".join([*_description(each), *filter(None, map(_advice, each["actions"]))])
        for each in found["troubles"]
    ]
    print("\n\n".join([*paragraphs, *remarks]))
    return 1


def print_warnings(found: ListClusterTroublesResponse) -> None:
    """Print them to stderr. They are no problems, and scripts read the output and the exit code."""
    sys.stdout.flush()
    for each in found["fileSystemWarnings"]:
        if each["risk"] in {risk.value for risk in Risk}:
            print(printable(f"Warning: {each['name']}: {file_system_text(each)}"), file=sys.stderr)
    if names := ", ".join(found["onlyPaths"]):
        text = translate(LANGUAGE, "relay.only_path", names=names)
        print(printable(f"Warning: {text}"), file=sys.stderr)


def summary_lines(found: ListClusterTroublesResponse, without: Container[str]) -> list[str]:
    """Return one line for each problem, notice and warning in a ListClusterTroubles response,
    except for the kinds in `without`."""
    troubles = [each for each in found["troubles"] if each["kind"] not in without]
    return [*(_sentence(each) for each in troubles), *_remarks(found, without)]


def _remarks(found: ListClusterTroublesResponse, without: Container[str] = ()) -> list[str]:
    lines = [
        notice_text(kind, each["names"], megabytes=each.get("megabytes", 0))
        for each in found["notices"]
        if (kind := NoticeKind.CUT_OFF.value if each.get("mayBeOn") else each["kind"])
        not in without
    ]
    lines += map(zone_warning_text, found["zoneWarnings"])
    return [printable(line) for line in lines]


def _sentence(found: ClusterEvent | ClusterTrouble, turn: Transition = Transition.BEGUN) -> str:
    about = HealthCondition(kind_named(found["kind"]), found["node"], dict(found["detail"]))
    return printable(sentence_of(HealthEvent(0, turn, about), LANGUAGE, found["topic"]))


def _with_objects(event: ClusterEvent) -> str:
    named = "" if event["turn"] == "ended" else objects_text(event["detail"], LANGUAGE)
    return f"{_sentence(event, Transition(event['turn']))} {named}".rstrip()


def _description(problem: ClusterTrouble) -> list[str]:
    """Return the problem's sentence and, for a loss, what it means for which objects."""
    lines = [_sentence(problem)]
    if "awayDays" in problem["detail"]:
        lines.append(printable(translate(LANGUAGE, "offline.long", **problem["detail"])))
        lines.append(translate(LANGUAGE, "offline.long_remedy"))
    if "objects" in problem["detail"]:
        lines.append(translate(LANGUAGE, text_key(problem["topic"], "safe")))
        lines += filter(None, [objects_text(problem["detail"], LANGUAGE)])
    return lines


def _advice(action: TroubleAction) -> str | None:
    """Return None for an action or a refusal that only a newer node knows."""
    key, refusal = f"action.{action['name']}", action["refusal"] and f"refusal.{action['refusal']}"
    if key not in texts(LANGUAGE) or (refusal and refusal not in texts(LANGUAGE)):
        return None
    text = translate(LANGUAGE, key, by=action["by"] or "")
    if refusal:
        text += f" Not now: {translate(LANGUAGE, refusal)}"
    return f"  - {printable(text)}"


async def reachable(context: Context, api: Api) -> int:
    """Print the result of a reachability check. The exit code is 1 unless other nodes can reach
    this one."""
    found = await api.call(ops.CheckReachability())
    context.json.show(found)
    print(translate(LANGUAGE, f"reach.{found['verdict']}", port=found["port"] or "?"))
    for each in found["tried"]:
        result = "reached" if each["reached"] else each["error"]
        print(f"  {each['address']} from node {each['by'][:16]}: {result}")
    for advice in found["advice"]:
        text = translate(LANGUAGE, f"reach.advice.{advice}", port=found["port"] or "?")
        print(f"  - {text}")
    return 0 if found["verdict"].startswith("reachable") else 1
