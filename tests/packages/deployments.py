"""Reads the containers that the compose file and the manifests for Kubernetes define."""

import json

from containers import Definition
from manifests import Manifests, validate
from programs import HW_CONFIGS, run

COMPOSE = HW_CONFIGS / "compose/compose.yaml"
MANIFESTS = HW_CONFIGS / "kubernetes/pollux.yaml"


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
    validate(MANIFESTS)
    manifests = Manifests(MANIFESTS.read_text())
    assert not manifests.of_kind("Job"), "this test runs none"
    return manifests.nodes()
