"""What the chart renders, and what it refuses. No node runs here."""

import json
import re
import shutil
from pathlib import Path

import pytest
import yaml

from deployments import MANIFESTS
from helm import CHART, SECURED_VALUES, Refusal, render, template
from manifests import NAMESPACE, Manifests, selects, validate
from programs import HW_CONFIGS

PAGE = HW_CONFIGS.parent / "controlplane/pollux/docs/kubernetes.md"
ALL_OPTIONS = Path(__file__).with_name("all-values.yaml")
SELECTING_KINDS = ("StatefulSet", "PodDisruptionBudget")
OUTSIDE = "auth.nodeSecret=a,external.withoutTls=true,external.type="


def settings(manifests: Manifests, node: int) -> dict[str, str]:
    text = manifests.named("ConfigMap", "pollux")["data"][f"node-{node}.properties"]
    return dict(line.split("=", 1) for line in text.splitlines())


@pytest.fixture(scope="module")
def default() -> Manifests:
    return Manifests(template())


@pytest.fixture(scope="module")
def large() -> Manifests:
    return Manifests(template("--values", ALL_OPTIONS))


def test_the_objects_fit_the_schemas_of_kubernetes(default: Manifests, large: Manifests, folder: Path) -> None:
    objects = default.objects + large.objects + Manifests(template("--values", SECURED_VALUES)).objects
    built_in = [each for each in objects if each["kind"] not in ("Certificate", "PodMonitor")]
    (folder / "all.yaml").write_text(yaml.safe_dump_all(built_in))
    validate(folder / "all.yaml")
    assert {each["metadata"]["namespace"] for each in objects} == {NAMESPACE}
    assert not large.of_kind("Secret")
    assert template("--values", ALL_OPTIONS) == large.text, "GitOps needs the same text each time"


def test_the_plain_manifest_agrees_with_the_defaults(default: Manifests) -> None:
    def shared(manifests: Manifests) -> list[object]:
        spec = manifests.workload["spec"]
        pod = spec["template"]["spec"]
        of_container = ("image", "args", "resources", "readinessProbe", "livenessProbe", "lifecycle", "securityContext")
        return [
            [spec[field] for field in ("replicas", "serviceName", "podManagementPolicy", "minReadySeconds")],
            [pod[field] for field in ("securityContext", "automountServiceAccountToken", "enableServiceLinks")],
            [pod["containers"][0][field] for field in of_container],
            pod["terminationGracePeriodSeconds"],
            spec["volumeClaimTemplates"][0]["spec"],
            manifests.named("PodDisruptionBudget", "pollux")["spec"]["maxUnavailable"],
        ]

    assert shared(default) == shared(Manifests(MANIFESTS.read_text()))
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"]


@pytest.mark.parametrize(("nodes", "voters", "replicas", "in_sync"), [(1, 1, 1, 1), (2, 1, 2, 1), (5, 3, 3, 2)])
def test_voters_and_replicas_follow_the_nodes(nodes: int, voters: int, replicas: int, in_sync: int) -> None:
    manifests = Manifests(template("--set", f"nodes={nodes}"))
    assert manifests.workload["spec"]["replicas"] == nodes
    for node in range(nodes):
        own = settings(manifests, node)
        assert own["process.roles"] == ("broker,controller" if node < voters else "broker")
        assert own["controller.quorum.bootstrap.servers"].count(":9093") == voters
        assert (own["offsets.topic.replication.factor"], own["min.insync.replicas"]) == (str(replicas), str(in_sync))


def test_settings_keep_their_values(large: Manifests) -> None:
    last = settings(large, 11)
    assert last["log.retention.ms"] == "2592000000"
    assert last["log.cleanup.policy"] == "compact,delete"
    assert last["auto.create.topics.enable"] == "false"
    assert last["ssl.principal.mapping.rules"] == r"RULE:^CN=(\\w+)$/$1/,\nDEFAULT"
    assert (settings(large, 0)["num.partitions"], last["num.partitions"]) == ("6", "7")
    (shop,) = json.loads(large.named("ConfigMap", "pollux")["data"]["users.json"])
    assert shop["acls"][0]["groups"] == ["-$(HOME) #"]


def test_the_last_user_can_be_taken_out() -> None:
    manifests = Manifests(template("--set", "auth.nodeSecret=a"))
    assert json.loads(manifests.named("ConfigMap", "pollux")["data"]["users.json"]) == []
    assert len(manifests.of_kind("Job")) == 1


