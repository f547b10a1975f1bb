"""Three secured nodes, and a Prometheus that scrapes them with the shipped configuration."""

import json
import os
import random
import re
import signal
import socket
import subprocess
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[2]
SHIPPED = ROOT / "hw-configs/monitoring"
TLS = ROOT / "tests/golden/tls"
NODES = 3
PATIENCE_SECONDS = 90
# What a node logs after a panic, or when one of its processes ends unasked.
CRASH = re.compile('"target":"panic"|a process of the node|a node has ended')
LOGIN = "org.apache.kafka.common.security.scram.ScramLoginModule required username=node password=secret;"
SETTINGS = [
    "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL",
    "inter.broker.listener.name=PLAINTEXT",
    f"ssl.keystore.location={TLS / 'node.pem'}",
    f"ssl.truststore.location={TLS / 'ca.pem'}",
    "sasl.enabled.mechanisms=SCRAM-SHA-256",
    "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
    "sasl.mechanism.controller.protocol=SCRAM-SHA-256",
    f"listener.name.plaintext.scram-sha-256.sasl.jaas.config={LOGIN}",
    f"listener.name.controller.scram-sha-256.sasl.jaas.config={LOGIN}",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:node",
    "metrics_names=true",
    "audit_log=stderr",
    "cores=1",
    f"offsets.topic.num.partitions={NODES}",
    f"share.coordinator.state.topic.num.partitions={NODES}",
    "group.initial.rebalance.delay.ms=0",
    "group.share.min.heartbeat.interval.ms=200",
    "group.share.heartbeat.interval.ms=200",
]


def until(what: str, look: Callable[[], object], expected: object = True) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while (found := look()) != expected:
        assert time.monotonic() < deadline, f"waited too long for {what}: found {found!r}, expected {expected!r}"
        time.sleep(0.2)


def http_get(url: str) -> str:
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with without_proxy.open(url, timeout=PATIENCE_SECONDS) as response:
        return response.read().decode()


def free_addresses(count: int) -> list[str]:
    """Consecutive ports, below those that the system gives to clients."""
    for first in random.sample(range(10_000, 30_000), 100):
        with suppress(OSError), ExitStack() as sockets:
            for port in range(first, first + count):
                sockets.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return [f"127.0.0.1:{port}" for port in range(first, first + count)]
    raise AssertionError("no ports are free")


@contextmanager
def running(command: list[str], log: Path, ready: str) -> Generator[int]:
    """Runs a server until its log has the text `ready`, and yields its process id."""
    with log.open("w") as file:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=file)
    try:
        until(f"the start of {command[0]}", lambda: ready in log.read_text() or process.poll() is not None)
        assert process.poll() is None, f"{command[0]} has ended"
        yield process.pid
    except BaseException:
        print(log.read_text()[-4000:])
        raise
    finally:
        process.terminate()
        process.wait(PATIENCE_SECONDS)
    text = log.read_text()
    assert process.returncode == 0, f"{command[0]} has ended with {process.returncode}: {text[-4000:]}"
    crashes = [line for line in text.splitlines() if CRASH.search(line)]
    assert not crashes, crashes


def children(pid: int) -> list[int]:
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


class Cluster:
    def __init__(self, cleanup: ExitStack, folder: Path) -> None:
        self.targets = free_addresses(NODES)
        self._log = folder / "pollux.log"
        command = [os.environ["POLLUX_BIN"], "start", "--ephemeral", f"--nodes={NODES}", "--log-format=json"]
        command += ["--add-scram=SCRAM-SHA-256=[name=node,password=secret]", f"--set=metrics={self.targets[0]}"]
        command += [f"--set={setting}" for setting in SETTINGS]
        # The lag of a frozen leader's partitions has to stay unknown for longer than a scrape interval.
        command += ["--set=fast_failover=false"]
        command += ["--set=remote.log.storage.system.enable=true", f"--set=tier.store={folder / 'store'}"]
        command += ["--set=rlmm.config.remote.log.metadata.topic.num.partitions=1"]
        self._launcher = cleanup.enter_context(running(command, self._log, "the cluster is ready"))

    def log(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self._log.read_text().split("\n")[:-1]]

    def client_settings(self) -> dict[str, Any]:
        ready = next(line for line in self.log() if line.get("message") == "the cluster is ready")
        return {
            "bootstrap.servers": ready["fields"]["bootstrap"],
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(TLS / "ca.pem"),
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": "node",
            "sasl.password": "secret",
        }

    def page(self, node: int) -> str:
        return http_get(f"http://{self.targets[node - 1]}/metrics")

    def gauge(self, node: int, name: str) -> float | None:
        sample = re.search(rf"^{name} (.*)$", self.page(node), re.MULTILINE)
        return float(sample[1]) if sample else None

    @contextmanager
    def frozen(self, node: int) -> Generator[None]:
        """Like a host without power, the node neither answers nor closes its connections."""
        supervisor = children(self._launcher)[node - 1]
        with ExitStack() as thaw:
            for pid in [supervisor, *children(supervisor)]:
                os.kill(pid, signal.SIGSTOP)
                thaw.callback(os.kill, pid, signal.SIGCONT)
            yield


class Backup:
    """A continuous backup of the cluster into a directory."""

    def __init__(self, cleanup: ExitStack, folder: Path, cluster: Cluster) -> None:
        [self.target] = free_addresses(1)
        properties = folder / "backup.properties"
        properties.write_text("".join(f"{name}={value}\n" for name, value in cluster.client_settings().items()))
        command = [os.environ["POLLUX_BIN"], "backup", "run", str(folder / "backup"), "--continuous", "--interval=2s"]
        command += [f"--metrics={self.target}", f"--command-config={properties}"]
        self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        cleanup.callback(self.kill)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait(PATIENCE_SECONDS)


class Prometheus:
    def __init__(self, cleanup: ExitStack, folder: Path, targets: list[str], backup: str) -> None:
        [self._address] = free_addresses(1)
        config = yaml.safe_load((SHIPPED / "prometheus.yml").read_text())
        config["global"] = {"scrape_interval": "2s", "evaluation_interval": "1s"}
        config["rule_files"] = [str(SHIPPED / name) for name in config["rule_files"]]
        config["scrape_configs"][0]["static_configs"][0]["targets"] = targets
        config["scrape_configs"][1]["static_configs"][0]["targets"] = [backup]
        (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
        command = ["prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/series"]
        command.append(f"--web.listen-address={self._address}")
        cleanup.enter_context(running(command, folder / "prometheus.log", "Server is ready"))

    def _get(self, path: str) -> Any:
        return json.loads(http_get(f"http://{self._address}/api/v1/{path}"))["data"]

    def query(self, expression: str) -> list[tuple[dict[str, str], float]]:
        """The labels and the value of each series. NaN is no data."""
        found = self._get(f"query?query={urllib.parse.quote(expression)}")["result"]
        return [(series["metric"], float(series["value"][1])) for series in found if series["value"][1] != "NaN"]

    def rules(self) -> list[dict[str, Any]]:
        return [rule for group in self._get("rules")["groups"] for rule in group["rules"]]
