"""Containers run what the chart renders: its settings, Jobs, hooks and probes, and the commands of its notes."""

import itertools
import re
import subprocess
import time
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from threading import Event

from certificates import issue
from containers import Container, Definition
from helm import SECURED_VALUES, template
from manifests import HOST_ADDRESS, NAMESPACE, Manifests, Secrets
from programs import DEADLINE_SECONDS, Word, attempt, happens_within, page, run, succeeds, wait_until
from release import Release

PASSWORDS = {"admin": "the admin's", "shop": 'a "b" $(c) \\d'}
LOGINS = {
    "node-login": {"password": "8c1f0e5b7a9d"},
    "logins": {"admin": PASSWORDS["admin"] + "\n", "password": PASSWORDS["shop"]},
}
ONLY_ADMIN = '[{"name": "admin", "secret": "logins", "entry": "admin", "superUser": true}]'
OUTSIDE = ",".join(f"{HOST_ADDRESS}:{port}" for port in range(30092, 30095))
RECORDS = [f"record-{number}" for number in range(100)]
# A hook that need not wait ends much sooner.
HOOK_SECONDS = 2


def test_a_secured_cluster_grows_restarts_and_shrinks(create: Callable[[Definition], Container], folder: Path) -> None:
    names = [f"DNS:*.pollux-nodes.{NAMESPACE}.svc", f"IP:{HOST_ADDRESS}"]
    release = Release(create, LOGINS | {"certificate": issue(names, folder)}, folder)
    values = ["--values", SECURED_VALUES]
    shop = client(folder, "shop", PASSWORDS["shop"])
    release.apply(*values)
    release.run_jobs()
    admits_only_its_users(release, folder)

    release.apply(*values, "--set", "nodes=4")
    assert release.restarted == []
    nodes = [(node["id"], node["controller"], node["rack"]) for node in release.ask("cluster", "nodes")]
    assert nodes == [(index, index < 3, f"zone-{index}") for index in range(4)]
    release.ask("topic", "create", "shop.orders", "--partitions", "4")

    backup = release.start_backup()
    with producing(*shop, "-t", "shop.orders") as sent:
        release.apply(*values, "--set", "nodes=4,settings.num.partitions=5")
    assert release.restarted == [3, 2, 1, 0]
    assert release.ask("topic", "create", "shop.later")[0]["partition_count"] == 5

    listing = [*backup.pollux, "backup", "list", "/var/lib/pollux/backup", "--json"]
    wait_until("the backup had all topics", lambda: re.search(r'"topics": ?3', attempt(*listing).stdout))
    assert "pollux_backup_age_seconds" in (page(backup.address, "/metrics", 9681) or "")
    backup.stop("KILL")

    replaces_the_volume_of_the_founder(release)

    # Node 3 has the only copy of one of these partitions.
    release.ask("topic", "create", "shop.single", "--partitions", "4", "-r", "1")
    partitions = release.ask("topic", "describe", "shop.single")["partitions"]
    endangered = next(str(each["partition"]) for each in partitions if each["replicas"] == [3])
    run(*shop, "-P", "-t", "shop.single", "-p", endangered, stdin="\n".join(RECORDS))
    release.apply(*values, "--set", "settings.num.partitions=5", "--set", "drainNodes={3}")
    release.follow_notes("cluster unregister")
    release.follow_notes("cluster health")
    assert run(*shop, "-C", "-e", "-t", "shop.single").split() == RECORDS
    assert sorted(run(*shop, "-C", "-e", "-t", "shop.orders").split(), key=int) == sent

    release.apply(*values, "--set", "settings.num.partitions=5", "--set-json", f"auth.users={ONLY_ADMIN}")
    release.run_jobs()
    assert [user["name"] for user in release.ask("user", "list")] == ["admin"]
    assert release.ask("acl", "list") == []


