"""The `events`, `troubles` and `node reachable` commands, which report problems and their
remedies.
"""

from __future__ import annotations

from typing import Any

from garage_lite.cli.shell.context import Api, Context
from garage_lite.cli.shell.tables import Row, format_time, print_table
from garage_lite.core.health.conditions import ConditionKind, HealthCondition
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.web.admin.health.messages import sentence_of
from garage_lite.web.i18n import translate

LANGUAGE = "en"


async def events(context: Context, api: Api) -> None:
    found = await api.call("ListClusterEvents")
    if not found:
        print("Nothing has gone wrong so far.")
        return
    rows: list[Row] = [("When", "What")]
    rows += [(format_time(each["at"]), _sentence(each)) for each in found]
    print_table(rows)


async def troubles(context: Context, api: Api) -> int:
    """Print the current problems and their remedies. The exit code is 1 if there are any."""
    found, health = await api.call("ListClusterTroubles"), await api.call("GetClusterHealth")
    safety = found["safety"]
    nodes = (await api.call("GetClusterStatus", {"details": True}))["nodes"]
    is_caught_up = not any(node.get("catchingUp") for node in nodes)
    is_healthy = (health["status"] == "healthy" and is_caught_up) or not health["partitions"]
    if is_healthy and not found["troubles"]:
        print("Nothing is wrong.")
        return 0
    print(
        f"Living copies: at least {safety['leastCopies']} of {safety['copies']}. Reading"
        f" {'works' if safety['readable'] else 'fails'}, writing"
        f" {'works' if safety['writable'] else 'fails'}."
    )
    if not found["troubles"]:
        print("\nA node has just gone, or gets its data back: see `garage-lite status`.")
    for each in found["troubles"]:
        print(f"\n{_sentence({**each, 'turn': 'begun'})}")
        for action in each["actions"]:
            print(f"  - {_advice(action)}")
    return 1


def _sentence(event: dict[str, Any]) -> str:
    about = HealthCondition(ConditionKind(event["kind"]), event["node"], event["detail"])
    return sentence_of(HealthEvent(0, Transition(event["turn"]), about), LANGUAGE)


def _advice(action: dict[str, Any]) -> str:
    text = translate(LANGUAGE, f"action.{action['name']}", by=action["by"] or "")
    if action["refusal"] is None:
        return text
    return f"{text} Not now: {translate(LANGUAGE, 'refusal.' + action['refusal'])}"


async def reachable(context: Context, api: Api) -> int:
    """Print the result of a reachability check. The exit code is 1 unless other nodes can reach
    this one."""
    found = await api.call("CheckReachability")
    print(translate(LANGUAGE, f"reach.{found['verdict']}", port=found["port"] or "?"))
    for each in found["tried"]:
        result = "reached" if each["reached"] else each["error"]
        print(f"  {each['address']} from node {each['by'][:16]}: {result}")
    for advice in found["advice"]:
        text = translate(LANGUAGE, f"reach.advice.{advice}", port=found["port"] or "?")
        print(f"  - {text}")
    return 0 if found["verdict"].startswith("reachable") else 1