def test_a_rolling_update_waits_for_the_cluster_and_pauses(default: Manifests) -> None:
    pod = default.workload["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    day = 24 * 60 * 60
    assert f"--wait={day}s" in container["lifecycle"]["preStop"]["exec"]["command"]
    assert pod["terminationGracePeriodSeconds"] >= day + 18
    probe = container["readinessProbe"]
    assert (probe["successThreshold"] - 1) * probe["periodSeconds"] >= default.workload["spec"]["minReadySeconds"]


def test_the_backup_gets_its_options_and_deletes_only_if_told(default: Manifests, large: Manifests) -> None:
    def words(manifests: Manifests) -> list[str]:
        return manifests.named("Deployment", "pollux-backup")["spec"]["template"]["spec"]["containers"][0]["args"]

    assert not default.of_kind("Deployment")
    assert not [word for word in words(Manifests(template("--set", "backup.claim=a"))) if word.startswith("--keep")]
    options = {"s3://backups/prod", "--keep=30d", "--topic=shop.*", "--exclude=shop.$$(HOME)"}
    options |= {"--set=tier.endpoint=https://s3.example.com", "--set=tier.request_timeout_ms=3600000"}
    assert options <= set(words(large))
    pod = large.named("Deployment", "pollux-backup")["spec"]["template"]
    monitor = large.named("PodMonitor", "pollux")["spec"]
    assert selects(monitor["selector"]["matchLabels"], pod["metadata"]["labels"])
    assert monitor["podMetricsEndpoints"][1]["port"] == pod["spec"]["containers"][0]["ports"][0]["name"]


def test_another_chart_can_switch_it_on_and_off(default: Manifests, folder: Path) -> None:
    shutil.copytree(CHART, folder / "charts/pollux")
    dependency = {"name": "pollux", "version": "*", "condition": "pollux.enabled"}
    parent = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
    (folder / "Chart.yaml").write_text(yaml.safe_dump(parent))
    assert Manifests(template("--set", "pollux.enabled=true", chart=folder)).objects == default.objects
    assert not template("--set", "pollux.enabled=false", chart=folder).strip()


def test_a_key_without_a_value_is_like_an_empty_one(default: Manifests, folder: Path) -> None:
    defaults = yaml.safe_load((CHART / "values.yaml").read_text())
    (folder / "values.yaml").write_text("".join(f"{name}:\n" for name, value in defaults.items() if value in ({}, [])))
    assert template("--values", folder / "values.yaml") == default.text


def test_each_node_has_its_own_way_in(large: Manifests) -> None:
    (certificate,) = large.of_kind("Certificate")
    for node in range(12):
        host = f"pollux-{node}.example.com"
        service = large.named("Service", f"pollux-{node}-external")
        assert service["metadata"]["annotations"] == {"external-dns.alpha.kubernetes.io/hostname": host}
        assert service["spec"]["selector"]["statefulset.kubernetes.io/pod-name"] == f"pollux-{node}"
        (port,) = service["spec"]["ports"]
        assert f"EXTERNAL://{host}:{port['port']}" in settings(large, node)["advertised.listeners"].split(",")
        assert f"EXTERNAL://:{port['targetPort']}" in settings(large, node)["listeners"].split(",")
        assert host in certificate["spec"]["dnsNames"]


def test_the_jobs_and_the_backup_reach_the_nodes_and_count_as_none(large: Manifests) -> None:
    nodes = large.workload["spec"]["template"]["metadata"]["labels"]
    selectors = [large.named(kind, "pollux")["spec"]["selector"]["matchLabels"] for kind in SELECTING_KINDS]
    selectors.append(large.named("Service", "pollux")["spec"]["selector"])
    assert all(selects(each, nodes) for each in selectors)
    inner, *others = large.named("NetworkPolicy", "pollux")["spec"]["ingress"]
    assert [port["port"] for rule in (inner, *others) for port in rule["ports"]] == [9093, 9094, 9092, 9644, 9095]
    assert all(rule["from"] for rule in others)
    for owner in large.of_kind("Job") + large.of_kind("Deployment"):
        assert owner["spec"]["template"]["spec"]["shareProcessNamespace"], "process 1 would ignore SIGTERM"
        labels = owner["spec"]["template"]["metadata"]["labels"]
        assert selects(inner["from"][0]["podSelector"]["matchLabels"], labels)
        assert not any(selects(each, labels) for each in selectors)


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ("nodes=0", "'/nodes': minimum"),
        ("replicas=5", "'replicas' not allowed"),
        ("voters=2", "must be one of 'auto', 1, 3"),
        ("voters=5", "voters is 5, but nodes is only 3"),
        ("storage.size=20GB", "'/storage/size'"),
        ("drainNodes={2}", "only the highest ids can go"),
        ("nodeSettings.3.broker.rack=a", "the ids are 0 to 2"),
        ("settings.listeners=a", "the chart sets listeners itself"),
        ("settings.log.dirs=/a", "the chart decides on log.dirs itself"),
        ("settings.delegation.token.secret.key=canary", "would put a secret into a ConfigMap"),
        ('settings.sasl.jaas.config=A required password="canary";', "would put a secret into a ConfigMap"),
        ("tls.secret=a,tls.certManager.issuerRef.name=b", "set only one"),
        ("auth.users[0].name=a,auth.users[0].secret=b", "set auth.nodeSecret"),
        ("auth.nodeSecret=a,auth.users[0].name=pollux-node,auth.users[0].secret=b", "the nodes have this name"),
        ("external.type=NodePort", "would let everybody"),
        ("auth.nodeSecret=a,external.type=LoadBalancer,external.host=a{id}.example.com", "in the clear: set tls"),
        ("auth.nodeSecret=a,external.type=NodePort", "in the clear: set tls"),
        ("enabled=false", "works only in a dependency"),
        ("backup.keep=7d", "no backup would run"),
        ("backup.store=/mnt/backup", "for a directory, set backup.claim"),
        ("backup.store=s3://a,backup.claim=b", "set only one"),
        ("backup.store=s3://a,backup.settings.tier.secret_access_key=canary", "would put a secret"),
        ("backup.store=s3://a,backup.settings.tier.endpoint=https://me:canary@example.com", "would put a secret"),
        (OUTSIDE + "LoadBalancer,external.host=a.example.com", "needs a name of its own"),
        (OUTSIDE + "NodePort,external.hosts={a,b}", "names 2 of the 3 nodes"),
        (OUTSIDE + "NodePort,external.sourceRanges={10.0.0.0/8}", "no effect with NodePort"),
        (OUTSIDE + "NodePort,tls.certManager.issuerRef.name=b", "the certificate needs the names"),
    ],
)
def test_a_bad_value_is_explained(values: str, reason: str) -> None:
    with pytest.raises(Refusal, match=re.escape(reason)) as refusal:
        template("--set", values)
    assert "canary" not in str(refusal.value)


