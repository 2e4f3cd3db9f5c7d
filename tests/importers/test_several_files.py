"""Merging several files: machines are matched across names, and conflicts cite both sources."""

from __future__ import annotations

from pathlib import Path

import pytest

from fakes import amber
from meshlab.importers import import_design
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, merge
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.model import components as c
from meshlab.model.spec import dump, parse
from meshlab.model.topology import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.review import review

FILES = {
    "template.yaml": amber.TEMPLATE,
    "running.json": amber.render_cluster_objects(),
    "state.json": amber.render_terraform_state(amber.make_terraform_resources()),
    "talconfig.yaml": amber.TALCONFIG,
    "old.yaml": amber.SINGLE_DOCUMENT_CONFIG,
    "new.yaml": amber.MULTI_DOCUMENT_CONFIG,
}


def import_files(folder: Path, *names: str) -> Topology:
    for name in names:
        (folder / name).write_text(FILES[name], encoding="utf-8")
    return import_design(*(folder / name for name in names)).topology


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    return import_files(tmp_path_factory.mktemp("amber"), "state.json", "template.yaml", "running.json")


def test_machines_are_matched_across_sources(cluster: Topology) -> None:
    """The template has UUIDs and counts, Terraform has instance ids, and Kubernetes has both."""
    assert [m.name for m in cluster.machines] == ["master-1", "master-2", "master-3", "hall-1", "hall-2"]
    assert {g.name: g.machines for g in cluster.get_components(c.MachineGroup)} == {
        "big-iron": ("hall-1", "hall-2"),
        "chains-nodes": ("hall-1", "hall-2"),
    }
    assert cluster.raft_group("vault").voters == ("master-1", "master-2", "master-3")


def test_files_fill_each_others_gaps(cluster: Topology) -> None:
    master = cluster.machine("master-1")

    assert (master.instance_type, master.cores, master.zone) == ("m6i.large", 2, "eu-central-1a")
    assert cluster.versions == c.Versions("v1.13.2", "v1.36.1", "cilium")
    assert not any(gap.startswith(("name", "disks", "cores")) for gap in master.gaps)


def test_merged_spec_round_trips_and_is_reviewable(cluster: Topology) -> None:
    assert parse(dump(cluster)).components == cluster.components
    assert "omni-kms-reboot" in {finding.rule for finding in review(cluster)}


