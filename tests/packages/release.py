"""Plays the parts of Kubernetes and of the operator for a release of the chart, with real containers."""

import json
import re
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

from containers import Container, Definition
from helm import render
from manifests import NAMESPACE, Manifests, Object, Secrets
from programs import Word, run, wait_until


class Release:
    def __init__(self, create: Callable[[Definition], Container], secrets: Secrets, folder: Path) -> None:
        self.nodes: list[Container] = []
        # The ids of the nodes that the last upgrade has restarted, in that order.
        self.restarted: list[int] = []
        self._create = create
        self._secrets = secrets
        self._folder = folder
        self._installed: Manifests | None = None
        self._cluster_id = ""
        self._notes = ""

    def apply(self, *options: Word) -> None:
        """Installs or upgrades, and formats the new nodes as the notes say."""
        before = self._installed
        text, self._notes = render(before.workload if before else None, *options)
        manifests = Manifests(text, self._secrets, self._folder)
        for job in jobs(manifests, "pre-upgrade"):
            self._run(manifests.command(job))
        definitions = manifests.nodes()
        staying = len(self.nodes) if before else 0
        while len(self.nodes) > len(definitions):
            self.delete_pod(self.nodes.pop())
        for index in range(staying, len(definitions)):
            if index == len(self.nodes):
                self.nodes.append(self._create(definitions[index]))
            self.create_pod(self.nodes[index], definitions[index])
        if before or not self._cluster_id:
            self._format(self.nodes[staying:])
        self.wait_until_ready()
        self.restarted = []
        if before and before.workload["spec"]["template"] != manifests.workload["spec"]["template"]:
            self._roll(definitions[:staying])
        self._installed = manifests

    def run_jobs(self) -> None:
        assert self._installed is not None
        for job in jobs(self._installed, None):
            self._run(self._installed.command(job))

    def start_backup(self) -> Container:
        assert self._installed is not None
        container = self._create(self._installed.command(self._installed.named("Deployment", "pollux-backup")))
        container.start()
        return container

    def uninstall(self) -> None:
        """The volumes stay for the next `apply`."""
        for node in self.nodes:
            assert node.stop() == 0
        self._installed = None

    def create_pod(self, node: Container, definition: Definition) -> None:
        node.definition = definition
        node.start()
        node.publish_name()

    def delete_pod(self, node: Container) -> None:
        """A kubelet also goes on after a hook that fails. In a healthy cluster, none may fail."""
        if node.definition.pre_stop:
            run(*node.inside, *node.definition.pre_stop)
        assert node.stop() == 0

    def wait_until_ready(self) -> None:
        wait_until("all pods were ready", lambda: all(node.is_ready() for node in self.nodes))
        assert all(node.is_alive() for node in self.nodes)

    def follow_notes(self, command: str) -> None:
        """Runs those lines of the notes that have this command of `pollux`."""
        prefix = f"kubectl exec --namespace {NAMESPACE} pollux-"
        pattern = rf"^ +(?:for n in ([\d ]+); do )?{prefix}(\S+) -- (pollux {command}[^;\n]*)"
        lines = re.findall(pattern, self._notes, re.MULTILINE)
        assert lines, f"the notes lack `pollux {command}`"
        for numbers, pod, words in lines:
            for number in numbers.split() or [""]:
                node = self.nodes[int(pod.replace("$n", number))]
                run(*node.inside, *shlex.split(words.replace("$ID", self._cluster_id).replace("$n", number)))

    def ask(self, *words: str) -> Any:  # noqa: ANN401
        """The JSON of a command in the first pod."""
        return json.loads(run(*self.nodes[0].pollux, *words, "--json"))

    def voters(self) -> dict[int, str]:
        """The directory id of each voter."""
        return {voter["id"]: voter["directory_id"] for voter in self.ask("cluster", "quorum")["voters"]}

    def _format(self, nodes: list[Container]) -> None:
        for node in nodes:
            node.waits_for_format()
        if nodes:
            self._cluster_id = self._cluster_id or run(*nodes[0].pollux, "random-uuid").strip()
            self.follow_notes("format")

    def _roll(self, definitions: list[Definition]) -> None:
        """A StatefulSet begins with the highest number, and waits only for the pod that it has replaced."""
        for index, definition in reversed(list(enumerate(definitions))):
            self.delete_pod(self.nodes[index])
            self.create_pod(self.nodes[index], definition)
            wait_until(f"pod {index} was ready", self.nodes[index].is_ready)
            self.restarted.append(index)

    def _run(self, command: Definition) -> None:
        container = self._create(command)
        container.start()
        assert container.wait() == 0, container.log()


def jobs(manifests: Manifests, hook: str | None) -> list[Object]:
    all_jobs = manifests.of_kind("Job")
    return [job for job in all_jobs if job["metadata"].get("annotations", {}).get("helm.sh/hook") == hook]
