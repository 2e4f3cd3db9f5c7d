"""Roles, sizes, disks and hosts are imported as stated, and stay unknown otherwise."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.importers import import_design
from meshlab.model import InputError, Machine, Topology
from meshlab.model.hardware.instances import GIB, get_instance_size

PROXMOX = """
locals { nodes = yamldecode(file("${path.module}/nodes.yaml")) }
variable "token" {}
resource "proxmox_virtual_environment_vm" "vm" {
  for_each  = local.nodes
  name      = each.key
  node_name = "attic"
  cpu {
    cores   = 2
    sockets = 2
  }
  memory { dedicated = 8192 }
  disk { size = 40 }
  disk { size = 200 }
}
data "talos_machine_configuration" "vm" {
  for_each           = local.nodes
  machine_type       = each.value
  talos_version      = "v1.12.3"
  kubernetes_version = "1.34.2"
  config_patches = [
    templatefile("patch.tftpl", { role = each.value, labels = { disk = "ssd" } }),
    yamlencode({ machine = { token = var.token, kubelet = { extraConfig = { maxPods = 200 } } } }),
  ]
}
"""
PATCH = """machine:
  nodeLabels:
%{ for key, value in labels ~}
    ${key}: ${value}
%{ endfor ~}
%{ if role == "worker" }
  nodeTaints: {pool: "db:NoSchedule"}
%{ else }
cluster: {allowSchedulingOnControlPlanes: true}
%{ endif }
"""


def load(folder: Path, name: str, text: str, *more: Path) -> Topology:
    (folder / name).write_text(text)
    return import_design(folder / name, *more).topology


def size(machine: Machine, unit: float = GIB) -> tuple[int, float, list[float]]:
    return machine.cores, machine.memory / GIB, [disk.size / unit for disk in machine.disks]


@pytest.mark.parametrize(
    ("name", "cores", "gib"),
    [
        ("c5n.large", 2, 5.25),
        ("m5.metal", 96, 384),
        ("CAX21", 4, 8),
        ("n1-standard-2", 2, 7.5),
        ("Standard_D4s_v5", 4, 16),
        ("s-2vcpu-4gb", 2, 4),
    ],
)
def test_the_catalogue_covers_the_common_clouds(name: str, cores: int, gib: float) -> None:
    assert get_instance_size(name) == (cores, gib * GIB)


def test_proxmox_host_disks_and_talos_config(tmp_path: Path) -> None:
    (tmp_path / "nodes.yaml").write_text("pear: controlplane\nplum: worker\n")
    (tmp_path / "patch.tftpl").write_text(PATCH)
    topology = load(tmp_path, "main.tf", PROXMOX)

    assert [(m.role, m.taints) for m in topology.machines_in("attic")] == [
        ("control-plane", ()),
        ("worker", ("pool=db:NoSchedule",)),
    ]
    assert (size(topology["plum"]), topology["plum"].max_pods, topology["plum"].labels) == (
        (4, 8, [40, 200]),
        200,
        (("disk", "ssd"),),
    )
    assert (topology.versions.talos, topology.versions.kubernetes) == ("v1.12.3", "v1.34.2")
    assert topology.settings.allow_scheduling
    assert topology["attic"].reliability


def test_telmate_tags_override_the_name(tmp_path: Path) -> None:
    text = """resource "proxmox_vm_qemu" "db" {
  tags = "k8s;master"
  target_node = "db"
  iso = "local:iso/metal-amd64-1.12.6.iso"
  disks { scsi { scsi0 { disk { size = "1T" } } } }
}
variable "talos_version" { default = "v1.10.4" }"""
    topology = load(tmp_path, "main.tf", text)
    (machine,) = topology.machines

    assert topology.versions.talos == "v1.12.6"
    assert (machine.role, machine.host, size(machine)) == ("control-plane", "db-host", (0, 0, [1024]))


@pytest.mark.parametrize(("kind", "expected"), [("cx43", (8, 16, [160])), ("cx99", (0, 0, []))])
def test_hetzner_size_comes_from_catalogue(tmp_path: Path, kind: str, expected: object) -> None:
    (machine,) = load(
        tmp_path, "main.tf", f'resource "hcloud_server" "worker" {{ server_type = "{kind}" }}'
    ).machines

    assert (size(machine, 1e9), machine.network_rate) == (expected, 0)


def test_scaling_group_without_subnets_is_in_aws(tmp_path: Path) -> None:
    text = """provider "aws" { region = "eu-west-1" }
