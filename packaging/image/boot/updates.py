"""The steps from a kernel that Debian has installed to a confirmed boot set.

The order of the writes is what makes a power cut harmless: a set is complete before the loader
names it, and the loader has stopped naming it before it is removed.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from image.boot import decisions, files, identity, sets
from image.boot.decisions import BootSet, State, Verdict
from image.boot.loader import TRIES, Loader, Selection

STATE: Final = "var/lib/garage-lite-image/boot-state.json"
REPORT: Final = "var/lib/garage-lite-image/boot.json"
RESTART_WANTED: Final = "run/reboot-required"


class Updates:
    """The boot sets of the system at `root`. `running` names the set that it was started from."""

    def __init__(self, root: Path, loader: Loader, running: str | None = None) -> None:
        self.root, self.loader, self.running = root, loader, running

    def state(self) -> State:
        """Another version may have written other fields. A damaged file counts as empty."""
        try:
            stored = json.loads((self.root / STATE).read_bytes())
        except (FileNotFoundError, ValueError):
            return State()
        state = State(**{name: stored[name] for name in State._fields if name in stored})
        return state._replace(rejected=tuple(state.rejected))

    def save(self, state: State) -> None:
        files.replace(self.root / STATE, json.dumps(state._asdict()).encode())
        self.publish()

    def publish(self) -> None:
        selection = self.loader.read()
        on_trial = bool(selection and selection.trial and selection.trial == self.running)
        report = decisions.report(self.state(), on_trial=on_trial)
        files.replace(self.root / REPORT, json.dumps(report).encode())

    def select(self, selection: Selection) -> None:
        self.loader.write(selection, identity.root_option(self.root))
        sets.remove_others(self.root, self.loader, selection.good, selection.trial)

    def adopt(self, running_version: str = "") -> Selection:
        """Make the loader start sets, if it does not yet. The running kernel is the good one."""
        selection = self.loader.read()
        if selection is None:
            complete = sets.complete(self.root)
            if not complete:
                raise OSError("no kernel is completely installed")
            newest = max(complete, key=decisions.order)
            version = running_version if running_version in complete else newest
            first = sets.describe(self.root, self.loader, version)
            self._store(first)
            selection = Selection(first.name)
        self.select(selection)
        return selection

    def offer(self, selection: Selection, *, is_online: bool) -> str | None:
        """Set up a trial of the newest kernel, unless it is the good one or was rejected.

        A kernel that could not reach the root is passed over. Return why, for the owner.
        """
        if selection.trial and (selection.trial == self.running or not selection.tries):
            return self.state().problem  # Its verdict comes first.
        new, refusal = self._newest(sets.read(self.loader, selection.good))
        if new is None or new.name == selection.good:
            self.select(Selection(selection.good))
            return refusal
        if new.name != selection.trial:
            self.select(Selection(selection.good))
            self._store(new, selection.good)
            self.save(self.state()._replace(expects_network=is_online, offline_trial=None))
            self.select(Selection(selection.good, new.name, TRIES))
        (self.root / RESTART_WANTED).touch()
        return refusal

    def _newest(self, good: BootSet) -> tuple[BootSet | None, str | None]:
        present, complete = sets.present(self.root), sets.complete(self.root)
        versions = decisions.candidates(present, complete, good.version)
        found = (sets.describe(self.root, self.loader, version) for version in versions)
        state, refusal = self.state(), None
        for new in (each for each in found if not decisions.is_rejected(state, each)):
            if new.name == good.name or not (absent := self.loader.lacks(new.version, good.name)):
                return new, refusal
            text = f"Kernel {new.version} was not tried, because it lacks {', '.join(absent[:3])}."
            refusal = refusal or text
        return None, refusal

    def _store(self, new: BootSet, good: str | None = None) -> None:
        try:
            sets.store(self.root, self.loader, new, identity.root_option(self.root))
        except OSError:
            sets.remove_others(self.root, self.loader, good)  # The disk may be full.
            raise

    def judge(self, *, is_online: bool, waited_s: float, now_s: int) -> Verdict:
        """Decide about the trial, if there is one, and record the result."""
        selection, state = self.loader.read(), self.state()
        if selection is None or selection.trial is None:
            return Verdict.NOTHING
        verdict = decisions.judge(selection, state, self.running, is_online, waited_s)
        good, trial = (sets.read(self.loader, name) for name in (selection.good, selection.trial))
        if verdict is Verdict.CONFIRM:
            self.select(Selection(trial.name))
            self.save(decisions.after_confirmation(state, trial))
        elif verdict is Verdict.RESTART:
            self.save(state._replace(offline_trial=trial.name))
        elif verdict is Verdict.REJECT:
            self.save(decisions.after_rejection(state, trial, good, now_s))
            self.select(Selection(good.name))
        elif verdict is Verdict.TRY_AGAIN:
            self.save(state._replace(offline_trial=None))
            self.select(selection._replace(tries=TRIES))
        return verdict
