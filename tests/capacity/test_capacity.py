"""Check capacity forecasts against arithmetic, closed forms and independent sampling."""

from __future__ import annotations

import math
import re
from dataclasses import replace
from datetime import date

import numpy as np
import pytest

from fakes.priced_clusters import make_busy_reference
from meshlab.capacity.forecast import Resource, fits, recoveries
from meshlab.capacity.forecast.consumption import DAY_S
from meshlab.model import Disk, Distribution, Topology
from meshlab.model.spec import reference
from meshlab.model.tables.clients import RowSelector
from meshlab.model.tables.loading import RangeRow, WorkloadRowKey, classify_sources, load_growth_table
from meshlab.simulate.input_samples import GrowthSampler, triangular_quantile
from meshlab.simulate.parameters import Parameters
from support.forecasts import forecast

REFERENCE_DATE, TRON_SIZE_DATE = date(2026, 12, 1), date(2024, 11, 1)
"""The date of the forecast, and the date of Tron's database size in data/growth.csv."""


def find_resource(resources: tuple[Resource, ...], subject: str, resource: str) -> Resource:
    [match] = [r for r in resources if (r.subject, r.resource) == (subject, resource)]
    return match


def test_triangular_quantile_matches_scipy() -> None:
    from scipy import stats

    p = np.linspace(0.001, 0.999, 99)
    assert triangular_quantile(p, 1.0, 2.0, 5.0) == pytest.approx(stats.triang.ppf(p, 0.25, 1.0, 4.0))
    assert triangular_quantile(p, 3.0, 3.0, 3.0) == pytest.approx(np.full(99, 3.0))


def test_disk_forecast_matches_arithmetic() -> None:
    tron = find_resource(forecast(reference(), day=REFERENCE_DATE), "worker-3", "disk space")
    growth_a_day = (1.61 + 1.79 + 3.2) / 3 * 1e9
    size = (2.2 + 2.3 + 2.42) / 3 * 1e12 + (REFERENCE_DATE - TRON_SIZE_DATE).days * growth_a_day
    assert tron.days_left.mid == pytest.approx((7.68e12 - size) / growth_a_day, rel=0.05)


def test_median_matches_numpy_sampling() -> None:
    """With 40,000 samples each, the 2 % tolerance is about 6 standard errors."""
    rng = np.random.default_rng(5)
    daily = rng.triangular(1.61, 1.79, 3.2, 40_000) * 1e9
    used = rng.triangular(2.2, 2.3, 2.42, 40_000) * 1e12 + (REFERENCE_DATE - TRON_SIZE_DATE).days * daily
    tron = find_resource(forecast(reference(), samples=40_000, day=REFERENCE_DATE), "worker-3", "disk space")
    assert tron.days_left.mid == pytest.approx(float(np.median((7.68e12 - used) / daily)), rel=0.02)


def test_undersized_disk_reports_shortfall() -> None:
    cluster = reference()
    disks = (Disk("sda", 4.8e11, "ssd", True), Disk("nvme0n1", 2e12))
    small = cluster.with_component(replace(cluster.machine("worker-3"), disks=disks))
    tron = find_resource(forecast(small), "worker-3", "disk space")
    assert not tron.fits
    assert tron.days_left.high == 0
    assert tron.within_horizon == 1
    assert tron.reason.startswith("tron needs 3.")
    assert "TB) of disk space, worker-3 has 2 TB" in tron.reason


def test_chains_on_shared_disk_add_up() -> None:
    cluster = reference()
    moved = cluster.with_component(replace(cluster.workload("tron"), machines=("worker-2",)))
    both = find_resource(forecast(moved), "worker-2", "disk space")
    alone = find_resource(forecast(cluster), "worker-2", "disk space")
    tron = find_resource(forecast(cluster), "worker-3", "disk space")
    assert both.users == ("ethereum", "tron")
    assert both.used.mid == pytest.approx(alone.used.mid + tron.used.mid, rel=0.01)
    assert both.days_left.mid < min(alone.days_left.mid, tron.days_left.mid)


def test_resource_without_growth_never_runs_out() -> None:
    tunnel = find_resource(forecast(reference()), "master-1", "WireGuard, one core")
    assert math.isinf(tunnel.days_left.mid)
    assert tunnel.within_horizon == 0
    assert tunnel.to_dict()["days_left"]["mid"] is None


def test_exhaustion_probability_rises_with_horizon() -> None:
    probabilities = [
        find_resource(forecast(reference(), horizon=y * 365 * DAY_S), "worker-3", "disk space").within_horizon
        for y in (2, 5, 9)
    ]
    assert probabilities[0] < probabilities[1] < probabilities[2]


