"""Reads checks.toml, and refuses a table that contradicts itself."""

import tomllib
from collections.abc import Iterable
from dataclasses import dataclass, field
from graphlib import CycleError, TopologicalSorter

WHOLE_RUN = "all"


class Refusal(Exception):
    """The run cannot begin. The text says what to do."""


@dataclass(frozen=True)
class Step:
    """One entry of the table. The head of checks.toml explains the fields."""

    name: str
    about: str = ""
    needs: list[str] = field(default_factory=list)
    packages: list[str] = field(default_factory=list)
    requires: str = ""
    root: bool = False
    quiet: bool = False
    nice: int = 0
    executable: str = ""
    minutes: float = 0
    ci: list[str] = field(default_factory=list)
    campaign_minutes: float = 0
    campaign: list[str] = field(default_factory=list)
    in_turn: list[str] = field(default_factory=list)
    beside: list[str] = field(default_factory=list)

    @property
    def members(self) -> list[str]:
        return self.in_turn or self.beside


class Table:
    def __init__(self, text: str) -> None:
        self.steps: dict[str, Step] = {}
        try:
            for name, fields in tomllib.loads(text).items():
                self.steps[name] = Step(name, **{key.replace("-", "_"): value for key, value in fields.items()})
            TopologicalSorter({name: step.needs + step.members for name, step in self.steps.items()}).prepare()
        except (tomllib.TOMLDecodeError, TypeError, CycleError) as error:
            raise Refusal(f"mend checks.toml: {error}") from error
        whole_run = self.leaves([WHOLE_RUN])
        for step in self.steps.values():
            if fault := self._fault(step, whole_run):
                raise Refusal(f"mend checks.toml: the step {step.name} {fault}")

    def __getitem__(self, name: str) -> Step:
        if name not in self.steps:
            raise Refusal(f"there is no step {name}; .ci/run --list shows all steps")
        return self.steps[name]

    def leaves(self, names: Iterable[str]) -> list[Step]:
        """These steps, with each group replaced by its members."""
        steps = (self[name] for name in names)
        return [leaf for step in steps for leaf in self.leaves(step.members) or [step]]

    def _fault(self, step: Step, whole_run: list[Step]) -> str | None:
        self.leaves(step.needs + step.members)
        groups = [Step(step.name, in_turn=step.in_turn), Step(step.name, beside=step.beside)]
        if step.members and step not in groups:
            return "is a group, and must have no other field"
        if not (step.members or step.ci or step.campaign or step.packages):
            return "does nothing"
        if not (isinstance(step.ci, list) and isinstance(step.campaign, list)):
            return "must have its commands in a list"
        if (step.ci and step.minutes <= 0) or (step.campaign and step.campaign_minutes <= 0):
            return "has no deadline"
        if step.ci and step not in whole_run:
            return f"has commands for CI, but the group {WHOLE_RUN} does not contain it"
        if any(leaf.quiet for leaf in self.leaves(step.beside)):
            return "runs others beside a step that needs a quiet machine"
        return None
