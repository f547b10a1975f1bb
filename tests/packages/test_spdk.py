"""The Debian package pollux-spdk, from a fake executable and fake sources."""

import gzip
from pathlib import Path

from programs import HW_CONFIGS, Word, attempt, package, prepare_root, run

BUILD = HW_CONFIGS / "packages/build"
# It has the marks of SPDK and of two drivers, needs a shared library as SPDK does, and passes each command to Pollux.
FAKE = """
#include <numa.h>
#include <unistd.h>
const char archives[] = "librte_eal.a librte_net_ice.a librte_net_mlx5.a";
int spdk_nvme_ctrlr_alloc_io_qpair(void) { return numa_available(); }
int main(int count, char **words) { return execv(POLLUX, words); }
"""
FILES = {
    "spdk/LICENSE": "The licence of SPDK",
    "spdk/lib/nvme/nvme.c": "/* Copyright (C) 2015 An author of SPDK */",
    "spdk/include/spdk/nvme.h": "",
    "spdk/module/sock/posix/posix.c": "",
    "spdk/isa-l/LICENSE": "The licence of ISA-L",
    "spdk/isa-l/crc/crc.asm": "; Copyright(c) 2011 An author of ISA-L",
    "spdk/build/lib/pkgconfig/spdk_nvme.pc": "Name: spdk_nvme\nDescription: fake\nVersion: 26.05",
    "dpdk/license/README": "The licence of DPDK",
    "dpdk/lib/eal/eal.c": "",
    "dpdk/drivers/net/ice.c": " * Copyright 2018 An author of DPDK",
}


def test_the_package_has_its_parts_and_takes_the_place_of_the_other(root: Path) -> None:
    folder = root.parent
    for name, text in FILES.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"{text}\n")
    prepare_root(root)
    dpkg: list[Word] = ["chroot", root, "dpkg", "--no-triggers", "--force-depends"]
    run(*dpkg, "--install", "/pollux.deb")
    run("dpkg-deb", "--extract", package("pollux_*.deb"), folder / "other")
    pollux = folder / "other/usr/bin/pollux"
    run("cc", f'-DPOLLUX="{pollux}"', "-o", folder / "fake", "-xc", "-", "-lnuma", stdin=FAKE)

    # pkg-config leads to the sources of SPDK. Those of DPDK have to be named.
    build: list[Word] = ["env", f"PKG_CONFIG_PATH={folder}/spdk/build/lib/pkgconfig", BUILD, "deb-spdk", "--fast"]
    build += ["--output", root / "built"]
    assert "--dpdk-source" in attempt(*build, "--spdk-executable", folder / "fake").stderr
    build += ["--dpdk-source", folder / "dpdk"]
    assert "has no SPDK" in attempt(*build, "--spdk-executable", pollux).stderr
    built = attempt(*build, "--spdk-executable", folder / "fake")
    assert built.returncode == 0, built.stderr
    assert "lacks these network drivers: af_packet af_xdp bnxt e1000 ena gve i40e iavf ixgbe virtio;" in built.stderr
    (deb,) = (root / "built").glob("pollux-spdk_*.deb")
    depends = run("dpkg-deb", "--field", deb, "Depends")
    assert "libnuma1" in depends and "librte" not in depends
    assert run("dpkg-deb", "--field", deb, "Description").endswith(" ice mlx5.\n")

    config = root / "etc/pollux/pollux.toml"
    edited = config.read_text() + "num.partitions = 2\n"
    config.write_text(edited)
    run(*dpkg, "--install", f"/built/{deb.name}")
    run(*dpkg, "--purge", "pollux")
    assert config.read_text() == edited
    assert "root pollux 750" in run("chroot", root, "dpkg-statoverride", "--list", "/etc/pollux")
    assert (root / "lib/systemd/system/pollux.service.d/vfio.conf").exists()
    verified = attempt("chroot", root, "systemd-analyze", "verify", "--man=no", "pollux.service")
    assert (verified.returncode, verified.stderr) == (0, "")
    licences = gzip.decompress((root / "usr/share/doc/pollux-spdk/THIRD-PARTY-LICENSES.gz").read_bytes()).decode()
    for work in ("SPDK", "ISA-L", "DPDK"):
        assert f"The licence of {work}\n" in licences and f"An author of {work}\n" in licences
    assert "\n==== tokio " in licences
