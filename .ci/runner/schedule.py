"""Runs steps in the order of their groups, each once, and each after the steps that it needs."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from execution import Execution, Outcome
from table import WHOLE_RUN, Step, Table


@dataclass(frozen=True)
class Options:
    shell: list[str]
    logs: Path
    is_campaign: bool = False
    brings_needs: bool = True
    # An executable of Pollux that the steps test instead of a new build.
    executable: str = ""


class Schedule:
    def __init__(self, table: Table, options: Options) -> None:
        self._table = table
        self._options = options
        self._executable = options.executable
        self._locks = {name: threading.Lock() for name in table.steps}
        # The step that has last tried to build an executable.
        self._builder: Step | None = None
        self.outcomes: dict[str, Outcome] = {}

    def with_needs(self, names: list[str]) -> list[Step]:
        """All steps that a run of these names may reach."""
        found: dict[str, Step] = {}
        for step in self._table.leaves(names):
            needs = self.with_needs([need.name for need in self._needs(step)])
            found |= {one.name: one for one in [*needs, step]}
        return list(found.values())

    def run(self, name: str) -> None:
        """The needs of all members come first, so that no build runs beside a check."""
        members = self._table.leaves([name])
        for step in self.with_needs([name]):
            if step not in members:
                self._once(step, is_followed=False)
        self._run(name, is_followed=name != WHOLE_RUN)

    def _needs(self, step: Step) -> list[Step]:
        needs = self._table.leaves(step.needs) if self._options.brings_needs else []
        if self._builder:
            return [self._builder if need.executable else need for need in needs]
        return [need for need in needs if not (need.executable and self._executable)]

    def _run(self, name: str, is_followed: bool) -> None:
        step = self._table[name]
        if not step.members:
            self._once(step, is_followed)
        elif step.beside and not self._options.is_campaign:
            with ThreadPoolExecutor(len(step.beside)) as threads:
                list(threads.map(lambda member: self._run(member, is_followed=False), step.beside))
        else:
            for member in step.members:
                self._run(member, is_followed)

    def _once(self, step: Step, is_followed: bool) -> Outcome:
        """If another thread runs the step, this one waits for it."""
        with self._locks[step.name]:
            if step.name not in self.outcomes:
                self.outcomes[step.name] = self._execute(step, is_followed)
                if step.executable:
                    self._executable = os.path.abspath(step.executable)
                    self._builder = step
            return self.outcomes[step.name]

    def _execute(self, step: Step, is_followed: bool) -> Outcome:
        for need in self._needs(step):
            if not self._once(need, is_followed=False).has_passed:
                say([f"-- {step.name}: not run, because it needs {need.name}"])
                return Outcome(step.name, "not run")
        say([f"== {step.name} ({time.strftime('%T')})"])
        execution = Execution(step, self._options.shell, self._options.logs, is_followed)
        outcome = execution.run(self._options.is_campaign, {**os.environ, "POLLUX_BIN": self._executable})
        shown = [] if is_followed else outcome.digest + outcome.reasons
        say([f"-- {step.name}: {outcome.verdict} after {outcome.wall_seconds:.0f} s", *shown, ""])
        return outcome


def say(lines: list[str]) -> None:
    """One write, because other threads print as well."""
    print("\n".join(lines) + "\n", end="")
