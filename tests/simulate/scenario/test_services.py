"""Service faults on healthy machines: membership, seals, audit logs, Node objects and chain rewinds."""

from __future__ import annotations

from dataclasses import replace

import pytest

from meshlab.model import InputError, State, Timeline, Topology
from meshlab.model.spec import reference
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import parse_scenario

UP = State.UP
DEGRADED = State.DEGRADED
DOWN = State.DOWN


def simulate_timelines(
    *faults: str, cluster: Topology | None = None, horizon: str = "4h"
) -> tuple[Timeline, ...]:
    cluster = cluster or reference()
    text = (
        f"horizon: {horizon}\nleaders: {{etcd: master-1, vault: master-1}}\nfaults: [{', '.join(faults)}]\n"
    )
    return simulate(cluster, parse_scenario(text, cluster), replicates=4, seed=3).timelines


def list_states(timeline: Timeline, component: str) -> list[State]:
    return [interval.state for interval in timeline.get_intervals(component)]


@pytest.mark.parametrize("group", ["etcd", "vault"])
def test_removal_makes_both_other_members_essential(group: str) -> None:
    removed = f"{{at: 1m, remove: {group}, machine: master-3}}"
    for timeline in simulate_timelines(removed, "{at: 10m, fail: master-2}"):
        assert timeline.downtime(group, end=600.0) == 0.0
        assert timeline.state_at(group, 500.0) is DEGRADED
        assert timeline.state_at(group, 700.0) is State.NO_QUORUM


def test_dead_voter_makes_all_members_essential() -> None:
    dead = "{at: 1m, add-voter: etcd, for: 20m}"
    for timeline in simulate_timelines(
        dead, "{at: 5m, fail: etcd, machine: master-2, for: 2m}", "{at: 30m, fail: master-3}"
    ):
        observed = [timeline.state_at("etcd", 60.0 * minute) for minute in (0.5, 4, 6, 15, 25, 35)]
        assert observed == [UP, DEGRADED, State.NO_QUORUM, DEGRADED, UP, DEGRADED]
        assert any(
            "dead voter 1: added as a voter at" in interval.cause
            for interval in timeline.get_intervals("etcd")
        )


def test_last_member_survives_removals_but_not_crashes() -> None:
    templates = ("{{at: 1m, {}: etcd, machine: master-3}}", "{{at: 2m, {}: etcd, machine: master-2}}")
    for timeline in simulate_timelines(*(template.format("remove") for template in templates)):
        assert timeline.downtime("etcd") == 0.0
    for timeline in simulate_timelines(*(template.format("fail") for template in templates)):
        assert timeline.state_at("etcd", 200.0) is State.NO_QUORUM


def test_removed_leader_is_replaced_and_rejoins() -> None:
    for timeline in simulate_timelines(
        "{at: 1m, remove: etcd, machine: master-1, for: 5m}", "{at: 10m, fail: master-2}"
    ):
        assert 0.5 < timeline.downtime("etcd", end=600.0) < 10.0
        assert timeline.state_at("etcd", 500.0) is UP
        assert timeline.state_at("etcd", 700.0) is DEGRADED


def test_manual_seal_needs_operators_even_with_kms() -> None:
    pods = reference().workload("vault-server")
    for timeline in simulate_timelines(
        "{at: 1m, seal: vault}",
        cluster=reference().with_component(replace(pods, seal="awskms")),
        horizon="2d",
    ):
        assert list_states(timeline, "vault") == [UP, State.SEALED, State.NO_LEADER, UP]
        (until,) = {timeline.get_intervals(f"vault on master-{n}")[1].end for n in (1, 2, 3)}
        assert until > 120.0


def test_sealed_standby_degrades_vault() -> None:
    for timeline in simulate_timelines("{at: 1m, seal: vault-server, machine: master-2, for: 10m}"):
        assert [(i.state, i.start) for i in timeline.get_intervals("vault")] == [
            (UP, 0),
            (DEGRADED, 60),
            (UP, 660),
        ]


