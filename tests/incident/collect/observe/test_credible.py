"""Test reclassification of Talos-only outages, second etcd clusters and Omni failures."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.watching import BEGINS_S, END_S, MACHINES, MASTERS, REFUSES, SILENT, Changes, kept, situation
from meshlab.incident.advise.condition import Condition
from meshlab.incident.advise.watched import document
from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.collect.observe.samples import read_samples
from meshlab.incident.look import looked
from meshlab.incident.rank.joined import explained
from meshlab.incident.record import SAMPLES, from_samples
from meshlab.incident.report.actions import NOT_THROUGH_OMNI, actions
from meshlab.incident.report.formatting import answer_line, unasked_line
from meshlab.model import State, Topology

pytestmark = pytest.mark.usefixtures("shared_simulations")


def without_talos(machine: str) -> Changes:
    return {(probe, machine): SILENT for probe in ("machine", "etcd", "mesh")}


@pytest.mark.parametrize(
    "machine", ["master-1", "master-2", "worker-1"], ids=["leader", "follower", "worker"]
)
def test_a_machine_whose_pods_answer_is_not_called_lost(cluster: Topology, machine: str) -> None:
    incident = from_samples(situation(without_talos(machine)), cluster, "night")
    first = document(explained(incident), incident.timeline, cluster)["causes"][0]
    assert (first["kind"], first["components"]) == ("talos-away", [machine])
    assert {entry.state for entry in incident.timeline.intervals} == {State.UP}


def test_a_little_lateness_does_not_hide_a_talos_that_stays_silent(cluster: Topology) -> None:
    late: Changes = {
        ("chain", name): lambda time: {"waited_s": 0.3 if 60 < time < 68 else 0.02}
        for name in ("solana", "ethereum", "tron")
    }
    incident = from_samples(situation({**without_talos("worker-1"), **late}), cluster, "night")
    first, second, *_ = document(explained(incident), incident.timeline, cluster)["causes"]
    assert (first["kind"], second["kind"]) == ("talos-away", "slow-path")


def test_an_outage_comes_first_and_is_said_not_to_explain_it(cluster: Topology) -> None:
    lost: Changes = {**without_talos("master-2"), ("vault", "master-2"): SILENT}
    incident = from_samples(situation({**without_talos("worker-1"), **lost}), cluster, "night")
    explanation = explained(incident)
    fact = "the Talos API of worker-1 is unresponsive, but its pods respond"
    first = document(explanation, incident.timeline, cluster)["causes"][0]
    assert (first["kind"], first["components"]) == ("machine-lost", ["master-2"])
    assert first["against"][0]["text"] == fact and f"unexplained: {fact}" in answer_line(explanation)


def test_the_advisor_counts_it_as_there_and_says_what_it_could_not_ask(cluster: Topology) -> None:
    condition, (caveat,) = looked(situation(without_talos("master-2")), cluster)
    assert condition == Condition() and "master-2" in caveat


def test_it_is_lost_from_when_its_pods_fall_silent_too(cluster: Topology) -> None:
    later = (BEGINS_S + END_S) / 2
    changes = {
        **without_talos("master-2"),
        ("vault", "master-2"): lambda time: SILENT if time > later else {},
    }
    outage = observed(situation(changes), cluster).of("master-2")[-1]
    assert outage.state is State.UNREACHABLE and outage.start == pytest.approx(later, abs=4.0)


def test_a_machine_whose_pods_come_back_first_was_away_until_then(cluster: Topology) -> None:
    later = (BEGINS_S + END_S) / 2
    changes = {
        **without_talos("master-2"),
        ("vault", "master-2"): lambda time: SILENT if time < later else {},
    }
    assert observed(situation(changes), cluster).downtime("master-2") == pytest.approx(
        later - BEGINS_S, abs=5.0
    )


def test_members_are_not_taken_for_removed_by_the_list_of_a_second_etcd(cluster: Topology) -> None:
    second_cluster = {"member_id": "f00d", "leader": "f00d", "term": 9, "voters": ["f00d"], "learners": []}
    samples = situation({("etcd", "master-3"): second_cluster})
    condition, _ = looked(samples, cluster)
    assert (condition.down, dict(condition.states)) == ((), {"master-3": "idle-etcd"})
    facts = from_samples(samples, cluster, "night").findings
    assert [(entry.fault, entry.component) for entry in facts if entry.fault] == [
        ("second-cluster", "master-3")
    ]


def test_an_etcd_that_is_restored_with_other_ids_is_no_second_one(cluster: Topology) -> None:
    def make_restored_status(name: str) -> dict[str, object]:
        return {
            "member_id": f"new-{name}",
            "leader": "new-master-1",
            "term": 9,
            "voters": [f"new-{entry}" for entry in MASTERS],
        }

    timeline = observed(situation({("etcd", name): make_restored_status(name) for name in MASTERS}), cluster)
    assert timeline.state_at("etcd", END_S - 1.0) is State.UP


def starved(seconds: float) -> Callable[[float], float]:
    return lambda time: seconds if time >= BEGINS_S else 0.0


def lost(*machines: str) -> Changes:
    return {(probe, name): SILENT for name in machines for probe in ("machine", "etcd", "mesh", "vault")}


@pytest.mark.parametrize("delay_s", [2.0, 2.6, 9.0], ids=["half are late", "most are late", "all are late"])
def test_a_starved_omni_is_not_taken_for_a_broken_cluster(
    cluster: Topology, delay_s: float, tmp_path: Path
) -> None:
    samples = read_samples(kept(situation({}, omni_s=starved(delay_s)), tmp_path) / SAMPLES)
    incident = from_samples(samples, cluster, "night")
    explanation = explained(incident)
    first = document(explanation, incident.timeline, cluster)["causes"][0]
    assert (first["kind"], first["components"]) == ("provider-away", ["omni"])
    assert unasked_line(explanation) and unasked_line(explanation) in answer_line(explanation)
    (urgent,) = (entry for entry in actions(incident, explanation, ()) if entry.kind in ("now", "wake"))
    assert urgent.text == NOT_THROUGH_OMNI.text and urgent.evidence


def test_a_machine_that_alone_is_never_heard_through_a_slow_omni_is_silent(cluster: Topology) -> None:
    timeline = observed(situation(lost("master-2"), omni_s=starved(2.0)), cluster)
    assert [name for name in MACHINES if timeline.downtime(name)] == ["master-2"]
    assert timeline.downtime("master-2") == pytest.approx(END_S - BEGINS_S, abs=5.0)


def test_machines_that_a_prompt_omni_does_not_hear_are_silent(cluster: Topology) -> None:
    chains = {("chain", name): SILENT for name in ("solana", "ethereum", "tron")}
    timeline = observed(situation({**lost(*MACHINES), **chains}, omni_s=starved(0.3)), cluster)
    assert {timeline.state_at(name, END_S - 5.0) for name in MACHINES} == {State.UNREACHABLE}


def test_errors_of_what_stands_before_an_omni_that_is_away_are_not_the_clusters(cluster: Topology) -> None:
    components_by_probe = {
        "vault": MASTERS,
        "chain": ("solana", "ethereum", "tron"),
        "kubernetes-api": ("kubernetes-api",),
    }
    gateway = {(probe, name): REFUSES for probe in components_by_probe for name in components_by_probe[probe]}
    talos = {(probe, name): SILENT for probe in ("machine", "etcd", "mesh") for name in MACHINES}
    failures = {**gateway, **talos, ("management", "management"): SILENT}
    timeline = observed(situation(failures, omni_s=starved(0.0)), cluster)
    assert {entry.component for entry in timeline.intervals if entry.state is not State.UP} == {"management"}


def test_an_omni_that_is_not_on_the_way_excuses_nobody(cluster: Topology) -> None:
    samples = replace(situation({}, omni_s=starved(9.0)), through_omni=False)
    assert observed(samples, cluster).state_at("master-1", END_S - 5.0) is State.UNREACHABLE


def test_the_advisor_says_whom_it_counts_without_having_heard_them(cluster: Topology) -> None:
    condition, caveats = looked(situation({}, omni_s=starved(9.0)), cluster)
    assert condition == Condition()
    assert any(caveat.startswith(", ".join(MACHINES)) and "assumed" in caveat for caveat in caveats)
