"""Import of ``.tf`` files, including reports of values that cannot be resolved offline."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.base.errors import InputError
from meshlab.importers import import_design
from meshlab.model import components as c

NETWORK = """
variable "zones" { type = list(string) }
variable "range" { default = "10.8.0.0/16" }
resource "aws_subnet" "one" {
  for_each          = toset(var.zones)
  availability_zone = each.key
  cidr_block        = cidrsubnet(var.range, 8, index(var.zones, each.key))
}
output "subnets" { value = [for zone in var.zones : aws_subnet.one[zone].id] }
"""
ROOT = """
provider "aws" { region = local.region }
locals {
  region = "eu-north-1"
  pools  = { master = 3, worker = var.workers }   # how many of each
}
variable "workers" {}
variable "type" {}
module "network" {
  source = "./network"
  zones  = [for letter in ["a", "b", "c"] : "${local.region}${letter}"]
}
resource "aws_instance" "master" {
  count         = local.pools.master
  instance_type = "m7i.large"
  subnet_id     = element(module.network.subnets, count.index)
  tags          = { Name = format("%s-%02d", "master", count.index + 1) }
}
resource "aws_instance" "worker" {
  count         = local.pools["worker"]
  instance_type = var.type
  subnet_id     = module.network.subnets[0]
}
"""


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "network").mkdir()
    (tmp_path / "network/main.tf").write_text(NETWORK)
    (tmp_path / "main.tf").write_text(ROOT)
    return tmp_path


def test_folder_with_modules_and_variables(folder: Path) -> None:
    (folder / "large.tfvars").write_text('workers = 2\ntype = "c7g.xlarge"\n')

    cluster = import_design(folder, folder / "large.tfvars").topology
    assert [(m.name, m.role, m.zone, m.instance_type) for m in cluster.machines] == [
        ("master-01", "control-plane", "eu-north-1a", "m7i.large"),
        ("master-02", "control-plane", "eu-north-1b", "m7i.large"),
        ("master-03", "control-plane", "eu-north-1c", "m7i.large"),
        ("worker-0", "worker", "eu-north-1a", "c7g.xlarge"),
        ("worker-1", "worker", "eu-north-1a", "c7g.xlarge"),
    ]
    assert [zone.subnet for zone in cluster.zones] == ["10.8.0.0/24", "10.8.1.0/24", "10.8.2.0/24"]
    assert not cluster.left_out


def test_unresolved_values_become_gaps(folder: Path) -> None:
    cluster = import_design(folder / "main.tf").topology

    [worker] = [machine for machine in cluster.machines if machine.role == "worker"]
    assert any(gap.startswith("instance-type: not specified") for gap in worker.gaps)
    assert any("count depends on var.workers" in gap for gap in worker.gaps)
    assert [entry for entry in cluster.left_out if "var.type cannot be resolved" in entry]


def test_instance_without_region_stays_in_aws(tmp_path: Path) -> None:
    (tmp_path / "main.tf").write_text('resource "aws_instance" "master" { instance_type = "m7i.large" }')

    [site] = import_design(tmp_path).topology.get_components(c.Site)
    assert (site.place, site.provider, site.region) == ("cloud", "aws", "")


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('resource "aws_instance" "a" {\n  count = [1,\n', "main.tf:3: not valid HCL"),
        (f"x = {'(' * 5000}", "main.tf:1: expressions are nested too deeply"),
        ('resource "aws_db_instance" "a" {}', "no supported machines"),
        ('locals { a = local.b\n b = local.a }\nresource "aws_instance" "a" { count = local.a }', ""),
        (f"x = a{'[*]' * 5000}", "main.tf:1: expressions are nested too deeply"),
    ],
)
def test_unusable_configuration_is_reported(tmp_path: Path, text: str, said: str) -> None:
    (tmp_path / "main.tf").write_text(text)
    if said:
        with pytest.raises(InputError, match=said):
            import_design(tmp_path)
    else:
        [machine] = import_design(tmp_path).topology.machines
        assert any("circular" in gap for gap in machine.gaps)


def test_non_aws_providers_get_their_own_sites(tmp_path: Path) -> None:
    (tmp_path / "main.tf").write_text("""
resource "hcloud_server" "master" {
  for_each    = { a = "nbg1", b = "fsn1" }
  name        = "master-${each.key}"
  server_type = "cpx31"
  location    = each.value
}
resource "proxmox_virtual_environment_vm" "worker" {
  name = "worker-1"
  cpu { cores = 8 }
  memory { dedicated = 16384 }
  initialization {
    ip_config { ipv4 { address = "10.9.0.5/24" } }
  }
}""")
    cluster = import_design(tmp_path).topology

    assert {(site.place, site.provider, site.region) for site in cluster.sites} == {
        ("cloud", "hetzner", "nbg1"),
        ("cloud", "hetzner", "fsn1"),
        ("datacentre", "", ""),
    }
    worker = next(machine for machine in cluster.machines if machine.name == "worker-1")
    assert (worker.cores, worker.memory, worker.address) == (8, 16 * 2.0**30, "10.9.0.5")


def test_exponential_list_growth_is_bounded(tmp_path: Path) -> None:
    doubled = "".join(f"  a{i} = [local.a{i - 1}, local.a{i - 1}]\n" for i in range(1, 40))
    machine = 'resource "aws_instance" "worker" { vpc_security_group_ids = local.a39 }'
    (tmp_path / "main.tf").write_text(f'locals {{\n  a0 = ["x"]\n{doubled}}}\n{machine}')

    assert [machine.name for machine in import_design(tmp_path).topology.machines] == ["worker"]


def test_looked_up_zones_stay_distinct(tmp_path: Path) -> None:
    (tmp_path / "main.tf").write_text("""
data "aws_availability_zones" "all" {}
resource "aws_instance" "master" {
  count             = 3
  availability_zone = data.aws_availability_zones.all.names[count.index]
}""")
    cluster = import_design(tmp_path).topology

    assert [machine.zone for machine in cluster.machines] == ["aws-zone-a", "aws-zone-b", "aws-zone-c"]
    assert any("available zones" in gap for part in cluster for gap in part.gaps)


@pytest.mark.parametrize("count", ['"many"', "[3]", "1.5", "try(var.n, 3)", "length(aws_subnet.some)"])
def test_unresolved_count_gets_gap(tmp_path: Path, count: str) -> None:
    (tmp_path / "main.tf").write_text(f"""
variable "n" {{}}
resource "aws_subnet" "some" {{ count = var.n }}
resource "aws_instance" "master" {{ count = {count} }}""")

    [machine] = import_design(tmp_path).topology.machines
    assert any("count depends on" in gap for gap in machine.gaps)


def test_adjacent_tf_json_is_reported_as_skipped(tmp_path: Path) -> None:
    (tmp_path / "main.tf").write_text('resource "aws_instance" "master" {}')
    (tmp_path / "more.tf.json").write_text("{}")

    assert any(
        "more.tf.json and its overrides" in entry for entry in import_design(tmp_path).topology.left_out
    )


def test_classic_load_balancer_attachments(tmp_path: Path) -> None:
    (tmp_path / "main.tf").write_text("""
resource "aws_instance" "a" {}
resource "aws_elb" "api" {
  listener {
    lb_port       = 443
    instance_port = 6443
  }
}
resource "aws_elb_attachment" "a" {
  elb      = aws_elb.api.id
  instance = aws_instance.a.id
}""")
    cluster = import_design(tmp_path).topology

    assert [entry.targets for entry in cluster.get_components(c.LoadBalancer)] == [("a",)]
    assert cluster.machine("a").role == "control-plane"
