"""An export refuses, or warns of, the edits that `check` accepts but that its own tools cannot follow."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.provision.plan.builder import CannotPlan
from support.chain_designs import build_pair
from support.exports import read_files, with_versions, write_export

PASSWORD = "hunter2SECRET"


@pytest.fixture(scope="module")
def starter():
    return meshlab.starter()


@pytest.mark.parametrize(
    "settings",
    [
        {"args": {"--ethstats": f"node1:{PASSWORD}@stats.example.com:443"}},
        {"consensus_args": {"--boot-nodes": [f"https://user:{PASSWORD}@beacon.example.com"]}},
    ],
)
def test_an_argument_with_a_password_is_refused(tmp_path, settings):
    cluster = meshlab.load("hardened").update("ethereum", **settings)
    with pytest.raises(CannotPlan) as refusal:
        write_export(cluster.topology, None, tmp_path)
    assert PASSWORD not in str(refusal.value)
    assert not read_files(tmp_path)


def test_public_keys_and_paths_are_no_secrets(tmp_path):
    args = {"--bootnodes": f"enode://{'ab12' * 32}@192.0.2.1:30303", "--password": "/config/password"}
    write_export(meshlab.load("hardened").update("ethereum", args=args).topology, None, tmp_path)
    assert args["--bootnodes"] in (tmp_path / "kubernetes.yaml").read_text()


def test_an_address_in_a_flag_named_key_is_no_secret(tmp_path):
    address = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v"
    cluster = meshlab.load("hardened").update("solana", args={"--account-index-exclude-key": address})
    write_export(cluster.topology, None, tmp_path)
    assert address in (tmp_path / "kubernetes.yaml").read_text()


def test_another_seal_is_refused(tmp_path, starter):
    write_export(starter.topology, None, tmp_path)
    before = read_files(tmp_path)
    [name] = [workload.name for workload in starter.workloads if workload.role == "vault"]
    with pytest.raises(CannotPlan, match="--migrate-seal"):
        write_export(starter.update(name, seal="shamir").topology, None, tmp_path)
    assert read_files(tmp_path) == before


def test_omni_gets_new_versions_of_talos_and_kubernetes_in_separate_exports(tmp_path):
    cluster = build_pair()
    write_export(cluster.topology, None, tmp_path)
    first = with_versions(cluster, talos="v1.14.99")
    both = with_versions(first, kubernetes="v1.36.99")
    with pytest.raises(CannotPlan, match="one sync"):
        write_export(both.topology, None, tmp_path)
    for step in (first, both):
        write_export(step.topology, None, tmp_path)


def test_a_warning_names_the_instance_type_that_opentofu_ignores(tmp_path, starter):
    write_export(starter.topology, None, tmp_path)
    edited = starter.update("cp-3", instance_type="m6i.4xlarge").topology
    assert any("type of cp-3" in warning for warning in write_export(edited, None, tmp_path).warnings)
    assert not any("cp-3" in warning for warning in write_export(edited, None, tmp_path).warnings)


def test_the_readme_of_direct_mode_upgrades_kubernetes_before_it_applies_a_config(tmp_path, starter):
    write_export(starter.topology, "direct", tmp_path)
    readme = (tmp_path / "README.md").read_text()
    upgrade = f"upgrade-k8s --nodes ADDRESS --to {starter.versions.kubernetes.removeprefix('v')}"
    assert readme.index(upgrade) < readme.index("apply-config --nodes ADDRESS")
