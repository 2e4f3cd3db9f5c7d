"""Capacity checks use each workload's minimum requirements as well as its requests in the spec."""

from __future__ import annotations

from dataclasses import replace
from datetime import date

import pytest

from meshlab.capacity.forecast import Fit, fits, list_workload_sizes, summarise_capacity
from meshlab.model import Disk, Topology, Workload
from meshlab.model.components import Application
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.spec import reference
from meshlab.model.tables.clients import build_row_selector
from support.forecasts import forecast

DAY = date(2026, 12, 1)
GIB = 2.0**30
SYSTEM_MEMORY = (384 + 100 + 50) * 2.0**20  # systemReserved, eviction threshold, flannel


def find_fit(cluster: Topology, machine: str, resource: str) -> Fit:
    [result] = [f for f in fits(cluster, DAY) if (f.machine, f.resource) == (machine, resource)]
    return result


def with_chain(name: str, machine: str, **overrides: float) -> Topology:
    """Return the reference cluster with a chain on `machine`. Requests default to zero."""
    cluster = reference()
    requests = {"cores": 0.0, "memory": 0.0, **overrides}
    return cluster.with_component(replace(cluster.workload(name), machines=(machine,), **requests))


def test_minimum_applies_despite_small_request() -> None:
    """Agave requires 256 GB and 12 cores for a validator."""
    small = with_chain("solana", "worker-3", memory=48 * GIB, cores=4)
    memory = find_fit(small, "worker-3", "memory")
    assert not memory.fits
    assert memory.used > 238 * GIB


def test_request_below_minimum_does_not_fit() -> None:
    fit = find_fit(with_chain("solana", "worker-1", memory=48 * GIB, cores=16), "worker-1", "memory")
    assert not fit.fits and all(part in fit.reason for part in ("solana", "48 GiB", "238.4 GiB"))
    assert fit.used < fit.available


def test_rpc_node_needs_twice_validator_memory_only_for_indexes() -> None:
    cluster = reference()
    rpc = cluster.with_component(replace(cluster.workload("solana"), mode="rpc", memory=0.0))
    assert find_fit(cluster, "worker-1", "memory").fits
    assert find_fit(rpc, "worker-1", "memory").used == pytest.approx(256e9 + SYSTEM_MEMORY)


def test_minimums_apply_without_requests() -> None:
    """Minimums: Geth 8 GiB, Lighthouse 14 GiB, Tron 16 GB; 8 threads each (eth-docker, EIP-7870, TRON)."""
    cluster = with_chain("ethereum", "worker-3")
    cluster = cluster.with_component(replace(cluster.workload("tron"), cores=0.0, memory=0.0))
    small = cluster.with_component(replace(cluster.machine("worker-3"), cores=4, memory=16 * GIB))
    cores = find_fit(small, "worker-3", "cores")
    assert (cores.fits, cores.used, cores.available) == (False, 16.15, 4)
    assert "ethereum, tron" in cores.reason
    assert find_fit(small, "worker-3", "memory").used == pytest.approx(22 * GIB + 16e9 + SYSTEM_MEMORY)
    rows = {
        result.resource for result in forecast(small, samples=100, day=DAY) if result.subject == "worker-3"
    }
    assert {"cores", "memory", "disk space"} <= rows


def test_node_below_talos_minimum_does_not_fit() -> None:
    cluster = reference().without("vault-server")
    small = cluster.with_component(replace(cluster.machine("master-2"), memory=1 * GIB))
    memory = find_fit(small, "master-2", "memory")
    assert (memory.fits, memory.used, memory.available) == (False, 2 * GIB, GIB)
    assert "2 GiB" in memory.reason
    assert find_fit(small, "master-1", "memory").fits


def test_a_disk_too_small_for_talos_does_not_fit() -> None:
    cluster = reference()
    disks = (Disk("sda", 8 * GIB, "ssd", True), Disk("nvme0n1", 7.68e12))
    small = cluster.with_component(replace(cluster.machine("worker-3"), disks=disks))
    storage = find_fit(small, "worker-3", "storage of sda")
    assert not storage.fits and all(part in storage.reason for part in ("10 GiB", "sda", "8 GiB"))