def test_forecast_is_deterministic_per_seed() -> None:
    assert forecast(reference(), seed=3) == forecast(reference(), seed=3)
    assert forecast(reference(), seed=3) != forecast(reference(), seed=4)


def test_catch_up_time_matches_formula() -> None:
    """Catch-up time is lag / (replay rate - chain rate). At 4 blocks/s, Tron replays a day in 2.2 h."""
    cluster = reference()
    parameters = Parameters.for_topology(cluster).with_value(
        "tron.catch-up", Distribution.constant(4.0), "[S] H.tron"
    )
    [day] = [
        r for r in recoveries(cluster, parameters) if r.workload == "tron" and r.after == "an outage of 24 h"
    ]
    assert day.seconds.mid == pytest.approx(28_800 / (4 - 1 / 3))
    assert day.way == "replay"


def test_slow_replay_requires_snapshot() -> None:
    cluster = reference()
    parameters = Parameters.for_topology(cluster).with_value(
        "solana.catch-up", Distribution.constant(4.0), "[E]"
    )
    [hour] = [
        r for r in recoveries(cluster, parameters) if r.workload == "solana" and r.after == "an outage of 1 h"
    ]
    assert hour.never == 1
    assert hour.way == "snapshot"
    assert math.isfinite(hour.seconds.high)


def test_chain_size_is_sum_of_parts() -> None:
    table = load_growth_table()
    sampler = GrowthSampler(table, 1_000, 0, date(2026, 11, 15))
    solana = RowSelector("solana")
    total = sampler(solana, "size")
    low, high = (
        sum(
            getattr(row, end)
            for key, row in table.items()
            if key.workload.startswith("solana/") and key.quantity == "size"
        )
        for end in ("low", "high")
    )
    assert low * 1e12 < float(total.min())
    assert float(total.max()) < high * 1e12
    assert "pruned" in sampler.format_sources(solana, "size")


def test_new_row_does_not_change_other_samples() -> None:
    extended = {WorkloadRowKey("aaa", "size"): RangeRow(1, 2, 3, "TB", "[E]"), **load_growth_table()}
    tron = RowSelector("tron")
    assert (
        GrowthSampler(extended, 100, 0)(tron, "growth")
        == GrowthSampler(load_growth_table(), 100, 0)(tron, "growth")
    ).all()


def test_memory_runs_out_when_growth_fills_headroom() -> None:
    cluster = make_busy_reference()
    memory = find_resource(forecast(cluster), "worker-1", "memory")
    headroom = (512 - 384 - 0.375) / 384
    fast, slow = (
        getattr(load_growth_table()[WorkloadRowKey("solana", "memory-growth")], end)
        for end in ("high", "mid")
    )
    assert headroom / fast < memory.days_left.low / 365.25 < headroom / slow
    assert memory.users == ("solana",)


def test_second_replica_adds_uplink_traffic() -> None:
    cluster = reference()
    solana = replace(cluster.workload("solana"), machines=("worker-1", "worker-2"), replicas=2)
    once = find_resource(forecast(cluster), "dc-1", "uplink").used.mid
    twice = find_resource(forecast(cluster.with_component(solana)), "dc-1", "uplink").used.mid
    assert twice - once == pytest.approx(
        find_resource(forecast(cluster), "worker-1", "network").used.mid, rel=0.05
    )


def test_wireguard_load_covers_raft_and_watches() -> None:
    """Two followers each for etcd and Vault, plus three workers' watches, use tens of kB/s out of 3 Gbit/s."""
    tunnel = find_resource(forecast(reference()), "master-1", "WireGuard, one core")
    assert 1e5 < tunnel.used.mid < 5e6
    assert tunnel.fits
    assert math.isinf(tunnel.days_left.mid)


def test_node_count_is_limited_by_pod_cidr() -> None:
    cluster = reference()
    small = replace(cluster, networks=replace(cluster.networks, pods="10.244.0.0/22"))
    [nodes] = [fit for fit in fits(small) if fit.resource == "nodes"]
    assert (nodes.used, nodes.available, nodes.fits) == (6, 4, False) and "10.244.0.0/22" in nodes.reason
    assert all(fit.fits for fit in fits(cluster))


