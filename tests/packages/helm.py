"""Renders the chart with Helm. For an upgrade, a small server stands in for the API of Kubernetes."""

import json
import subprocess
from collections.abc import Generator
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from manifests import NAMESPACE, Object
from programs import HW_CONFIGS, Word, attempt

CHART = HW_CONFIGS / "helm/pollux"
SECURED_VALUES = Path(__file__).with_name("secured-values.yaml")
KUBERNETES_VERSION = "v1.35.0"
# The kinds that the server knows, by group and version.
KINDS = {
    "v1": {"ConfigMap": "configmaps", "Service": "services"},
    "apps/v1": {"StatefulSet": "statefulsets", "Deployment": "deployments"},
    "batch/v1": {"Job": "jobs"},
    "policy/v1": {"PodDisruptionBudget": "poddisruptionbudgets"},
    "networking.k8s.io/v1": {"NetworkPolicy": "networkpolicies"},
    "cert-manager.io/v1": {"Certificate": "certificates"},
}


class Refusal(Exception):
    """Helm has refused the values. The argument is its error."""


def template(*options: Word, release: str = "pollux", chart: Path = CHART) -> str:
    """The manifests, as GitOps gets them: without a look at a cluster."""
    version = ["--kube-version", KUBERNETES_VERSION]
    return output(attempt("helm", "template", release, chart, "--namespace", NAMESPACE, *version, *options))


def render(installed: Object | None, *options: Word) -> tuple[str, str]:
    """The manifests with the hooks, and the notes, for a cluster that has this StatefulSet."""
    with api_server(installed) as address:
        words = ["helm", "install", "pollux", CHART, "--namespace", NAMESPACE, "--kube-apiserver", address]
        words += ["--kubeconfig=/dev/null", "--dry-run=server", "--take-ownership", "--disable-openapi-validation"]
        release = json.loads(output(attempt(*words, "--output=json", *options)))
    hooks = [hook["manifest"] for hook in release.get("hooks", [])]
    return "\n---\n".join([release["manifest"], *hooks]), release["info"]["notes"]


def output(result: subprocess.CompletedProcess[str]) -> str:
    if result.returncode != 0:
        raise Refusal(result.stderr)
    return result.stdout


def answers(installed: Object | None) -> dict[str, Object]:
    """The body for each path that exists."""
    groups = []
    bodies: dict[str, Object] = {"/version": {"major": "1", "minor": "35", "gitVersion": KUBERNETES_VERSION}}
    for group_version, kinds in KINDS.items():
        group, _, version = group_version.rpartition("/")
        resources = [{"kind": kind, "name": name, "namespaced": True, "verbs": ["get"]} for kind, name in kinds.items()]
        path = f"/apis/{group_version}" if group else "/api/v1"
        bodies[path] = {"groupVersion": group_version, "resources": resources}
        if group:
            groups.append({"name": group, "versions": [{"groupVersion": group_version, "version": version}]})
    bodies |= {"/api": {"versions": ["v1"]}, "/apis": {"groups": groups}}
    if installed:
        bodies[f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{installed['metadata']['name']}"] = installed
    return bodies


@contextmanager
def api_server(installed: Object | None) -> Generator[str]:
    bodies = answers(installed)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = bodies.get(self.path.partition("?")[0])
            self.send_response_only(HTTPStatus.OK if body else HTTPStatus.NOT_FOUND)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(body or {}).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
