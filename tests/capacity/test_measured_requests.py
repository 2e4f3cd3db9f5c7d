"""Measured requests: their units, what `with_inputs` says about each column, and their forecast."""

from __future__ import annotations

from datetime import timedelta

import numpy as np
import pandas as pd
import pytest

import meshlab
from meshlab.base.environment.clock import today
from meshlab.model import InputError
from meshlab.model.chains.load import build_chain_load

DAYS = pd.date_range(end=pd.Timestamp(today()), periods=31)
RATES = 1000 + 20 * np.arange(31)
"""The peak is 1,600 today, and reaches the limit of both replicas in 120 days."""
CLUSTER = meshlab.load("hardened").update("solana", requests_per_second=1200, max_requests_per_second=2000)


def measure(columns, cluster=CLUSTER):
    return cluster.with_inputs(usage=pd.DataFrame({"Time": DAYS, **columns}))


def get_peak(cluster):
    return build_chain_load(cluster, cluster["solana"]).get_rate()


@pytest.mark.parametrize(
    ("header", "cell", "factor"),
    [
        ("solana requests (req/s)", "{:g}K req/s", 1e-3),
        ("solana", "{:g} K req/s", 1e-3),
        ("solana", "{:g}k rpm", 0.06),
        ("solana", "{:g} requests per minute", 60),
        ("Solana requests", "{:g}", 1),
        ("Solana requests", "{:g} K", 1e-3),
        ("solana requests", "{:g}K ops/s", 1e-3),
        ("solana requests (thousands)", "{:g}", 1e-3),
        ("solana requests (req/min)", "{:g}", 60),
        ("solana requests (req/min)", "{:g} Mil", 60e-6),
        ("solana requests (req/min)", "{:g} req/s", 1),
        ("solana requests [k req/s]", "{:g}", 1e-3),
        ("solana requests [k req/s]", "{:g}k", 1e-3),
        ("solana requests (k/s)", "{:g}", 1e-3),
        ("solana (M req/day)", "{:g}", 0.0864),
        ("solana_requests_per_hour", "{:.0f}", 3600),
        ("solana calls/sec", "{:g}", 1),
        ("solana kRPS", "{:g}", 1e-3),
        ('sum(rate(rpc_requests_total{workload="solana"}[5m]))', "{:g}", 1),
    ],
)
def test_a_rate_is_read_in_any_unit(header, cell, factor):
    cluster = measure({header: [cell.format(rate * factor) for rate in RATES]})
    assert get_peak(cluster) == pytest.approx(1600, rel=1e-3)


@pytest.mark.parametrize(
    ("header", "factor"), [("solana requests (thousands)", 1e-3), ("solana (k rpm)", 0.06)]
)
def test_a_saved_rate_is_not_converted_again(header, factor, tmp_path):
    measure({header: factor * RATES}).save(tmp_path / "cluster.yaml")
    assert get_peak(meshlab.load(tmp_path / "cluster.yaml")) == pytest.approx(1600, rel=1e-3)


@pytest.mark.parametrize("cell", ["2 MB/s", "2000 kB/s", "16 Mb/s", "16000 kb/s", "16 Mbps"])
def test_a_byte_rate_is_read_from_its_cells(cell):
    (rate,) = measure({"worker-1 traffic": cell}).inputs.rates
    assert rate.peak == pytest.approx(2e6)


@pytest.mark.parametrize(
    ("header", "cells"),
    [
        ("solana requests", [f"about {rate}" for rate in RATES]),
        ("solana requests", None),
        ("solana requests per week", RATES),
        ("solana requests total", RATES),
        ("solana failed requests (req/s)", RATES),
        ("solana request latency (ms)", RATES),
        ("salona requests (req/s)", RATES),
    ],
)
def test_an_unused_column_is_named_and_spoils_no_other(header, cells):
    with pytest.warns(UserWarning, match=header.split(" (")[0]):
        cluster = measure({header: cells, "ethereum disk (GB)": 1500 + np.arange(31)})
    assert get_peak(cluster) == 1200 and header in repr(cluster)
    (disk,) = cluster.inputs.measurements
    assert disk.trend.slope == pytest.approx(1e9)


@pytest.mark.parametrize("cell", ["2.6m", "5 req/fortnight", "-3 req/s"])
def test_an_ambiguous_cell_is_refused(cell):
    with pytest.raises(InputError, match="solana requests"):
        measure({"solana requests": cell})


def test_a_number_is_not_guessed_where_the_columns_disagree_on_the_decimal_mark():
    with pytest.raises(InputError, match="ambiguous"):
        measure({"solana rpm": "120.000", "tron": "1.25K req/s", "ethereum disk (GB)": "1.500,5"})


def test_the_cluster_shows_what_it_read():
    lines = repr(measure({"solana (req/min)": 60 * RATES, "worker-1 cpu": 3})).splitlines()
    assert any("'solana (req/min)'" in line and "1,600" in line for line in lines)
    assert any("'worker-1 cpu'" in line and "3 cores" in line for line in lines)


def test_a_measured_peak_below_the_stated_one_is_mentioned():
    cluster = measure({"solana (req/s)": RATES / 2})
    assert get_peak(cluster) == 1200
    assert "800" in cluster.chains().notes[0] and "800" in repr(cluster).splitlines()[-1]


def test_the_forecast_has_the_requests_beside_the_stated_peak():
    capacity = measure({"solana (req/s)": RATES}).capacity(horizon="4mo", samples=100)
    forecast = capacity.forecast().query("resource == 'requests'")
    assert list(forecast["p50"][:3]) == pytest.approx([1600, 2200, 2800])
    assert set(forecast["limit"]) == {4000}
    assert capacity.to_frame().loc[("solana", "requests"), "runs_out_p50_days"] == pytest.approx(120)
    usage = capacity.usage().loc[("solana", "requests")]
    assert (usage["requested"], usage["peak"], usage["limit"]) == (1200, 1600, 4000)


def test_a_growth_factor_does_not_move_a_demand_step():
    step = (today() + timedelta(45)).isoformat()
    cluster = measure({"solana (req/s)": RATES}).add_demand(at=step, scale=2, workloads=["solana"])
    capacity = cluster.capacity(horizon="3mo", growth=0.5, samples=100)
    assert list(capacity.forecast().query("resource == 'requests'")["p50"][:3]) == pytest.approx(
        [1600, 1900, 4400]
    )
    assert capacity.to_frame().loc[("solana", "requests"), "runs_out_p50_days"] == 45
