"""Three containers follow "Securing a running cluster" in controlplane/pollux/docs/security.md, with its settings."""

import json
import re
from collections.abc import Callable
from functools import partial
from pathlib import Path

from certificates import issue
from containers import Container, Definition
from programs import HW_CONFIGS, run, succeeds, wait_until

MANUAL = (HW_CONFIGS.parent / "controlplane/pollux/docs/security.md").read_text()
PAGE = MANUAL.split("\n## Securing a running cluster\n")[1].split("\n## ")[0]
IDS = (1, 2, 3)
OLD_LISTENERS = ("PLAINTEXT", "CONTROLLER")
# Like the paths on the page, these are in the working directory, which is the volume.
LOGIN = ["--tls-ca", "ca.pem", "--user", "admin", "--password-file", "password"]


def test_campaign_three_restarts_secure_a_cluster(create: Callable[[Definition], Container], folder: Path) -> None:
    issued = issue([f"DNS:pollux-{number}" for number in IDS], folder, "node")
    files = {"node.pem": issued["tls.key"] + issued["tls.crt"], "ca.pem": issued["ca.crt"], "password": "secret"}
    nodes = {number: create(Definition(f"pollux-{number}", readiness=("/caught-up", 9644), cpus=2)) for number in IDS}
    for number, node in nodes.items():
        for name, text in files.items():
            (node.volume / name).write_text(text)
        node.definition.arguments = ["start", "--wait-for-format"]
        start(node, settings(number, 0), folder)
        wait_until("the node waited", lambda node=node: "is not formatted" in node.log())
        run(*node.pollux, "format", "--cluster-id=a", "--standalone" if number == 1 else "--no-initial-controllers")
    for number in IDS[1:]:
        ask(nodes[number], "cluster", "health", "--wait")
        ask(nodes[1], "cluster", "add-voter", str(number), f"pollux-{number}:9093")
    ask(nodes[1], "topic", "create", "orders", "--replication-factor=3")
    ask(nodes[1], "user", "create", "admin", "--new-password-file=password")

    sent = []
    for round_number, listeners in enumerate([{"CONTROLLER", "SECURED"}, {"CONTROLLER", "SECURED"}, {"SECURED"}], 1):
        for number, node in nodes.items():
            ask_other = partial(ask, nodes[number % len(IDS) + 1], secured=round_number == 3)
            ask_other("cluster", "health", "--wait")
            assert node.stop() == 0
            sent.append(f"round-{round_number}-node-{number}")
            # For a new topic, the other two need each other as voters, and for a record as replicas.
            ask_other("topic", "create", sent[-1], "--replication-factor=2")
            ask_other("produce", "orders", stdin=sent[-1])
            start(node, settings(number, round_number), folder)
            wait_until("the node had caught up", node.is_ready)
        wait_until("each voter had its addresses", lambda wanted=listeners: addresses(nodes) == [wanted] * len(IDS))
    assert ask(nodes[1], "consume", "orders", "--from=start", f"--count={len(sent)}", secured=True).split() == sent
    assert not succeeds(*nodes[1].pollux, "topic", "list", "-b", "pollux-1:9092")


def settings(number: int, round_number: int) -> dict[str, str]:
    """The page has the file of round 1, and a table of what differs in the others. Round 0 is the time before."""
    (text,) = re.findall(r"```properties\n(.*?)```", PAGE, re.DOTALL)
    lines = re.sub(r"\\\n *", "", text).replace("pollux-1", f"pollux-{number}").splitlines()
    found = dict(line.split("=", 1) for line in lines if line)

    def cell(row: str) -> str:
        (cells,) = [line.split("|") for line in PAGE.splitlines() if re.match(rf"\|[^|]*`{row}`", line)]
        return cells[2 + round_number].strip(" `")

    if round_number in (0, 3):
        kept = [each for each in found["listeners"].split(",") if each.startswith(OLD_LISTENERS) == (round_number == 0)]
        found["listeners"] = ",".join(kept)
    if round_number == 0:
        found = {"listeners": found["listeners"]}
    elif cell("super.users") == "no":
        found["super.users"] = found["super.users"].removesuffix(";User:ANONYMOUS")
        del found["allow.everyone.if.no.acl.found"]
    port = cell("controller.quorum.bootstrap.servers")
    found["controller.quorum.bootstrap.servers"] = ",".join(f"pollux-{each}:{port}" for each in IDS)
    found |= {name: cell(name) for name in ("controller.listener.names", "inter.broker.listener.name")}
    return found | {"node.id": str(number), "min.insync.replicas": "2", "data.size": "256MiB"}


def start(node: Container, properties: dict[str, str], folder: Path) -> None:
    file = folder / f"{node.definition.dns_name}.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
    node.definition.files = {"/mnt/shared/config/server.properties": file}
    node.start()
    node.publish_name()


def ask(node: Container, *words: str, secured: bool = False, stdin: str = "") -> str:
    """Runs a command in the node's container, over its old listener or its new one."""
    address = f"{node.definition.dns_name}:{9094 if secured else 9092}"
    return run(*node.pollux, *words, "-b", address, *(LOGIN if secured else []), stdin=stdin)


def addresses(nodes: dict[int, Container]) -> list[set[str]]:
    """The names of each voter's listeners."""
    quorum = json.loads(ask(nodes[1], "cluster", "quorum", "--json", secured=True))
    return [{endpoint.split(":")[0] for endpoint in voter["endpoints"]} for voter in quorum["voters"]]
