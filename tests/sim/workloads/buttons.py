"""The boxes of a cluster, with the switches and the console's buttons that their owners have.

A button calls the real Admin API operations. Only bans and invitations need a Mesh, and are
modelled (see harness/bans.py). A refusal is noted in the run's story, and is no violation.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections import defaultdict

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.wire.members import MemberStatus
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.errors import AdminError
from tests.sim.harness.bans import Bans
from tests.sim.harness.cluster import NodeDied
from tests.sim.harness.exports import StoredRows, set_aside_folders
from tests.sim.harness.lineage import Lineage
from tests.sim.workloads.operator import parameters_of, role_change, serve_admin
from tests.sim.workloads.uploads import Uploads

REFUSALS = (AdminError, GarageLiteError, NodeDied)
RISKY_ACTIONS = ("give_up_data", "accept_loss")


class NotOffered(GarageLiteError):
    """The console has no such button at present."""


def button(press):
    """Note a press in the story, and return whether it was accepted."""

    @functools.wraps(press)
    async def noted(self, box, *arguments):
        named = [
            str(getattr(one, "number", one))
            for one in arguments
            if not isinstance(one, dict | list)
        ]
        what = " ".join([press.__name__.replace("_", " "), *named])
        self.note(box, what)
        try:
            await press(self, box, *arguments)
        except REFUSALS as error:
            self.note(box, f"{what}: refused: {getattr(error, 'line', None) or repr(error)}")
            return False
        return True

    return noted


class Boxes:
    """Each `box` is the `SimNode` whose owner acts."""

    def __init__(self, run):
        self.run = run
        self.cluster = run.cluster
        self.bans = Bans(run.cluster)
        self.lineage = Lineage(run.cluster.loop)
        self.uploads = None
        self.all = list(run.cluster.nodes)
        """The boxes that are in use, whether they are on or off."""
        self.unused = 0
        """The number of boxes that were set up again, and wait for an invitation."""
        self._contexts = {}
        self._layouts = {box: box.running.layout for box in self.all}
        """The layout of each box, from its last start."""
        self._noted_layouts = {}
        self._power = asyncio.Lock()

    @classmethod
    @contextlib.asynccontextmanager
    async def begin(cls, run):
        """Yield the boxes with some files on them. The bans end with the context."""
        boxes = cls(run)
        run.cluster.network.on_join = boxes._on_start
        for box in boxes.all:
            boxes._on_start(box.id)
        boxes.uploads = await Uploads.begin(run, boxes.lineage)
        gossip = asyncio.create_task(boxes.bans.run())
        try:
            yield boxes
        finally:
            run.cluster.network.refuses = lambda one, other: False
            gossip.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await gossip

    def _on_start(self, node):
        box = next(one for one in self.cluster.nodes if one.id == node)
        self._contexts[box] = box.process.context.copy().run(serve_admin, box.running)
        self._layouts[box] = box.running.layout
        self.bans.attach(box)
        self.lineage.follow(box.running.layout)
        box.running.layout.on_change(lambda: self._note_layout(box))
        self._note_layout(box)

    def _note_layout(self, box):
        text = self.layout_text(box)
        if text != self._noted_layouts.get(box):
            self._noted_layouts[box] = text
            self.note(box, f"has the layouts {text}")

    def note(self, box, what):
        self.run.seen.append(f"{self.cluster.loop.time():.1f} box {box.number}: {what}")

    def up(self):
        return [box for box in self.all if box.is_up]

    def history(self, box):
        return self._layouts[box].history

    def branch(self, box):
        return self.lineage.newest(self._layouts[box])

    def layout_text(self, box):
        """Return the boxes of each active version, as in "2: [0, 1], 3: [0]"."""
        numbers = {one.id: one.number for one in self._layouts}
        return ", ".join(
            f"{version.number}: {sorted(numbers[node] for node in version.roles)}"
            for version in self.history(box).active
        )

    def groups(self):
        """Return the boxes, whether on or off, by the layout that they follow."""
        by_branch = defaultdict(list)
        for box in self.all:
            by_branch[self.branch(box)].append(box)
        return list(by_branch.values())

    async def ask(self, box, operation, parameters=None):
        return await box.run(lambda _: call(self._contexts[box], operation, parameters))

    async def membership(self, box):
        return await self.ask(box, "GetNodeMembership")

    # --- switches

    async def switch_off(self, box, how="stop"):
        """`how` is "stop", "kill" or "power cut"."""
        async with self._power:
            await box.restarted()
            if box.is_up:
                self.note(box, how)
                if how == "stop":
                    await box.stop()
                else:
                    box.kill(power=how == "power cut")

    async def switch_on(self, box):
        async with self._power:
            await box.restarted()
            if box in self.all and not box.is_up:
                self.note(box, "start")
                await box.start()

    def cut_off(self, *boxes):
        for box in boxes:
            self.note(box, "cut off")
        self.cluster.isolate([box.number for box in boxes])

    def heal(self):
        self.run.seen.append(f"{self.cluster.loop.time():.1f} the links return")
        self.cluster.network.heal()

    async def lose(self, box):
        """Take a box away for good, which gives up what only that box had."""
        await self.switch_off(box, "kill")
        if box in self.all:
            self.note(box, "never returns")
            self.all.remove(box)
            lost = [StoredRows(box.files), *self._set_aside_rows([box])]
            await self.uploads.give_up(lost, self._stored_groups(), self._set_aside_rows(self.all))

    def _stored_groups(self):
        return [[StoredRows(box.files) for box in group] for group in self.groups()]

    def _set_aside_rows(self, boxes, without=None):
        places = [(box, folder) for box in boxes for folder in set_aside_folders(box.files)]
        return [StoredRows(box.files, folder) for box, folder in places if (box, folder) != without]

    # --- buttons that concern other boxes

    @button
    async def these_boxes_are_gone(self, box):
        """Confirm the dialog, whatever risk it names. It bans the boxes if it names none."""
        preview = await self.ask(box, "PreviewLostNodeRemoval")
        gone, layout = [one["id"] for one in preview["nodes"]], self._layouts[box]
        if not gone:
            raise NotOffered("no box is offline")
        self.note(box, f"the verdict is {preview['verdict']}")
        before = layout.history.current
        request = {"nodes": gone, "verdict": preview["verdict"]}
        if preview["replacements"] and not preview["copiesAfter"]:  # There is no other button.
            request["replacement"] = preview["replacements"][0]["id"]
        try:
            await self.ask(box, "RemoveLostNodes", request)
        except REFUSALS:
            if layout.history.current != before:  # The removal is only interrupted.
                await self._accept_verdict(box, layout, preview)
            raise
        await self._accept_verdict(box, layout, preview)
        if preview["verdict"] == "safe" and box.is_up:
            offline = {bytes.fromhex(one) for one in gone} - self._contexts[box].up
            self.bans.of(box.id).set_status(sorted(offline), MemberStatus.REMOVED)

    async def _accept_verdict(self, box, layout, preview):
        if preview["verdict"] != "safe":
            await self.uploads.accept_risk(box, layout)

    @button
    async def ban(self, box, other):
        self.bans.of(box.id).set_status([other.id], MemberStatus.REMOVED)

    @button
    async def admit(self, box, other):
        self.bans.of(box.id).set_status([other.id], MemberStatus.ADMITTED)

    @button
    async def give_role(self, box, other):
        """Admit a box again, and give it a role."""
        if other.id in self.history(box).current.roles:
            raise NotOffered("it has a role")
        self.bans.of(box.id).set_status([other.id], MemberStatus.ADMITTED)
        await self._apply(box, role_change(other))

    @button
    async def retire(self, box, other):
        if other.id not in self.history(box).current.roles:
            raise NotOffered("it has no role")
        await self._apply(box, {"id": other.id.hex(), "remove": True})

    @button
    async def take_over(self, box, gone):
        """On the page Nodes, give this box a role, and take away those of the `gone` ones."""
        roles = self.history(box).current.roles
        changes = [{"id": one, "remove": True} for one in gone if bytes.fromhex(one) in roles]
        if not changes:
            raise NotOffered("they have no role")
        await self._apply(box, role_change(box), *changes)

    async def _apply(self, box, *changes):
        version = self.history(box).current.number + 1
        await self.ask(box, "UpdateClusterLayout", {"roles": list(changes)})
        try:
            await self.ask(box, "ApplyClusterLayout", {"version": version})
        except AdminError:
            with contextlib.suppress(AdminError):  # The first refusal says why.
                await self.ask(box, "RevertClusterLayout")
            raise

    @button
    async def discard_staged_changes(self, box):
        await self.ask(box, "RevertClusterLayout")

    @button
    async def follow_advice(self, box, name, action):
        """Perform an action that `troubles` offers."""
        layout = self._layouts[box]
        for each in action["calls"]:
            await self.ask(box, each["operation"], parameters_of(each))
        if name in RISKY_ACTIONS:
            await self.uploads.accept_risk(box, layout)

    @button
    async def invite_new_box(self, box):
        """Let a box that was set up again join this box's cluster. It has a new key."""
        if not self.unused or self._layouts[box].is_removed:
            raise NotOffered("there is no new box, or no cluster for it")
        self.unused -= 1
        async with self._power:
            new, history = self.cluster.add_node(), self.history(box)
            self.bans.of(new.id).members = self.bans.of(box.id).members
            await new.start()
            await new.run(lambda node: node.layout.merge(history))
            self.all.append(new)
        await asyncio.sleep(2)
        await self._apply(new, role_change(new))

    # --- the choices of a box's own owner

    @button
    async def go_on_alone(self, box):
        layout = self._layouts[box]
        before = layout.history.current
        try:
            await self.ask(box, "GoOnAlone")
        finally:
            if layout.history.current != before:
                await self.uploads.accept_risk(box, layout)

    @button
    async def join_with_role(self, box):
        await self.ask(box, "JoinClusterAgain", {})

    @button
    async def join_by_invitation(self, box, inviter):
        """Do as JoinClusterAgain does with an invitation, which lifts the bans."""

        async def redeem():
            layout = self._layouts[box]
            if inviter not in self.bans.reachable_from(box) or self._layouts[inviter].is_removed:
                raise NotOffered("the inviter does not answer, or serves nothing")
            is_split = box.running.membership.state.value == "split"
            if is_split and inviter.id in layout.compared_peers:
                raise NotOffered("the invitation is from this box's own group")
            self.bans.of(inviter.id).set_status([box.id], MemberStatus.ADMITTED)
            own = self.bans.of(box.id)
            await own.forget_bans(own.members.banned())
            return self.history(inviter)

        await box.run(lambda node: node.membership.join_through(redeem))

    @button
    async def set_up_again(self, box):
        if "set_up_again" not in (await self.membership(box))["choices"]:
            raise NotOffered("the box's state has no such choice")
        if len(self.all) == 1:
            raise NotOffered("the story needs one box")
        self.unused += 1
        await self.lose(box)

    @button
    async def delete_set_aside_rows(self, box):
        folders = (await self.membership(box))["setAside"]
        if not folders:
            raise NotOffered("no rows are set aside")
        path = folders[0]["path"]
        rows = StoredRows(box.files, path)
        try:
            await self.ask(box, "DeleteSetAsideRows", {"name": folders[0]["name"]})
        except NodeDied:
            await self._give_up_rows(box, path, rows)
            raise
        await self._give_up_rows(box, path, rows)

    async def _give_up_rows(self, box, path, rows):
        others = self._set_aside_rows(self.all, without=(box, path))
        await self.uploads.give_up([rows], self._stored_groups(), others, with_blocks=False)

    @button
    async def repair_blocks(self, box):
        """Have the box look at every block, so that it deletes those that it does not need."""
        request = {"node": box.id.hex(), "body": {"repairType": "blocks"}}
        await self.ask(box, "LaunchRepairOperation", request)
