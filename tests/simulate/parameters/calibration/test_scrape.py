"""Tests of parsing, subtracting and fitting Prometheus scrapes."""

from __future__ import annotations

import math
from pathlib import Path

import numpy as np
import pytest

from meshlab.model import Distribution, InputError
from meshlab.model.spec import reference
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.calibration.etcd import fit_etcd_metrics
from meshlab.simulate.parameters.calibration.histogram import Histogram
from meshlab.simulate.parameters.calibration.scrape import Scrape, parse_scrape, read_scrape
from meshlab.simulate.parameters.calibration_file import ParameterFit, UnfittedParameter
from support.histograms import count_into_buckets

FSYNC = "etcd_disk_wal_fsync_duration_seconds"
RTT = "etcd_network_peer_round_trip_time_seconds"
FSYNC_BOUNDS = tuple(0.001 * 2**k for k in range(14))
RTT_BOUNDS = tuple(0.0001 * 2**k for k in range(16))
IDS = {"master-1": "a1", "master-2": "b2", "master-3": "c3"}


def format_histogram(metric: str, histogram: Histogram, label: str = "") -> list[str]:
    """Return a histogram's lines in the Prometheus text format."""
    rows, cumulative = [f"# TYPE {metric} histogram"], 0
    for upper, count in zip(histogram.edges[1:], histogram.counts, strict=True):
        cumulative += count
        bound = "+Inf" if upper == math.inf else f"{upper:g}"
        rows.append(f'{metric}_bucket{{{label}le="{bound}"}} {cumulative}')
    labels = f"{{{label.rstrip(',')}}}" if label else ""
    return [*rows, f"{metric}_sum{labels} {histogram.total!r}", f"{metric}_count{labels} {cumulative}"]


def make_scrape_text(
    server: str, *parts: list[str], started: float = 1e9, at: float = 1e9 + 7200, changes: int = 1
) -> str:
    head = [
        f"# scraped at: {at}",
        f'etcd_server_id{{server_id="{server}"}} 1',
        f"process_start_time_seconds {started!r}",
        f"etcd_server_leader_changes_seen_total {changes}",
    ]
    return "\n".join([*head, *(line for part in parts for line in part)]) + "\n"


def make_member_scrape(machine: str, truth: Distribution, latency: Distribution, seed: int = 0) -> Scrape:
    """Build a scrape with fsync times drawn from `truth`. Each peer round trip sums two draws of `latency`."""
    rng = np.random.default_rng((seed, sorted(IDS).index(machine)))
    parts = [format_histogram(FSYNC, count_into_buckets(np.asarray(truth.sample(rng, 5000)), FSYNC_BOUNDS))]
    for other, server in IDS.items():
        if other != machine:
            trips = np.asarray(latency.sample(rng, 3000)) + np.asarray(latency.sample(rng, 3000)) + 0.0001
            parts.append(format_histogram(RTT, count_into_buckets(trips, RTT_BOUNDS), f'To="{server}",'))
    return parse_scrape(make_scrape_text(IDS[machine], *parts), f"{machine}.prom", 0.0, machine)


def fit_scrapes(*scrapes: Scrape) -> dict[str, ParameterFit | UnfittedParameter]:
    cluster = reference()
    return {
        result.name: result for result in fit_etcd_metrics(scrapes, cluster, Parameters.for_topology(cluster))
    }


def test_fit_recovers_fsync_and_link_latency() -> None:
    """Half a symmetric round trip has the one-way mean, after subtracting 50 us of tunnel overhead."""
    truth = Distribution.lognormal(0.0012, 0.4)
    latency = Distribution.lognormal(0.0006, 0.2)
    result = fit_scrapes(*(make_member_scrape(machine, truth, latency) for machine in IDS))
    for machine in IDS:
        fit = result[f"machine.{machine}.fsync"]
        assert isinstance(fit, ParameterFit)
        assert fit.value.quantile(0.5) == pytest.approx(0.0012, rel=0.05)
        assert fit.replaced is not None and fit.replaced.value.a == 0.00066
        assert fit.evidence[0].file == f"{machine}.prom" and fit.evidence[0].line == 6
        assert fit.count == 5000 and fit.evidence[0].date == "2001-09-09"
    links = [name for name in result if name.startswith("link.") and isinstance(result[name], ParameterFit)]
    assert len(links) == 3
    for name in links:
        fit = result[name]
        assert isinstance(fit, ParameterFit) and fit.count == 6000
        assert fit.value.mean == pytest.approx(latency.mean, rel=0.03)


def test_unknown_peer_is_reported() -> None:
    scrape = make_member_scrape(
        "master-1", Distribution.lognormal(0.002, 0.5), Distribution.lognormal(0.001, 0.3)
    )
    missing = [result for result in fit_scrapes(scrape).values() if isinstance(result, UnfittedParameter)]
    assert any("peer b2" in m.reason and m.place == "master-1.prom:24" for m in missing)


