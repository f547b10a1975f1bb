"""The list of the steps, and the summary of a run."""

import re

from execution import Outcome
from table import Step

# A program prints `second try: KIND: WHAT` when it repeats something.
SECOND_TRIES = {
    "pollux": "after a timeout of Pollux",
    "kafka": "after a timeout of Apache Kafka",
    "measurement": "of a measurement that missed its bound",
}


def description(step: Step) -> str:
    if step.members:
        return f"{step.name}: {'in turn' if step.in_turn else 'beside each other'}: {', '.join(step.members)}"
    lines = [f"{step.name}: {step.about}"]
    if needs := step.needs + ["root"] * step.root + ["a quiet machine"] * step.quiet:
        lines.append(f"needs: {', '.join(needs)}")
    if step.packages:
        lines.append(f"packages: {', '.join(entry.rpartition(':')[2] for entry in step.packages)}")
    if step.requires:
        lines.append(f"requires: {step.requires}")
    for size, minutes, commands in [("CI", step.minutes, step.ci), ("campaign", step.campaign_minutes, step.campaign)]:
        if commands:
            lines += [f"{size}, within {minutes:g} minutes:", *(f"    {command}" for command in commands)]
    return "\n    ".join(lines)


def durations(outcomes: list[Outcome], wall_seconds: float) -> str:
    whole = Outcome("the whole run", "", wall_seconds, sum(outcome.cpu_seconds for outcome in outcomes))
    rows = (
        f"{one.name:22}{one.verdict:8}{one.wall_seconds:8.0f}{one.cpu_seconds:8.0f}\n" for one in [*outcomes, whole]
    )
    return f"{'step':30}{'wall s':>8}{'CPU s':>8}\n" + "".join(rows)


def marked_lines(outcomes: list[Outcome], mark: str) -> list[str]:
    return [f"{one.name}: {text}" for one in outcomes for text in re.findall(f"(?m)^ *{mark}: (.*)", one.output)]


def conclusion(outcomes: list[Outcome]) -> str:
    """A reader may get only the end of the output, so the reasons of failures come last."""
    # Only a whole run has the step that judges skips.
    skips = marked_lines(outcomes, "allowed") or marked_lines(outcomes, "skipped")
    lines = skips + marked_lines(outcomes, "notice")
    for kind, meaning in SECOND_TRIES.items():
        tries = marked_lines(outcomes, f"second try: {kind}")
        lines += [f"second tries {meaning}: {len(tries)}", *(f"    {one}" for one in tries)]
    for outcome in outcomes:
        lines += [f"\n== why {outcome.name} has failed\n{reason}" for reason in outcome.reasons]
    failed = [f"{outcome.name} ({outcome.verdict})" for outcome in outcomes if not outcome.has_passed]
    if failed:
        lines.append(f"\nnot passed: {', '.join(failed)}; the logs are in target/ci-logs")
    lines.append(f"steps: {len(outcomes) - len(failed)} passed, {len(failed)} failed")
    return "\n".join(lines)
