"""An operator who knows which boxes are lost, and otherwise does only what `troubles` advises.

The operator uses the real Admin API operations of simulated nodes.
"""

from __future__ import annotations

import asyncio
import json
from dataclasses import replace
from types import SimpleNamespace

from garage_lite.core.net.rpc.session import JSON_API, operations_handler
from garage_lite.server.admin_context import admin_context
from garage_lite.web.admin.operations import bound_operations, call
from garage_lite.web.admin.protocol.errors import AdminError
from tests.sim.harness.cluster import CAPACITY

_NO_MESH = SimpleNamespace(published_addresses=tuple, bound=None)
TURNING_ON = ("wait", "switch_on")
GOING_ON_WITHOUT = ("replace_node", "remove_node", "fewer_copies", "skip_dead", "give_up_data")
PAUSE_SECONDS = 10


class Operator:
    def __init__(self, run, *, in_console=False, on_risk=None):
        """With `in_console`, a lost box is removed with "This box is gone". `on_risk` gets the
        remaining boxes when the operator accepts that writes may be lost."""
        self.run = run
        self.in_console = in_console
        self.lost = set()
        """The numbers of the boxes that will never come back."""
        self.done = []
        """The names of the actions so far."""
        self._on_risk = on_risk
        self._contexts = {}

    async def ask(self, number, operation, parameters=None):
        for node in self.run.cluster.up():
            if self._contexts.get(node.number, (None,))[0] is not node.running:
                self._contexts[node.number] = node.running, await node.run(_start_admin)
        context = self._contexts[number][1]
        return await self.run.cluster.nodes[number].run(
            lambda _: call(context, operation, parameters)
        )

    async def troubles(self, number):
        """Return the answer of ListClusterTroubles, and check that it asks for no removed box."""
        found = await self.ask(number, "ListClusterTroubles")
        roles = self.run.cluster.nodes[number].running.layout.history.current.roles
        if _to_turn_on(found) - {node.hex()[:16] for node in roles}:
            self.run.wrong.append(f"`troubles` asks to turn on a removed box: {found}")
        return found

    async def follow_advice(self, number, seconds=1800):
        """Follow the advice of one box until no running box reports anything."""
        cluster = self.run.cluster
        end = cluster.loop.time() + seconds
        while cluster.loop.time() < end:
            answers = {node.number: await self.troubles(node.number) for node in cluster.up()}
            if not any(map(_needs_attention, answers.values())):
                return
            try:
                await self._act(number, answers[number])
            except AdminError as refusal:
                self.run.seen.append(f"refused: {refusal.line}")
            await asyncio.sleep(PAUSE_SECONDS)
        self.run.wrong.append(f"the advice leads nowhere after {self.done}: {answers[number]}")

    async def _act(self, number, found):
        """Take one step. Turning a box on comes before anything else."""
        cluster = self.run.cluster
        by_id = {node.id.hex(): node for node in cluster.nodes}
        offered = [
            (by_id[trouble["node"]], action)
            for trouble in found["troubles"]
            for action in trouble["actions"]
            if action["refusal"] is None
        ]
        for node in cluster.nodes:
            if node.id.hex()[:16] in _to_turn_on(found) and node.number not in self.lost:
                self._note("turn on")
                cluster.network.heal()
                return None if node.is_up else await node.start()
        for node, action in offered:
            if action["name"] in GOING_ON_WITHOUT and node.number in self.lost:
                if self.in_console:
                    return await self.remove_lost(number)
                return await self._perform(number, action)
        for _, action in offered:
            if action["name"] == "accept_loss":
                return await self._perform(number, action)
        if any(one["refusal"] == "last_copy" for t in found["troubles"] for one in t["actions"]):
            return await self.remove_lost(number)  # The refusal points to the guide, which says so.

    async def _perform(self, number, action):
        self._note(action["name"])
        if action["name"] == "give_up_data":
            self._accept_risk()
        for each in action["calls"]:
            await self.ask(number, each["operation"], parameters_of(each))

    async def remove_lost(self, number):
        """Do as the console's dialog "This box is gone" does, whatever risk it names."""
        preview = await self.ask(number, "PreviewLostNodeRemoval")
        request = {"nodes": [one["id"] for one in preview["nodes"]], "verdict": preview["verdict"]}
        for spare in preview["replacements"][:1]:
            request["replacement"] = spare["id"]
        self._note(f"gone, {preview['verdict']}")
        if preview["verdict"] != "safe":
            self._accept_risk()
        await self.ask(number, "RemoveLostNodes", request)

    async def remove_with_commands(self, number):
        """Run `layout remove`, `layout apply` and `layout skip-dead-nodes` for the lost boxes.

        A spare box that is running gets a role. Several lost boxes need `--allow-missing-data`.
        """
        cluster = self.run.cluster
        roles = cluster.nodes[number].running.layout.history.current.roles
        changes = [{"id": node.hex(), "remove": True} for node in cluster.ids(sorted(self.lost))]
        changes += [role_change(node) for node in cluster.up() if node.id not in roles]
        self._note("layout remove")
        if is_risky := len(self.lost) > 1:
            self._accept_risk()
        request = {"version": await self._apply(number, changes), "allowMissingData": is_risky}
        await self.ask(number, "ClusterLayoutSkipDeadNodes", request)

    async def give_role(self, number, node):
        self._note("layout assign")
        await self._apply(number, [role_change(node)])

    async def _apply(self, number, changes):
        version = self.run.cluster.nodes[number].running.layout.history.current.number + 1
        await self.ask(number, "UpdateClusterLayout", {"roles": changes})
        await self.ask(number, "ApplyClusterLayout", {"version": version})
        return version

    def _accept_risk(self):
        if self._on_risk is not None:
            self._on_risk([node for node in self.run.cluster.up() if node.number not in self.lost])

    def _note(self, name):
        self.done.append(name)
        self.run.seen.append(f"{self.run.cluster.loop.time():.0f} operator: {name}")


def _needs_attention(found):
    """Lifecycle rules pause after a step of the clocks, and resume by themselves a day later."""
    return found["notices"] or any(one["kind"] != "lifecycle_paused" for one in found["troubles"])


def parameters_of(call):
    """Return the parameters of one call of an action that `troubles` offers."""
    body = json.loads(call["body"])
    return (call["query"] | {"body": body} if call["query"] else body) or None


def role_change(node):
    return {"id": node.id.hex(), "zone": f"zone{node.number}", "capacity": CAPACITY, "tags": []}


def _to_turn_on(found):
    """Return the short ids of the boxes that an answer asks to turn on."""
    asked = {name for one in found["notices"] if one["kind"] == "offline" for name in one["names"]}
    return asked | {
        trouble["node"][:16]
        for trouble in found["troubles"]
        if any(action["name"] in TURNING_ON for action in trouble["actions"])
    }


async def _start_admin(node):
    return serve_admin(node)


def serve_admin(node):
    """Serve the admin operations to the peers, as on a box that was set up in the browser."""
    node.layout.grows = True
    context = replace(admin_context(node, _NO_MESH), mesh=None)
    context = replace(context, facts=replace(context.facts, hostname=""))
    node.cluster.endpoints.serve(JSON_API, operations_handler(bound_operations(context)))
    return context
