"""Exports for Terraform, Omni and Talos are complete and can be imported again."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.omni_site import in_a_class
from meshlab.importers import import_design
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model import Disk, Firewall, Topology
from meshlab.model.spec.load import data_file, parse
from meshlab.provision import planner
from meshlab.provision.export.files import AWS, KUBERNETES, OMNI, exported
from meshlab.provision.plan.draft import CannotPlan


@pytest.fixture(autouse=True)
def nobody_is_asked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planner, "compare", lambda *_: pytest.fail("a live system is asked"))


def test_what_is_read_back_gives_the_same_files(cluster: Topology, tmp_path: Path) -> None:
    files = exported(cluster, Target.live(), "omni")
    for name in (OMNI, AWS):
        (tmp_path / name).write_text(files[name])
    imported = import_design(tmp_path / OMNI, tmp_path / AWS)
    assert exported(imported.topology, Target.live(), "omni")[AWS] == files[AWS]
    assert {machine.name for machine in imported.topology.machines} == {m.name for m in cluster.machines}


def test_workers_of_a_class_are_read_back_as_those_that_are_named(cluster: Topology, tmp_path: Path) -> None:
    def round_trip(given: Topology, folder: Path) -> Topology:
        folder.mkdir()
        for name, text in exported(given, Target.live(), "omni").items():
            (folder / name).write_text(text)
        return import_design(folder / OMNI, folder / AWS).topology

    named = round_trip(cluster, tmp_path / "named")
    classed = round_trip(in_a_class(cluster), tmp_path / "classed")
    assert exported(classed, Target.live(), "omni") == exported(
        named.with_component(classed["workers"]), Target.live(), "omni"
    )
    assert classed["workers"].machines == cluster["workers"].machines  # type: ignore[attr-defined]


def test_in_direct_mode_each_machine_has_its_patch_and_no_file_a_key(cluster: Topology) -> None:
    files = exported(cluster, Target.live(), "direct")
    assert OMNI not in files
    for machine in cluster.machines:
        first, *_ = yaml_text.load_all(files[f"talos/{machine.name}.yaml"])
        assert first["machine"]["install"]["disk"].startswith("/dev/")
    assert "Secret" not in {manifest["kind"] for manifest in yaml_text.load_all(files[KUBERNETES])}
    assert "BEGIN" not in "".join(files.values())


def test_the_key_that_unseals_vault_and_the_role_that_may_use_it_are_told_too(cluster: Topology) -> None:
    sealed = cluster.with_component(
        replace(cluster.workload("vault-server"), seal="awskms", image="openbao/openbao:2.6.2")
    )
    resources = json.loads(exported(sealed, Target.live(), "direct")[AWS])["resource"]
    assert resources["aws_kms_alias"]["vault"]["name"] == "alias/hybrid-vault"
    (statement,) = json.loads(resources["aws_iam_role_policy"]["vault"]["policy"])["Statement"]
    assert statement["Resource"] == "${aws_kms_key.vault.arn}"
    assert (
        resources["aws_launch_template"]["template"]["metadata_options"]["http_put_response_hop_limit"] == 2
    )


def test_a_master_says_all_of_itself_and_comes_from_no_template(cluster: Topology) -> None:
    """The provider would override a template's protection, and EC2 refuse its security group."""
    disk = Disk("xvda", 80 * 2**30, "io2", system=True, iops=3000)
    other = cluster.with_component(replace(cluster.machine("master-2"), disks=(disk,)))
    master = json.loads(exported(other, Target.live(), "direct")[AWS])["resource"]["aws_instance"]["master-2"]
    assert "launch_template" not in master and master["disable_api_termination"]
    assert {"volume_size": 80, "volume_type": "io2", "iops": 3000}.items() <= master[
        "root_block_device"
    ].items()


def test_nothing_that_a_spec_says_is_worked_out_by_terraform(cluster: Topology) -> None:
    (firewall,) = cluster.of(Firewall)
    hostile = '${file("key")}'
    cluster = cluster.with_component(replace(firewall, rules=(replace(firewall.rules[0], reason=hostile),)))
    for master in cluster.control_plane:
        cluster = cluster.with_component(replace(master, instance_type=hostile))
    text = exported(cluster, Target.live(), "direct")[AWS]
    assert text.count("${file") == text.count("$${file") > 0


def test_two_machines_that_would_have_one_name_in_terraform_are_refused() -> None:
    text = data_file("reference.yaml").read_text()
    cluster = parse(text.replace("master-1", "a.b").replace("master-2", "a_b"))
    with pytest.raises(CannotPlan, match=r"duplicate Terraform resource aws_instance\.a_b"):
        exported(cluster, Target.live(), "direct")
