"""A plain sampler of the months in which a service misses an objective. It uses no fault tree.

A history is an array with the start and end of each outage, in seconds.
"""

from __future__ import annotations

import numpy as np

from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.components import Reliability, Uplink
from meshlab.simulate.parameters import Parameters

YEAR_S = 31_557_600
MONTH_S = YEAR_S / 12


def draw_outages(reliability, years: int, rng):
    """Return one component's history: an exponential time until each failure, then its repair."""
    if not reliability or not reliability.rate:
        return np.empty((0, 2))
    repairs = reliability.repair.sample(rng, round(reliability.rate * YEAR_S * years * 1.2) + 20)
    ends = np.cumsum(rng.exponential(1 / reliability.rate, repairs.size) + repairs)
    return np.column_stack([ends - repairs, ends])


def find_overlaps(count: int, histories):
    """Return the periods in which at least `count` outages are in progress."""
    outages = np.concatenate(histories)
    order = np.argsort(outages.ravel(), kind="stable")
    is_down = np.cumsum(np.tile([1, -1], len(outages))[order]) >= count
    return outages.ravel()[order][np.diff(is_down, prepend=False)].reshape(-1, 2)


def sum_by_month(history, years: int):
    """Return the seconds of downtime in each month."""
    ends = np.cumsum(history[:, 1] - history[:, 0])
    totals = np.column_stack([np.append(0, ends[:-1]), ends])
    return np.diff(np.interp(np.arange(12 * years + 1) * MONTH_S, history.ravel(), totals.ravel()))


def get_missed_share(monthly_downtime, objective: float) -> float:
    return float(np.mean(monthly_downtime > (1 - objective) * MONTH_S))


def sample_chain(cluster, name: str, years: int = 20_000, seed: int = 0):
    """Return a chain's downtime in each month. Its replicas are on bare metal, with one data disk each.

    A site that states no uplinks reaches the internet through its first link to another site.
    """
    rng = np.random.default_rng(seed)
    chain = cluster[name]
    speeds = estimate_recovery(cluster, chain)
    parameters = Parameters.defaults()

    def add_recovery(history, boot_s: float | None = None, disk_share: float = 0.0):
        start, end = history.T
        count = len(history)
        ready = end if boot_s is None else end + boot_s + speeds.warm_restart.sample(rng, count)
        lag = np.maximum(0, (ready - start) * speeds.block_rate - speeds.health_limit)
        resync_s = speeds.resync.sample(rng, count)
        in_sync = ready + np.minimum(lag / (speeds.catch_up.sample(rng, count) - speeds.block_rate), resync_s)
        lost_disk = rng.random(count) < disk_share
        return np.column_stack([start, np.where(lost_disk, end + (boot_s or 0) + resync_s, in_sync)])

    def draw(component):
        return draw_outages(component.reliability, years, rng)

    machines = [cluster.machine(machine) for machine in chain.machines]
    site_outages = {}
    for machine in {machine.site: machine for machine in machines}.values():
        site = machine.site
        uplinks = [uplink for uplink in cluster.get_components(Uplink) if uplink.site == site]
        uplinks = (
            uplinks or [link for link in cluster.links if link.a != link.b and site in (link.a, link.b)][:1]
        )
        offline = find_overlaps(len(uplinks), [draw(uplink) for uplink in uplinks])
        site_outages[site] = [add_recovery(offline), add_recovery(draw(cluster[site]), machine.boot.mean)]

    restart_starts = rng.uniform(0, years * YEAR_S, rng.poisson(chain.planned_restarts * years * YEAR_S))
    restart_starts.sort()
    stops = parameters.distribution("pod.restart")
    rollouts = np.column_stack([np.zeros_like(restart_starts), stops.sample(rng, restart_starts.size)])
    steps_s = np.column_stack([add_recovery(rollouts, 0.0)[:, 1] for _ in machines])
    # A rollout waits for the one before, and each replica for the one before.
    elapsed_s = np.cumsum(steps_s.sum(axis=1)) - steps_s.sum(axis=1)
    restart_starts = elapsed_s + np.maximum.accumulate(restart_starts - elapsed_s)
    step_ends = restart_starts[:, None] + np.cumsum(steps_s, axis=1)

    # Every replica runs the same clients.
    rate = parameters.value(f"{chain.role}.software-faults") / YEAR_S
    software = Reliability(rate, parameters.distribution("chain.software-repair"))
    faults = add_recovery(draw_outages(software, years, rng), 0.0)
    rate = parameters.value("chain.bad-changes") / YEAR_S
    changes = draw_outages(Reliability(rate, parameters.distribution("chain.bad-change-repair")), years, rng)

    replicas = []
    for i, machine in enumerate(machines):
        disk_share = parameters.value("disk.yearly-loss") / (machine.reliability.rate * YEAR_S)
        failures = add_recovery(draw(machine), machine.boot.mean, disk_share)
        restarts = np.column_stack([step_ends[:, i] - steps_s[:, i], step_ends[:, i]])
        replicas.append(find_overlaps(1, [*site_outages[machine.site], failures, restarts, faults, changes]))
    return sum_by_month(find_overlaps(len(machines) - chain.min_ready + 1, replicas), years)
