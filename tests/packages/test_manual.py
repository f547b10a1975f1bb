"""The manual in the packages that have it."""

import re
from pathlib import Path

from programs import HW_CONFIGS, package, run

MANUAL = HW_CONFIGS.parent / "controlplane/pollux/docs"


def test_the_links_work_in_the_archive(folder: Path) -> None:
    run("tar", "-xf", package("pollux-*-linux-*.tar.gz"), "-C", folder, "--strip-components", "1")
    check_manual(folder / "share")


def test_the_links_work_in_the_debian_package(folder: Path) -> None:
    run("dpkg-deb", "--extract", package("pollux_*.deb"), folder)
    check_manual(folder / "usr/share")


def test_a_dead_link_is_found(folder: Path) -> None:
    (folder / "a.md").write_text("# An `index`\n[a](a.md#an-index), [b](b.md), [c](#c), [d](..)")
    assert dead_links(folder) == ["a.md: b.md", "a.md: #c", "a.md: .."]


def check_manual(share: Path) -> None:
    manual = share / "doc/pollux/manual"
    assert dead_links(share) == []
    # Only a link to a file that the package lacks may become text.
    for page in MANUAL.glob("*.md"):
        inner = {link for link in links(page) if not link.startswith("..")}
        assert inner <= set(links(manual / page.name)), page.name
    assert "`RULE:[1:$1@$0](.*@CORP.COM)s/@.*//L`" in (manual / "security.md").read_text()
    assert "../../../pollux/helm/pollux/values.yaml" in links(manual / "kubernetes.md")
    assert "../reference/nvme/SPDK.md" in links(manual / "README.md")
    assert "../../../pollux/monitoring/alerts.yml" in links(manual / "monitoring.md")


def links(page: Path) -> list[str]:
    without_code = re.sub(r"`[^`\n]+`", "", page.read_text())
    return re.findall(r"\]\((?!https://)([^) ]+)\)", without_code)


def sections(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


def dead_links(share: Path) -> list[str]:
    dead = []
    for page in share.rglob("*.md"):
        for link in links(page):
            name, _, section = link.partition("#")
            target = (page.parent / (name or page.name)).resolve()
            is_packaged = target.exists() and target.is_relative_to(share.resolve())
            if not is_packaged or (section and section not in sections(target)):
                dead.append(f"{page.relative_to(share)}: {link}")
    return dead
