"""The tar archive, the checksums, and the errors of the script that builds them."""

import re
from pathlib import Path

from programs import HW_CONFIGS, attempt, package, run, running_node, serves_first_record


def test_the_archive_is_complete_and_runs(folder: Path) -> None:
    run("tar", "-xf", package("pollux-*-linux-*.tar.gz"), "-C", folder, "--strip-components", "1")
    share = folder / "share"
    assert ".TH" in (share / "man/man1/pollux-start.1").read_text()
    assert "-F" in run("bash", "-c", '. "$0" && complete -p pollux', share / "bash-completion/completions/pollux")
    run("diff", "--recursive", HW_CONFIGS / "monitoring", share / "pollux/monitoring")
    run("diff", "--recursive", HW_CONFIGS / "helm", share / "pollux/helm")
    run("diff", "--recursive", HW_CONFIGS / "packages/systemd", share / "pollux/systemd")
    run("diff", HW_CONFIGS / "packages/backup.env", share / "pollux/examples")
    for unit in (share / "pollux/systemd").glob("*.service"):
        (name,) = re.findall(r"^Documentation=man:(.*)\(1\)$", unit.read_text(), re.MULTILINE)
        assert (share / f"man/man1/{name}.1").exists()
    works = (share / "doc/pollux/THIRD-PARTY-LICENSES").read_text().split("\n==== ")
    for name in ("aws-lc-sys ", "zstd-sys ", "tokio ", "The libraries of the web console"):
        assert any(work.startswith(name) and "Copyright" in work for work in works), name
    pollux = folder / "bin/pollux"
    with running_node(pollux, "start", "--config", share / "pollux/examples/laptop.toml", "--data", folder / "data"):
        serves_first_record(pollux)


def test_each_package_has_its_checksum() -> None:
    packages = package("SHA256SUMS").parent
    checked = run("env", "-C", packages, "sha256sum", "--check", "SHA256SUMS").splitlines()
    assert sorted(checked) == sorted(f"{file.name}: OK" for file in packages.glob("pollux*"))


def test_wrong_arguments_build_nothing(folder: Path) -> None:
    for words, reason in [(["rpm"], "is no kind"), (["--executable", "/bin/true"], "needs an executable of Pollux")]:
        result = attempt(HW_CONFIGS / "packages/build", "--output", folder, *words)
        assert result.returncode == 1
        assert reason in result.stderr
    assert not list(folder.iterdir())
