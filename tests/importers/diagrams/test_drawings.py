"""Diagram import: machines, sites, label fields and reports of skipped elements."""

from __future__ import annotations

from pathlib import Path

import pytest
from typer.testing import CliRunner

from meshlab.commands.cli import app
from meshlab.importers import import_design
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.model.components import Application, LoadBalancer, MachineGroup
from meshlab.model.spec import parse
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.builder import CannotPlan
from support.imported_diagrams import find_gap_fields, get_roles, import_diagram


@pytest.mark.parametrize(
    ("box", "names"),
    [
        ("a[k3s-control-01]", {"k3s-control-01": "control-plane"}),
        ("a[shop-wrk-7]", {"shop-wrk-7": "worker"}),
        ("a[Control Node 1]", {"control-node-1": "control-plane"}),
        ("a[Edge Node 3]", {"edge-node-3": "worker"}),
        ("a[Master-2.lab.example]", {"master-2": "control-plane"}),
        ("a[worker-1..3]", {"worker-1": "worker", "worker-2": "worker", "worker-3": "worker"}),
        ("a[cp 1-2]", {"cp-1": "control-plane", "cp-2": "control-plane"}),
        ("a[worker-04, worker-09]", {"worker-04": "worker", "worker-09": "worker"}),
        ("a[2x gpu-node]", {"gpu-node-1": "worker", "gpu-node-2": "worker"}),
        ("w9[Postgres]", {}),
        ("a[Ethereum node 1]", {}),
        ("a[DNS server 2]", {}),
    ],
)
def test_machine_names_come_from_labels(box: str, names: dict[str, str], tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "master-9 --> worker-9", box)
    assert get_roles(result.topology) == {"master-9": "control-plane", "worker-9": "worker", **names}


def test_non_machines_are_skipped_with_line(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "people([Operators]) --> lb[HAProxy 10.5.0.2:6443] --> master-1 & master-2",
        "master-1 --> tape[(Tape library)]",
        "subgraph shop[Web shop]",
        "  cart --> till",
        "end",
    )
    (balancer,) = result.topology.get_components(LoadBalancer)
    assert (balancer.technology, balancer.address, balancer.targets) == (
        "haproxy",
        "10.5.0.2",
        ("master-1", "master-2"),
    )
    assert result.topology.left_out == (
        "design.md:5: 'people' (Operators), with 1 arrow: people are not modelled",
        "design.md:6: 'tape' (Tape library), with 1 arrow: unrecognised box; set its type with `--as`",
        "design.md:7: 'shop' (Web shop): contains no machines (cart, till)",
    )
    assert [question.id for question in result.questions] == ["tape"]


def test_skipped_sibling_is_reported(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "subgraph outside[Outside]",
        "oven[Oven]",
        "lb[HAProxy 10.5.0.2:6443]",
        "end",
        "lb --> master-1",
    )
    assert [balancer.targets for balancer in result.topology.get_components(LoadBalancer)] == [("master-1",)]
    assert any("Oven" in line for line in result.topology.left_out), result.topology.left_out


def test_large_edge_expansion_is_truncated(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "a[cp 1-3] --> b[worker-1..200]")
    assert len(result.topology.drawn) == 400
    assert any("600 pairs; only the first 400" in line for line in result.topology.left_out)


def test_user_overrides_box_kind(tmp_path: Path) -> None:
    lines = "master-1 --> tape[(Tape library)]"
    assert get_roles(import_diagram(tmp_path, lines, tape="worker").topology)["tape"] == "worker"
    assert import_diagram(tmp_path, lines, tape="nothing").questions == ()


def test_machine_frame_hosts_its_contents(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "subgraph hall[Data centre Oslo]",
        " subgraph m[master-1]",
        "  etcd",
        "  Vault",
        " end",
        " subgraph w[worker-1]",
        "  t[java-tron]",
        "  g[Gitea]",
        " end",
        "end",
        "etcd --> t",
    )
    cluster = result.topology
    assert {m.name: m.site for m in cluster.machines} == {"master-1": "oslo", "worker-1": "oslo"}
    assert {w.role: w.machines for w in cluster.workloads} == {"vault": ("master-1",), "tron": ("worker-1",)}
    assert [(a.name, a.machines) for a in cluster.get_components(Application)] == [("gitea", ("worker-1",))]
    assert [(e.source, e.target) for e in cluster.drawn] == [("master-1", "worker-1")]


