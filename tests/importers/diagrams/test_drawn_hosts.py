"""Heuristics for recognising hosts, roles and addresses in diagrams and tables."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.importers import import_design
from meshlab.model.components import LoadBalancer
from meshlab.model.errors import InputError
from meshlab.review import review
from support.imported_diagrams import gaps_of, imported, roles


def test_a_host_of_virtual_machines_is_no_machine_of_the_cluster(tmp_path: Path) -> None:
    result = imported(
        tmp_path, "h1[Proxmox Node 1] --> a[K8s Control Plane 1]", "h1 --> b[worker-1 on Proxmox]"
    )
    assert roles(result.topology) == {"k8s-control-plane-1": "control-plane", "worker-1": "worker"}
    assert any("hypervisor" in line for line in result.topology.left_out)


def test_boxes_that_only_name_a_role_give_it_to_the_hosts_they_point_to(tmp_path: Path) -> None:
    result = imported(
        tmp_path,
        "m((master node)) --> ash[ash<br/>10.9.0.2] & oak2[oak2]",
        "w((worker node)) --> elm7[elm7<br/>10.9.0.7]",
    )
    assert roles(result.topology) == {"ash": "control-plane", "oak2": "control-plane", "elm7": "worker"}


def test_a_host_with_an_address_in_a_cluster_is_a_machine_and_one_beside_it_is_not(tmp_path: Path) -> None:
    result = imported(
        tmp_path,
        "bind9[bind9<br/>10.9.0.4]",
        "subgraph c[k3s cluster]",
        " pi1[pi1<br/>10.9.0.5]",
        " master-1",
        "end",
    )
    assert roles(result.topology) == {"master-1": "control-plane", "pi1": "worker"}


def test_a_frame_of_worker_nodes_that_shows_none_is_one_with_a_doubt(tmp_path: Path) -> None:
    result = imported(tmp_path, "master-1 --> w", "subgraph w[Worker Nodes]", " shop[Shop pod]", "end")
    assert roles(result.topology) == {"master-1": "control-plane", "worker-nodes": "worker"}
    assert "machines" in gaps_of(result, "worker-nodes")


def test_a_title_that_is_broken_over_two_lines_is_one(tmp_path: Path) -> None:
    result = imported(tmp_path, "a[Control<br/>Plane] --> b[Worker<br/>Node 3]")
    assert roles(result.topology) == {"control-plane": "control-plane", "worker-node-3": "worker"}


def test_of_several_clusters_in_a_drawing_the_first_is_taken_and_the_others_are_named(tmp_path: Path) -> None:
    lines = (
        "subgraph a[Cluster A]",
        " master-1 --> worker-1",
        "end",
        "subgraph b[Cluster B]",
        " master-2",
        "end",
    )
    result = imported(tmp_path, *lines)
    assert roles(result.topology) == {"master-1": "control-plane", "worker-1": "worker"}
    assert any("Cluster B" in line and "--as a=nothing" in line for line in result.topology.left_out)
    assert roles(imported(tmp_path, *lines, a="nothing").topology) == {"master-2": "control-plane"}


def test_a_sketch_beside_the_real_drawing_adds_no_masters(tmp_path: Path) -> None:
    """Documents explain Kubernetes by a drawing of "Master 1" before they show their own machines."""
    sketch = "flowchart TD\na[Master 1] --> b[Worker 1]"
    real = "flowchart TD\nc[reef-cp-01<br/>10.3.0.11] --> d[reef-worker-01<br/>10.3.0.21]"
    (tmp_path / "x.md").write_text(f"```mermaid\n{sketch}\n```\n\n```mermaid\n{real}\n```\n")
    result = import_design(tmp_path / "x.md").topology
    assert roles(result) == {"reef-cp-01": "control-plane", "reef-worker-01": "worker"}
    assert any("master-1" in line for line in result.left_out)


def test_a_legend_is_no_part_of_the_design(tmp_path: Path) -> None:
    legend = ("subgraph l[Legend]", " l1[Control Plane / Master Node]", " l2[worker-7]", "end")
    masters = ("subgraph cp[Control Plane / Master Node]", " api[API Server] --> db[etcd]", "end")
    result = imported(tmp_path, *legend, *masters, "api --> worker-1")
    assert roles(result.topology) == {"control-plane": "control-plane", "worker-1": "worker"}


def test_frames_that_hold_parts_of_one_cluster_are_no_clusters_apart(tmp_path: Path) -> None:
    cloud = ("subgraph a[Kubernetes cluster, cloud]", " master-1", "end")
    home = ("subgraph b[Kubernetes cluster, home]", " worker-1", "end")
    assert roles(imported(tmp_path, *cloud, *home).topology) == {
        "master-1": "control-plane",
        "worker-1": "worker",
    }


def test_a_virtual_address_belongs_to_the_masters_whichever_way_the_arrows_go(tmp_path: Path) -> None:
    result = imported(tmp_path, "master-1 & master-2 --> v[Virtual IP<br/>10.9.0.9]", "v --> worker-1")
    [balancer] = result.topology.of(LoadBalancer)
    assert (balancer.technology, balancer.targets, balancer.ports) == (
        "vip",
        ("master-1", "master-2"),
        (6443,),
    )


def test_versions_and_the_ends_of_addresses_in_labels_are_taken(tmp_path: Path) -> None:
    result = imported(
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


def test_a_table_says_more_of_the_machines_that_are_drawn(tmp_path: Path) -> None:
    machines = imported(tmp_path, "cp1[CP1] --> w1[lab-w1]", words=TABLE).topology.machines
    assert [(m.name, m.address, m.cores, m.memory / 2**30) for m in machines] == [
        ("cp1", "10.9.0.1", 4, 8),
        ("lab-w1", "10.9.0.2", 16, 64),
    ]
    assert [(disk.size, disk.medium) for disk in machines[1].disks] == [(2e12, "nvme")]


def test_a_table_of_machines_alone_is_a_design(tmp_path: Path) -> None:
    file = tmp_path / "README.md"
    file.write_text(f"# Lab\n{TABLE}", encoding="utf-8")
    assert roles(import_design(file).topology) == {"lab-cp1": "control-plane", "lab-w1": "worker"}


def test_a_heading_gives_the_role_of_a_table_and_a_cell_that_tells_none_takes_it_from_nobody(
    tmp_path: Path,
) -> None:
    file = tmp_path / "README.md"
    head = "| Node | IP |\n|---|---|\n"
    first = f"### Control Plane\n{head}| ash | 10.9.0.1 |\n\n**Workers**\n\n{head}| oak | 10.9.0.2 |\n"
    second = "\n## Network\n| Hostname | Role |\n|---|---|\n| control | kubectl client |\n"
    file.write_text(first + second, encoding="utf-8")
    assert roles(import_design(file).topology) == {"ash": "control-plane", "oak": "worker"}


def test_one_number_for_several_machines_is_a_doubt_and_a_total_is_not_of_each(tmp_path: Path) -> None:
    result = imported(tmp_path, "master-1 --> a[3x worker<br/>12 cores]")
    assert "cores" in gaps_of(result, "worker-1")
    together = imported(tmp_path, "master-1 --> a[3x worker<br/>96 cores in total]")
    assert together.topology.machine("worker-1").cores != 96


def test_a_frame_of_masters_says_more_than_the_names_in_it(tmp_path: Path) -> None:
    result = imported(tmp_path, "subgraph Control Plane", " a[worker-1]", "end", "a --> b[worker-2]")
    assert roles(result.topology) == {"worker-1": "control-plane", "worker-2": "worker"}
    assert "role" in gaps_of(result, "worker-1")


def test_a_control_plane_that_a_provider_runs_is_no_machine(tmp_path: Path) -> None:
    result = imported(
        tmp_path, "e[EKS control plane] --> worker-1", "g[Control plane<br/>managed by Google] --> worker-1"
    )
    assert roles(result.topology) == {"worker-1": "worker"}
    assert sum("provider-managed" in line for line in result.topology.left_out) == 2


def test_the_disk_of_the_system_is_told_from_the_others(tmp_path: Path) -> None:
    [machine] = imported(tmp_path, "a[master-1<br/>20GB OS + 1 TB USB SSD]").topology.machines
    assert [(disk.size, disk.medium, disk.system) for disk in machine.disks] == [
        (20e9, "unknown", True),
        (1e12, "ssd", False),
    ]


def test_a_hard_disk_or_an_sd_card_is_slow_for_etcd(tmp_path: Path) -> None:
    for slow, words in ((True, "32 GB SD card"), (True, "4 TB HDD"), (False, "4 TB HDD + 256 GB SSD")):
        drawn = imported(tmp_path, f"a[master-1<br/>4 cores 8 GB RAM<br/>{words}]").topology
        assert ("etcd-disk-too-slow" in {finding.rule for finding in review(drawn)}) is slow, words


def test_a_table_with_places_gives_the_sites(tmp_path: Path) -> None:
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


def test_a_role_in_brackets_tells_a_machine(tmp_path: Path) -> None:
    result = imported(
        tmp_path,
        "master-1 --> pod",
        "subgraph pi[Raspberry Pi (Worker)]",
        " pod[Shop pod]",
        "end",
        "g[Big box (worker)]",
    )
    assert roles(result.topology) == {
        "master-1": "control-plane",
        "raspberry-pi": "worker",
        "big-box": "worker",
    }


def test_a_master_that_lists_kube_vip_among_its_software_is_no_load_balancer(tmp_path: Path) -> None:
    result = imported(tmp_path, "a[CP-1<br/>10.9.0.3<br/>kube-apiserver<br/>kube-vip] --> b[worker-1]")
    master = result.topology.machines[0]
    assert (master.name, master.address) == ("cp-1", "10.9.0.3")


def test_software_in_a_frame_that_is_a_machine_is_none_whatever_its_id(tmp_path: Path) -> None:
    result = imported(
        tmp_path,
        "subgraph m[Master Node 1]",
        " ctrl1[Controllers]",
        " etcd1[etcd]",
        "end",
        "ctrl1 --> worker-1",
    )
    assert roles(result.topology) == {"master-node-1": "control-plane", "worker-1": "worker"}


def test_the_network_that_is_drawn_within_a_region_is_that_of_the_site(tmp_path: Path) -> None:
    result = imported(
        tmp_path, "subgraph r[AWS eu-west-1]", ' subgraph v["VPC 10.30.0.0/16"]', "  master-1", " end", "end"
    )
    assert [site.network for site in result.topology.sites] == ["10.30.0.0/16"]


def test_a_machine_does_not_live_at_its_own_loopback(tmp_path: Path) -> None:
    result = imported(tmp_path, "a[master-1<br/>API: 127.0.0.1:6443]")
    assert "address" in gaps_of(result, "master-1")


def test_a_master_without_a_number_in_the_frame_of_the_control_plane_is_the_machine(tmp_path: Path) -> None:
    result = imported(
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


def test_a_size_beside_the_cores_is_the_memory_on_either_side(tmp_path: Path) -> None:
    result = imported(tmp_path, "a[master-1<br/>32 GB, 8 cores] --> b[worker-1<br/>8 cores / 32 GB]")
    assert [(m.cores, m.memory / 2**30) for m in result.topology.machines] == [(8, 32), (8, 32)]


def test_a_line_that_is_a_role_makes_a_machine_and_a_disk_of_a_node_is_none(tmp_path: Path) -> None:
    result = imported(
        tmp_path,
        "a[Blade 1<br/>Control Plane + Worker] --> b[Blade 2<br/>Worker]\nc[Node 1 NVMe] --> d[Access Control]",
    )
    assert [(m.name, m.role) for m in result.topology.machines] == [
        ("blade-1", "control-plane"),
        ("blade-2", "worker"),
    ]


def test_the_range_of_a_frame_behind_a_pod_is_not_the_range_of_pods(tmp_path: Path) -> None:
    result = imported(tmp_path, "p[hello Pod]\nsubgraph V[VPC 10.0.0.0/16]\nm[master-1] --> w[worker-1]\nend")
    assert result.topology.networks.pods == "10.244.0.0/16"


def test_workers_without_a_control_plane_are_said_to_have_none(tmp_path: Path) -> None:
    result = imported(tmp_path, "a[worker-1] --> b[worker-2]")
    assert any("no control-plane" in gap for part in result.topology.components for gap in part.gaps)


def test_etcd_on_machines_of_its_own_is_said_and_not_taken_for_the_masters(tmp_path: Path) -> None:
    drawn = imported(tmp_path, "m[master-1] --> e[etcd-1<br/>10.9.0.21]", "m --> w[worker-1]").topology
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


def test_a_table_in_any_language_gives_machines_that_are_master_and_worker(tmp_path: Path) -> None:
    file = tmp_path / "plan.md"
    file.write_text(
        "| VM | Aufgabe | Resources |\n|---|---|---|\n| fir | Control Plane + Worker | 8 vCPU, 16GB |\n"
        "| yew | k3s agent | 4 vCPU, 8GB |\n",
        encoding="utf-8",
    )
    result = import_design(file).topology
    assert roles(result) == {"fir": "control-plane", "yew": "worker"}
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
        assert roles(import_design(file).topology) == right
    else:
        with pytest.raises(InputError, match="no diagram"):
            import_design(file)


def test_an_inventory_gives_the_servers_of_k3s_and_names_what_else_it_lists(tmp_path: Path) -> None:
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


def test_the_computer_that_somebody_works_on_is_no_machine_of_the_cluster(tmp_path: Path) -> None:
    result = imported(
        tmp_path,
        "subgraph h[Local Host]",
        "d[Docker]",
        "end",
        "l[VPN lighthouse<br/>t3.micro] --> s[k3s server 1]",
        "s --> w[k3s worker 1]",
    )
    assert roles(result.topology) == {"k3s-server-1": "control-plane", "k3s-worker-1": "worker"}


def test_words_give_the_machines_of_a_role_their_instance_type(tmp_path: Path) -> None:
    file = tmp_path / "plan.md"
    file.write_text(
        "Control plane nodes use `m6i.large`; workers use `m6i.xlarge`. The bastion is a t3.micro.\n\n"
        "```mermaid\nflowchart TD\nsubgraph r[AWS eu-west-1]\n"
        "master-1 --> worker-1 & worker-2[worker-2<br/>c6i.large]\nend\n```\n",
        encoding="utf-8",
    )
    result = {machine.name: machine.instance_type for machine in import_design(file).topology.machines}
    assert result == {"master-1": "m6i.large", "worker-1": "m6i.xlarge", "worker-2": "c6i.large"}


def test_zones_by_number_have_names_that_aws_gives_and_a_proxy_is_no_node(tmp_path: Path) -> None:
    result = imported(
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


def test_a_line_that_says_k3s_servers_makes_them_masters(tmp_path: Path) -> None:
    result = imported(tmp_path, "n[cluster-node-1..3<br/>k3s servers] --> a[cluster-node-4<br/>k3s agent]")
    assert list(roles(result.topology).values()) == ["control-plane"] * 3 + ["worker"]


def test_frames_with_a_long_way_between_them_are_places(tmp_path: Path) -> None:
    """Merging distant frames into one site would hide slow etcd links from the review."""
    frames = (
        "subgraph n[New York]",
        "a[master-1] & b[master-2]",
        "end",
        "subgraph l[London]",
        "c[master-3]",
        "end",
    )
    far = imported(tmp_path, *frames, "n -- ping 100 ms --- l").topology
    near = imported(tmp_path, *frames, "n -- 0.2 ms --- l").topology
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
def test_a_program_whose_title_ends_as_a_machines_does_is_asked_about_or_left_out(
    title: str, tmp_path: Path
) -> None:
    result = imported(tmp_path, f"a[k3s server] --> b[k3s agent] --> c[{title}]")
    assert roles(result.topology) == {"k3s-server": "control-plane", "k3s-agent": "worker"}
    assert any(title in line for line in result.topology.left_out)


def test_kubernetes_in_a_title_makes_no_program_of_a_machine(tmp_path: Path) -> None:
    result = imported(
        tmp_path, "subgraph a[Kubernetes Control Plane]", " s[API Server]", "end", "b[Kubernetes Node 1]"
    )
    assert roles(result.topology) == {
        "kubernetes-control-plane": "control-plane",
        "kubernetes-node-1": "worker",
    }


def test_a_line_break_that_is_written_as_an_end_tag_is_one(tmp_path: Path) -> None:
    result = imported(tmp_path, 'a["master-1</br>10.9.0.2"] --> worker-1')
    assert result.topology.machine("master-1").address == "10.9.0.2"


def test_a_machine_that_gets_its_site_from_some_without_names_has_a_doubt(tmp_path: Path) -> None:
    file = tmp_path / "design.md"
    drawings = ("master-1\nsubgraph AWS eu-west-1\n w[GPU Workers]\nend", "master-1 --> worker-7")
    file.write_text("".join(f"```mermaid\nflowchart TD\n{diagram}\n```\n" for diagram in drawings))
    worker = import_design(file).topology.machine("worker-7")
    assert worker.site == "eu-west-1"
    assert any(gap.startswith("site: design.md:5 lists unnamed") for gap in worker.gaps)


@pytest.mark.parametrize("between", ["\n", "\n```\n```mermaid\nflowchart TD\n"], ids=["one", "many"])
def test_drawings_of_more_machines_than_a_spec_holds_are_refused_before_all_are_made(
    between: str, tmp_path: Path
) -> None:
    file = tmp_path / "design.md"
    boxes = between.join(f"b{i}[r{i}-worker-1..999]" for i in range(1000))
    file.write_text(f"```mermaid\nflowchart TD\n{boxes}\n```\n")
    with pytest.raises(InputError, match=r"more than 2,500 machines.*--limits values="):
        import_design(file)


@pytest.mark.parametrize(
    ("title", "zones"), [("us-west-2, all in us-west-2b", 1), ("us-west-2a, us-west-2b, us-west-2c", 3)]
)
def test_a_frame_is_one_zone_where_its_title_names_just_one(title: str, zones: int, tmp_path: Path) -> None:
    result = imported(tmp_path, f'subgraph a["AWS {title}"]', " m[master-1..3]", "end")
    assert len({machine.zone for machine in result.topology.machines}) == zones


NEXT_DRAWING = "```\n```mermaid\nflowchart TD"


def maybe_twice(tmp_path: Path, *lines: str) -> set[str]:
    result = imported(tmp_path, *lines)
    return {
        machine.name for machine in result.topology.machines if "machines" in gaps_of(result, machine.name)
    }


def test_a_box_without_a_name_in_a_later_drawing_may_be_a_machine_of_an_earlier_one(tmp_path: Path) -> None:
    first = "master-1 --> g[k3s GPU Node]"
    assert maybe_twice(tmp_path, first, NEXT_DRAWING, "master-1 --> h[GPU Node]") == {"gpu-node"}
    assert not maybe_twice(tmp_path, first, NEXT_DRAWING, "g[k3s GPU Node] --> h[GPU Node]")
    assert not maybe_twice(tmp_path, first, NEXT_DRAWING, "master-1 --> worker-2")


def test_boxes_that_are_called_alike_may_be_one_machine_where_an_arrow_joins_them(tmp_path: Path) -> None:
    below = ("subgraph below[Home LAN]", " a[Talos Node]", " master-1", "end")
    layers = (*below, "subgraph above[Nebula overlay]", " b[Talos Node]", "end")
    assert maybe_twice(tmp_path, *layers, "a --> b") == {"above-talos-node"}
    assert not maybe_twice(tmp_path, *layers)