def test_blocked_audit_log_recovers_without_unseal() -> None:
    for timeline in simulate_timelines("{at: 1m, block-audit: vault, machine: master-1, for: 12m}"):
        assert [(i.state, i.start) for i in timeline.get_intervals("vault")] == [
            (UP, 0),
            (DOWN, 60),
            (UP, 780),
        ]
        assert not [event for event in timeline.events if event.kind in ("leader", "unseal")]


def test_blocked_standby_audit_log_shows_on_failover() -> None:
    full = [f"{{at: 1m, block-audit: vault, machine: master-{n}}}" for n in (2, 3)]
    for timeline in simulate_timelines(*full, "{at: 10m, fail: master-1}"):
        assert list_states(timeline, "vault") == [UP, State.NO_LEADER, DOWN]


def test_deleted_node_loses_pods_until_kubelet_restart() -> None:
    deleted = "{at: 1m, delete-node: worker-3}"
    for timeline in simulate_timelines(deleted):
        _, outage = timeline.get_intervals("tron")
        assert outage.state is DOWN and 100.0 <= outage.start <= 140.0
        assert list_states(timeline, "worker-3") == [UP]
    for timeline in simulate_timelines(deleted, "{at: 30m, restart: kubelet, machine: worker-3}"):
        assert list_states(timeline, "tron") == [UP, DOWN, State.SYNCING, UP]
        assert 1805.0 < timeline.get_intervals("tron")[1].end < 2000.0


def test_deleted_node_keeps_etcd_but_loses_vault() -> None:
    for timeline in simulate_timelines("{at: 1m, delete-node: master-2}"):
        assert list_states(timeline, "etcd") == [UP]
        assert list_states(timeline, "vault") == [UP, DEGRADED]


def test_webhook_outage_affects_only_deleted_pods() -> None:
    refused = "{at: 1m, refuse-pods: kubernetes-api, for: 1h}"
    for timeline in simulate_timelines(refused, "{at: 5m, restart: tron, machine: worker-3}"):
        assert list_states(timeline, "kubernetes-api") == [UP, DEGRADED, UP]
        assert timeline.state_at("tron", 3000.0) is UP
    imported = reference().with_component(replace(reference().workload("tron"), object="StatefulSet/tron"))
    partition = "{at: 5m, partition: [[worker-3], [us-east-1]], for: 10m}"
    for timeline in simulate_timelines(refused, partition, cluster=imported):
        assert timeline.state_at("tron", 3000.0) is DOWN
        assert timeline.state_at("tron", 14_000.0) is UP


def test_rewound_node_replays_lost_blocks() -> None:
    """Four days are 28,800 blocks of 12 s, replayed at 2-6 per second. The other random draws are identical."""
    rewinds = simulate_timelines("{at: 1m, rewind: ethereum, by: 4d}")
    restarts = simulate_timelines("{at: 1m, restart: ethereum, machine: worker-2}")
    for rewound, restarted in zip(rewinds, restarts, strict=True):
        assert 28_800 / 6 < rewound.downtime("ethereum") - restarted.downtime("ethereum") < 28_800 / 1.9


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("seal: etcd", "'seal' does not apply to 'etcd'"),
        ("seal: kubelet, machine: master-1", "'seal' does not apply to 'kubelet'"),
        ("block-audit: solana, machine: worker-1", "available: vault"),
        ("remove: etcd", "needs the member"),
        ("remove: etcd, machine: worker-1", "etcd does not run on worker-1"),
        ("rewind: ethereum", "by: 4d"),
        ("rewind: vault, by: 1h", "only to a blockchain node"),
        ("refuse-pods: etcd", "available: kubernetes-api"),
        ("delete-node: dc-1", "only to a machine"),
    ],
)
def test_invalid_target_is_reported_with_line(fault: str, message: str) -> None:
    with pytest.raises(InputError, match=f"(?s)<scenario>:3.*{message}"):
        parse_scenario(f"horizon: 1h\nfaults:\n  - {{at: 1m, {fault}}}\n", reference())
