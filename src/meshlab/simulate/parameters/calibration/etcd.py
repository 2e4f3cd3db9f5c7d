"""Fit disk latency, network latency and the leader change rate to etcd's Prometheus metrics."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.base.distribution import Distribution, Estimate
from meshlab.simulate.parameters.calibration.durations import round_significant
from meshlab.simulate.parameters.calibration.histogram import (
    Histogram,
    HistogramFit,
    SparseHistogramError,
    fit_histogram,
)
from meshlab.simulate.parameters.calibration.rates import RatePrior
from meshlab.simulate.parameters.calibration_file import FitEvidence, ParameterFit, UnfittedParameter

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.parameters.calibration.scrape import Labels, Scrape
    from meshlab.simulate.parameters.table import Parameters

WAL_FSYNC = "etcd_disk_wal_fsync_duration_seconds"
BACKEND_COMMIT = "etcd_disk_backend_commit_duration_seconds"
PEER_RTT = "etcd_network_peer_round_trip_time_seconds"
LEADER_CHANGES = "etcd_server_leader_changes_seen_total"
DATABASE_SIZE = "etcd_mvcc_db_total_size_in_bytes"
QUOTA = "etcd_server_quota_backend_bytes"
MIN_EXPOSURE_S = 3600.0
"""The shortest period from which a leader change rate is estimated. Shorter scrapes usually cover a test."""


def fit_etcd_metrics(
    scrapes: Sequence[Scrape], topology: Topology, table: Parameters
) -> Iterator[ParameterFit | UnfittedParameter]:
    """Fit parameters to the scrapes of one cluster's etcd members. Each scrape must name its machine."""
    members = {scrape.server: scrape.machine for scrape in scrapes if scrape.server and scrape.machine}
    round_trips: dict[str, list[tuple[Scrape, Labels, Histogram]]] = {}
    for scrape in scrapes:
        yield from _fit_disk_latency(scrape, table, WAL_FSYNC, "fsync", "duration of an etcd WAL fsync")
        yield from _fit_disk_latency(
            scrape, table, BACKEND_COMMIT, "backend-commit", "duration of an etcd backend commit"
        )
        for labels, histogram in scrape.extract_histograms(PEER_RTT).items():
            name, unfitted = _find_latency_parameter(scrape, labels, members, topology)
            if unfitted:
                yield unfitted
            else:
                round_trips.setdefault(name, []).append((scrape, labels, histogram))
    for name, entries in sorted(round_trips.items()):
        yield from _fit_link_latency(name, entries, topology, table)
    yield from _fit_leader_change_rate(scrapes, topology)
    yield from _read_database_gauges(scrapes, topology)


def _cite(scrape: Scrape, metric: str, count: int, labels: Labels = frozenset()) -> FitEvidence:
    return FitEvidence(scrape.file, metric, count, scrape.date, scrape.find_line(metric, labels))


def _read_database_gauges(scrapes: Sequence[Scrape], topology: Topology) -> Iterator[ParameterFit]:
    """Yield the largest database and the smallest quota: one full member raises NOSPACE for the whole cluster."""
    group = next((g for g in topology.raft_groups if g.engine == "etcd"), None)
    for quantity, metric, pick_worst in (("database-size", DATABASE_SIZE, max), ("quota", QUOTA, min)):
        scrapes_by_value = {
            scrape.get_value(metric): scrape for scrape in scrapes if 0 < scrape.get_value(metric) < math.inf
        }
        if group and scrapes_by_value:
            value = pick_worst(scrapes_by_value)
            scrape = scrapes_by_value[value]
            exact = Estimate(value, value, value)
            evidence = (_cite(scrape, metric, 1),)
            name = f"raft.{group.name}.{quantity}"
            yield ParameterFit(
                name, Distribution.constant(value), "B", "value", exact, method="gauge", evidence=evidence
            )


def _fit_disk_latency(
    scrape: Scrape, table: Parameters, metric: str, quantity: str, meaning: str
) -> Iterator[ParameterFit | UnfittedParameter]:
    name = f"machine.{scrape.machine}.{quantity}"
    for labels, histogram in scrape.extract_histograms(metric).items():
        evidence = _cite(scrape, metric, histogram.count, labels)
        try:
            histogram_fit = fit_histogram(histogram)
        except SparseHistogramError as error:
            yield UnfittedParameter(name, str(error), str(evidence))
            return
        yield _build_fit(name, histogram_fit, (evidence,), table, meaning)
        return
    yield UnfittedParameter(name, f"the /metrics scrape has no {metric}", scrape.file)


def _build_fit(
    name: str,
    histogram_fit: HistogramFit,
    evidence: tuple[FitEvidence, ...],
    table: Parameters,
    meaning: str,
    scale: float = 1.0,
    note: str = "",
) -> ParameterFit:
    interval, p99 = _scale(histogram_fit.median, scale), _scale(histogram_fit.p99, scale)
    value = histogram_fit.value.scaled(scale)
    value = Distribution(value.kind, round_significant(value.a), value.b)
    warning = ""
    if (distance := histogram_fit.goodness.distance) >= 0.05:
        warning = (
            f"; the fit is off by {distance:.0%} at a bucket boundary, so high percentiles are unreliable"
        )
    method = (
        f"{value.kind} by interval-censored maximum likelihood over the buckets and the sum{note}; "
        f"99th percentile {p99} s{warning}"
    )
    return ParameterFit(
        name, value, "s", "median", interval, method, evidence,
        table.rows.get(name), histogram_fit.goodness, meaning,
    )  # fmt: skip


