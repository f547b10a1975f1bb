"""Reads manifests for Kubernetes, and defines the containers that a kubelet would run for them."""

import re
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

import yaml

from containers import Definition
from programs import run

NAMESPACE = "streaming"
HOST_ADDRESS = "127.0.0.1"
BYTES_OF_UNIT = {"Mi": 1 << 20, "Gi": 1 << 30}

type Object = dict[str, Any]
# The entries of each Secret, by its name.
type Secrets = dict[str, dict[str, str]]


def validate(file: Path) -> None:
    """Checks the file against the schemas of the oldest Kubernetes that the manual allows."""
    run("kubernetes-validate", "--strict", "--kubernetes-version", "1.28", file)


def expand(text: str, variables: dict[str, str]) -> str:
    """Kubernetes does this in arguments, variables and subPathExpr, but not in hooks."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables[found[1]] if found[1] else "$", text)


def selects(selector: dict[str, str], labels: dict[str, str]) -> bool:
    return selector.items() <= labels.items()


class Manifests:
    """The objects of one cluster. The files of their ConfigMaps and Secrets go into the folder."""

    def __init__(self, text: str, secrets: Secrets | None = None, folder: Path | None = None) -> None:
        self.text = text
        self.objects: list[Object] = [each for each in yaml.safe_load_all(text) if each]
        (self.workload,) = self.of_kind("StatefulSet")
        self._secrets = secrets or {}
        self._folder = folder

    def of_kind(self, kind: str) -> list[Object]:
        return [each for each in self.objects if each["kind"] == kind]

    def named(self, kind: str, name: str) -> Object:
        (found,) = [each for each in self.of_kind(kind) if each["metadata"]["name"] == name]
        return found

    def nodes(self) -> list[Definition]:
        spec = self.workload["spec"]
        service = self.named("Service", spec["serviceName"])["spec"]
        # The tests start all pods at once, and resolve their names before they are ready.
        assert spec["podManagementPolicy"] == "Parallel"
        assert service["clusterIP"] == "None" and service["publishNotReadyAddresses"]
        assert selects(service["selector"], spec["template"]["metadata"]["labels"])
        return [self._node(index) for index in range(spec["replicas"])]

    def command(self, owner: Object) -> Definition:
        """The container of a Job or of a Deployment."""
        pod = owner["spec"]["template"]["spec"]
        (container,) = pod["containers"]
        assert "initContainers" not in pod, "the tests run none"
        return self._container(pod, container, container["name"], {})

    def _node(self, index: int) -> Definition:
        spec = self.workload["spec"]
        pod = spec["template"]["spec"]
        (container,) = pod["containers"]
        assert "initContainers" not in pod, "the tests run none"
        name = f"{self.workload['metadata']['name']}-{index}"
        labels = spec["template"]["metadata"]["labels"] | {
            "apps.kubernetes.io/pod-index": str(index),
            "statefulset.kubernetes.io/pod-name": name,
            "topology.kubernetes.io/zone": f"zone-{index}",
        }
        node = self._container(pod, container, f"{name}.{spec['serviceName']}.{NAMESPACE}.svc", labels)
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        readiness = container["readinessProbe"]["httpGet"]
        liveness = container["livenessProbe"]["httpGet"]
        node.readiness = (readiness["path"], ports[readiness["port"]])
        node.liveness = (liveness["path"], ports[liveness["port"]])
        if hooks := container.get("lifecycle"):
            assert list(hooks) == ["preStop"], "the tests run no other"
            node.pre_stop = hooks["preStop"]["exec"]["command"]
        for service in (each["spec"] for each in self.of_kind("Service")):
            if service.get("type") == "NodePort" and selects(service["selector"], labels):
                node.published_ports |= {port["nodePort"]: port["targetPort"] for port in service["ports"]}
        return node

    def _container(self, pod: Object, container: Object, dns_name: str, labels: dict[str, str]) -> Definition:
        assert "command" not in container, "the tests run the image's entry point"
        variables = self._variables(container, labels)
        limits = container["resources"]["limits"]
        definition = Definition(
            dns_name=dns_name,
            image=container["image"],
            arguments=[expand(word, variables) for word in container["args"]],
            variables=variables,
            user={"uid": pod["securityContext"]["runAsUser"], "gid": pod["securityContext"]["runAsGroup"]},
            cpus=int(limits["cpu"]),
            memory_bytes=int(limits["memory"][:-2]) * BYTES_OF_UNIT[limits["memory"][-2:]],
        )
        volumes = {volume["name"]: volume for volume in pod.get("volumes", [])}
        (claim,) = self.workload["spec"]["volumeClaimTemplates"]
        for mount in container["volumeMounts"]:
            if mount["name"] == claim["metadata"]["name"] or "persistentVolumeClaim" in volumes[mount["name"]]:
                definition.volume = mount["mountPath"]
            else:
                part = mount.get("subPath") or expand(mount.get("subPathExpr", ""), variables)
                definition.files[mount["mountPath"]] = self._write(volumes[mount["name"]], pod) / part
        return definition

    def _variables(self, container: Object, labels: dict[str, str]) -> dict[str, str]:
        fields = {"metadata.namespace": NAMESPACE, "status.hostIP": HOST_ADDRESS}
        fields |= {f"metadata.labels['{name}']": value for name, value in labels.items()}
        variables: dict[str, str] = {}
        for variable in container["env"]:
            match variable:
                case {"name": name, "value": value}:
                    variables[name] = expand(value, variables)
                case {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    variables[name] = fields[path]
                case _:
                    raise AssertionError(f"the tests cannot give {variable} a value")
        return variables

    def _write(self, volume: Object, pod: Object) -> Path:
        """Each entry is a link into the folder `..data`, as with a kubelet."""
        if "configMap" in volume:
            entries = self.named("ConfigMap", volume["configMap"]["name"])["data"]
        else:
            entries = self._secrets[volume["secret"]["secretName"]]
            if items := volume["secret"].get("items"):
                entries = {item["path"]: entries[item["key"]] for item in items}
        assert self._folder is not None
        folder = Path(mkdtemp(dir=self._folder))
        (folder / "..data").mkdir()
        for name, text in entries.items():
            (folder / "..data" / name).write_text(text)
            (folder / "..data" / name).chmod(volume.get("secret", {}).get("defaultMode", 0o644))
            (folder / name).symlink_to(f"..data/{name}")
        run("chmod", "755", folder, folder / "..data")
        run("chgrp", "-R", str(pod["securityContext"]["fsGroup"]), folder)
        return folder
