"""Yearly downtime of blockchain nodes, against arithmetic and against sampled histories."""

from __future__ import annotations

import math

import numpy as np
import pytest

import meshlab
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.components import Uplink
from meshlab.simulate.availability import availability
from meshlab.simulate.availability.exact.services import DowntimeSolver
from meshlab.simulate.parameters import Parameters
from support.workload_clusters import YEAR_S

REFERENCE = meshlab.reference()
WAN = "us-east-1--dc-1"


def compute_mean(median: float, sigma: float) -> float:
    return median * math.exp(sigma**2 / 2)


@pytest.mark.parametrize(("controller", "evicted"), [("", 0.0), ("StatefulSet/geth", 0.914)])
def test_ethereum_downtime_matches_arithmetic(controller: str, evicted: float) -> None:
    """All times are in minutes. The uplink outages that exceed 350 s evict an imported pod without tolerations."""
    uplink, site, machine = compute_mean(30, 1.2), compute_mean(120, 1), compute_mean(480, 1)
    boot, warm_up, resync = compute_mean(4, 0.4), compute_mean(3, 0.6), compute_mean(588, 0.545)
    fault, change = compute_mean(200, 0.84), compute_mean(36.5, 0.7)
    # Per minute of lag. 3.92 blocks/s is the harmonic mean of the consensus client's rate.
    replay = (1 / 12) / (3.92 - 1 / 12)
    restart = (boot + warm_up) * (1 + replay) - 0.6 * replay  # A node within 0.6 minutes of the head serves.
    recovery = (
        3 * (evicted * (53 / 60 + warm_up) * (1 + replay) + replay * (uplink - 0.6))
        + 0.3 * (restart + replay * site)
        + (0.08 - 0.008) * (restart + replay * machine)
        + 0.008 * (boot + resync)
        + 0.3 * (warm_up + replay * (warm_up + fault - 0.6))
    )
    row = REFERENCE.update("ethereum", object=controller).availability().to_frame().loc["ethereum"]
    assert row.recovery_min_per_year == pytest.approx(recovery, rel=0.01)
    assert row.downtime_min_per_year == pytest.approx(
        3 * uplink + 0.3 * site + 0.08 * machine + 0.3 * fault + 0.333 * change + recovery, rel=0.002
    )
    assert row.outages_per_year == pytest.approx(3 + 0.3 + 0.08 + 0.3 + 0.333, rel=0.002)


def test_a_second_replica_saves_only_the_downtime_of_its_machine() -> None:
    pair = REFERENCE.update("ethereum", machines=["worker-2", "worker-3"])
    result = availability(pair)["ethereum"]
    perfect_machine = availability(REFERENCE.update("worker-2", fails="0/y"))["ethereum"]
    assert result.single_points_of_failure == (WAN, "dc-1")
    assert result.unavailability == pytest.approx(perfect_machine.unavailability, rel=1e-3)


def test_a_client_of_a_chain_waits_for_its_recovery() -> None:
    cluster = REFERENCE.add_workload("indexer", machines=["worker-1"], needs=["solana"], storage="1GB")
    exact = availability(cluster)
    assert exact["indexer"].recovery_unavailability == pytest.approx(
        exact["solana"].recovery_unavailability, rel=1e-3
    )
    compared = DowntimeSolver()(cluster)
    assert compared == pytest.approx({name: result.unavailability for name, result in exact.items()})


def merge(periods):
    merged = []
    for start, end, kind in sorted(periods):
        if merged and start <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]), max(kind, merged[-1][2]))
        else:
            merged.append((start, end, kind))
    return merged


def intersect(histories):
    """Return the periods that all histories share."""
    changes = sorted(c for history in histories for start, end, _ in history for c in ((start, 1), (end, -1)))
    shared = np.flatnonzero(np.cumsum([step for _, step in changes]) == len(histories))
    return [(changes[i][0], changes[i + 1][0], OFFLINE) for i in shared]


OFFLINE, POWERED_OFF, DISK_LOST = range(3)


