"""Tests hw-configs/monitoring against real nodes and a real Prometheus. Run it with `.ci/run monitoring`."""

import json
import re
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

import yaml
from clients import TOPIC, Clients
from servers import NODES, PATIENCE_SECONDS, ROOT, SHIPPED, Backup, Cluster, Prometheus, http_get, until

# What Grafana puts in for the variables of the dashboard.
VARIABLES = {"job": "pollux", "instance": ".*", "topic": ".*", "group": ".*", "__rate_interval": "1m"}
# These have a sample only with SPDK or revocation lists, while a transaction is open, or while a node is ill.
WITHOUT_SAMPLES = {
    "pollux_device_critical_warning",
    "pollux_revocation_list_expiry_timestamp_seconds",
    "pollux_transaction_oldest_open_age_seconds",
    "pollux_ill_node",
    "pollux_node_symptom",
}
# An overloaded test machine may meet the conditions of these alerts, but not for long enough to fire them.
MAY_BE_PENDING = {"PolluxCoreBusy", "PolluxNodeSymptom", "PolluxProduceSlow", "PolluxRequestsFail"}


def promtool(*words: str, text: str = "") -> subprocess.CompletedProcess[str]:
    command = ["promtool", *words]
    return subprocess.run(
        command, input=text, cwd=SHIPPED, text=True, capture_output=True, timeout=PATIENCE_SECONDS, check=False
    )


def check_rule_cases(prometheus: Prometheus) -> None:
    files = sorted(SHIPPED.glob("*.test.yml"))
    for words in [("check", "config", "prometheus.yml"), ("test", "rules", *map(str, files))]:
        result = promtool(*words)
        assert result.returncode == 0, result.stdout + result.stderr
    tests = [test for file in files for test in yaml.safe_load(file.read_text())["tests"]]
    cases = [case for test in tests for case in test["promql_expr_test"]]
    manual = (ROOT / "controlplane/pollux/docs/monitoring.md").read_text()
    rules = prometheus.rules()
    assert {rule["name"] for rule in rules} == set(re.findall(r"`(Pollux\w+)`", manual)), "the manual lists all alerts"
    for rule in rules:
        name = rule["name"]
        expected = [case["exp_samples"] for case in cases if f'alertname="{name}"' in case["expr"]]
        assert any(expected) and not all(expected), f"{name} needs a case in which it fires, and one in which not"
        assert rule["annotations"].keys() == {"summary", "description"}, name
        for label in re.findall(r"\$labels\.(\w+)", str(rule["annotations"])):
            assert f"{label}=" in str(expected), f"the text of {name} needs the label {label}"
    print(f"each of {len(rules)} alerts has passed its cases")


def check_lag(prometheus: Prometheus, lags: dict[str, int], nodes: int) -> None:
    def reported() -> object:
        series = prometheus.query("pollux_group_lag_records")
        values = sorted((labels["group"], labels["topic"], lag) for labels, lag in series)
        return values, len({labels["instance"] for labels, _ in series})

    until("the lag, once for each group", reported, (sorted((group, TOPIC, lag) for group, lag in lags.items()), nodes))
    stuck = {group for group, lag in lags.items() if lag > 1}
    waiting = "pollux_group_lag_seconds > 0"
    until("the lag in seconds", lambda: stuck - {labels["group"] for labels, _ in prometheus.query(waiting)}, set())
    print(f"{nodes} nodes report the right lag of {len(lags)} groups")


def check_dashboard(prometheus: Prometheus, clients: Clients) -> None:
    dashboard = json.loads((SHIPPED / "dashboard.json").read_text())
    variables = dashboard["templating"]["list"]
    assert {it["name"] for it in variables} ^ VARIABLES.keys() == {"datasource", "__rate_interval"}
    # A collapsed row contains its panels.
    panels = [panel for item in dashboard["panels"] for panel in item.get("panels", [item])]
    # Each query comes with the labels that its legend or its variable needs.
    queries = [(it["expr"], re.findall(r"{{(\w+)}}", it["legendFormat"])) for one in panels for it in one["targets"]]
    for variable in variables:
        if variable["type"] == "query":
            [(expression, label)] = re.findall(r"^label_values\((.*), (\w+)\)$", variable["query"])
            queries.append((expression, [label]))

    def has_data(expression: str, needed: list[str]) -> bool:
        assert not re.search(r"\b(or|vector|absent)\b", expression), f"{expression} could hide a missing metric"
        series = prometheus.query(re.sub(r"\$(\w+)", lambda name: VARIABLES[name[1]], expression))
        return bool(series) and all(labels.keys() >= set(needed) for labels, _ in series)

    def without_data() -> list[str]:
        clients.make_load()
        return [expression for expression, needed in queries if not has_data(expression, needed)]

    until("data for each query of the dashboard", without_data, [])
    print(f"all {len(queries)} queries of {len(panels)} panels return data")


