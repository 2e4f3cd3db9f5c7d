"""Drains: evictions, disruption budgets, volumes and admission webhooks."""

from __future__ import annotations

import math
from dataclasses import replace

import pytest

from meshlab.model import State
from meshlab.model.constraints import DisruptionBudget, PodAffinity, Webhook
from meshlab.model.spec import reference
from meshlab.simulate.scenario.scenario import Fault
from support.maintenance import ATTACH_S, BOOT_S, DETACH_S, list_outages, run_once
from support.workload_clusters import make_app, make_rack

DRAIN = Fault.drain("w0", at=100, lasts=1000)
ONE_AT_A_TIME = DisruptionBudget(max_unavailable=1)


@pytest.mark.parametrize(
    ("fields", "ready_at"),
    [
        ({}, 107),
        ({"volume": "network"}, 107),
        ({"controller": "statefulset"}, 127),
        ({"volume": "attached"}, 127 + DETACH_S + ATTACH_S),
        ({"volume": "zonal", "controller": "statefulset"}, 127 + DETACH_S + ATTACH_S),
        ({"storage": 1e9}, 1107),
        ({"node_selector": "kubernetes.io/hostname=w0"}, 1107),
        ({"node_selector": "kubernetes.io/hostname=w0", "tolerations": ("*",)}, 107),
        ({"controller": "none"}, 3600),
    ],
)
def test_a_single_pod_is_down_until_its_replacement_is_ready(fields: dict, ready_at: float) -> None:
    timeline = run_once(make_rack(make_app("app", "w0", startup=7, grace_period=20, **fields)), DRAIN)
    assert list_outages(timeline, "app") == [(100, ready_at)]
    assert [(node.outcome, node.drained_at) for node in timeline.nodes] == [("done", 120)]


@pytest.mark.parametrize("controller", ["daemonset", "static"])
def test_node_bound_pods_stay(controller: str) -> None:
    timeline = run_once(make_rack(make_app("agent", "w0", controller=controller)), DRAIN)
    assert [interval.state for interval in timeline.get_intervals("agent")] == [State.UP]
    assert timeline.nodes[0].drained_at == 100


def test_a_budget_spaces_evictions_by_whole_retry_periods() -> None:
    web = make_app("web", "w0 w0 w0", startup=7, grace_period=2)
    assert list_outages(run_once(make_rack(web), DRAIN), "web") == [(100, 107)]
    timeline = run_once(make_rack(replace(web, disruption_budget=ONE_AT_A_TIME)), DRAIN)
    assert list_outages(timeline, "web") == []
    assert timeline.nodes[0].drained_at == 122
    assert [(b.budget, b.start, b.end, b.is_cleared) for b in timeline.blocks] == [
        ("default/web", 100, 120, True)
    ]


@pytest.mark.parametrize(
    ("fault", "outcome", "end"),
    [
        (Fault.drain("w0", 100), "unfinished", math.inf),
        (Fault.drain("w0", 100, timeout=62), "timed-out", 162),
        (DRAIN, "cancelled", 1100),
    ],
)
def test_a_budget_without_slack_blocks_the_drain(fault: Fault, outcome: str, end: float) -> None:
    database = make_app("db", "w0", disruption_budget=DisruptionBudget(min_available=1, name="keep"))
    timeline = run_once(make_rack(database, make_app("web", "w0")), fault)
    (block,) = timeline.blocks
    assert (block.machine, block.workload, block.budget) == ("w0", "db", "default/keep")
    assert (block.start, block.end, block.is_cleared) == (100, end, False)
    assert timeline.nodes[0].outcome == outcome
    assert timeline.downtime("db") == 0 < timeline.downtime("web")


def test_a_pending_replacement_blocks_the_next_drain_until_the_uncordon() -> None:
    spread = {"anti_affinity": (PodAffinity("node"),), "disruption_budget": ONE_AT_A_TIME}
    timeline = run_once(
        make_rack(make_app("web", "w0 w1 w2", startup=7, **spread)), DRAIN, Fault.drain("w1", 200)
    )
    (block,) = timeline.blocks
    assert (block.machine, block.start, block.end) == ("w1", 200, 1110)
    assert "anti-affinity" in block.detail and "cordoned" in block.detail


def test_workloads_share_a_budget_by_namespace_and_name() -> None:
    shared = {"disruption_budget": replace(ONE_AT_A_TIME, name="mon"), "startup": 12}
    monitors = make_app("mon-a", "w0", **shared), make_app("mon-b", "w0", **shared)
    timeline = run_once(make_rack(*monitors, make_app("other", "w0", namespace="other", **shared)), DRAIN)
    assert [list_outages(timeline, name) for name in ("mon-a", "mon-b", "other")] == [
        [(100, 112)],
        [(115, 127)],
        [(100, 112)],
    ]


