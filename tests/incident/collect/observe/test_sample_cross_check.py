"""Test reclassification of Talos-only outages, second etcd clusters and Omni failures."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.probe_samples import (
    END_S,
    FAULT_START_S,
    MACHINES,
    MASTERS,
    REFUSED,
    TIMED_OUT,
    ResponseOverrides,
    record_with_overrides,
    write_recording,
)
from meshlab.incident.advise.condition import ClusterCondition
from meshlab.incident.advise.recorded_causes import serialize_explanation
from meshlab.incident.collect.observe.samples import read_samples
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.current_state import infer_state_from_samples
from meshlab.incident.rank.combined import explain_incident
from meshlab.incident.record import SAMPLES_FILE
from meshlab.incident.report.episode.recorded_actions import BYPASS_OMNI, recommend_actions
from meshlab.incident.report.formatting import answer_line, describe_unprobed_time
from meshlab.model import State, Topology
from support.sample_incidents import build_incident_from_samples

pytestmark = pytest.mark.usefixtures("shared_simulations")


def fail_talos_probes(machine: str) -> ResponseOverrides:
    return {(probe, machine): TIMED_OUT for probe in ("machine", "etcd", "mesh")}


@pytest.mark.parametrize(
    "machine", ["master-1", "master-2", "worker-1"], ids=["leader", "follower", "worker"]
)
def test_machine_with_responsive_pods_is_not_lost(cluster: Topology, machine: str) -> None:
    incident = build_incident_from_samples(
        record_with_overrides(fail_talos_probes(machine)), cluster, "night"
    )
    first = serialize_explanation(explain_incident(incident), incident.timeline, cluster)["causes"][0]
    assert (first["kind"], first["components"]) == ("talos-away", [machine])
    assert {entry.state for entry in incident.timeline.intervals} == {State.UP}


def test_brief_latency_does_not_hide_talos_outage(cluster: Topology) -> None:
    late: ResponseOverrides = {
        ("chain", name): lambda time: {"waited_s": 0.3 if 60 < time < 68 else 0.02}
        for name in ("solana", "ethereum", "tron")
    }
    incident = build_incident_from_samples(
        record_with_overrides({**fail_talos_probes("worker-1"), **late}), cluster, "night"
    )
    first, second, *_ = serialize_explanation(explain_incident(incident), incident.timeline, cluster)[
        "causes"
    ]
    assert (first["kind"], second["kind"]) == ("talos-away", "slow-path")


def test_machine_loss_outranks_talos_outage(cluster: Topology) -> None:
    lost: ResponseOverrides = {**fail_talos_probes("master-2"), ("vault", "master-2"): TIMED_OUT}
    incident = build_incident_from_samples(
        record_with_overrides({**fail_talos_probes("worker-1"), **lost}), cluster, "night"
    )
    explanation = explain_incident(incident)
    fact = "the Talos API of worker-1 is unresponsive, but its pods respond"
    first = serialize_explanation(explanation, incident.timeline, cluster)["causes"][0]
    assert (first["kind"], first["components"]) == ("machine-lost", ["master-2"])
    assert first["against"][0]["text"] == fact and f"unexplained: {fact}" in answer_line(explanation)


def test_advisor_counts_machine_as_up_with_caveat(cluster: Topology) -> None:
    condition, (caveat,) = infer_state_from_samples(
        record_with_overrides(fail_talos_probes("master-2")), cluster
    )
    assert condition == ClusterCondition() and "master-2" in caveat


def test_machine_is_lost_once_pods_stop_responding(cluster: Topology) -> None:
    later = (FAULT_START_S + END_S) / 2
    changes = {
        **fail_talos_probes("master-2"),
        ("vault", "master-2"): lambda time: TIMED_OUT if time > later else {},
    }
    outage = samples_to_timeline(record_with_overrides(changes), cluster).get_intervals("master-2")[-1]
    assert outage.state is State.UNREACHABLE and outage.start == pytest.approx(later, abs=4.0)


def test_downtime_ends_when_pods_recover(cluster: Topology) -> None:
    later = (FAULT_START_S + END_S) / 2
    changes = {
        **fail_talos_probes("master-2"),
        ("vault", "master-2"): lambda time: TIMED_OUT if time < later else {},
    }
    assert samples_to_timeline(record_with_overrides(changes), cluster).downtime("master-2") == pytest.approx(
        later - FAULT_START_S, abs=5.0
    )


def test_second_etcd_does_not_remove_members(cluster: Topology) -> None:
    second_cluster = {"member_id": "f00d", "leader": "f00d", "term": 9, "voters": ["f00d"], "learners": []}
    samples = record_with_overrides({("etcd", "master-3"): second_cluster})
    condition, _ = infer_state_from_samples(samples, cluster)
    assert (condition.down, dict(condition.states)) == ((), {"master-3": "idle-etcd"})
    facts = build_incident_from_samples(samples, cluster, "night").findings
    assert [(entry.fault, entry.component) for entry in facts if entry.fault] == [
        ("second-cluster", "master-3")
    ]


def test_restored_etcd_is_not_a_second_cluster(cluster: Topology) -> None:
    def make_restored_status(name: str) -> dict[str, object]:
        return {
            "member_id": f"new-{name}",
            "leader": "new-master-1",
            "term": 9,
            "voters": [f"new-{entry}" for entry in MASTERS],
        }

    timeline = samples_to_timeline(
        record_with_overrides({("etcd", name): make_restored_status(name) for name in MASTERS}), cluster
    )
    assert timeline.state_at("etcd", END_S - 1.0) is State.UP


def make_omni_delay(seconds: float) -> Callable[[float], float]:
    return lambda time: seconds if time >= FAULT_START_S else 0.0


def fail_all_probes(*machines: str) -> ResponseOverrides:
    return {(probe, name): TIMED_OUT for name in machines for probe in ("machine", "etcd", "mesh", "vault")}


@pytest.mark.parametrize("delay_s", [2.0, 2.6, 9.0], ids=["half are late", "most are late", "all are late"])
def test_overloaded_omni_is_not_a_cluster_failure(cluster: Topology, delay_s: float, tmp_path: Path) -> None:
    samples = read_samples(
        write_recording(record_with_overrides({}, omni_s=make_omni_delay(delay_s)), tmp_path) / SAMPLES_FILE
    )
    incident = build_incident_from_samples(samples, cluster, "night")
    explanation = explain_incident(incident)
    first = serialize_explanation(explanation, incident.timeline, cluster)["causes"][0]
    assert (first["kind"], first["components"]) == ("provider-away", ["omni"])
    assert describe_unprobed_time(explanation) and describe_unprobed_time(explanation) in answer_line(
        explanation
    )
    (urgent,) = (entry for entry in recommend_actions(incident, explanation) if entry.kind in ("now", "wake"))
    assert urgent.text == BYPASS_OMNI.text and urgent.evidence


def test_single_outage_is_detected_through_slow_omni(cluster: Topology) -> None:
    timeline = samples_to_timeline(
        record_with_overrides(fail_all_probes("master-2"), omni_s=make_omni_delay(2.0)), cluster
    )
    assert [name for name in MACHINES if timeline.downtime(name)] == ["master-2"]
    assert timeline.downtime("master-2") == pytest.approx(END_S - FAULT_START_S, abs=5.0)


def test_total_outage_is_detected_through_healthy_omni(cluster: Topology) -> None:
    chains = {("chain", name): TIMED_OUT for name in ("solana", "ethereum", "tron")}
    timeline = samples_to_timeline(
        record_with_overrides({**fail_all_probes(*MACHINES), **chains}, omni_s=make_omni_delay(0.3)), cluster
    )
    assert {timeline.state_at(name, END_S - 5.0) for name in MACHINES} == {State.UNREACHABLE}


def test_omni_gateway_errors_are_not_cluster_errors(cluster: Topology) -> None:
    components_by_probe = {
        "vault": MASTERS,
        "chain": ("solana", "ethereum", "tron"),
        "kubernetes-api": ("kubernetes-api",),
    }
    gateway = {(probe, name): REFUSED for probe in components_by_probe for name in components_by_probe[probe]}
    talos = {(probe, name): TIMED_OUT for probe in ("machine", "etcd", "mesh") for name in MACHINES}
    failures = {**gateway, **talos, ("management", "management"): TIMED_OUT}
    timeline = samples_to_timeline(record_with_overrides(failures, omni_s=make_omni_delay(0.0)), cluster)
    assert {entry.component for entry in timeline.intervals if entry.state is not State.UP} == {"management"}


def test_slow_omni_is_ignored_in_direct_mode(cluster: Topology) -> None:
    samples = replace(record_with_overrides({}, omni_s=make_omni_delay(9.0)), through_omni=False)
    assert samples_to_timeline(samples, cluster).state_at("master-1", END_S - 5.0) is State.UNREACHABLE


def test_advisor_lists_machines_assumed_up(cluster: Topology) -> None:
    condition, caveats = infer_state_from_samples(
        record_with_overrides({}, omni_s=make_omni_delay(9.0)), cluster
    )
    assert condition == ClusterCondition()
    assert any(caveat.startswith(", ".join(MACHINES)) and "assumed" in caveat for caveat in caveats)
