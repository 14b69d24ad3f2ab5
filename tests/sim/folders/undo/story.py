"""Plays a history, keeps the record, and checks every restore.

A history is a list of steps, each the name of a method of `Story` and its arguments. A step that
does not apply is skipped, so that any part of a history can be played too.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable
from typing import Any, Final

from tests.sim.folders.model import FAMILY, Job, Place, content_bytes
from tests.sim.folders.undo.driver import LINKED, PEOPLE, Alert, Household, Listing
from tests.sim.folders.undo.record import Period, Record, folder_of, is_safety_copy
from tests.sim.folders.undo.rules import Restore
from tests.sim.folders.undo.verdict import Report, Verdict

Step = tuple[Any, ...]
DRIVES: Final = ("laptop", "desktop")
SAVES: Final = {
    "office": "PUT {folder}~new.tmp, MOVE {path} {folder}~old.tmp, MOVE {folder}~new.tmp {path}, "
    "DELETE {folder}~old.tmp",
    "gnome": "PUT {folder}.goutputstream-A1B2C3, MOVE {folder}.goutputstream-A1B2C3 {path}",
    "vim": "MOVE {path} {path}~, PUT {path}, DELETE {path}~",
    "emacs": "MOVE {path} {path}~, PUT {path}",
}
ATTACKS: Final = (
    "write",
    "delete",
    "delete-write",
    "copy-delete",
    "write-rename",
    "rename-write",
    "save",
)
"""What is done to each file. A scrambled copy and a renamed file get the extension ".locked"."""


class Story:
    def __init__(self, driver: Household, seed: int) -> None:
        self.driver, self.seed, self.record = driver, seed, Record()
        self.played: list[Step] = []
        self.alerts: list[Alert] = []
        self.marks: dict[str, int] = {}
        self.disconnected: set[str] = set()
        self.totals = Counter[str]()
        """What the restores had to do, and what they reported."""
        self._lines: list[str] = []
        self._uploads = 0

    def tell(self, *words: object) -> None:
        self._lines.append(" ".join(map(str, words)))

    async def play(self, steps: Iterable[Step]) -> None:
        try:
            await self._end_step()
            for step in steps:
                self.played.append(step)
                self.tell(f"{step},")
                self.driver.machine = self.driver.random.choice(self.driver.cluster.up())
                await getattr(self, step[0])(*step[1:])
                await self._end_step()
        except Exception as error:
            error.add_note("\n".join([f"seed {self.seed}, after these steps:", *self._lines]))
            raise

    async def _end_step(self) -> None:
        await asyncio.sleep(1.2)  # The nodes share their counts of changed files.
        self.record.ended_ms.append(self.driver.now_ms)
        self._note_listing(await self.driver.listing())
        self._note_alerts(await self.driver.alerts())
        await asyncio.sleep(0.01)

    def _note_listing(self, listing: Listing) -> None:
        record = self.record
        wrong = listing.files().items() ^ record.files().items()
        assert not wrong, f"the files differ from the record: {sorted(wrong)}"
        for path, version in record.current.items():
            version.stored = listing.current[path]
        for version in record.versions:
            if version.stored in record.stored - listing.stored and not is_safety_copy(
                version.path
            ):
                assert record.is_before_the_bin(version.loss.step), f"removed too early: {version}"
        record.stored = listing.stored

    def _period_of(self, alert: Alert) -> Period:
        step_at = self.record.step_at
        return Period(alert.by, step_at(alert.before_ms), step_at(alert.last_ms), alert.before_ms)

    def _note_alerts(self, alerts: list[Alert]) -> None:
        still_open = {each.id for each in alerts}
        ended = [each for each in self.alerts if each.id not in still_open]
        self.record.ended_alerts += map(self._period_of, ended)
        self.record.open_alerts = [self._period_of(each) for each in alerts]
        if alerts != self.alerts:
            periods = [(each.by, each.first, each.last) for each in self.record.open_alerts]
            self.tell("    # alerts after step", self.record.step - 1, periods)
        self.alerts = alerts

    # --- work on files

    def _new_content(self, by: str, path: str) -> bytes:
        self._uploads += 1
        self.record.write(by, path, self._uploads)
        self._lines[-1] += f"  # {self._uploads}"
        return content_bytes(self._uploads)

    async def write(self, by: str, path: str) -> None:
        data = self._new_content(by, path)
        if by in DRIVES:
            await self.driver.on_drive(by, "PUT", path, body=data)
        else:
            assert await self.driver.upload(by, Place(FAMILY, path), data)

    async def delete(self, by: str, *paths: str) -> None:
        for path in filter(self.record.current.get, paths):
            self.record.delete(by, path)
            if by in DRIVES:
                await self.driver.on_drive(by, "DELETE", path)
            else:
                assert await self.driver.delete(by, Place(FAMILY, path))

    async def save(self, by: str, path: str, editor: str) -> None:
        """For the record, a save is one overwrite."""
        if (previous := self.record.current.get(path)) is None:
            return
        data = self._new_content(by, path)
        for request in SAVES[editor].split(", "):
            words = [each.format(folder=folder_of(path), path=path) for each in request.split()]
            await self.driver.on_drive(by, *words, body=data if words[0] == "PUT" else b"")
        previous.moves += SAVES[editor].count("MOVE {path}") * 2
        self.record.current[path].moves += SAVES[editor].startswith("PUT")
        if editor == "emacs":
            self.record.write(by, f"{path}~", previous.content)
        elif editor == "vim" and f"{path}~" in self.record.current:
            self.record.delete(by, f"{path}~")

    async def rename(self, by: str, old: str, new: str) -> None:
        if old in self.record.current and old != new:
            # On a drive, adding another kind of extension leaves the history where it is.
            is_extended = new.startswith(old) and new.rpartition(".")[2] != old.rpartition(".")[2]
            self.record.rename(by, old, new, with_history=by in PEOPLE or not is_extended)
            await self._move(by, old, new)

    async def move_folder(self, by: str, old: str, new: str) -> None:
        """In the console, folders merge. A drive is only used for a name that is new."""
        has_files = any(path.startswith(old) for path in self.record.current)
        is_used = any(key.startswith(new.encode()) for key, _ in (await self.driver.listing()).ids)
        if has_files and old != new and (by in PEOPLE or not is_used):
            self.record.move_folder(by, old, new)
            await self._move(by, old, new)

    async def _move(self, by: str, old: str, new: str) -> None:
        if by in DRIVES:
            await self.driver.on_drive(by, "MOVE", old, new)
        else:
            job = Job("move", by, Place(FAMILY, old), Place(FAMILY, new), replace=True)
            assert await self.driver.start(job)
            await self.driver.finish()

    async def delete_folder(self, by: str, folder: str) -> None:
        if not (paths := [each for each in self.record.current if each.startswith(folder)]):
            return
        for path in paths:
            self.record.delete(by, path)
        if by in DRIVES:
            await self.driver.on_drive(by, "DELETE", folder)
        else:
            assert await self.driver.start(Job("delete", by, Place(FAMILY, folder)))
            await self.driver.finish()

    async def attack(self, by: str, actions: str, *paths: str) -> None:
        first_content = self._uploads + 1
        for path in filter(self.record.current.get, paths):
            await self._attack_file(by, actions, path)
        self.record.damaged.update(range(first_content, self._uploads + 1))

    async def _attack_file(self, by: str, actions: str, path: str) -> None:
        locked = f"{path}.locked"
        if locked in self.record.current:
            return
        for action in actions.split("-"):
            if action == "write":
                await self.write(by, path)
            elif action == "copy":
                await self.write(by, locked)
            elif action == "delete":
                await self.delete(by, path)
            elif action == "save":
                await self.save(by, path, "gnome")
            else:
                await self.rename(by, path, locked)
                path = locked

    # --- what else happens

    async def mark(self, name: str) -> None:
        """Name the present time for later restores."""
        self.marks[name] = self.record.step

    async def wait(self, seconds: int) -> None:
        await self.driver.wait(seconds)

    async def back_up(self) -> None:
        await self.driver.back_up()
        self.record.note_backup()

    async def disconnect(self, device: str) -> None:
        self.disconnected.add(device)
        await self.driver.disconnect(device)

    def _alert_of(self, by: str) -> Alert | None:
        return next((each for each in self.alerts if each.by == by), None)

    async def call_intended(self, by: str) -> None:
        if alert := self._alert_of(by):
            self.alerts.remove(alert)
            self.record.intended.append(self._period_of(alert))
            await self.driver.call_intended(alert)

    # --- restores. The options are "backup", "remove new", "suspect", and a restart's (how, calls).

    async def go_back(self, folder: str, mark: str, *options: Any) -> None:
        if (to := self.marks.get(mark)) is not None:
            await self._restore(Restore(to, self.record.ended_ms[to], folder), options)

    async def undo(self, by: str, mark: str, *options: Any) -> None:
        if (to := self.marks.get(mark)) is not None:
            await self._restore(Restore(to, self.record.ended_ms[to], by=by), options)

    async def undo_alert(self, by: str, *options: Any) -> None:
        """The alert's time must cover all of the step in which the alert begins."""
        if alert := self._alert_of(by):
            restore = Restore(self._period_of(alert).first - 1, alert.before_ms, alert.folder, by)
            await self._restore(restore, options)

    async def _restore(self, restore: Restore, options: tuple[Any, ...]) -> None:
        driver, record = self.driver, self.record
        restore = restore._replace(
            from_backup="backup" in options and bool(record.generations),
            keeps_new="remove new" not in options,
            includes_suspect="suspect" in options,
        )
        restart = next((each for each in options if isinstance(each, tuple)), None)
        before = await driver.listing()
        preview = await driver.restore(restore, preview=True)
        assert await driver.listing() == before, "the preview changes files"
        if restart is None:
            report = await driver.restore(restore)
        else:
            report = await self._restore_with_restart(restore, *restart) or preview
        after = await driver.listing()
        self._tell_changes(before, after, report)

        verdict = Verdict(record, restore, after.files(), report)
        faults = [*await self._faults_of_links(), *verdict.faults()]
        # Latitude: the last changes before a restart may not be counted.
        if restart is None:
            faults += verdict.wrong_counts(preview)
        assert not faults, "\n".join(faults)

        report_of_repeat = await driver.restore(restore)
        repeated = await driver.listing()
        if repeated != after:
            self._tell_changes(after, repeated, report_of_repeat)
            raise AssertionError("a repeat changes files")
        record.accept_restore(restore.kind, after.files(), verdict.sources())
        if restore.by is not None:
            record.undone.append(Period(restore.by, restore.to + 1, record.step, restore.to_ms))
        self.totals[restore.name] += 1
        self.totals.update(f"claim {each.kind}" for each in verdict.claims)
        self.totals.update(report.counts)

    async def _restore_with_restart(self, restore: Restore, how: str, calls: int) -> Report | None:
        """Return None if the job had ended. Only one that changed nothing may need a new start."""
        before, boots = await self.driver.listing(), self.driver.boots
        report = await self.driver.restore_with_restart(restore, how, calls)
        self.totals["restarts"] += self.driver.boots - boots
        if report is None and await self.driver.listing() == before:
            return await self.driver.restore(restore)
        return report

    def _tell_changes(self, before: Listing, after: Listing, report: Report) -> None:
        old, new = before.files().items(), after.files().items()
        self.tell("    # removes", dict(sorted(old - new)), "adds", dict(sorted(new - old)))
        self.tell("    # reports", dict(report.counts), *sorted(report.warnings))

    async def _faults_of_links(self) -> list[str]:
        faults = []
        for folder in LINKED:
            private = await self.driver.visit(folder) - self.record.ever_current_in(folder)
            if private:
                faults.append(f"a visitor gets private content: {private} in {folder}")
        return faults
