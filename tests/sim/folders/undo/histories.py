"""Chooses a history from a seed, and runs histories in the simulator."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final
from unittest.mock import patch

from garage_lite.core.model import mass_changes
from tests.sim.folders.simulated import scripted
from tests.sim.folders.undo.driver import DAY, OWNERS, PEOPLE, Household
from tests.sim.folders.undo.record import folder_of, is_safety_copy
from tests.sim.folders.undo.story import ATTACKS, DRIVES, SAVES, Step, Story

ROUNDS: Final = 5
ALERT_FILES: Final = 4
"""So few files raise an alert here, which keeps the histories short."""
TOP_FOLDERS: Final = ("private/", "shared/", "work/")
SUBFOLDERS: Final = ("private/a/", "shared/a/", "shared/b/", "work/a/")
NAMES: Final = ("1.txt", "2.txt", "3.txt")
AUTHORS: Final = (*PEOPLE, *OWNERS)


def steps_of(history: str) -> list[Step]:
    """Read a history such as "write ann a; mark T; go_back / T", in which "/" is the top folder."""

    def argument(word: str) -> str | int:
        return int(word) if word.isdigit() else word.removeprefix("/")

    return [tuple(map(argument, step.split())) for step in history.split(";")]


class Run:
    """One run of a seed's history, or of the given steps. `story` is there after a failure too."""

    story: Story

    def __init__(self, seed: int = 0, nodes: int = 1, steps: Sequence[Step] | None = None) -> None:
        self.seed, self.nodes, self._steps = seed, nodes, steps

    def check(self) -> Counter[str]:
        with patch.object(mass_changes, "FILES_MIN", ALERT_FILES):
            scripted(self._play, self.seed, self.nodes, Story, Household)
        return self.story.totals

    async def _play(self, story: Story) -> None:
        self.story = story
        await story.play(RandomHistory(story).steps() if self._steps is None else self._steps)


class RandomHistory:
    """Each step is chosen after the previous one has been played."""

    def __init__(self, story: Story) -> None:
        self._story, self._random = story, random.Random(f"undo {story.seed}")
        self._has_backups = self._chance(0.5)

    def steps(self) -> Iterator[Step]:
        for _ in range(11):
            yield "write", self._one_of(AUTHORS), self._any_path()
        yield "wait", 2 * DAY
        for _ in range(ROUNDS):
            yield from self._backup(0.3)
            yield self._mark()
            yield from self._work(self._random.randint(1, 6))
            for _ in range(self._random.choice((0, 1, 1, 2))):
                yield from self._accident()
            yield from self._backup(0.5)
            yield from self._work(self._random.randint(0, 2))
            if self._chance(0.3 if self._has_backups else 0.1):
                yield "wait", self._random.choice((16, 29, 33)) * DAY
            for _ in range(self._random.randint(1, 2)):
                yield from self._remedy()

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def _one_of(self, authors: Sequence[str]) -> str:
        return self._random.choice([a for a in authors if a not in self._story.disconnected])

    def _any_path(self) -> str:
        return self._random.choice(TOP_FOLDERS + SUBFOLDERS[:2]) + self._random.choice(NAMES)

    def _files(self) -> list[str]:
        """Those that were changed last come last."""
        return [each for each in self._story.record.current if not is_safety_copy(each)]

    def _file(self) -> str:
        files = self._files() or [self._any_path()]
        return self._random.choice(files[-3:] if self._chance(0.5) else files)

    def _mark(self) -> Step:
        return "mark", f"T{len(self._story.marks)}"

    def _backup(self, probability: float) -> Iterator[Step]:
        if self._has_backups and self._chance(probability):
            yield ("back_up",)

    def _work(self, count: int) -> Iterator[Step]:
        for _ in range(count):
            yield self._change()
            if self._chance(0.3):
                yield "wait", self._random.choice((600, 7200, DAY, 3 * DAY))
            if self._chance(0.1):
                yield self._mark()

    def _change(self) -> Step:
        choice, path = self._random.choice, self._file()
        writer, mover = self._one_of(AUTHORS), self._one_of(PEOPLE + DRIVES)
        used = [each for each in map(folder_of, self._files()) if each in SUBFOLDERS]
        folder = choice(used or SUBFOLDERS)
        weighted = [
            (4, ("write", writer, path)),
            (3, ("write", writer, self._any_path())),
            (3, ("delete", writer, path)),
            (3, ("save", self._one_of(DRIVES), path, choice(list(SAVES)))),
            (2, ("rename", mover, path, folder_of(path) + choice(NAMES))),
            (4, ("rename", mover, path, self._any_path())),
            (2, ("move_folder", mover, folder, choice(SUBFOLDERS))),
            (1, ("delete_folder", mover, folder)),
        ]
        weights, steps = zip(*weighted, strict=True)
        return self._random.choices(steps, weights)[0]

    def _accident(self) -> Iterator[Step]:
        """Some attacks are too small for an alert. Somebody may then delete what is unreadable."""
        record, device = self._story.record, self._one_of(list(OWNERS))
        attacks = ATTACKS if device in DRIVES else ATTACKS[:4]
        count = min(self._random.choice((2, 4, 5, 6)), len(self._files()))
        victims = self._random.sample(self._files(), count)
        yield "attack", device, self._random.choice(attacks), *victims
        yield from self._work(self._random.randint(0, 2))
        if self._chance(0.4):
            damaged = [at for at in self._files() if record.current[at].content in record.damaged]
            yield "delete", self._one_of(AUTHORS), *damaged
        if self._chance(0.1) and not self._story.disconnected:
            yield "disconnect", device

    def _remedy(self) -> Iterator[Step]:
        story, marks = self._story, list(self._story.marks)
        mark = self._random.choice(marks[-2:] if self._chance(0.7) else marks)
        if story.alerts and self._chance(0.6):
            for alert in self._random.sample(story.alerts, min(len(story.alerts), 2)):
                if self._chance(0.15):
                    yield "call_intended", alert.by
                else:
                    yield "undo_alert", alert.by, *self._options(is_undo=True)
        elif self._chance(0.4):
            losses = [each.loss for each in story.record.versions if each.loss]
            recent = [each.by for each in losses if each.step > story.marks[mark]]
            by = self._random.choice([each for each in recent if each in AUTHORS] or AUTHORS)
            yield "undo", by, mark, *self._options(is_undo=True)
        else:
            folder = self._random.choice(("", "", "shared/", "shared/a/", *TOP_FOLDERS))
            yield "go_back", folder, mark, *self._options(is_undo=False)

    def _options(self, *, is_undo: bool) -> Iterator[Any]:
        if self._story.record.generations and self._chance(0.6):
            yield "backup"
        elif self._chance(0.2):
            yield "remove new"
        if is_undo and self._chance(0.07):
            yield "suspect"
        if self._chance(0.15):
            yield self._random.choice(Household.restarts), self._random.randint(2, 14)