def test_the_design_can_be_planned(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TALOS_PASSWORD", "from the environment")
    plan = plan_bringup(cluster, Target("rack", tmp_path), "omni", compare_live=False)
    assert {"aws/master-1", "omni/hall-2-joined", "chains/geth"} <= {step.id for step in plan.steps}


def test_address_outside_vpc_gets_separate_site(tmp_path: Path) -> None:
    (tmp_path / "w.yaml").write_text(
        "machine: {type: worker, network: {hostname: w, interfaces: [{addresses: [10.99.0.5/24]}]}}\n"
    )
    (tmp_path / "state.json").write_text(FILES["state.json"])
    result = import_design(tmp_path / "state.json", tmp_path / "w.yaml").topology

    assert result.machine("w").site == "dc-1"


def test_first_file_wins_region_conflict(tmp_path: Path) -> None:
    (tmp_path / "old.mmd").write_text('flowchart TD\nsubgraph a["AWS us-east-1"]\nmaster-1\nmaster-2\nend\n')
    (tmp_path / "state.json").write_text(FILES["state.json"])
    first = import_design(tmp_path / "old.mmd", tmp_path / "state.json").topology.machine("master-1")

    assert first.site == "us-east-1"
    assert (
        "site: old.mmd:3 has us-east-1, state.json: aws_instance.node[0] has eu-central-1; using the first"
        in (first.gaps)
    )


def test_files_of_two_clusters_are_rejected(tmp_path: Path) -> None:
    for name in ("reef", "fjord"):
        text = f"clusterName: {name}\nendpoint: https://{name}.example:6443\nnodes:\n"
        (tmp_path / f"{name}.yaml").write_text(text + f"  - {{hostname: {name}-1, controlPlane: true}}\n")
    with pytest.raises(InputError, match=r"2 clusters: reef \(reef.yaml\), fjord \(fjord.yaml\)"):
        import_design(tmp_path / "reef.yaml", tmp_path / "fjord.yaml")


def test_conflict_cites_both_documents() -> None:
    first = PartialSpec(
        (PartialComponent(c.Machine, "a", {"cores": 4}, "x.yaml:3"),),
        {"talos": "v1.13.1"},
        field_locations={"talos": "x.yaml:1"},
    )
    second = PartialSpec(
        (PartialComponent(c.Machine, "A", {"cores": 8}, "y.json"),),
        {"talos": "v1.12.0"},
        field_locations={"talos": "y.json"},
    )
    result = merge([first, second])

    assert result.components[0].gaps == ("cores: x.yaml:3 has 4, y.json has 8; using the first",)
    assert result.gaps == ("talos: x.yaml:1 has v1.13.1, y.json has v1.12.0; using the first",)


def test_explicit_value_overrides_guess() -> None:
    guess = PartialComponent(c.Machine, "a", {"role": "worker"}, "x", ("role: by its name",))
    result = merge(
        [
            PartialSpec((guess,)),
            PartialSpec((PartialComponent(c.Machine, "a", {"role": "control-plane"}, "y"),)),
        ]
    )

    assert (result.components[0].get("role"), result.components[0].gaps) == ("control-plane", ())


def test_machines_of_one_file_are_not_merged() -> None:
    two = PartialSpec(tuple(PartialComponent(c.Machine, name, {"address": "10.0.0.1"}) for name in "ab"))

    assert [
        part.name
        for part in merge(
            [two, PartialSpec((PartialComponent(c.Machine, "c", {"address": "10.0.0.1"}),))]
        ).components
    ] == ["a", "b"]


def test_pods_on_undefined_machine_are_unbound(tmp_path: Path) -> None:
    items = (
        amber.make_node("a", "10.0.0.1", {}),
        amber.make_pod("shop-0", "StatefulSet/shop", "gone", "shop:1"),
    )
    (tmp_path / "k.json").write_text(amber.render_object_list(*items))
    result = import_design(tmp_path / "k.json").topology

    assert result.left_out == (
        "k.json:37: Pod shop-0: shop on gone: no imported file defines these machines",
    )
    assert result["shop"].bound == ("",)


def test_files_without_machines_are_rejected(tmp_path: Path) -> None:
    (tmp_path / "patch.yaml").write_text("cluster:\n  allowSchedulingOnControlPlanes: true\n")
    with pytest.raises(InputError, match="no machines found"):
        import_design(tmp_path / "patch.yaml")


def test_no_key_or_token_reaches_the_spec(tmp_path: Path) -> None:
    for name, text in FILES.items():
        assert amber.CANARY in text
        assert amber.CANARY not in dump(import_files(tmp_path, name)), name


@pytest.mark.parametrize("name", ["template.yaml", "talconfig.yaml", "old.yaml", "new.yaml", "state.json"])
def test_no_key_or_token_reaches_an_error(name: str, tmp_path: Path) -> None:
    """Truncate or corrupt each file at and inside a secret."""
    text = FILES[name]
    at = text.index(amber.CANARY)
    for broken in (
        text[:at],
        f"{text[:at]}*{text[at:]}",
        f"{text[:at]}!{text[at:]}",
        text[: at + 9] + "\n\t]: {",
        text[: at + 16] + ': "' + text[at + 16 :],
    ):
        (tmp_path / name).write_text(broken)
        try:
            import_design(tmp_path / name)
        except InputError as error:
            assert amber.CANARY[:9] not in str(error)


def test_invalid_cluster_settings_become_gaps(tmp_path: Path) -> None:
    file = tmp_path / "a.yaml"
    file.write_text(
        "machine: {type: controlplane, network: {hostname: a}}\n"
        "cluster:\n  network: {podSubnets: [10.1.0.0/16], serviceSubnets: [10.1.4.0/22]}\n"
        "  etcd: {extraArgs: {heartbeat-interval: 500, election-timeout: 900}}\n"
    )
    result = import_design(file)

    assert result.topology.networks.services == "10.96.0.0/12"
    gap_texts = {gap.field: gap.text for gap in result.gaps if gap.component in ("kubernetes-api", "etcd")}
    assert gap_texts["services"].startswith("a.yaml:3 specifies 10.1.4.0/22, which is invalid: ")
    assert "five heartbeats" in gap_texts["election"]
    assert result.topology.raft_group("etcd").election == 1.0
