"""The ranking distinguishes a failed process or disk from the loss of the whole machine."""

from __future__ import annotations

from dataclasses import replace

import pytest
from staged import incident_of

from fakes.watching import UP, asked, master_1_dies, member, written
from meshlab.incident.advise.actions import advice_for
from meshlab.incident.advise.watched import document
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.explain import explain
from meshlab.model import Interval, State
from meshlab.simulate.scenario.checks import check_scenario
from meshlab.simulate.scenario.scenario import Scenario

pytestmark = pytest.mark.usefixtures("shared_simulations")


@pytest.fixture(scope="module")
def memory():
    return {}


def of_masters(cluster):
    masters = {machine.name for machine in cluster.control_plane}
    return [candidate for candidate in candidates(cluster) if masters.issuperset(candidate.components)]


def test_every_candidate_is_a_scenario_of_its_own(cluster):
    for candidate in candidates(cluster):
        if candidate.fault:
            check_scenario(Scenario(candidate.name, 60.0, (candidate.fault,)), cluster)


@pytest.mark.parametrize(
    ("truth", "seed", "kind"),
    [
        ("etcd on master-2 exited", 6, "ended"),
        ("vault on master-3 exited", 5, "ended"),
        ("kubernetes-api on master-2 exited", 5, "api-away"),
        ("etcd on master-3 hangs", 5, "stalled"),
        ("Node object of master-2 deleted", 5, "deleted"),
        ("disks of master-1 stalled", 6, "slow-disk"),
        ("kubelet on master-2 down", 6, "kubelet-away"),
    ],
)
def test_what_ended_on_a_machine_that_lives_is_named_in_the_words_of_the_vocabulary(
    cluster, memory, truth, seed, kind
):
    among = of_masters(cluster)
    (cause,) = (candidate for candidate in among if candidate.name == truth)
    timeline = incident_of(cluster, cause, seed)
    explanation = explain(cluster, timeline, among=among, memory=memory)
    assert explanation.best.name == truth
    ranking = document(explanation, timeline, cluster)
    assert ranking["causes"][0]["kind"] == kind
    assert ranking["advice"] == [advice_for(FAULTS[kind], cause.components[0], cluster)]


def test_a_pod_that_was_sealed_before_the_watch_began_hides_no_later_fault(cluster, memory):
    (cause,) = (candidate for candidate in of_masters(cluster) if candidate.name == "master-2 lost")
    timeline = incident_of(cluster, cause, 4)
    others = (interval for interval in timeline.parts if interval.component != "vault on master-3")
    sealed = replace(
        timeline, parts=(*others, Interval("vault on master-3", State.SEALED, 0.0, timeline.horizon))
    )
    explanation = explain(cluster, sealed, among=of_masters(cluster), memory=memory)
    assert "master-2 lost" in [candidate.name for candidate in explanation.best.parts or (explanation.best,)]


def watch_of_etcd(cluster, still_from, writes_until=40.0):
    """Return etcd's intervals if the Raft index of master-3 stops at `stalled_from`, and all at `writes_until`."""

    def make_responder(name):
        return lambda t: member(
            name, "id-master-1", 2, int(10 * min(t, writes_until, still_from if name == "master-3" else t))
        )

    names = ("master-1", "master-2", "master-3")
    runs = [asked("etcd", name, 40.0, make_responder(name)) for name in names]
    runs += [asked("machine", name, 40.0, lambda _: UP) for name in names]
    return observed(written(*runs, end=40.0), cluster).of("etcd")


def test_a_member_whose_log_stands_still_while_the_others_grow_is_noticed_after_three_seconds(cluster):
    up, stalled = watch_of_etcd(cluster, still_from=20.0)
    assert (up.state, stalled.state) == (State.UP, State.DEGRADED)
    assert 22.5 < stalled.start < 24.5
    assert "master-3" in stalled.cause


def test_while_nothing_is_written_nobody_stands_still(cluster):
    assert [i.state for i in watch_of_etcd(cluster, still_from=20.0, writes_until=20.0)] == [State.UP]
    assert all("stands still" not in i.cause for i in observed(master_1_dies(), cluster).of("etcd"))
