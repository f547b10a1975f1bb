"""Reads the containers that the compose file and the manifests for Kubernetes define."""

import json
import re
from typing import Any

import yaml

from containers import Definition
from programs import HW_CONFIGS, run

COMPOSE = HW_CONFIGS / "compose/compose.yaml"
MANIFESTS = HW_CONFIGS / "kubernetes/pollux.yaml"
NAMESPACE = "streaming"


def compose() -> list[Definition]:
    project = json.loads(run("docker-compose", "--file", COMPOSE, "--profile", "*", "config", "--format", "json"))
    services = project["services"]
    assert len({service["volumes"][0]["source"] for service in services.values()}) == len(services)
    for service in services.values():
        assert not any(service.get(key) for key in ("entrypoint", "pre_start", "post_start")), "this test runs none"
        assert not service.get("cpus"), "with a quota, all nodes pin the same few CPUs"
        assert not service.get("cpuset"), "the defaults must fit a host with any CPUs"
    return [
        Definition(
            dns_name=name,
            image=service["image"],
            arguments=service["command"],
            variables=service["environment"],
            volume=service["volumes"][0]["target"],
            published_ports={int(port["published"]): port["target"] for port in service["ports"]},
            readiness=service["healthcheck"]["test"][1:],
        )
        for name, service in services.items()
    ]


def kubernetes() -> list[Definition]:
    run("kubernetes-validate", "--strict", "--kubernetes-version", "1.28", MANIFESTS)
    objects = list(yaml.safe_load_all(MANIFESTS.read_text()))
    without_pods = ("Service", "PodDisruptionBudget", "NetworkPolicy")
    (workload,) = [each for each in objects if each["kind"] not in without_pods]
    spec = workload["spec"]
    (service,) = [each["spec"] for each in objects if each["metadata"]["name"] == spec["serviceName"]]
    # The test starts all pods at once, and resolves their names before they are ready.
    assert spec["podManagementPolicy"] == "Parallel"
    assert service["clusterIP"] == "None" and service["publishNotReadyAddresses"]
    assert service["selector"] == spec["template"]["metadata"]["labels"]
    return [pod(workload, index) for index in range(spec["replicas"])]


def pod(workload: dict[str, Any], index: int) -> Definition:
    spec = workload["spec"]["template"]["spec"]
    (container,) = spec["containers"]
    assert not {"initContainers", "command", "lifecycle"} & {*spec, *container}, "this test runs none"
    fields = {"metadata.namespace": NAMESPACE, "metadata.labels['apps.kubernetes.io/pod-index']": str(index)}
    variables: dict[str, str] = {}
    for variable in container["env"]:
        value = variable.get("value") or fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        variables[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], value)
    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    readiness = container["readinessProbe"]["httpGet"]
    liveness = container["livenessProbe"]["httpGet"]
    limits = container["resources"]["limits"]
    return Definition(
        dns_name=f"{workload['metadata']['name']}-{index}.{workload['spec']['serviceName']}.{NAMESPACE}.svc",
        image=container["image"],
        arguments=container["args"],
        variables=variables,
        user={"uid": spec["securityContext"]["runAsUser"], "gid": spec["securityContext"]["runAsGroup"]},
        volume=container["volumeMounts"][0]["mountPath"],
        cpus=int(limits["cpu"]),
        memory_bytes=int(limits["memory"].removesuffix("Gi")) << 30,
        readiness=(readiness["path"], ports[readiness["port"]]),
        liveness=(liveness["path"], ports[liveness["port"]]),
    )
