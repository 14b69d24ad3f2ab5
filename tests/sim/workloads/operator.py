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

_NO_MESH = SimpleNamespace(published_addresses=tuple, bound=None)
TURNING_ON = ("wait", "switch_on")
GOING_ON_WITHOUT = ("replace_node", "remove_node", "fewer_copies", "skip_dead", "give_up_data")
PAUSE_SECONDS = 10


class Operator:
    def __init__(self, run, *, in_console=False):
        """With `in_console`, a lost box is removed with "This box is gone"."""
        self.run = run
        self.in_console = in_console
        self.lost = set()
        """The numbers of the boxes that will never come back."""
        self.done = []
        """The names of the actions so far."""
        self._contexts = {}

    async def ask(self, number, operation, parameters=None):
        for node in self.run.cluster.up():
            if self._contexts.get(node.number, (None,))[0] is not node.running:
                self._contexts[node.number] = node.running, await node.run(_serve_admin)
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
            if not any(each["troubles"] or each["notices"] for each in answers.values()):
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
        for each in action["calls"]:
            body = json.loads(each["body"])
            parameters = each["query"] | {"body": body} if each["query"] else body
            await self.ask(number, each["operation"], parameters or None)

    async def remove_lost(self, number):
        """Do as the console's dialog "This box is gone" does, whatever risk it names."""
        preview = await self.ask(number, "PreviewLostNodeRemoval")
        request = {"nodes": [one["id"] for one in preview["nodes"]], "verdict": preview["verdict"]}
        for spare in preview["replacements"][:1]:
            request["replacement"] = spare["id"]
        self._note(f"gone, {preview['verdict']}")
        await self.ask(number, "RemoveLostNodes", request)

    def _note(self, name):
        self.done.append(name)
        self.run.seen.append(f"{self.run.cluster.loop.time():.0f} operator: {name}")


def _to_turn_on(found):
    """Return the short ids of the boxes that an answer asks to turn on."""
    asked = {name for one in found["notices"] if one["kind"] == "offline" for name in one["names"]}
    return asked | {
        trouble["node"][:16]
        for trouble in found["troubles"]
        if any(action["name"] in TURNING_ON for action in trouble["actions"])
    }


async def _serve_admin(node):
    """Serve the admin operations to the peers, as on a box that was set up in the browser."""
    node.layout.grows = True
    context = replace(admin_context(node, _NO_MESH), mesh=None)
    context = replace(context, facts=replace(context.facts, hostname=""))
    node.cluster.endpoints.serve(JSON_API, operations_handler(bound_operations(context)))
    return context