def _scale(estimate: Estimate, factor: float) -> Estimate:
    return replace(
        estimate, low=estimate.low * factor, mid=estimate.mid * factor, high=estimate.high * factor
    )


def _find_latency_parameter(
    scrape: Scrape, labels: Labels, members: Mapping[str, str], topology: Topology
) -> tuple[str, UnfittedParameter | None]:
    """Return the name of the link or local latency parameter for a peer, or the reason that none applies."""
    peer = dict(labels).get("To", "")
    peer_machine = members.get(peer, "")
    location = f"{scrape.file}:{scrape.find_line(PEER_RTT, labels)}"
    if not peer_machine:
        return "", UnfittedParameter(
            f"link.{scrape.machine}--{peer}.latency",
            f"etcd peer {peer} does not match the server ID of any scrape; scrape every member",
            location,
        )
    link = topology.link_between(scrape.machine, peer_machine)
    if link is not None:
        return f"link.{link.name}.latency", None
    if topology.machine(scrape.machine).place == topology.machine(peer_machine).place:
        return "local.latency", None
    return "", UnfittedParameter(
        f"link.{scrape.machine}--{peer_machine}.latency",
        "the spec has no link between these machines",
        location,
    )


def _fit_link_latency(
    name: str, entries: list[tuple[Scrape, Labels, Histogram]], topology: Topology, table: Parameters
) -> Iterator[ParameterFit | UnfittedParameter]:
    """Fit a link's combined histograms. Latency is half the round trip, minus the tunnel's overhead."""
    evidence = tuple(
        _cite(scrape, PEER_RTT, histogram.count, labels) for scrape, labels, histogram in entries
    )
    try:
        histogram_fit = fit_histogram(merge_histograms(histogram for _, _, histogram in entries))
    except (SparseHistogramError, ValueError) as error:
        yield UnfittedParameter(name, str(error), "; ".join(str(e) for e in evidence))
        return
    tunnel_s = table.value("kubespan.added-latency") if topology.overlay else 0.0
    one_way_s = histogram_fit.value.mean / 2
    # Subtract the tunnel's overhead, but never more than half of the measured latency.
    scale = 0.5 * max((one_way_s - tunnel_s) / one_way_s, 0.5)
    note = (
        "; one-way latency is estimated as half the round-trip time between etcd peers (including processing)"
        + (", minus the latency that KubeSpan adds" if tunnel_s else "")
    )
    yield _build_fit(name, histogram_fit, evidence, table, "one-way latency in seconds", scale, note)


def merge_histograms(histograms: Iterable[Histogram]) -> Histogram:
    """Add histograms bucket by bucket.

    Raises
    ------
    ValueError
        Their buckets differ.
    """
    histogram_list = list(histograms)
    if len({h.edges for h in histogram_list}) != 1:
        raise ValueError("the scraped histograms have different buckets and cannot be combined")
    counts = tuple(sum(column) for column in zip(*(h.counts for h in histogram_list), strict=True))
    return Histogram(histogram_list[0].edges, counts, math.fsum(h.total for h in histogram_list))


def _fit_leader_change_rate(
    scrapes: Sequence[Scrape], topology: Topology
) -> Iterator[ParameterFit | UnfittedParameter]:
    """Fit the leader change rate to the scrape that covers the longest period."""
    group = next((g for g in topology.raft_groups if g.engine == "etcd"), None)
    usable_scrapes = [
        s for s in scrapes if math.isfinite(s.get_value(LEADER_CHANGES)) and math.isfinite(s.exposure)
    ]
    if group is None or not usable_scrapes:
        return
    name = f"raft.{group.name}.leader-changes"
    scrape = max(usable_scrapes, key=lambda s: s.exposure)
    # etcd counts the first leader that a member sees as a change.
    initial_changes = 0 if math.isfinite(scrape.since) else 1
    changes = max(round(scrape.get_value(LEADER_CHANGES)) - initial_changes, 0)
    evidence = _cite(scrape, LEADER_CHANGES, changes)
    if scrape.exposure < MIN_EXPOSURE_S:
        yield UnfittedParameter(
            name,
            f"the scrape covers only {scrape.exposure:.0f} s; estimating the leader change rate needs at least an hour",
            str(evidence),
        )
        return
    rate = RatePrior(0.5, 0.0).estimate_posterior(changes, scrape.exposure)
    yield ParameterFit(
        name,
        Distribution.constant(round_significant(rate.mid)),
        "1/s",
        "rate",
        replace(rate, method="Gamma posterior, Jeffreys prior"),
        f"{changes} leader changes in {scrape.exposure:.0f} s",
        (evidence,),
        meaning="leader changes per second (informational; not used by the simulator)",
    )