def sample_downtime(cluster, role: str, years: int, rng) -> tuple[float, float]:
    """Return a chain's downtime per second in one long history, without and with recovery."""
    table = Parameters.defaults()

    def draw_outages(name, kind):
        rates = cluster[name].reliability
        repairs = rates.repair.sample(rng, round(rates.rate * YEAR_S * years * 1.2))
        ends = np.cumsum(rng.exponential(1 / rates.rate, repairs.size) + repairs)
        return [
            (end - repair, end, kind)
            for end, repair in zip(ends.tolist(), repairs.tolist(), strict=True)
            if end < years * YEAR_S
        ]

    shared = intersect([draw_outages(uplink.name, OFFLINE) for uplink in cluster.get_components(Uplink)])
    shared += draw_outages("dc-1", POWERED_OFF)
    block_s, limit = table.value(f"{role}.block-time"), table.value(f"{role}.health-limit")
    draws = {}  # Replicas recover from a shared outage at the same speed.
    stopped, stale = [], []
    for machine in map(cluster.machine, cluster[role].machines):
        disk_share = 0.008 / (machine.reliability.rate * YEAR_S)
        own = [
            (a, b, DISK_LOST if rng.random() < disk_share else kind)
            for a, b, kind in draw_outages(machine.name, POWERED_OFF)
        ]
        outages = merge(shared + own)
        recovery = estimate_recovery(cluster, cluster[role], machine.name)
        speeds = (
            speed.sample(rng, len(outages)).tolist()
            for speed in (recovery.warm_restart, recovery.catch_up, recovery.resync)
        )
        periods = []
        for (start, end, kind), *speed in zip(outages, *speeds, strict=True):
            warm_up_s, rate, resync_s = draws.setdefault(start, speed)
            if kind == OFFLINE:
                ready_at = end + (53 + warm_up_s if cluster[role].object and end - start > 350 else 0)
            else:
                ready_at = end + machine.boot.mean + (0 if kind == DISK_LOST else warm_up_s)
            lag = math.inf if kind == DISK_LOST else max(0, (ready_at - start) / block_s - limit)
            periods.append((start, ready_at + min(resync_s, lag / (rate - 1 / block_s)), kind))
        stopped.append(outages)
        stale.append(merge(periods))
    return tuple(
        sum(b - a for a, b, _ in intersect(histories)) / (years * YEAR_S) for histories in (stopped, stale)
    )


@pytest.mark.parametrize(
    "seed", [*range(4), *(pytest.param(s, marks=pytest.mark.nightly) for s in range(4, 36))]
)
def test_exact_downtime_matches_sampled_histories(seed: int) -> None:
    """The sampling error is about 1.5 %, so a false alarm is rarer than 1 in 1,000."""
    rng = np.random.default_rng(seed)
    role = ("solana", "ethereum", "tron")[seed % 3]

    def draw_rates(yearly: float, hours: float):
        return {
            "fails": f"{yearly * rng.uniform(1, 2):.3f}/y",
            "repair": {"mean": f"{hours * rng.uniform(1, 2):.3f}h"},
        }

    rates = [(4, 1)] if seed % 2 else [(20, 8), (20, 16)]
    uplinks = [{"name": f"isp-{i}", **draw_rates(*pair)} for i, pair in enumerate(rates)]
    cluster = REFERENCE.update("dc-1", uplinks=uplinks, **draw_rates(1, 2))
    cluster = cluster.update(role, machines=["worker-1", "worker-2"][: 1 + seed // 2 % 2])
    cluster = cluster.update("worker-1", **draw_rates(1, 4))
    cluster = cluster.update(
        role, software_faults="0/y", object="StatefulSet/node" if seed % 4 in (1, 2) else ""
    )
    exact = availability(cluster, role)[role]
    stopped, stale = sample_downtime(cluster, role, 2_000, rng)
    print(role, exact.unavailability / stale, exact.recovery_unavailability / (stale - stopped))
    assert exact.unavailability == pytest.approx(stale, rel=0.06)
    assert exact.recovery_unavailability == pytest.approx(stale - stopped, rel=0.10)
