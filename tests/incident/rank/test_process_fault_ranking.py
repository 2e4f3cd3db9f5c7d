"""The ranking distinguishes a failed process or disk from the loss of the whole machine."""

from __future__ import annotations

from dataclasses import replace

import pytest
from simulated_recordings import simulate_recording

from fakes.probe_samples import UP, make_etcd_response, merge_samples, record_leader_failure, sample_probe
from meshlab.incident.advise.actions import build_fault_advice
from meshlab.incident.advise.recorded_causes import serialize_explanation
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.explain import explain
from meshlab.model import Interval, State
from meshlab.simulate.scenario.checks import check_scenario
from meshlab.simulate.scenario.scenario import Scenario

pytestmark = pytest.mark.usefixtures("shared_simulations")


@pytest.fixture(scope="module")
def simulation_cache():
    return {}


def list_control_plane_candidates(cluster):
    masters = {machine.name for machine in cluster.control_plane}
    return [candidate for candidate in candidates(cluster) if masters.issuperset(candidate.components)]


def test_every_candidate_is_a_valid_scenario(cluster):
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
def test_process_fault_maps_to_catalogue_id(cluster, simulation_cache, truth, seed, kind):
    among = list_control_plane_candidates(cluster)
    (cause,) = (candidate for candidate in among if candidate.name == truth)
    timeline = simulate_recording(cluster, cause, seed)
    explanation = explain(cluster, timeline, among=among, cache=simulation_cache)
    assert explanation.best.name == truth
    ranking = serialize_explanation(explanation, timeline, cluster)
    assert ranking["causes"][0]["kind"] == kind
    assert ranking["advice"] == [build_fault_advice(FAULTS[kind], cause.components[0], cluster)]


def test_initially_sealed_pod_does_not_hide_later_fault(cluster, simulation_cache):
    (cause,) = (
        candidate for candidate in list_control_plane_candidates(cluster) if candidate.name == "master-2 lost"
    )
    timeline = simulate_recording(cluster, cause, 4)
    others = (interval for interval in timeline.parts if interval.component != "vault on master-3")
    sealed = replace(
        timeline, parts=(*others, Interval("vault on master-3", State.SEALED, 0.0, timeline.horizon))
    )
    explanation = explain(
        cluster, sealed, among=list_control_plane_candidates(cluster), cache=simulation_cache
    )
    assert "master-2 lost" in [candidate.name for candidate in explanation.best.parts or (explanation.best,)]


def record_etcd(cluster, stalled_from, writes_until=40.0):
    """Return etcd's intervals if the Raft index of master-3 stops at `stalled_from`, and all at `writes_until`."""

    def make_responder(name):
        return lambda t: make_etcd_response(
            name, "id-master-1", 2, int(10 * min(t, writes_until, stalled_from if name == "master-3" else t))
        )

    names = ("master-1", "master-2", "master-3")
    runs = [sample_probe("etcd", name, 40.0, make_responder(name)) for name in names]
    runs += [sample_probe("machine", name, 40.0, lambda _: UP) for name in names]
    return samples_to_timeline(merge_samples(*runs, end=40.0), cluster).get_intervals("etcd")


def test_stalled_raft_index_is_detected_after_3_s(cluster):
    up, stalled = record_etcd(cluster, stalled_from=20.0)
    assert (up.state, stalled.state) == (State.UP, State.DEGRADED)
    assert 22.5 < stalled.start < 24.5
    assert "master-3 is stalled" in stalled.cause


def test_idle_cluster_has_no_stalled_member(cluster):
    assert [i.state for i in record_etcd(cluster, stalled_from=20.0, writes_until=20.0)] == [State.UP]
    assert all(
        "is stalled" not in i.cause
        for i in samples_to_timeline(record_leader_failure(), cluster).get_intervals("etcd")
    )