def test_campaign_one_node_becomes_five_and_gets_tls(create: Callable[[Definition], Container], folder: Path) -> None:
    secrets: Secrets = dict(LOGINS)
    release = Release(create, secrets, folder)
    values: list[Word] = ["--set", "settings.data.size=256MiB"]
    release.apply(*values, "--set", "nodes=1")
    first = release.nodes[0]
    run(*first.pollux, "produce", "orders", stdin="\n".join(RECORDS))
    assert run(*first.pollux, "consume", "orders", "--group", "a", "--from", "start", "--count", "1") == "record-0\n"
    for nodes, voters, restarted in [(2, 1, [0]), (3, 3, [1, 0])]:
        release.apply(*values, "--set", f"nodes={nodes}")
        assert release.restarted == restarted
        wait_until("the voters had joined", lambda count=voters: len(release.voters()) == count)
        release.ask("cluster", "replicate", "--all", "--replicas", str(nodes), "--execute")
    release.ask("cluster", "settings", "set", "min.insync.replicas=2")
    values += ["--set", "nodes=5,voters=5"]
    release.apply(*values)
    release.follow_notes("cluster balance")
    wait_until("the voters had joined", lambda: len(release.voters()) == 5)

    # The Secret is what cert-manager would make of the Certificate.
    values += ["--values", SECURED_VALUES, "--set", "tls.secret=,tls.certManager.issuerRef.name=authority"]
    values += ["--set", f"external.host={HOST_ADDRESS}"]
    (certificate,) = (each["spec"] for each in Manifests(template(*values)).of_kind("Certificate"))
    names = [f"DNS:{name}" for name in certificate["dnsNames"]] + [f"IP:{ip}" for ip in certificate["ipAddresses"]]
    issued = issue(names, folder)
    secrets[certificate["secretName"]] = issued | {"tls-combined.pem": issued["tls.key"] + issued["tls.crt"]}
    release.uninstall()
    release.apply(*values)
    release.run_jobs()
    release.run_jobs()
    admits_only_its_users(release, folder)
    assert run(*client(folder, "admin", PASSWORDS["admin"]), "-C", "-e", "-t", "orders").split() == RECORDS


def client(folder: Path, user: str, password: str, servers: str = OUTSIDE) -> list[Word]:
    """kcat outside of Kubernetes. It cannot resolve the names of the pods."""
    properties = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", f"ssl.ca.location={folder}/ca.crt"]
    properties += [f"sasl.username={user}", f"sasl.password={password}"]
    return ["kcat", "-b", servers, *(f"-X{each}" for each in properties)]


def admits_only_its_users(release: Release, folder: Path) -> None:
    release.ask("topic", "create", "private")
    assert "Topic authorization failed" in attempt(*client(folder, "shop", PASSWORDS["shop"]), "-Ct", "private").stderr
    run(*client(folder, "admin", PASSWORDS["admin"]), "-Pt", "private", stdin="hello")
    stranger = client(folder, "shop", "guessed", f"{HOST_ADDRESS}:30092")
    assert "Authentication failed" in attempt(*stranger, "-Ct", "private").stderr
    # The ports of the controllers and of the nodes admit only the password of the nodes.
    node = release.nodes[0]
    for port in (9093, 9094):
        login = ["--user", "pollux-node", "--sasl-mechanism", "PLAIN", "--password-file", "/etc/hosts"]
        refused = attempt(*node.pollux, "topic", "list", "-b", f"{node.definition.dns_name}:{port}", *login)
        assert "Invalid username or password" in refused.stderr, refused.stderr


@contextmanager
def producing(*kcat: Word) -> Generator[list[str]]:
    """Yields the records that kcat gets meanwhile. It must deliver all of them."""
    sent: list[str] = []
    ended = Event()
    words = [*kcat, "-P", "-E", "-Xenable.idempotence=true", "-Xsticky.partitioning.linger.ms=0"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, text=True) as process, ThreadPoolExecutor() as pool:

        def feed() -> None:
            for number in itertools.takewhile(lambda _: not ended.is_set(), itertools.count()):
                # kcat reads its input in blocks, and the spaces fill them.
                print(f"{number:<200}", file=process.stdin, flush=True)
                sent.append(str(number))
                time.sleep(0.01)

        feeding = pool.submit(feed)
        try:
            yield sent
        finally:
            ended.set()
            feeding.result()
            process.communicate(timeout=DEADLINE_SECONDS)
    assert process.returncode == 0


def replaces_the_volume_of_the_founder(release: Release) -> None:
    """The steps of controlplane/pollux/docs/repair.md. Meanwhile, Kubernetes wants to stop another pod."""
    founder, other = release.nodes[:2]
    cluster_id = release.ask("cluster", "quorum")["cluster_id"]
    old_directory = release.voters()[0]
    release.delete_pod(founder)
    founder.empty_volume()
    release.create_pod(founder, founder.definition)
    founder.waits_for_format()
    assert other.definition.pre_stop
    with ThreadPoolExecutor() as pool:
        hook = pool.submit(succeeds, *other.inside, *other.definition.pre_stop)
        assert not happens_within(HOOK_SECONDS, hook.done)
        run(*founder.pollux, "format", "--cluster-id", cluster_id, "--no-initial-controllers")
        assert hook.result()
    release.wait_until_ready()
    wait_until("the founder voted again", lambda: release.voters().get(0) not in (None, old_directory))
