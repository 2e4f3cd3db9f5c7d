"""Exports for Terraform, Omni and Talos are complete and can be imported again."""

from __future__ import annotations

import hashlib
import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.omni_site import with_machine_class
from meshlab import load
from meshlab.importers import import_design
from meshlab.live import yaml_text
from meshlab.live.talos.extensions import parse_schematic_id
from meshlab.live.target import Target
from meshlab.model import Disk, Firewall, Topology
from meshlab.model.spec.load import data_file, parse
from meshlab.provision import planner
from meshlab.provision.export.files import KUBERNETES_FILE, README_FILE, TERRAFORM_FILE
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.omni.exporting import OMNI_TEMPLATE_FILE
from support.exports import export_files
from support.provision.aws_designs import with_scaling_groups


@pytest.fixture(autouse=True)
def no_live_calls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planner, "compare", lambda *_: pytest.fail("a live system is asked"))


def test_export_round_trips(cluster: Topology, tmp_path: Path) -> None:
    files = export_files(cluster, Target.live(), "omni")
    for name in (OMNI_TEMPLATE_FILE, TERRAFORM_FILE):
        (tmp_path / name).write_text(files[name])
    imported = import_design(tmp_path / OMNI_TEMPLATE_FILE, tmp_path / TERRAFORM_FILE)
    again = export_files(imported.topology, Target.live(), "omni")
    assert json.loads(again[TERRAFORM_FILE])["resource"] == json.loads(files[TERRAFORM_FILE])["resource"]
    assert {machine.name for machine in imported.topology.machines} == {m.name for m in cluster.machines}


def test_machine_class_imports_like_named_workers(cluster: Topology, tmp_path: Path) -> None:
    def round_trip(topology: Topology, folder: Path) -> Topology:
        folder.mkdir()
        for name, text in export_files(topology, Target.live(), "omni").items():
            (folder / name).write_text(text)
        return import_design(folder / OMNI_TEMPLATE_FILE, folder / TERRAFORM_FILE).topology

    named = round_trip(cluster, tmp_path / "named")
    classed = round_trip(with_machine_class(cluster), tmp_path / "classed")
    assert export_files(classed, Target.live(), "omni") == export_files(
        named.with_component(classed["workers"]), Target.live(), "omni"
    )
    assert classed["workers"].machines == cluster["workers"].machines  # type: ignore[attr-defined]


def test_direct_export_has_patches_and_no_keys(cluster: Topology) -> None:
    files = export_files(cluster, Target.live(), "direct")
    assert OMNI_TEMPLATE_FILE not in files
    for machine in cluster.machines:
        first, *_ = yaml_text.load_all(files[f"talos/{machine.name}.yaml"])
        assert first["machine"]["install"]["disk"].startswith("/dev/")
    assert "Secret" not in {manifest["kind"] for manifest in yaml_text.load_all(files[KUBERNETES_FILE])}
    assert "BEGIN" not in "".join(files.values())


def test_kms_seal_key_and_role_are_exported(cluster: Topology) -> None:
    sealed = cluster.with_component(
        replace(cluster.workload("vault-server"), seal="awskms", image="openbao/openbao:2.6.2")
    )
    resources = json.loads(export_files(sealed, Target.live(), "direct")[TERRAFORM_FILE])["resource"]
    assert resources["aws_kms_alias"]["vault"]["name"] == "alias/hybrid-vault"
    (statement,) = json.loads(resources["aws_iam_role_policy"]["vault"]["policy"])["Statement"]
    assert statement["Resource"] == "${aws_kms_key.vault.arn}"
    assert (
        resources["aws_launch_template"]["template"]["metadata_options"]["http_put_response_hop_limit"] == 2
    )


def test_control_plane_instance_uses_no_launch_template(cluster: Topology) -> None:
    """The provider would override a template's protection, and EC2 refuse its security group."""
    disk = Disk("xvda", 80 * 2**30, "io2", system=True, iops=3000)
    other = cluster.with_component(replace(cluster.machine("master-2"), disks=(disk,)))
    master = json.loads(export_files(other, Target.live(), "direct")[TERRAFORM_FILE])["resource"][
        "aws_instance"
    ]["master-2"]
    assert "launch_template" not in master and master["disable_api_termination"]
    assert {"volume_size": 80, "volume_type": "io2", "iops": 3000}.items() <= master[
        "root_block_device"
    ].items()