def with_gp3_volume(**performance: float) -> Topology:
    """Return a cluster with Ethereum on a single gp3 volume of the given performance."""
    cluster = with_chain("ethereum", "worker-2")
    disks = (Disk("xvda", 4e12, "gp3", True, **performance),)  # type: ignore[arg-type]
    return cluster.with_component(replace(cluster.machine("worker-2"), disks=disks))


def test_chain_exceeds_baseline_gp3_iops() -> None:
    """gp3: 3,000 IOPS; Nethermind's documentation asks for 10,000."""
    iops = find_fit(with_gp3_volume(), "worker-2", "IOPS of xvda")
    assert (iops.fits, iops.used, iops.available) == (False, 10_000, 3_000) and "ethereum" in iops.reason
    assert find_fit(with_gp3_volume(iops=12_000), "worker-2", "IOPS of xvda").fits


def test_etcd_and_vault_share_volume_iops() -> None:
    fit = find_fit(reference(), "master-1", "IOPS of xvda")
    assert fit.fits and fit.available == 3_000
    assert all(part in fit.advice for part in ("3,500 IOPS", "xvda", "etcd and vault-server", "3,000"))


def test_io2_iops_are_unknown_unless_specified() -> None:
    cluster = reference()
    disks = (replace(cluster.machine("master-1").disks[0], medium="io2"),)
    unspecified = cluster.with_component(replace(cluster.machine("master-1"), disks=disks))
    assert find_fit(unspecified, "master-1", "IOPS of xvda").unknown == "IOPS of xvda; set `iops` in the spec"
    summary = summarise_capacity(fits(unspecified, DAY), ())
    assert not summary.shortages and "unknown" in summary.verdict


def test_everything_fits_requires_complete_inputs() -> None:
    cluster = reference().with_component(replace(reference()["us-east-1--dc-1"], bandwidth=10e9))
    assert (
        summarise_capacity(fits(cluster, DAY), forecast(cluster, samples=100, day=DAY)).verdict
        == "everything fits"
    )
    grafana = Application(name="grafana", machines=("worker-2",))
    summary = summarise_capacity(fits(cluster.with_component(grafana), DAY), ())
    assert not summary.shortages and "unknown" in summary.verdict
    assert summary.unknown == (
        "worker-2: cores used by grafana; set `cores` in the spec",
        "worker-2: memory used by grafana; set `memory` in the spec",
    )
    unsized = cluster.with_component(replace(cluster.machine("worker-2"), memory=0.0, network_rate=0.0))
    assert summarise_capacity(fits(unsized, DAY), ()).unknown == (
        "worker-2: memory size; set `memory` in the spec",
        "worker-2: network speed; set `network-rate` in the spec",
    )


def test_configured_etcd_quota_is_the_limit() -> None:
    cluster = reference()
    raised = cluster.with_component(replace(cluster.raft_group("etcd"), quota=8 * GIB))
    quotas = [
        next(
            result for result in forecast(c, samples=100, day=DAY) if result.resource == "database quota"
        ).limit
        for c in (cluster, raised)
    ]
    assert quotas == [2 * GIB, 8 * GIB]


def test_workloads_report_clients_and_sources() -> None:
    sizes = {node.workload: node for node in list_workload_sizes(reference(), DAY)}
    assert sizes["ethereum"].runs == "geth 1.17.12, full (assumed) + lighthouse 9.0.0"
    assert sizes["solana"].runs == "agave 4.5.2, rpc (assumed)"
    assert any(text.endswith("2026-04") for text in sizes["ethereum"].sources)
    assert sizes["tron"].storage.least == pytest.approx(2.3e12 + 760 * 1.79e9)


def test_storage_grows_with_reference_date() -> None:
    later = date(2028, 12, 1)
    cluster = reference()
    now, then = (
        {n.workload: n.storage.least for n in list_workload_sizes(cluster, day)} for day in (DAY, later)
    )
    assert then["tron"] - now["tron"] == pytest.approx(731 * 1.79e9)
    days = [
        next(
            result
            for result in forecast(cluster, samples=2_000, day=day)
            if result.subject + result.resource == "worker-3disk space"
        ).days_left.mid
        for day in (DAY, later)
    ]
    assert days[0] - days[1] == pytest.approx(731, rel=0.1)