def check_healthy(prometheus: Prometheus, cluster: Cluster) -> None:
    def complaining() -> list[str]:
        rules = prometheus.rules()
        failing = [it for it in rules if it["health"] != "ok" or it["state"] == "firing"]
        pending = [it for it in rules if it["name"] not in MAY_BE_PENDING and prometheus.query(it["query"])]
        return [it["name"] for it in failing + pending]

    until("silent alerts", complaining, [])
    used = {name for rule in prometheus.rules() for name in re.findall(r"pollux_\w+", rule["query"])}
    until("the metrics of the alerts", lambda: {name for name in used if not prometheus.query(name)}, WITHOUT_SAMPLES)
    assert set(re.findall(r"# TYPE (\w+)", cluster.page(1))) >= WITHOUT_SAMPLES
    assert prometheus.query('pollux_api_errors_total{error="TOPIC_ALREADY_EXISTS"}'), "the alerts spell errors so"
    print(f"no alert fires, and the nodes and the backup have all {len(used)} metrics of the alerts")


def check_names(cluster: Cluster) -> None:
    section = (ROOT / "controlplane/pollux/docs/metrics.md").read_text().split("## Older names")[1].split("\n## ")[0]
    older = set(re.findall(r"^\| `(pollux_\w+)`", section, re.MULTILINE))
    for node in range(1, NODES + 1):
        objections = promtool("check", "metrics", text=cluster.page(node)).stderr
        assert {line.split()[0] for line in objections.splitlines()} == older, objections
    for file in ["alerts.yml", "dashboard.json"]:
        assert older.isdisjoint(re.findall(r"\w+", (SHIPPED / file).read_text())), f"{file} uses an older name"
    print(f"promtool objects only to the {len(older)} older names")


def check_backup(prometheus: Prometheus, backup: Backup) -> None:
    until("a restore point", lambda: bool(prometheus.query("pollux_backup_point > 0")))
    kinds = {labels["kind"] for labels, _ in prometheus.query("pollux_backup_findings_total")}
    assert kinds >= {"expired", "truncated", "damaged"}, "an alert needs these kinds before their first finding"
    objections = promtool("check", "metrics", text=http_get(f"http://{backup.target}/metrics"))
    assert objections.returncode == 0, objections.stderr

    def alerts() -> list[str]:
        return [labels["alertname"] for labels, _ in prometheus.query(f'ALERTS{{instance="{backup.target}"}}')]

    backup.kill()
    until("the alert for a dead backup", alerts, ["PolluxBackupDown"])
    print("the backup reports its restore points, and only its own alert notices its death")


def check_dead_leader(prometheus: Prometheus, cluster: Cluster, lags: dict[str, int]) -> None:
    # The active controller stays, so that the others take over after one session timeout.
    dead = next(node for node in range(1, NODES + 1) if cluster.gauge(node, "pollux_active_controller") == 0)
    with cluster.frozen(dead):
        until("unknown lag", lambda: bool(cluster.gauge(dead % NODES + 1, "pollux_group_lag_unknown_series")))
        check_lag(prometheus, lags, NODES - 1)
        expected = {"PolluxNodeDown", "PolluxBrokerFenced", "PolluxPartitionsUnderReplicated"}
        until("alerts", lambda: expected - {it["name"] for it in prometheus.rules() if it["alerts"]}, set())
    print("with a dead leader, the lag is unknown until another node leads, and the alerts notice it")


def check_log(cluster: Cluster) -> None:
    # A line of the audit log has no process.
    found = {(line.get("node"), line.get("process")) for line in cluster.log()}
    processes = ["supervisor", "dataplane", "controlplane", "tier-process", None]
    assert found == {(None, "launcher")} | {(node + 1, it) for node in range(NODES) for it in processes}, found
    print("each line of the log is JSON")


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        with ExitStack() as cleanup:
            cluster = Cluster(cleanup, Path(folder))
            backup = Backup(cleanup, Path(folder), cluster)
            prometheus = Prometheus(cleanup, Path(folder), cluster.targets, backup.target)
            check_rule_cases(prometheus)
            clients = Clients(cluster.client_settings())
            clients.make_load()
            lags = clients.make_lag()
            check_lag(prometheus, lags, NODES)
            check_dashboard(prometheus, clients)
            check_healthy(prometheus, cluster)
            check_names(cluster)
            check_backup(prometheus, backup)
            check_dead_leader(prometheus, cluster, lags)
        check_log(cluster)


if __name__ == "__main__":
    main()
