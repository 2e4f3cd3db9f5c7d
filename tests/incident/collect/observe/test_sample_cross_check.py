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
    ResponseOverride,
    ResponseOverrides,
    merge_samples,
    record_with_overrides,
)
from meshlab.incident.advise.condition import ClusterCondition
from meshlab.incident.collect.observe.samples import ProbeSample
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.current_state import infer_state_from_samples
from meshlab.incident.report.episode.probes import BEHIND_OMNI
from meshlab.model import State, Topology
from support.sample_incidents import build_incident_from_samples, get_first_cause, load_recording


def fail_talos_probes(machine: str) -> ResponseOverrides:
    return {(probe, machine): TIMED_OUT for probe in ("machine", "etcd", "mesh")}


@pytest.mark.parametrize(
    "machine", ["master-1", "master-2", "worker-1"], ids=["leader", "follower", "worker"]
)
def test_machine_with_responsive_pods_is_not_lost(cluster: Topology, machine: str, tmp_path: Path) -> None:
    samples = record_with_overrides(fail_talos_probes(machine))
    assert get_first_cause(load_recording(samples, cluster, tmp_path)) == ("talos-away", [machine])
    assert {entry.state for entry in samples_to_timeline(samples, cluster).intervals} == {State.UP}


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
    incident = load_recording(record_with_overrides({}, omni_s=make_omni_delay(delay_s)), cluster, tmp_path)
    assert "cause unknown" in incident.title and set(incident.to_frame()["component"]).isdisjoint(MACHINES)
    assert BEHIND_OMNI in incident.notes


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


def time_out_until(end: float) -> Callable[[float], ResponseOverride]:
    return lambda time: TIMED_OUT if time < end else {}


@pytest.mark.parametrize(
    ("keys", "seconds", "is_busy", "down"),
    [
        ([("machine", "worker-1"), ("chain", "tron")], 4.0, False, set()),
        ([("machine", "worker-1"), ("machine", "master-2"), ("chain", "tron")], 5.5, False, set()),
        ([("management", "management")], 15.0, True, set()),
        ([("management", "management")], 15.0, False, {"management"}),
        ([("management", "management")], 40.0, True, {"management"}),
        ([("machine", "worker-1"), ("chain", "solana")], 15.0, True, {"worker-1", "solana"}),
    ],
)
def test_timeouts_of_the_observer_are_no_outage(
    cluster: Topology,
    keys: list[tuple[str, str]],
    seconds: float,
    is_busy: bool,
    down: set[str],
    tmp_path: Path,
) -> None:
    changes = dict.fromkeys(keys, time_out_until(FAULT_START_S + seconds))
    samples = record_with_overrides(changes, omni_s=make_omni_delay(0.0))
    overload = {"late_s": 0.0, "load": 9.5, "cores": 2}
    reports = [ProbeSample("observer", "observer", at, at, "answered", overload) for at in range(0, 90, 5)]
    samples = replace(merge_samples(list(samples.items), reports * is_busy, end=END_S), through_omni=True)
    incident = load_recording(samples, cluster, tmp_path)
    assert set(incident.to_frame()["component"]) == down
    assert set(incident.outages().to_frame().query("verdict == 'down'").index) == down - {"worker-1"}