def test_terraform_interpolation_is_escaped(cluster: Topology) -> None:
    (firewall,) = cluster.get_components(Firewall)
    hostile = '${file("key")}'
    cluster = cluster.with_component(replace(firewall, rules=(replace(firewall.rules[0], reason=hostile),)))
    for master in cluster.control_plane:
        cluster = cluster.with_component(replace(master, instance_type=hostile))
    text = export_files(cluster, Target.live(), "direct")[TERRAFORM_FILE]
    assert text.count("${file") == text.count("$${file") > 0


def test_each_instance_is_exported_with_its_own_type(cluster: Topology) -> None:
    cluster = cluster.with_component(replace(cluster.machine("master-2"), instance_type="m6i.2xlarge"))
    resources = json.loads(export_files(cluster, Target.live(), "direct")[TERRAFORM_FILE])["resource"]
    types = [instance["instance_type"] for instance in resources["aws_instance"].values()]
    assert types == ["m6i.xlarge", "m6i.2xlarge", "m6i.xlarge"]


def test_terraform_name_collision_is_refused() -> None:
    text = data_file("reference.yaml").read_text()
    cluster = parse(text.replace("master-1", "a.b").replace("master-2", "a_b"))
    with pytest.raises(CannotPlan, match=r"duplicate Terraform resource aws_instance\.a_b"):
        export_files(cluster, Target.live(), "direct")


def test_flux_substitutes_no_variable_in_a_script() -> None:
    objects = yaml_text.load_all(
        export_files(load("hardened").topology, Target.live(), "omni")[KUBERNETES_FILE]
    )
    key = "kustomize.toolkit.fluxcd.io/substitute"
    substituted = [item for item in objects if item["metadata"].get("annotations", {}).get(key) != "disabled"]
    assert "${" in json.dumps(objects)
    assert substituted and "$" not in json.dumps(substituted)


def test_terraform_checks_each_stated_zone_id(cluster: Topology) -> None:
    cluster = cluster.with_component(replace(cluster["us-east-1b"], zone_id=""))
    data = json.loads(export_files(cluster, Target.live(), "omni")[TERRAFORM_FILE])["data"]
    conditions = {
        zone["name"]: zone["lifecycle"]["postcondition"]["condition"]
        for zone in data["aws_availability_zone"].values()
    }
    assert conditions == {
        "us-east-1a": '${self.zone_id == "use1-az1"}',
        "us-east-1c": '${self.zone_id == "use1-az6"}',
    }


def test_the_readme_attaches_each_instance_to_its_group(cluster: Topology) -> None:
    files = export_files(with_scaling_groups(cluster), Target.live(), "omni")
    outputs = json.loads(files[TERRAFORM_FILE])["output"]
    attached = re.findall(r"attach-instances \S+=(\S+) .*tofu output -raw ([\w-]+)", files[README_FILE])
    assert {group: outputs[name]["value"] for group, name in attached} == {
        f"hybrid/{machine.name}": f"${{aws_instance.{machine.name}.id}}" for machine in cluster.control_plane
    }


def test_the_readme_registers_the_schematic_of_each_installer() -> None:
    cluster = parse(data_file("reference.yaml").read_text() + "\nextensions: [siderolabs/iscsi-tools]\n")
    files = export_files(cluster, Target.live(), "direct")
    uploads = set(re.findall(r"--data-binary @(\S+)", files[README_FILE]))
    # Image Factory names a schematic by the SHA-256 of its canonical text.
    registered = {hashlib.sha256(files[name].encode()).hexdigest() for name in uploads}
    for machine in cluster.machines:
        first, *_ = yaml_text.load_all(files[f"talos/{machine.name}.yaml"])
        assert parse_schematic_id(first["machine"]["install"]["image"]) in registered


def test_a_direct_export_refuses_a_patch_that_needs_a_key() -> None:
    patch = {"apiVersion": "v1alpha1", "kind": "KubeServiceAccountConfig", "accepted": {"audiences": ["api"]}}
    cluster = load("hardened").update("master-1", patches=[patch]).topology
    with pytest.raises(CannotPlan, match="KubeServiceAccountConfig, which needs"):
        export_files(cluster, Target.live(), "direct")