def test_what_helm_or_kubernetes_would_get_wrong_is_refused() -> None:
    with pytest.raises(Refusal, match="put it in quotes"):
        template("--set-json", f"settings={json.dumps({'log.flush.interval.messages': 2**63 - 1})}")
    with pytest.raises(Refusal, match="begins with a letter"):
        template(release="1.a")
    with pytest.raises(Refusal, match="needs Kubernetes 1.35"):
        template("--set", "rackFromZone=true", "--kube-version", "1.34")


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ("nodes=10,drainNodes={11}", "node 10 may have the only copy of some records: add --set 'drainNodes={10,11}'"),
        ("voters=3", "the cluster has 5 voters"),
        ("tls.certManager.issuerRef=null,external.type=none", "the nodes talk SASL_SSL, so a node with SASL_PLAINTEXT"),
        ("storage.size=2Ti", "cannot change storage.size in a StatefulSet: keep it at 1.5Ti"),
        ("storage.className=", "cannot change storage.className"),
    ],
)
def test_an_unsafe_upgrade_is_refused(large: Manifests, values: str, reason: str) -> None:
    with pytest.raises(Refusal, match=re.escape(reason)):
        render(large.workload, "--values", ALL_OPTIONS, "--set", "nodeSettings=null", "--set", values)


@pytest.mark.parametrize(("given", "stored"), [("1.5Ti", "1536Gi"), ("1.3Gi", "1395864371200m"), ("2000M", "2G")])
def test_a_size_that_kubernetes_has_respelled_is_no_change(given: str, stored: str) -> None:
    installed = Manifests(template("--set", f"storage.size={stored}", "--skip-schema-validation")).workload
    assert given in render(installed, "--set", f"storage.size={given}")[0]


def test_the_manual_has_each_value_and_the_commands_of_the_notes() -> None:
    page = PAGE.read_text()
    assert [name for name in yaml.safe_load((CHART / "values.yaml").read_text()) if f"`{name}" not in page] == []
    _, notes = render(None)
    founding = re.findall(r"^ +(.* pollux (?:format|random-uuid).*)", notes, re.MULTILINE)
    assert len(founding) == 3
    assert "\n".join(founding).replace(f" --namespace {NAMESPACE}", "") in page