def test_a_frame_around_everything_hides_no_site(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "subgraph all[Kubernetes cluster]",
        ' subgraph a["Control plane, AWS eu-north-1"]',
        "  master-1 & master-2 & master-3",
        " end",
        ' subgraph b["Workers, bare metal"]',
        "  worker-1",
        " end",
        "end",
    )
    assert [(s.name, s.place) for s in result.topology.sites] == [
        ("eu-north-1", "aws-region"),
        ("dc-1", "datacentre"),
    ]
    assert {g.name for g in result.topology.get_components(MachineGroup)} == {"control-plane", "workers"}


def test_non_aws_cloud_becomes_site(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "subgraph x[Hetzner Cloud, fsn1]", "master-1", "end")
    (site,) = result.topology.sites
    assert (site.name, site.place, site.provider, site.region) == ("hetzner-fsn1", "cloud", "Hetzner", "fsn1")
    assert result.topology.machine("master-1").instance_type == ""


def test_label_fields_are_imported_without_gaps(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        'subgraph aws["AWS eu-west-1 10.71.0.0/16"]',
        'master-1["master-1<br/>m7i.xlarge<br/>10.71.3.20<br/>eu-west-1b"]',
        "end",
        'subgraph hall["Rack 192.168.9.0/24"]',
        'worker-1["worker-1 192.168.9.30<br/>48 cores, 512 GB RAM, 2x 7.68 TB NVMe"]',
        "end",
        'aws <-->|"VPN, RTT 12 ms, 200 Mbps"| hall',
    )
    master = result.topology.machine("master-1")
    worker = result.topology.machine("worker-1")
    assert (master.zone, master.address, master.instance_type) == ("eu-west-1b", "10.71.3.20", "m7i.xlarge")
    assert (master.cores, master.memory) == (4, 16 * 2**30)  # derived from the instance type
    assert (worker.address, worker.cores, worker.memory) == ("192.168.9.30", 48, 512 * 2**30)
    assert [disk.size for disk in worker.disks] == [7.68e12, 7.68e12]
    assert not find_gap_fields(result, "worker-1") & {"address", "cores", "memory", "disks"}
    assert not find_gap_fields(result, "master-1") & {"address", "instance-type", "zone"}
    link = result.topology.link_between("eu-west-1", "dc-1")
    assert link is not None
    assert (link.latency.quantile(0.5), link.bandwidth) == (pytest.approx(0.006), 200e6)


def test_cluster_settings_come_from_prose(tmp_path: Path) -> None:
    words = (
        "Everything is in eu-west-1c. We run Talos v1.12.4 and Kubernetes v1.35.1. Calico replaces Flannel. "
        "KubeSpan is switched off. Vault is unsealed by AWS KMS. Pods get 10.99.0.0/16."
    )
    result = import_diagram(tmp_path, "subgraph a[AWS eu-west-1]", "master-1 & master-2", "end", words=words)
    cluster = result.topology
    assert {machine.zone for machine in cluster.machines} == {"eu-west-1c"}
    assert (cluster.versions.talos, cluster.versions.kubernetes) == ("v1.12.4", "v1.35.1")
    assert (cluster.versions.cni, cluster.networks.pods) == ("calico", "10.99.0.0/16")
    assert cluster.overlay is None
    assert cluster.workload("vault-server").seal == "awskms"


def test_a_version_without_a_patch_release_is_a_gap(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "master-1 --> worker-1", words="We run Talos 1.11 here.")
    assert result.topology.versions.talos == "v1.11.0"
    (gap,) = [gap for gap in result.gaps if gap.field == "talos"]
    assert "1.11 without a patch" in gap.text


