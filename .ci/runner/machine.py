"""Before the first step: says what the machine lacks, and installs Debian's packages."""

import glob
import os
import shutil
import subprocess
from collections import defaultdict

from table import Refusal, Step

INSTALLATION_SECONDS_MAX = 1800
APT = ["apt-get", "-qq", "-o", "DPkg::Lock::Timeout=300"]


def missing_packages(steps: list[Step]) -> list[str]:
    missing = set()
    for entry in {entry for step in steps for entry in step.packages}:
        proof, _, package = entry.partition(":")
        if not (glob.glob(proof) if proof.startswith("/") else shutil.which(proof)):
            missing.add(package or proof)
    return sorted(missing)


def unmet_requirements(steps: list[Step], shell: list[str]) -> list[str]:
    wanted_by = defaultdict(list)
    for command in sorted({step.requires for step in steps if step.requires}):
        answer = subprocess.run(
            [*shell, command], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
        )
        if answer.returncode != 0:
            advice = (answer.stdout or answer.stderr).strip() or command
            wanted_by[advice] += [step.name for step in steps if step.requires == command]
    return [f"{advice} (for {', '.join(names)})" for advice, names in wanted_by.items()]


def prepare(steps: list[Step], shell: list[str]) -> None:
    """Installs nothing unless the steps can run afterwards."""
    is_root = os.geteuid() == 0
    lacking = unmet_requirements(steps, shell)
    packages = missing_packages(steps)
    if packages and not (is_root and shutil.which("apt-get")):
        lacking.append(f"packages of Debian: run as root 'apt-get install {' '.join(packages)}'")
    if lacking:
        raise Refusal("\n- ".join(["no step has run, because this machine lacks:", *lacking]))
    if not is_root and (names := [step.name for step in steps if step.root]):
        print(f"without root, these steps skip some or all of their cases: {', '.join(names)}")
    if packages:
        install(packages)


def install(packages: list[str]) -> None:
    print(f"installing {' '.join(packages)}")
    for words in (["update"], ["install", "-y", "--no-install-recommends", *packages]):
        try:
            subprocess.check_output([*APT, *words], stdin=subprocess.DEVNULL, timeout=INSTALLATION_SECONDS_MAX)
        except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
            raise Refusal(f"{error}\n{(error.output or b'').decode(errors='replace')}") from error
