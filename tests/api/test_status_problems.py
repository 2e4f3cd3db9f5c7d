"""A status report starts with what is wrong."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

import meshlab
from meshlab.api.live.backup_status import Backup, BackupStatus
from meshlab.api.live.capture.cluster import read_omni_machines
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.api.live.managed_state import ManagedState
from meshlab.commands.screen import format_result
from meshlab.importers.snapshot import Coverage, Outcome, Snapshot
from meshlab.model import Disk
from meshlab.model.hardware.missing_disks import find_missing_disks


@pytest.fixture(scope="module")
def topology():
    return meshlab.load("hardened").topology


@pytest.mark.parametrize(
    ("outcome", "systems"),
    [(Outcome.FAILED, ["Omni"]), (Outcome.DENIED, ["Omni"]), (Outcome.ABSENT, []), (Outcome.READ, [])],
)
def test_the_title_starts_with_an_unreadable_system(topology, outcome, systems):
    one_machine_down = [
        Coverage("TalosMachine", Outcome.READ, "worker-1"),
        Coverage("TalosMachine", Outcome.FAILED, "worker-2"),
    ]
    status = ClusterStatus(topology, Snapshot((), [Coverage("OmniMachine", outcome), *one_machine_down]))
    assert status.unreadable_systems == systems
    assert status.title.startswith("hardened: cannot read Omni") == bool(systems)


@pytest.mark.parametrize(
    ("outcome", "remedies"),
    [(Outcome.FAILED, ["--break-glass"]), (Outcome.DENIED, ["meshlab doctor"]), (Outcome.READ, [])],
)
def test_an_unreadable_omni_has_a_remedy_for_its_cause(topology, outcome, remedies):
    status = ClusterStatus(topology, Snapshot((), [Coverage("OmniMachine", outcome)]))
    warnings = " ".join(status.format_warnings(str))
    assert [name for name in ("--break-glass", "meshlab doctor") if name in warnings] == remedies


def test_the_screen_names_the_backups_while_etcd_cannot_be_read(topology):
    etcd, vault = (Backup(f"{name}-20261220T151201Z", 60, "bucket") for name in ("etcd", "vault"))
    problem = "no server answers: " + "; ".join(
        f"https://10.20.{n}.11:6443: Read timed out" for n in range(9)
    )
    reads = [
        Coverage(kind, Outcome.FAILED, "", problem) for kind in ("OmniMachine", "TalosMachine", "Node", "Pod")
    ]
    status = ClusterStatus(
        topology, Snapshot((), reads), ManagedState(backups=BackupStatus(etcd, vault, 3600))
    )
    for screen in (format_result(status, verbose=False), repr(status)):
        assert etcd.name in screen and vault.name in screen


def test_omni_precedes_the_systems_that_are_read_through_it(topology):
    reads = [Coverage(kind, Outcome.FAILED) for kind in ("TalosMachine", "Node", "OmniMachine")]
    assert ClusterStatus(topology, Snapshot((), reads)).unreadable_systems == ["Omni", "Talos", "Kubernetes"]


@pytest.mark.parametrize(("renewed_from", "count"), [("2020-01-01", 1), ("2999-01-01", 0)])
def test_vaults_certificate_is_a_warning_once_apply_would_renew_it(topology, renewed_from, count):
    managed = ManagedState(vault_certificate_dates={"ends": "2999-05-01", "renewed_from": renewed_from})
    warnings = ClusterStatus(topology, Snapshot(), managed).format_warnings(lambda _: "apply")
    assert sum("2999-05-01" in warning and "`apply`" in warning for warning in warnings) == count


@pytest.mark.parametrize(("ends", "has_expired"), [("2020-05-01", True), ("2999-05-01", False)])
def test_an_expired_certificate_is_called_expired(topology, ends, has_expired):
    managed = ManagedState(vault_certificate_dates={"ends": ends, "renewed_from": "2020-01-01"})
    warnings = ClusterStatus(topology, Snapshot(), managed).format_warnings(lambda _: "apply")
    assert ["expired" in warning for warning in warnings if ends in warning] == [has_expired]


def test_warnings_are_displayed_above_the_table(topology):
    managed = ManagedState(missing_disks={"worker-1": ["nvme1n1"], "worker-2": []})
    status = ClusterStatus(topology, Snapshot(), managed)
    assert status.title.startswith("hardened: missing disk: worker-1;")
    assert (status["worker-1"].state, status["worker-2"].state) == ("degraded", "unknown")
    for text, table in ((repr(status), "\ncomponent"), (status._repr_html_(), "<table")):
        assert text.count("reseat") == 1 and text.index("reseat") < text.index(table)


@pytest.mark.parametrize(
    ("devices", "missing"),
    [
        (["sda", "nvme0n1", "nvme1n1"], []),
        (["sda", "nvme1n1", "nvme2n1"], []),
        (["loop0", "sr0", "sda", "nvme0n1"], ["nvme1n1"]),
        (["sda"], ["nvme0n1", "nvme1n1"]),
    ],
)
def test_a_renamed_disk_is_not_missing(topology, devices, missing):
    disks = (Disk("sda", 1e11, system=True), Disk("nvme0n1", 1e12), Disk("nvme1n1", 1e12))
    assert find_missing_disks(replace(topology.machine("worker-1"), disks=disks), devices) == missing


def test_a_machine_in_omni_is_tied_to_its_node_so_that_it_counts_once():
    topology = meshlab.load("hardened").topology
    network = SimpleNamespace(addresses=[f"{topology.machine('worker-6').address}/24"])
    spec = SimpleNamespace(cluster=topology.name, connected=False, network=network)
    client = SimpleNamespace(machines=lambda: [SimpleNamespace(id="uuid-6", spec=spec)])

    [record] = read_omni_machines(topology, SimpleNamespace(omni=lambda: nullcontext(client)))

    assert (record.name, record.node, record.health.state) == ("uuid-6", "worker-6", "down")