resource "aws_launch_configuration" "x" {
  instance_type = "t3.medium"
  root_block_device {
    volume_size = 30
    volume_type = "gp2"
  }
}
resource "aws_autoscaling_group" "workers" {
  min_size             = 2
  launch_configuration = aws_launch_configuration.x.name
}"""
    topology = load(tmp_path, "main.tf", text)

    assert [(m.site, size(m), m.disks[0].medium) for m in topology.machines] == [
        ("eu-west-1", (2, 4, [30]), "gp2")
    ] * 2


def test_a_machine_class_sizes_every_set_that_uses_it(tmp_path: Path) -> None:
    classes = tmp_path / "classes.yaml"
    classes.write_text(
        "metadata: {type: MachineClasses.omni.sidero.dev, id: vm}\nspec:\n  autoprovision:\n"
        "    providerdata: '{cores: 3, sockets: 2, memory: 6144, disk_size: 45, node: attic}'\n"
    )
    sets = (f"kind: {kind}\nmachineClass: {{name: vm, size: 1}}\n" for kind in ("ControlPlane", "Workers"))
    topology = load(tmp_path, "template.yaml", "---\n".join(sets), classes)

    assert [size(m) for m in topology.machines_in("attic")] == [(6, 6, [45])] * 2


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.csv", "hostname,role,cpu,ram,disks,host\npear,master,8,32GB,250GB SSD + 1.5TB NVMe,attic\n"),
        (
            "a.csv",
            "\ufeffOur VMs\n\nVM;Type;vCPUs;memory_mb;Data Disk (TB);OS Disk (GB);Hypervisor\n"
            "pear;Control Plane;8;32768;1,5;250;attic\nTotal;;8\n",
        ),
        (
            "README.md",
            "<p>Ours</p>\n\n|Name|Role|CPU|RAM (GB)|OS Disk|Data Disk|Hypervisor|\n|-|-|-|-|-|-|-|\n"
            "|pear|master|8|32|250GB|1.5TB NVMe|attic|\n",
        ),
    ],
)
def test_inventories_keep_every_size(tmp_path: Path, name: str, text: str) -> None:
    (machine,) = load(tmp_path, name, text).machines

    assert (machine.role, machine.host, size(machine, 1e9)) == (
        "control-plane",
        "attic",
        (8, 32, [250, 1500]),
    )
    assert [disk.system for disk in machine.disks] == [True, False]


def test_bad_inventory_cells_are_reported_by_line(tmp_path: Path) -> None:
    with pytest.raises(InputError) as caught:
        load(
            tmp_path,
            "a.csv",
            "name,role,cpu,ram\na,worker,-4,\nb,worker,4,8192\nc,wroker,,\nd,worker,,\nd,worker,,\n",
        )

    assert [problem.line for problem in caught.value.problems] == [2, 3, 4, 6]


def test_unused_inventory_rows_and_columns_are_listed(tmp_path: Path) -> None:
    topology = load(
        tmp_path, "a.csv", "name,role,count,serial,monthly cost\na,worker,2,x,$12\nb,router,1,y,\n"
    )

    assert [(m.name, size(m), m.monthly_cost) for m in topology.machines] == [
        (f"a-{n}", (0, 0, []), 12) for n in (1, 2)
    ]
    assert [note.split(":")[1] for note in topology.left_out] == ["1", "3"]


def test_dhcp_role_and_address_come_from_node_list(tmp_path: Path) -> None:
    entry = '{ pear = { role = "master", ip = "10.7.0.5", gateway_ip = "10.7.0.1" } }'
    (machine,) = load(
        tmp_path, "main.tf", f'resource "proxmox_vm_qemu" "vm" {{ for_each = {entry} }}'
    ).machines

    assert (machine.role, machine.address) == ("control-plane", "10.7.0.5")


def test_bare_metal_nodes_come_from_the_talos_provider(tmp_path: Path) -> None:
    text = """data "talos_machine_configuration" "x" { machine_type = "controlplane" }
resource "talos_machine_configuration_apply" "x" {
  for_each                    = { pear = "10.7.0.5" }
  node                        = each.value
  machine_configuration_input = data.talos_machine_configuration.x.machine_configuration
}"""
    (m,) = load(tmp_path, "main.tf", text).machines

    assert (m.name, m.role, m.address, size(m)) == ("pear", "control-plane", "10.7.0.5", (0, 0, []))
