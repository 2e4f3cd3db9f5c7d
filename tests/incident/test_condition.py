"""Tests of the cluster condition at the end of a recording, and of the resulting advice."""

from __future__ import annotations

from collections.abc import Callable

from fakes.watching import END_S, REFUSES, SILENT, UP, Answer, asked, situation, written
from meshlab.incident.advise.condition import Condition, advised, watched
from meshlab.incident.collect.observe.samples import Samples
from meshlab.incident.rank.simulation.explain import explain
from meshlab.incident.record import Incident, from_samples
from meshlab.incident.report.actions import actions
from meshlab.model import Topology

END = 20.0


def pod(*, sealed: bool = False, standby: bool = True) -> Answer:
    return ("answered", {"initialized": True, "sealed": sealed, "standby": standby}, 0.01)


def night(pods: dict[str, Answer], silent: tuple[str, ...] = ()) -> Samples:
    """Return samples in which each Vault pod switches to its response at 10 s. `silent` machines fail at 12 s."""

    def make_responder(name: str, first: Answer, then: Answer) -> Callable[[float], Answer]:
        def respond(time: float) -> Answer:
            if time < END / 2:
                return first
            return SILENT if name in silent and time > END / 2 + 2 else then

        return respond

    machines = [asked("machine", name, END, make_responder(name, UP, UP)) for name in pods]
    vault_runs = [asked("vault", name, END, make_responder(name, pod(), last)) for name, last in pods.items()]
    return written(*machines, *vault_runs, end=END)


def urgent(incident: Incident) -> list[str]:
    explanation = explain(incident.topology, incident.timeline, among=())
    return [action.text for action in actions(incident, explanation, ()) if action.kind == "now"]


def test_a_sealed_pod_is_named_also_where_another_one_serves(cluster: Topology) -> None:
    samples = night({"master-1": pod(standby=False), "master-2": pod(sealed=True), "master-3": pod()})
    incident = from_samples(samples, cluster, "night")
    condition = watched(incident.timeline, cluster)
    assert (condition.down, dict(condition.states)) == ((), {"master-2": "sealed"})
    (first,), (etcd, vault) = advised(condition, cluster)
    assert "unseal master-2" in first["do"]
    assert (etcd.now.margin, vault.now.margin) == (1, 0)
    assert urgent(incident) == ["unseal Vault on master-2"]


def test_pods_that_are_open_and_have_no_leader_are_not_to_be_unsealed(cluster: Topology) -> None:
    """The cause text contains "unsealed", which must not be matched as "sealed"."""
    incident = from_samples(night({f"master-{n}": pod() for n in (1, 2, 3)}), cluster, "night")
    assert watched(incident.timeline, cluster).down == ("vault",)
    assert urgent(incident) == []


def test_a_vault_that_is_sealed_altogether_lacks_its_voters_and_nothing_else(cluster: Topology) -> None:
    samples = night({f"master-{n}": pod(sealed=True) for n in (1, 2, 3)})
    condition = watched(from_samples(samples, cluster, "night").timeline, cluster)
    assert condition.down == () and set(condition.states.values()) == {"sealed"}
    assert len(condition.states) == 3


def test_who_is_away_is_brought_back_before_it_is_unsealed(cluster: Topology) -> None:
    pods = {"master-1": pod(standby=False), "master-2": pod(sealed=True), "master-3": pod()}
    incident = from_samples(night(pods, silent=("master-2",)), cluster, "night")
    condition = watched(incident.timeline, cluster)
    assert (condition.down, dict(condition.states)) == (("master-2",), {})
    assert not any("unseal" in text for text in urgent(incident))


def test_beside_a_sealed_pod_only_who_is_away_is_brought_back(cluster: Topology) -> None:
    condition = Condition(("master-3",), {"master-1": "sealed"})
    _, (_, vault) = advised(condition, cluster)
    assert {action.component for action in vault.actions} == {"master-3"}


def test_a_master_that_lives_without_its_etcd_or_on_stalled_disks_lacks_in_the_quorum(
    cluster: Topology,
) -> None:
    """A responsive machine can still lose its vote, but not through its kubelet."""
    margins = {
        state: [advice.now.margin for advice in advised(Condition((), {"master-1": state}), cluster)[1]]
        for state in ("no-etcd", "stalled", "no-kubelet", "nospace")
    }
    assert margins == {"no-etcd": [0, 1], "stalled": [0, 0], "no-kubelet": [1, 1], "nospace": [1, 1]}


def test_what_a_machine_says_of_its_own_services_is_known_at_the_end(cluster: Topology) -> None:
    def make_status(*unmet: str) -> Answer:
        return ("answered", {"stage": "running", "ready": not unmet, "unmet": list(unmet)}, 0.01)

    first = asked(
        "machine",
        "master-1",
        END,
        lambda t: make_status("services: etcd not running") if t > 5 else make_status(),
    )
    second = asked("machine", "master-2", END, lambda _: make_status("services: kubelet not healthy"))
    third = asked(
        "machine",
        "master-3",
        END,
        lambda t: make_status("services: etcd not running") if t < 5 else make_status(),
    )
    incident = from_samples(written(first, second, third, end=END), cluster, "night")
    condition = watched(incident.timeline, cluster)
    assert dict(condition.states) == {"master-1": "no-etcd", "master-2": "no-kubelet"}


def test_a_member_that_fails_now_this_way_and_now_that_has_no_vote(cluster: Topology) -> None:
    samples = situation(
        {("etcd", "master-2"): lambda time: REFUSES if int(time / 2) % 2 else {"leader": "0"}}
    )
    condition = watched(from_samples(samples, cluster, "night").timeline, cluster)
    assert dict(condition.states) == {"master-2": "idle-etcd"}


def test_a_member_that_ends_again_and_again_has_ended_also_while_it_is_just_started(
    cluster: Topology,
) -> None:
    def make_status(time: float) -> dict[str, object]:
        unmet = "not healthy" if time > END_S - 4 else "not running"
        return {"ready": False, "unmet": [f"services: etcd {unmet}"]}

    samples = situation({("etcd", "master-2"): REFUSES, ("machine", "master-2"): make_status})
    condition = watched(from_samples(samples, cluster, "night").timeline, cluster)
    assert dict(condition.states) == {"master-2": "no-etcd"}
