"""A chain's volume that fills its disk has the same limit with and without measurements."""

from __future__ import annotations

import pandas as pd
import pytest

import meshlab
from meshlab.model.reference_date import today


@pytest.fixture(scope="module")
def cluster() -> meshlab.Cluster:
    return (
        meshlab.load("hardened")
        .remove("solana", "tron", "worker-1", "worker-4")
        .update("ethereum", storage="500GB")
    )


def measure(cluster: meshlab.Cluster, **series_gb: object) -> meshlab.Cluster:
    columns = {f"ethereum disk {name} (GB)": values for name, values in series_gb.items()}
    days = pd.date_range(end=today(), periods=31, name="time")
    return cluster.with_inputs(usage=pd.DataFrame(columns, index=days))


@pytest.mark.parametrize("is_measured", [False, True])
def test_an_exceeded_claim_is_a_visible_warning_and_no_shortage(cluster, is_measured):
    design = measure(cluster, used=range(1656, 1687)) if is_measured else cluster
    capacity = design.capacity(horizon="6mo", samples=100)
    assert capacity.fits and capacity.headroom.first_limit.date is None
    assert "500 GB" in repr(capacity)


@pytest.mark.parametrize("series", ["used", "free"])
def test_a_disk_is_ordered_for_the_day_on_which_it_is_nearly_full(cluster, series):
    disk_gb = max(disk.size for disk in cluster["worker-2"].disks) / 1e9
    free = range(3300, 2999, -10)
    values = free if series == "free" else [disk_gb - gb for gb in free]
    capacity = measure(cluster, **{series: values}).capacity(horizon="12mo", samples=100)
    assert capacity.headroom.first_limit.days == pytest.approx(300, abs=2)
    needed_by = pd.Timestamp(capacity.to_dict()["schedule"]["orders"][0]["needed_by"]).date()
    assert (needed_by - today()).days == pytest.approx(300 - 0.05 * disk_gb / 10, abs=10)


def test_a_measured_capacity_overrides_the_disk(cluster):
    capacity = measure(cluster, used=range(370, 401), capacity=500).capacity(samples=100)
    assert capacity.headroom.first_limit.days == pytest.approx(100, abs=2)


def test_check_does_not_say_that_a_chain_of_unknown_size_has_n_plus_one(cluster):
    frame = cluster.update("ethereum", chain_network="hoodi").check().to_frame()
    assert frame.loc["N+1", "after"] == "partly unknown"