@pytest.mark.parametrize(
    ("crashed", "evicts_unhealthy", "is_drained"),
    [("w0", False, True), ("w0 w1", False, False), ("w0 w1", True, True), ("w1", True, False)],
)
def test_an_unready_pod_is_evicted_while_the_budget_is_met(
    crashed: str, evicts_unhealthy: bool, is_drained: bool
) -> None:
    budget = replace(ONE_AT_A_TIME, evicts_unhealthy=evicts_unhealthy)
    crashes = [Fault.fail("web", 50, machine=machine) for machine in crashed.split()]
    timeline = run_once(make_rack(make_app("web", "w0 w1 w2", disruption_budget=budget)), DRAIN, *crashes)
    assert (timeline.nodes[0].outcome == "done") == is_drained


@pytest.mark.parametrize(("failed_at", "is_blocked"), [(90, False), (20, True)])
def test_a_budget_counts_a_failed_node_only_once_it_is_unknown(failed_at: float, is_blocked: bool) -> None:
    topology = make_rack(make_app("web", "w0 w1", disruption_budget=ONE_AT_A_TIME))
    assert bool(run_once(topology, DRAIN, Fault.fail("w1", failed_at)).blocks) == is_blocked


def test_the_drain_of_a_failed_node_waits_for_its_kubelet() -> None:
    topology = make_rack(make_app("web", "w0", startup=7, grace_period=1))
    timeline = run_once(topology, DRAIN, Fault.fail("w0", 90, 500))
    assert list_outages(timeline, "web") == [(90, 107)]
    assert [(block.reason, block.workload) for block in timeline.blocks] == [("pod-terminating", "web")]
    assert timeline.nodes[0].drained_at == pytest.approx(590 + BOOT_S, abs=1)


def test_a_drain_waits_for_the_api() -> None:
    timeline = run_once(make_rack(make_app("web", "w0")), DRAIN, Fault.fail("etcd", 50, 500))
    assert [block.reason for block in timeline.blocks] == ["api-unavailable"]
    assert 550 < timeline.nodes[0].cordoned_at == list_outages(timeline, "web")[0][0]


def test_replacements_wait_for_the_webhook_and_the_next_retry() -> None:
    webhook = make_app("policy", "w0", startup=25, namespace="policy", webhooks=(Webhook(("default",)),))
    timeline = run_once(make_rack(webhook, make_app("web", "w0", startup=7, grace_period=60)), DRAIN)
    assert list_outages(timeline, "policy") == [(100, 125)]
    # The backoff doubles from 5 ms, so the attempts around 25 s are after 20.5 s and 41 s.
    assert list_outages(timeline, "web") == [(100, pytest.approx(100 + 41 + 7, abs=0.1))]


@pytest.mark.parametrize(("machines", "recovers"), [("w0", False), ("w0 w1", True)])
@pytest.mark.parametrize("fault", [DRAIN, Fault.fail("w0", 100, 1000)])
def test_a_webhook_that_checks_its_only_pod_never_recovers(
    fault: Fault, machines: str, recovers: bool
) -> None:
    timeline = run_once(
        make_rack(make_app("policy", machines, webhooks=(Webhook(),)), make_app("web", "w0")), fault
    )
    assert (timeline.state_at("web", 3599) is State.UP) == recovers
    assert any(event.kind == "admission" for event in timeline.events) != recovers


def test_a_chain_node_restarts_after_the_uncordon_and_catches_up() -> None:
    timeline = run_once(reference(), Fault.drain("worker-2", 100, 1000))
    assert [(i.state, i.start) for i in timeline.get_intervals("ethereum")[1:3]] == [
        (State.DOWN, 100),
        (State.SYNCING, 1100),
    ]
    assert timeline.downtime("solana") == 0


def test_the_budget_of_a_chain_workload_blocks_its_drain() -> None:
    cluster = reference()
    guarded = replace(cluster.workload("ethereum"), disruption_budget=DisruptionBudget(min_available=1))
    timeline = run_once(cluster.with_component(guarded), Fault.drain("worker-2", 100))
    assert [block.workload for block in timeline.blocks] == ["ethereum"]
    assert timeline.downtime("ethereum") == 0


def test_a_drained_control_plane_node_keeps_etcd_and_loses_vault() -> None:
    timeline = run_once(reference(), Fault.drain("master-1", 100), Fault.drain("master-2", 200))
    assert [timeline.state_at(name, 3000) for name in ("etcd", "vault")] == [State.UP, State.DEGRADED]
    assert [(block.machine, block.workload) for block in timeline.blocks] == [("master-2", "vault-server")]
