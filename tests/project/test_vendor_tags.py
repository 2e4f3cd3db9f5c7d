"""Tests scripts/vendor_tags.py on local git repositories, and that the bundled designs follow the version table."""

from __future__ import annotations

import importlib
import shutil
import subprocess
from pathlib import Path

import pytest

from meshlab.model.releases import get_default_version
from meshlab.model.spec import load
from meshlab.model.tables.fork_readiness import assess_workloads
from meshlab.review.compatibility import format_version

ROOT = Path(__file__).parents[2]


@pytest.fixture
def script(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "scripts")
    return importlib.import_module("vendor_tags")


def git(folder: Path, *arguments: str, text: str = "") -> str:
    command = ["git", "-C", str(folder), *arguments]
    return subprocess.run(command, input=text, text=True, capture_output=True, check=True).stdout.strip()


def add_tags(repository: Path, *tags: str) -> None:
    if not repository.exists():
        repository.mkdir(parents=True)
        git(repository, "init", "--bare")
    target = git(repository, "hash-object", "-w", "--stdin")
    git(
        repository,
        "update-ref",
        "--stdin",
        text="".join(f"update refs/tags/{tag} {target}\n" for tag in tags),
    )


@pytest.fixture
def host(script, tmp_path: Path) -> Path:
    """Repositories whose newest tags are the bundled versions."""
    pins = [pin for pin in script.iter_pins() if len(pin.version) > 2 or pin.product == "omni"]
    for product, name in script.REPOSITORIES.items():
        versions = {(*pin.version, 0)[: max(3, len(pin.version))] for pin in pins if pin.product == product}
        add_tags(tmp_path / name, *(f"v{format_version(version)}" for version in versions))
    return tmp_path


def run(script, host: Path, capsys, status: str) -> tuple[int, list[str]]:
    """Return the exit code, and the lines that have a status."""
    code = script.main(["--host", str(host)])
    return code, [line for line in capsys.readouterr().out.splitlines() if line.startswith(status)]


def test_pre_releases_and_tags_of_modules_are_no_releases(script, host: Path, capsys) -> None:
    add_tags(host / "sigp/lighthouse", "v99.0.0-rc.1", "client/v99.0.0", "stable")

    assert run(script, host, capsys, "behind") == (0, [])


def test_each_kind_of_version_that_is_behind_is_listed(script, host: Path, capsys) -> None:
    add_tags(host / "siderolabs/talos", "v1.12.100", "v1.12.99", "v7.0.0")
    add_tags(host / "tronprotocol/java-tron", "GreatVoyage-v99.0.0.1")
    add_tags(host / "hashicorp/vault", "v99.0.0")

    code, lines = run(script, host, capsys, "behind")

    assert code == 1
    assert {line.rpartition(" has ")[0] for line in lines} == {
        "behind: talos 1.12.100 is tagged, but the `published` row of 1.12",
        "behind: talos 7.0.0 is tagged, but the last `published` row",
        "behind: java-tron 99.0.0.1 is tagged, but the `latest` row",
        "behind: vault 99.0.0 is tagged, but data/hardened.yaml",
    }


def test_an_untested_minor_release_is_listed_but_passes(script, host: Path, capsys) -> None:
    add_tags(host / "siderolabs/omni", "v99.0.0")

    code, lines = run(script, host, capsys, "untested: omni 99.0.0")

    assert (code, len(lines)) == (0, 1)


def test_a_repository_without_releases_does_not_pass(script, host: Path, capsys) -> None:
    shutil.rmtree(host / "anza-xyz/agave")
    shutil.rmtree(host / "paradigmxyz/reth")
    add_tags(host / "paradigmxyz/reth", "nightly")

    code, lines = run(script, host, capsys, "unknown")

    assert (code, {line.split(": ")[1] for line in lines}) == (1, {"agave", "reth"})


@pytest.mark.parametrize("design", ["hardened", "reference"])
def test_the_bundled_chains_have_the_latest_releases(design: str) -> None:
    clients = [readiness for _, readiness in assess_workloads(load(design))]

    assert len(clients) == 4
    assert [item.release for item in clients] == [item.latest for item in clients]


@pytest.mark.parametrize("design", ["hardened", "starter"])
def test_new_projects_have_the_default_versions(design: str) -> None:
    versions = load(design).versions

    assert versions.talos == get_default_version("talos")
    assert versions.kubernetes == get_default_version("kubernetes")
