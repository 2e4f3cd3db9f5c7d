"""Heuristics for recognising hosts, roles and addresses in diagrams and tables."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.base.errors import InputError
from meshlab.importers import import_design
from meshlab.model.components import LoadBalancer
from meshlab.review import review
from support.imported_diagrams import find_gap_fields, get_roles, import_diagram


def test_hypervisor_is_not_a_node(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path, "h1[Proxmox Node 1] --> a[K8s Control Plane 1]", "h1 --> b[worker-1 on Proxmox]"
    )
    assert get_roles(result.topology) == {"k8s-control-plane-1": "control-plane", "worker-1": "worker"}
    assert any("hypervisor" in line for line in result.topology.left_out)


def test_role_boxes_assign_roles_to_targets(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "m((master node)) --> ash[ash<br/>10.9.0.2] & oak2[oak2]",
        "w((worker node)) --> elm7[elm7<br/>10.9.0.7]",
    )
    assert get_roles(result.topology) == {"ash": "control-plane", "oak2": "control-plane", "elm7": "worker"}


def test_addressed_host_counts_only_inside_cluster(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "bind9[bind9<br/>10.9.0.4]",
        "subgraph c[k3s cluster]",
        " pi1[pi1<br/>10.9.0.5]",
        " master-1",
        "end",
    )
    assert get_roles(result.topology) == {"master-1": "control-plane", "pi1": "worker"}


def test_worker_frame_becomes_one_machine_with_gap(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "master-1 --> w", "subgraph w[Worker Nodes]", " shop[Shop pod]", "end")
    assert get_roles(result.topology) == {"master-1": "control-plane", "worker-nodes": "worker"}
    assert "machines" in find_gap_fields(result, "worker-nodes")


def test_wrapped_title_is_joined(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "a[Control<br/>Plane] --> b[Worker<br/>Node 3]")
    assert get_roles(result.topology) == {"control-plane": "control-plane", "worker-node-3": "worker"}


def test_only_first_cluster_is_imported(tmp_path: Path) -> None:
    lines = (
        "subgraph a[Cluster A]",
        " master-1 --> worker-1",
        "end",
        "subgraph b[Cluster B]",
        " master-2",
        "end",
    )
    result = import_diagram(tmp_path, *lines)
    assert get_roles(result.topology) == {"master-1": "control-plane", "worker-1": "worker"}
    assert any("Cluster B" in line and "--as a=nothing" in line for line in result.topology.left_out)
    assert get_roles(import_diagram(tmp_path, *lines, a="nothing").topology) == {"master-2": "control-plane"}


def test_explanatory_diagram_is_skipped(tmp_path: Path) -> None:
    """Documents explain Kubernetes by a drawing of "Master 1" before they show their own machines."""
    sketch = "flowchart TD\na[Master 1] --> b[Worker 1]"
    real = "flowchart TD\nc[reef-cp-01<br/>10.3.0.11] --> d[reef-worker-01<br/>10.3.0.21]"
    (tmp_path / "x.md").write_text(f"```mermaid\n{sketch}\n```\n\n```mermaid\n{real}\n```\n")
    result = import_design(tmp_path / "x.md").topology
    assert get_roles(result) == {"reef-cp-01": "control-plane", "reef-worker-01": "worker"}
    assert any("master-1" in line for line in result.left_out)


def test_legend_is_ignored(tmp_path: Path) -> None:
    legend = ("subgraph l[Legend]", " l1[Control Plane / Master Node]", " l2[worker-7]", "end")
    masters = ("subgraph cp[Control Plane / Master Node]", " api[API Server] --> db[etcd]", "end")
    result = import_diagram(tmp_path, *legend, *masters, "api --> worker-1")
    assert get_roles(result.topology) == {"control-plane": "control-plane", "worker-1": "worker"}


def test_worker_only_frame_is_not_a_separate_cluster(tmp_path: Path) -> None:
    cloud = ("subgraph a[Kubernetes cluster, cloud]", " master-1", "end")
    home = ("subgraph b[Kubernetes cluster, home]", " worker-1", "end")
    assert get_roles(import_diagram(tmp_path, *cloud, *home).topology) == {
        "master-1": "control-plane",
        "worker-1": "worker",
    }


def test_vip_targets_control_plane_in_either_direction(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "master-1 & master-2 --> v[Virtual IP<br/>10.9.0.9]", "v --> worker-1")
    [balancer] = result.topology.get_components(LoadBalancer)
    assert (balancer.technology, balancer.targets, balancer.ports) == (
        "vip",
        ("master-1", "master-2"),
        (6443,),
    )


def test_versions_and_short_addresses_in_labels(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        'subgraph lan["LAN 10.9.3.0/24"]',
        ' subgraph cp["Control plane, Talos v1.12.4"]',
        "  c1[controller1<br/>.41]",
        " end",
        "end",
    )
    assert result.topology.versions.talos == "v1.12.4"
    assert [(m.name, m.role, m.address) for m in result.topology.machines] == [
        ("controller1", "control-plane", "10.9.3.41")
    ]


TABLE = """
| Host | Role | IP | vCPU | RAM | Disk |
|------|:----:|----|------|-----|------|
| `lab-cp1` | Control plane | 10.9.0.1 | 4 | 8 GiB | 50 GiB |
| lab-w1 | Worker | 10.9.0.2 | 16 vCPU | 64 GB | 2 TB NVMe |
| nas | Storage | 10.9.0.3 | 2 | 4 GiB | 8 TB |
"""


def test_table_adds_details_to_diagram(tmp_path: Path) -> None:
    machines = import_diagram(tmp_path, "cp1[CP1] --> w1[lab-w1]", words=TABLE).topology.machines
    assert [(m.name, m.address, m.cores, m.memory / 2**30) for m in machines] == [
        ("cp1", "10.9.0.1", 4, 8),
        ("lab-w1", "10.9.0.2", 16, 64),
    ]
    assert [(disk.size, disk.medium) for disk in machines[1].disks] == [(2e12, "nvme")]


def test_a_table_of_machines_alone_is_a_design(tmp_path: Path) -> None:
    file = tmp_path / "README.md"
    file.write_text(f"# Lab\n{TABLE}", encoding="utf-8")
    assert get_roles(import_design(file).topology) == {"lab-cp1": "control-plane", "lab-w1": "worker"}


def test_heading_sets_table_role(
    tmp_path: Path,
) -> None:
    file = tmp_path / "README.md"
    head = "| Node | IP |\n|---|---|\n"
    first = f"### Control Plane\n{head}| ash | 10.9.0.1 |\n\n**Workers**\n\n{head}| oak | 10.9.0.2 |\n"
    second = "\n## Network\n| Hostname | Role |\n|---|---|\n| control | kubectl client |\n"
    file.write_text(first + second, encoding="utf-8")
    assert get_roles(import_design(file).topology) == {"ash": "control-plane", "oak": "worker"}


def test_group_size_gets_gap_and_total_is_ignored(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "master-1 --> a[3x worker<br/>12 cores]")
    assert "cores" in find_gap_fields(result, "worker-1")
    together = import_diagram(tmp_path, "master-1 --> a[3x worker<br/>96 cores in total]")
    assert together.topology.machine("worker-1").cores != 96


def test_frame_role_overrides_name(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "subgraph Control Plane", " a[worker-1]", "end", "a --> b[worker-2]")
    assert get_roles(result.topology) == {"worker-1": "control-plane", "worker-2": "worker"}
    assert "role" in find_gap_fields(result, "worker-1")


def test_managed_control_plane_is_skipped(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path, "e[EKS control plane] --> worker-1", "g[Control plane<br/>managed by Google] --> worker-1"
    )
    assert get_roles(result.topology) == {"worker-1": "worker"}
    assert sum("provider-managed" in line for line in result.topology.left_out) == 2


def test_system_disk_is_identified(tmp_path: Path) -> None:
    [machine] = import_diagram(tmp_path, "a[master-1<br/>20GB OS + 1 TB USB SSD]").topology.machines
    assert [(disk.size, disk.medium, disk.system) for disk in machine.disks] == [
        (20e9, "unknown", True),
        (1e12, "ssd", False),
    ]


def test_a_hard_disk_or_an_sd_card_is_slow_for_etcd(tmp_path: Path) -> None:
    for slow, words in ((True, "32 GB SD card"), (True, "4 TB HDD"), (False, "4 TB HDD + 256 GB SSD")):
        drawn = import_diagram(tmp_path, f"a[master-1<br/>4 cores 8 GB RAM<br/>{words}]").topology
        assert ("etcd-disk-too-slow" in {finding.rule for finding in review(drawn)}) is slow, words


def test_location_column_defines_sites(tmp_path: Path) -> None:
    file = tmp_path / "plan.md"
    file.write_text(
        "| Node | Location | Role |\n|---|---|---|\n"
        "| cp-0 | AWS eu-west-1 | master |\n| w-0 | Hetzner fsn1 | worker |\n"
        "| w-1 | Data centre Graz | worker |\n",
        encoding="utf-8",
    )
    result = import_design(file).topology
    assert [(m.name, m.site) for m in result.machines] == [
        ("cp-0", "eu-west-1"),
        ("w-0", "hetzner-fsn1"),
        ("w-1", "graz"),
    ]


def test_parenthesized_role_identifies_machine(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "master-1 --> pod",
        "subgraph pi[Raspberry Pi (Worker)]",
        " pod[Shop pod]",
        "end",
        "g[Big box (worker)]",
    )
    assert get_roles(result.topology) == {
        "master-1": "control-plane",
        "raspberry-pi": "worker",
        "big-box": "worker",
    }


def test_node_running_kube_vip_is_a_machine(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "a[CP-1<br/>10.9.0.3<br/>kube-apiserver<br/>kube-vip] --> b[worker-1]")
    master = result.topology.machines[0]
    assert (master.name, master.address) == ("cp-1", "10.9.0.3")


def test_software_in_machine_frame_is_not_a_machine(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "subgraph m[Master Node 1]",
        " ctrl1[Controllers]",
        " etcd1[etcd]",
        "end",
        "ctrl1 --> worker-1",
    )
    assert get_roles(result.topology) == {"master-node-1": "control-plane", "worker-1": "worker"}


def test_vpc_frame_sets_site_network(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path, "subgraph r[AWS eu-west-1]", ' subgraph v["VPC 10.30.0.0/16"]', "  master-1", " end", "end"
    )
    assert [site.network for site in result.topology.sites] == ["10.30.0.0/16"]


def test_loopback_address_is_ignored(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "a[master-1<br/>API: 127.0.0.1:6443]")
    assert "address" in find_gap_fields(result, "master-1")


def test_unnumbered_master_in_control_plane_frame(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "subgraph C[Control Plane]",
        "m[k3s-master<br/>10.8.0.2<br/>2 vCPU, 4GB RAM]",
        "end",
        "m --> w[k3s-worker-1<br/>10.8.0.3]",
    )
    assert [(m.name, m.address) for m in result.topology.machines] == [
        ("k3s-master", "10.8.0.2"),
        ("k3s-worker-1", "10.8.0.3"),
    ]


def test_size_adjacent_to_cores_is_memory(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "a[master-1<br/>32 GB, 8 cores] --> b[worker-1<br/>8 cores / 32 GB]")
    assert [(m.cores, m.memory / 2**30) for m in result.topology.machines] == [(8, 32), (8, 32)]


def test_role_line_marks_machine_but_disk_does_not(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "a[Blade 1<br/>Control Plane + Worker] --> b[Blade 2<br/>Worker]\nc[Node 1 NVMe] --> d[Access Control]",
    )
    assert [(m.name, m.role) for m in result.topology.machines] == [
        ("blade-1", "control-plane"),
        ("blade-2", "worker"),
    ]


def test_vpc_cidr_after_pod_label_is_not_pod_cidr(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path, "p[hello Pod]\nsubgraph V[VPC 10.0.0.0/16]\nm[master-1] --> w[worker-1]\nend"
    )
    assert result.topology.networks.pods == "10.244.0.0/16"


def test_missing_control_plane_gets_gap(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, "a[worker-1] --> b[worker-2]")
    assert any("no control-plane" in gap for part in result.topology.components for gap in part.gaps)


def test_dedicated_etcd_hosts_get_gap(tmp_path: Path) -> None:
    drawn = import_diagram(tmp_path, "m[master-1] --> e[etcd-1<br/>10.9.0.21]", "m --> w[worker-1]").topology
    file = tmp_path / "plan.md"
    file.write_text(
        "| Role | Host | IP |\n|---|---|---|\n| etcd | etcd1 | 10.9.0.21 |\n| Balancer | lb1 | 10.9.0.4 |\n"
        "| Master | m1 | 10.9.0.11 |\n| Worker | w1 | 10.9.0.12 |\n",
        encoding="utf-8",
    )
    listed = import_design(file).topology

    for topology in (drawn, listed):
        assert sum("separate etcd" in gap for part in topology.components for gap in part.gaps) == 1
    assert [machine.name for machine in listed.machines] == ["m1", "w1"]
    assert any("lb1" in line for line in listed.left_out)


def test_role_column_is_detected_in_any_language(tmp_path: Path) -> None:
    file = tmp_path / "plan.md"
    file.write_text(
        "| VM | Aufgabe | Resources |\n|---|---|---|\n| fir | Control Plane + Worker | 8 vCPU, 16GB |\n"
        "| yew | k3s agent | 4 vCPU, 8GB |\n",
        encoding="utf-8",
    )
    result = import_design(file).topology
    assert get_roles(result) == {"fir": "control-plane", "yew": "worker"}
    assert [machine.cores for machine in result.machines] == [8, 4]
    assert result.settings.allow_scheduling


@pytest.mark.parametrize(
    ("table", "right"),
    [
        (
            "| Node | Storage | Function |\n|---|---|---|\n| Pi 4 Model B | 32GB SD | Master |\n"
            "| Pi 4 Model B | 32GB SD | Worker |\n| HP G8 | 3TB | NFS Server |\n",
            {"pi-4-model-b-1": "control-plane", "pi-4-model-b-2": "worker"},
        ),
        (
            "| Role | Count | RAM |\n|---|---|---|\n| Control plane | 1 | 8 GB |\n| Workers | 2 | 64 GB |\n",
            {"master-1": "control-plane", "worker-1": "worker", "worker-2": "worker"},
        ),
        (
            "| IP | Node |\n|---|---|\n| 10.9.0.1 | master |\n| 10.9.0.2 | node01 |\n",
            {"master": "control-plane", "node01": "worker"},
        ),
        ("| Role | What it does |\n|---|---|\n| Control plane | decides |\n| Worker | works |\n", {}),
    ],
)
def test_a_table_may_count_machines_or_name_their_models(
    table: str, right: dict[str, str], tmp_path: Path
) -> None:
    file = tmp_path / "README.md"
    file.write_text(table, encoding="utf-8")
    if right:
        assert get_roles(import_design(file).topology) == right
    else:
        with pytest.raises(InputError, match="no diagram"):
            import_design(file)


def test_inventory_imports_k3s_servers_only(tmp_path: Path) -> None:
    file = tmp_path / "inventory.md"
    file.write_text(
        "| Name | IPv4 | Private IP | Type | Planned role |\n|---|---|---|---|---|\n"
        "| oak-1 | 1.2.3.4 | 10.9.0.4 | VPS (4 vCPU, 8GB) | K3s server |\n"
        "| elm-1 | 1.2.3.5 | 10.9.0.5 | VPS | Ansible control |\n",
        encoding="utf-8",
    )
    result = import_design(file).topology
    assert [(m.name, m.address, m.cores) for m in result.machines] == [("oak-1", "10.9.0.4", 4)]
    assert any("elm-1" in line for line in result.left_out)


def test_local_host_and_bastion_are_not_nodes(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "subgraph h[Local Host]",
        "d[Docker]",
        "end",
        "l[VPN lighthouse<br/>t3.micro] --> s[k3s server 1]",
        "s --> w[k3s worker 1]",
    )
    assert get_roles(result.topology) == {"k3s-server-1": "control-plane", "k3s-worker-1": "worker"}


def test_prose_sets_instance_type_by_role(tmp_path: Path) -> None:
    file = tmp_path / "plan.md"
    file.write_text(
        "Control plane nodes use `m6i.large`; workers use `m6i.xlarge`. The bastion is a t3.micro.\n\n"
        "```mermaid\nflowchart TD\nsubgraph r[AWS eu-west-1]\n"
        "master-1 --> worker-1 & worker-2[worker-2<br/>c6i.large]\nend\n```\n",
        encoding="utf-8",
    )
    result = {machine.name: machine.instance_type for machine in import_design(file).topology.machines}
    assert result == {"master-1": "m6i.large", "worker-1": "m6i.xlarge", "worker-2": "c6i.large"}


def test_numbered_zones_map_to_letters(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path,
        "subgraph r[AWS eu-west-1]",
        "subgraph z1[Availability Zone 1]",
        "a[EKS Node 1<br/>m6i.large]",
        "p[Nginx Proxy<br/>t3.small]",
        "end",
        "subgraph z2[Availability Zone 2]",
        "b[EKS Node 2<br/>m6i.large]",
        "end",
        "end",
    )
    assert {m.name: m.zone for m in result.topology.machines} == {
        "eks-node-1": "eu-west-1a",
        "eks-node-2": "eu-west-1b",
    }


def test_k3s_servers_are_control_plane_nodes(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path, "n[cluster-node-1..3<br/>k3s servers] --> a[cluster-node-4<br/>k3s agent]"
    )
    assert list(get_roles(result.topology).values()) == ["control-plane"] * 3 + ["worker"]


def test_wan_link_separates_sites(tmp_path: Path) -> None:
    """Merging distant frames into one site would hide slow etcd links from the review."""
    frames = (
        "subgraph n[New York]",
        "a[master-1] & b[master-2]",
        "end",
        "subgraph l[London]",
        "c[master-3]",
        "end",
    )
    far = import_diagram(tmp_path, *frames, "n -- ping 100 ms --- l").topology
    near = import_diagram(tmp_path, *frames, "n -- 0.2 ms --- l").topology
    assert {machine.name: machine.site for machine in far.machines} == {
        "master-1": "new-york",
        "master-2": "new-york",
        "master-3": "london",
    }
    assert "etcd-over-slow-link" in {finding.rule for finding in review(far)}
    assert len(near.sites) == 1


@pytest.mark.parametrize(
    "title", ["Cert Manager", "Package Manager", "Cilium Agent", "Git Server", "Virtual Node"]
)
def test_software_with_machine_like_title_is_skipped(title: str, tmp_path: Path) -> None:
    result = import_diagram(tmp_path, f"a[k3s server] --> b[k3s agent] --> c[{title}]")
    assert get_roles(result.topology) == {"k3s-server": "control-plane", "k3s-agent": "worker"}
    assert any(title in line for line in result.topology.left_out)


def test_kubernetes_prefix_still_names_a_machine(tmp_path: Path) -> None:
    result = import_diagram(
        tmp_path, "subgraph a[Kubernetes Control Plane]", " s[API Server]", "end", "b[Kubernetes Node 1]"
    )
    assert get_roles(result.topology) == {
        "kubernetes-control-plane": "control-plane",
        "kubernetes-node-1": "worker",
    }


def test_closing_br_tag_is_a_line_break(tmp_path: Path) -> None:
    result = import_diagram(tmp_path, 'a["master-1</br>10.9.0.2"] --> worker-1')
    assert result.topology.machine("master-1").address == "10.9.0.2"


def test_site_from_unnamed_machine_gets_gap(tmp_path: Path) -> None:
    file = tmp_path / "design.md"
    drawings = ("master-1\nsubgraph AWS eu-west-1\n w[GPU Workers]\nend", "master-1 --> worker-7")
    file.write_text("".join(f"```mermaid\nflowchart TD\n{diagram}\n```\n" for diagram in drawings))
    worker = import_design(file).topology.machine("worker-7")
    assert worker.site == "eu-west-1"
    assert any(gap.startswith("site: design.md:5 lists unnamed") for gap in worker.gaps)


@pytest.mark.parametrize("between", ["\n", "\n```\n```mermaid\nflowchart TD\n"], ids=["one", "many"])
def test_machine_limit_is_enforced_early(between: str, tmp_path: Path) -> None:
    file = tmp_path / "design.md"
    boxes = between.join(f"b{i}[r{i}-worker-1..999]" for i in range(1000))
    file.write_text(f"```mermaid\nflowchart TD\n{boxes}\n```\n")
    with pytest.raises(InputError, match=r"more than 2,500 machines.*--limits values="):
        import_design(file)


@pytest.mark.parametrize(
    ("title", "zones"), [("us-west-2, all in us-west-2b", 1), ("us-west-2a, us-west-2b, us-west-2c", 3)]
)
def test_frame_is_a_zone_only_if_it_names_one(title: str, zones: int, tmp_path: Path) -> None:
    result = import_diagram(tmp_path, f'subgraph a["AWS {title}"]', " m[master-1..3]", "end")
    assert len({machine.zone for machine in result.topology.machines}) == zones


NEXT_DRAWING = "```\n```mermaid\nflowchart TD"


def find_possible_duplicates(tmp_path: Path, *lines: str) -> set[str]:
    result = import_diagram(tmp_path, *lines)
    return {
        machine.name
        for machine in result.topology.machines
        if "machines" in find_gap_fields(result, machine.name)
    }


def test_generic_name_in_later_diagram_is_flagged(tmp_path: Path) -> None:
    first = "master-1 --> g[k3s GPU Node]"
    assert find_possible_duplicates(tmp_path, first, NEXT_DRAWING, "master-1 --> h[GPU Node]") == {"gpu-node"}
    assert not find_possible_duplicates(tmp_path, first, NEXT_DRAWING, "g[k3s GPU Node] --> h[GPU Node]")
    assert not find_possible_duplicates(tmp_path, first, NEXT_DRAWING, "master-1 --> worker-2")


def test_connected_namesakes_are_flagged(tmp_path: Path) -> None:
    below = ("subgraph below[Home LAN]", " a[Talos Node]", " master-1", "end")
    layers = (*below, "subgraph above[Nebula overlay]", " b[Talos Node]", "end")
    assert find_possible_duplicates(tmp_path, *layers, "a --> b") == {"above-talos-node"}
    assert not find_possible_duplicates(tmp_path, *layers)