def test_disk_shortfall_names_all_users() -> None:
    cluster = with_chain("ethereum", "worker-3")
    disks = (Disk("sda", 480e9, "ssd", True), Disk("nvme0n1", 2e12))
    small = cluster.with_component(replace(cluster.machine("worker-3"), disks=disks))
    assert find_fit(small, "worker-3", "storage").reason.startswith("ethereum, tron need ")


def test_unlisted_mode_has_unknown_size() -> None:
    cluster = reference()
    archive = cluster.with_component(replace(cluster.workload("tron"), mode="archive"))
    assert all(part in find_fit(archive, "worker-3", "storage").unknown for part in ("tron", "growth"))


def test_tron_lite_node_uses_smaller_size() -> None:
    cluster = reference()
    lite: Workload = replace(cluster.workload("tron"), mode="lite")
    [node] = [
        n for n in list_workload_sizes(cluster.with_component(lite), date(2026, 8, 8)) if n.workload == "tron"
    ]
    assert node.storage.least == pytest.approx(80e9)


@pytest.mark.parametrize(
    "chain", [w for w in reference().workloads if w.is_blockchain], ids=lambda chain: chain.role
)
def test_a_chain_without_a_mode_is_sized_in_the_mode_that_is_deployed(chain: Workload) -> None:
    modes = {program.mode for program in build_row_selector(replace(chain, mode=""), reference()).programs}
    assert modes - {""} == {get_deployment(chain).mode}


@pytest.mark.parametrize(
    ("mode", "needed", "fit"), [("validator", 2e9, False), ("rpc", 1e9, True), ("", 1e9, True)]
)
def test_reference_uplink_is_too_slow_for_validator(mode: str, needed: float, fit: bool) -> None:
    cluster = reference().with_component(replace(reference().workload("solana"), mode=mode))
    uplink = find_fit(cluster, "dc-1", "uplink")
    assert (uplink.used, uplink.available, uplink.fits, uplink.unknown) == (needed, 1e9, fit, "")
    storage = find_fit(cluster, "worker-1", "storage")
    assert storage.used == 2.5e12 and "2 TiB" in storage.advice


@pytest.mark.parametrize(
    ("fields", "short"),
    [
        ({"replicas": 3, "memory": 6 * GIB}, []),
        ({"replicas": 4, "memory": 6 * GIB}, [("worker-3", "memory")]),
        ({"replicas": 107}, []),
        ({"replicas": 108}, [("worker-3", "pods")]),
        ({"replicas": 2, "storage": 2e12}, [("worker-3", "storage")]),
        ({"storage": 20e12, "volume": "network"}, []),
        ({"storage": 20e12, "volume": "zonal"}, []),
        ({"ephemeral_storage": 450e9}, [("worker-3", "ephemeral-storage")]),
        ({"extended_resources": (("nvidia.com/gpu", 1),)}, [("worker-3", "nvidia.com/gpu")]),
        ({"machines": (), "memory": 200 * GIB}, [("app", "memory")]),
        ({"machines": (), "controller": "daemonset", "memory": 30 * GIB}, [("app", "memory")]),
    ],
)
def test_every_pod_is_charged_where_it_uses_resources(fields: dict, short: list) -> None:
    cluster = reference().with_component(Application(name="app", **{"machines": ("worker-3",), **fields}))
    assert [(fit.machine, fit.resource) for fit in fits(cluster, DAY) if not fit.fits] == short


def test_minimum_control_plane_node_fits_coredns() -> None:
    cluster = reference().without("vault-server")
    cluster = cluster.with_component(replace(cluster.machine("master-1"), cores=2, memory=2 * GIB))
    cluster = cluster.with_component(Application(name="dns", machines=("master-1",), cores=0.1, memory=70e6))
    assert find_fit(cluster, "master-1", "cores").fits and find_fit(cluster, "master-1", "memory").fits