def test_voter_disk_recovery_is_boot_plus_copy() -> None:
    """The boot dominates: copying at most 1 GB of etcd data at 1.562 Gbit/s takes 5 s."""
    cluster = reference()
    parameters = Parameters.for_topology(cluster)
    parameters = parameters.with_value("machine.master-3.boot", Distribution.constant(90.0), "[E]")
    by_group = {
        r.workload: r for r in recoveries(cluster, parameters) if r.after == "a lost disk of one voter"
    }
    assert set(by_group) == {"etcd", "vault"}
    assert by_group["etcd"].seconds.low > 90 + 8 * 0.05e9 / 1.562e9
    assert by_group["etcd"].seconds.high < 90 + 8 * 1e9 / 1.562e9
    assert by_group["vault"].seconds.mid < by_group["etcd"].seconds.mid


def test_forecasts_rate_their_growth_sources() -> None:
    basis = {
        (result.subject, result.resource): result.rests_on for result in forecast(reference(), samples=100)
    }
    assert basis["worker-1", "memory"] == "sourced"  # five years of dated requirements
    assert basis["worker-3", "disk space"] == "sourced"
    assert basis["worker-2", "disk space"] == "partly estimated"  # execution is sourced, consensus is not
    assert basis["worker-3", "network"] == "partly estimated"  # sourced growth of estimated traffic
    assert basis["etcd", "database quota"] == "partly estimated"  # the object size is measured
    assert basis["worker-1", "disk space"] == "estimate"
    assert basis["master-1", "WireGuard, one core"] == "no growth"


def test_growth_and_usage_have_separate_sources() -> None:
    """Ethereum's disk usage is documented [S]; its growth is derived [D] and estimated [E]."""
    disk = find_resource(forecast(reference(), samples=100), "worker-2", "disk space")
    assert "disk_growth_year" in disk.growth_source
    assert "disk_growth_year" not in disk.source
    assert disk.to_dict()["rests_on"] == "partly estimated"
    assert disk.to_dict()["growth_source"] == disk.growth_source


@pytest.mark.parametrize(
    ("provenances", "expected"),
    [
        ((), "no growth"),
        (("read [S]", "[D] derived"), "sourced"),
        (("measured here [M]", "no figure [E]"), "partly estimated"),
        (("H.x y [S]; spread [E]",), "partly estimated"),
        (("recalled [R]",), "estimate"),
        (("without a mark",), "estimate"),
    ],
)
def test_sourced_requires_every_row_to_be_sourced(provenances: tuple[str, ...], expected: str) -> None:
    assert classify_sources(provenances) == expected


def test_chain_growth_rows_cite_dated_sources() -> None:
    """Memory, CPU and traffic growth determine the earliest exhaustion date, so they must not be bare estimates."""
    rows = {key: entry for key, entry in load_growth_table().items() if key.quantity.endswith("-growth")}
    assert {key.workload for key in rows} == {"solana", "ethereum", "tron"}
    for key, entry in rows.items():
        assert classify_sources([entry.source]) == "sourced", key
        assert len(re.findall(r"20\d\d", entry.source)) >= 2, key
        assert entry.low <= entry.mid < entry.high, key


def make_renamed_cluster() -> Topology:
    """Return the reference cluster with two Solana workloads and Vault, all under custom names."""
    cluster = reference()
    spare = replace(cluster.machine("worker-1"), name="worker-4", address="10.40.0.14")
    solana = cluster.workload("solana")
    vault = cluster.workload("vault-server")
    renamed = cluster.without("solana").without("vault-server").with_component(spare)
    for workload in (
        replace(solana, name="solana-a"),
        replace(solana, name="solana-b", machines=("worker-4",)),
        replace(vault, name="secrets"),
    ):
        renamed = renamed.with_component(workload)
    return renamed


def test_renamed_workload_uses_rows_of_its_role() -> None:
    # With only its own 32 cores, the machine is short of them already, and has no date for that.
    larger = replace(reference().machine("worker-1"), cores=48)
    named = forecast(make_renamed_cluster().with_component(larger))
    plain = forecast(reference().with_component(larger))
    for resource in ("disk space", "memory", "cores", "network", "endurance of nvme0n1"):
        expected = replace(find_resource(plain, "worker-1", resource), users=("solana-a",))
        assert find_resource(named, "worker-1", resource) == expected
    assert find_resource(named, "worker-4", "disk space").users == ("solana-b",)
    assert (
        find_resource(named, "secrets", "volume").used == find_resource(plain, "vault-server", "volume").used
    )
    assert (
        find_resource(named, "dc-1", "uplink").used.mid
        > 1.7 * find_resource(plain, "dc-1", "uplink").used.mid
    )


def test_uplink_users_are_listed_once() -> None:
    solana = replace(reference().workload("solana"), machines=("worker-1", "worker-2"), replicas=2)
    uplink = find_resource(forecast(reference().with_component(solana), samples=100), "dc-1", "uplink")
    assert uplink.users == ("solana", "ethereum", "tron")
