"""The Debian package in a root in which no systemd runs."""

import os
import re
from pathlib import Path

from programs import (
    Word,
    attempt,
    has_first_record,
    package,
    prepare_root,
    run,
    running,
    running_node,
    serves_first_record,
    wait_for_restore_point,
)

UNIT = "lib/systemd/system/pollux.service"
BACKUP_UNIT = "lib/systemd/system/pollux-backup.service"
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
    for file in (UNIT, BACKUP_UNIT):
        verified = attempt("chroot", root, "systemd-analyze", "verify", "--man=no", f"/{file}")
        assert (verified.returncode, verified.stderr) == (0, "")
        run("systemd-analyze", "security", "--offline=yes", f"--threshold={EXPOSURE_MAX}", root / file)
    assert not list(root.glob("etc/systemd/system/*.wants/pollux*"))

    unit = assignments(root / UNIT)
    start = ["chroot", f"--userspec={unit['User']}:{unit['Group']}", root, *unit["ExecStart"].split()]
    nobody: list[Word] = ["chroot", "--userspec=nobody:nogroup", root]
    with running_node(*start):
        serves_first_record(*nobody, "pollux")
        store = back_up_as_the_unit_does(root)
    for private in ("/etc/pollux/pollux.toml", "/etc/pollux/backup.env", "/var/lib/pollux/namespace"):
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
        run("chroot", root, "pollux", "backup", "restore", store, "--topic", "greetings=restored", "--yes")
        assert run(*nobody, "pollux", "consume", "restored", "--from", "start", "--count", "1") == "hello\n"


def assignments(file: Path) -> dict[str, str]:
    return dict(re.findall(r"^(\w+)=(.*)$", file.read_text(), re.MULTILINE))


def back_up_as_the_unit_does(root: Path) -> str:
    """Returns the store, which has a restore point."""
    unit = assignments(root / BACKUP_UNIT)
    variables = assignments(root / unit["EnvironmentFile"].lstrip("/"))
    run("chroot", root, "install", "-d", "-o", unit["User"], "-m", "700", f"/var/lib/{unit['StateDirectory']}")
    start: list[Word] = ["chroot", f"--userspec={unit['User']}:{unit['Group']}", root, "env"]
    start += [f"{name}={value}" for name, value in variables.items()]
    with running(*start, "sh", "-c", f"exec {unit['ExecStart']}"):
        wait_for_restore_point()
    return variables["STORE"]


def build_newer_release(root: Path) -> None:
    run("dpkg-deb", "--raw-extract", root / "pollux.deb", root / "newer")
    run("sed", "-i", "/^Version:/s/$/.1/", root / "newer/DEBIAN/control")
    run("dpkg-deb", "-Znone", "--build", root / "newer", root / "newer.deb")