def test_all_drawings_of_a_document_make_one_design(tmp_path: Path) -> None:
    file = tmp_path / "design.md"
    blocks = ("dev --> git", "master-1 --> worker-1", "worker-1 --> worker-2")
    file.write_text("".join(f"```mermaid\nflowchart LR\n{block}\n```\n\n" for block in blocks))
    result = import_design(file)
    assert list(get_roles(result.topology)) == ["master-1", "worker-1", "worker-2"]
    assert result.topology.left_out == ("design.md:2: the diagram contains no machines",)


def test_machine_is_merged_across_documents(tmp_path: Path) -> None:
    (tmp_path / "a.mmd").write_text('flowchart LR\nmaster-1["master-1 10.1.1.20"]\n')
    (tmp_path / "b.mmd").write_text('flowchart LR\nx["master-1 10.1.1.21, 8 cores"]\n')
    result = import_design(tmp_path / "a.mmd", tmp_path / "b.mmd")
    master = result.topology.machine("master-1")
    assert (master.address, master.cores) == ("10.1.1.20", 8)
    (gap,) = [gap for gap in result.gaps if gap.field == "address"]
    assert gap.text == "a.mmd:2 has 10.1.1.20, b.mmd:2 has 10.1.1.21; using the first"


def test_document_without_machines_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(InputError, match="no machines found"):
        import_diagram(tmp_path, "browser --> server[Web server]")


def test_cli_prompts_for_unclassified_boxes(tmp_path: Path) -> None:
    file = tmp_path / "design.mmd"
    file.write_text("flowchart LR\nmaster-1 --> oven[Oven]\nmaster-1 --> tape[Tape]\n")
    command = ["import", str(file), "--as", "oven=nothing", "--interactive"]
    answer = CliRunner().invoke(app, command, input="worker\n")
    assert answer.exit_code == 0, answer.output
    assert "line 3: what is 'Tape'?" in answer.output
    assert set(get_roles(parse(answer.stdout[answer.stdout.index("meshlab: v1") :]))) >= {"master-1", "tape"}

    refused = CliRunner().invoke(app, ["import", str(file), "--as", "oven=cake"])
    assert refused.exit_code != 0


def test_assumed_site_cidr_avoids_pod_cidr(tmp_path: Path) -> None:
    """The first two pod CIDR candidates are in use, and the third contains a machine's address."""
    result = import_diagram(
        tmp_path,
        'subgraph a["Datacentre north 172.24.0.0/16"]',
        "master-1[master-1 172.24.0.5]",
        "end",
        'subgraph b["Datacentre south"]',
        "worker-1[worker-1 10.128.0.5]",
        "end",
        words="Services have 10.240.0.0/12.",
    )
    cluster = result.topology
    assert cluster.networks.pods == "10.128.0.0/14"
    assert {site.name: site.network for site in cluster.sites} == {"north": "172.24.0.0/16", "south": ""}
    assert "network" in find_gap_fields(result, "south")


def test_kubespan_is_assumed_only_for_multiple_sites(tmp_path: Path) -> None:
    single_site = import_diagram(tmp_path, "subgraph a[Data centre Oslo]", " master-1 --> worker-1", "end")
    two_sites = import_diagram(
        tmp_path,
        "subgraph a[Data centre Oslo]",
        " master-1",
        "end",
        "subgraph b[Data centre Bergen]",
        " worker-1",
        "end",
    )
    assert single_site.topology.overlay is None
    assert "overlay" in find_gap_fields(single_site, "kubernetes-api")
    assert two_sites.topology.overlay is not None
    assert "overlay" in find_gap_fields(two_sites, "kubespan")


def test_plan_rejects_assumed_addresses(tmp_path: Path) -> None:
    """An assumed address may belong to an unrelated machine, which a plan would reconfigure."""
    rack = Target("rack", tmp_path)
    result = import_diagram(tmp_path, "master-1[master-1<br/>10.9.0.1] --> worker-1").topology
    with pytest.raises(CannotPlan, match="the addresses of worker-1 were assumed"):
        plan_bringup(result, rack, "direct", compare_live=False)
    addressed = import_diagram(
        tmp_path, "master-1[master-1<br/>10.9.0.1] --> worker-1[worker-1<br/>10.9.0.2]"
    ).topology
    assert plan_bringup(addressed, rack, "direct", compare_live=False).steps