def test_subtracting_scrapes() -> None:
    few = Histogram((0.0, 0.001, math.inf), (5, 1), 0.01)
    more = Histogram((0.0, 0.001, math.inf), (105, 31), 0.2)
    a = parse_scrape(make_scrape_text("a1", format_histogram(FSYNC, few)), "a.prom", 0.0, "master-1")
    b = parse_scrape(
        make_scrape_text("a1", format_histogram(FSYNC, more), at=1e9 + 9000, changes=4),
        "b.prom",
        0.0,
        "master-1",
    )
    difference = b.subtract(a)
    ((_, histogram),) = difference.extract_histograms(FSYNC).items()
    assert histogram.counts == (100, 30) and histogram.total == pytest.approx(0.19)
    assert difference.exposure == pytest.approx(1800.0) and a.exposure == pytest.approx(7200.0)
    assert difference.get_value("etcd_server_leader_changes_seen_total") == 3


def test_decreasing_counter_reports_a_restart() -> None:
    a = parse_scrape(make_scrape_text("a1", changes=7), "a.prom", 0.0, "master-1")
    b = parse_scrape(make_scrape_text("a1", changes=2, at=1e9 + 9000), "b.prom", 0.0, "master-1")
    with pytest.raises(InputError, match=r"b.prom:4: .*went backwards, from 7 to 2 since a.prom.*restarted"):
        b.subtract(a)


def test_mismatched_scrapes_are_rejected() -> None:
    a = parse_scrape(make_scrape_text("a1"), "a.prom", 0.0, "master-1")
    restarted = parse_scrape(
        make_scrape_text("a1", started=1e9 + 7500, at=1e9 + 9000), "b.prom", 0.0, "master-1"
    )
    with pytest.raises(InputError, match=r"b.prom:3: the server was restarted after a.prom"):
        restarted.subtract(a)
    other = parse_scrape(make_scrape_text("b2", at=1e9 + 9000), "b.prom", 0.0, "master-1")
    with pytest.raises(InputError, match=r"b.prom:2: server ID b2 .* a1 in a.prom"):
        other.subtract(a)
    early = parse_scrape(make_scrape_text("a1", at=1e9 + 10), "b.prom", 0.0, "master-1")
    with pytest.raises(InputError, match=r"taken .* before a.prom"):
        early.subtract(a)


def test_start_after_scrape_time_is_rejected() -> None:
    with pytest.raises(InputError, match=r"x.prom:3: .*start time is 100 s after"):
        parse_scrape(make_scrape_text("a1", started=1e9 + 100, at=1e9), "x.prom", 0.0)


def test_damaged_histogram_reports_its_line() -> None:
    falling = [f'{FSYNC}_bucket{{le="0.001"}} 9', f'{FSYNC}_bucket{{le="+Inf"}} 4']
    scrape = parse_scrape(make_scrape_text("a1", falling), "x.prom", 0.0, "master-1")
    with pytest.raises(InputError, match=r"x.prom:5: .*le=inf .* 4, .* 9"):
        scrape.extract_histograms(FSYNC)
    with pytest.raises(InputError, match=r"has no \+Inf bucket"):
        parse_scrape(make_scrape_text("a1", falling[:1]), "x.prom", 0.0).extract_histograms(FSYNC)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("hello world this is no metric\n", r"x:1: invalid Prometheus"),
        ("a 1\na 2\n", r"x:2: a .*twice"),
        ("# nothing\n", r"x:1: .*no metrics"),
    ],
)
def test_invalid_scrape_reports_its_line(content: str, message: str) -> None:
    with pytest.raises(InputError, match=message):
        parse_scrape(content, "x", 0.0)


def test_scrape_time_defaults_to_file_mtime(tmp_path: Path) -> None:
    path = tmp_path / "master-1.prom"
    path.write_text("a 1\n", encoding="utf-8")
    assert read_scrape(path).scraped_at == path.stat().st_mtime
    with pytest.raises(InputError, match="no such file"):
        read_scrape(tmp_path / "none.prom")


def test_leader_change_rate_needs_an_hour() -> None:
    long = parse_scrape(make_scrape_text("a1", changes=5), "a.prom", 0.0, "master-1")
    fit = fit_scrapes(long)["raft.etcd.leader-changes"]
    assert isinstance(fit, ParameterFit)
    assert fit.interval.mid == pytest.approx(4.5 / 7200)  # 5 - 1 initial leader + 0.5 prior
    short = parse_scrape(make_scrape_text("a1", changes=5, at=1e9 + 60), "a.prom", 0.0, "master-1")
    assert isinstance(fit_scrapes(short)["raft.etcd.leader-changes"], UnfittedParameter)
