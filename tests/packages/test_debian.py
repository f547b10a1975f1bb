"""The Debian package in a root in which no systemd runs."""

import os
import re
from pathlib import Path

from programs import Word, attempt, has_first_record, package, prepare_root, run, running_node, serves_first_record

UNIT = "lib/systemd/system/pollux.service"
# Of 100. `systemd-analyze security` prints a tenth of it.
EXPOSURE_MAX = 15


def test_lintian_reports_nothing() -> None:
    run("lintian", "--fail-on", "error,warning", package("pollux_*.deb"))


def test_records_outlive_an_upgrade_a_removal_and_a_purge(root: Path) -> None:
    prepare_root(root)
    dpkg: list[Word] = ["chroot", root, "dpkg", "--no-triggers"]
    if "POLLUX_FRESH_ROOT" in os.environ:
        run("chroot", root, "apt-get", "install", "--yes", "--no-install-recommends", "/pollux.deb")
    else:
        run(*dpkg, "--install", "/pollux.deb")
    verified = attempt("chroot", root, "systemd-analyze", "verify", "--man=no", f"/{UNIT}")
    assert (verified.returncode, verified.stderr) == (0, "")
    run("systemd-analyze", "security", "--offline=yes", f"--threshold={EXPOSURE_MAX}", root / UNIT)

    unit = dict(re.findall(r"^(\w+)=(.*)$", (root / UNIT).read_text(), re.MULTILINE))
    start = ["chroot", f"--userspec={unit['User']}:{unit['Group']}", root, *unit["ExecStart"].split()]
    nobody: list[Word] = ["chroot", "--userspec=nobody:nogroup", root]
    with running_node(*start):
        serves_first_record(*nobody, "pollux")
    for private in ("/etc/pollux/pollux.toml", "/var/lib/pollux/namespace"):
        assert "Permission denied" in attempt(*nobody, "head", "-c0", private).stderr

    config = root / "etc/pollux/pollux.toml"
    edited = config.read_text() + "num.partitions = 2\n"
    config.write_text(edited)
    build_newer_release(root)
    run(*dpkg, "--install", "/newer.deb")
    run(*dpkg, "--remove", "pollux")
    assert config.read_text() == edited
    assert not (root / "usr/bin/pollux").exists()
    run(*dpkg, "--purge", "pollux")
    assert not config.parent.exists()
    # An earlier installation by hand may have left a user without a group of that name.
    run("chroot", root, "groupmod", "--new-name", "brokers", "pollux")
    run(*dpkg, "--install", "/pollux.deb")
    assert "pollux" in run("chroot", root, "id", "--name", "--groups", "pollux").split()
    with running_node(*start):
        has_first_record(*nobody, "pollux")


def build_newer_release(root: Path) -> None:
    run("dpkg-deb", "--raw-extract", root / "pollux.deb", root / "newer")
    run("sed", "-i", "/^Version:/s/$/.1/", root / "newer/DEBIAN/control")
    run("dpkg-deb", "-Znone", "--build", root / "newer", root / "newer.deb")
