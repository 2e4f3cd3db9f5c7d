"""Invariants of ranking by simulation, checked on synthetic timelines."""

from __future__ import annotations

from dataclasses import replace

import pytest
from simulated_recordings import simulate_recording

from meshlab.incident.advise.recorded_causes import serialize_explanation
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.explain import Cause, Explanation, explain
from meshlab.incident.rank.simulation.reasons import Reasons
from meshlab.incident.report.formatting import ALL_SILENT, answer_line
from meshlab.model import Event, InputError, Interval, State, Timeline
from meshlab.simulate.scenario.scenario import Fault, Scenario

pytestmark = pytest.mark.usefixtures("shared_simulations")

HOUR_S = 3600.0
UNREACHABLE = State.UNREACHABLE


@pytest.fixture(scope="module")
def simulation_cache():
    return {}


def make_timeline(cluster, horizon, *outages):
    """Return a timeline that is healthy except for outages given as (component, state, start, end)."""
    names = [*cluster.service_names, *(machine.name for machine in cluster.machines)]
    intervals = []
    for name in names:
        now = 0.0
        for _, state, start, end in (outage for outage in outages if outage[0] == name):
            intervals += [Interval(name, State.UP, now, start), Interval(name, state, start, end)]
            now = end
        intervals += [Interval(name, State.UP, now, horizon)] if now < horizon else []
    return Timeline("observed", horizon, tuple(intervals))


def get_candidates(cluster, *names):
    by_name = {candidate.name: candidate for candidate in candidates(cluster)}
    return [by_name[name] for name in names]


def list_failure_candidates(cluster):
    """Return the candidates in which a whole machine, zone, site, process or provider fails."""
    return [
        candidate for candidate in candidates(cluster) if candidate.fault and candidate.fault.kind == "fail"
    ]


@pytest.mark.parametrize("lasted", [31.0, HOUR_S])
def test_outage_over_30_s_is_never_dismissed(cluster, simulation_cache, lasted):
    """Use the weakest evidence of an outage: one component is down, with no visible consequences.

    The only candidates have no visible effect, so they are equivalent to "nothing failed".
    """
    invisible = get_candidates(cluster, "slow path us-east-1 to dc-1", "discovery down")
    for name in ("master-1", "worker-1", *cluster.service_names):
        state = UNREACHABLE if name in ("master-1", "worker-1") else State.DOWN
        timeline = make_timeline(cluster, lasted + 60, (name, state, 30.0, 30.0 + lasted))
        result = explain(cluster, timeline, among=invisible, cache=simulation_cache)
        no_fault_probability = sum(cause.probability for cause in result.causes if cause.fault is None)
        assert no_fault_probability < max(
            result.none_of_these, result.best.probability if result.best.fault else 0
        ), name


@pytest.mark.parametrize(
    ("lasted", "answers", "doubted"), [(60.0, (), True), (60.0, ("worker-3",), False), (4.0, (), False)]
)
def test_blackout_suggests_observer_connection(cluster, simulation_cache, lasted, answers, doubted):
    outages = [
        (machine.name, UNREACHABLE, 10.0, 10.0 + lasted)
        for machine in cluster.machines
        if machine.name not in answers
    ]
    result = explain(
        cluster,
        make_timeline(cluster, 70.0, *outages),
        among=get_candidates(cluster, "us-east-1 lost"),
        cache=simulation_cache,
    )
    assert result.to_dict()["all_silent"] is doubted
    assert answer_line(result).startswith(ALL_SILENT) is doubted


def test_brief_simultaneous_timeouts_are_ignored(cluster):
    outages = [(name, UNREACHABLE, 30.0, 35.0) for name in ("master-1", "master-2", "worker-1")]
    result = explain(
        cluster, make_timeline(cluster, 70.0, *outages, ("kubernetes-api", State.DOWN, 30.0, 36.0))
    )
    assert result.known and result.best.fault is None


@pytest.mark.parametrize(
    ("lasted", "api", "doubted"),
    [(15.0, State.DEGRADED, True), (15.0, State.DOWN, False), (31.0, State.DEGRADED, False)],
)
def test_short_blackout_is_ignored_if_writes_succeed(cluster, simulation_cache, lasted, api, doubted):
    outages = [(machine.name, UNREACHABLE, 20.0, 20.0 + lasted) for machine in cluster.machines]
    timeline = make_timeline(cluster, 70.0, *outages, ("kubernetes-api", api, 19.0, 21.0 + lasted))
    result = explain(
        cluster, timeline, among=get_candidates(cluster, "us-east-1 lost"), cache=simulation_cache
    )
    assert (result.known and result.best.fault is None) is doubted
    assert any(note.startswith("ignored") for note in result.notes) is doubted


def prepend_healthy_period(timeline, horizon):
    """Move an incident to the end of a longer recording that loses one probe per minute."""
    before = horizon - timeline.horizon
    shifted = timeline.shifted(before)
    quiet = [Interval(name, State.UP, 0.0, before) for name in timeline.components if name != "master-3"]
    missed = [60.0 * n for n in range(1, int(before / 60))]
    quiet += [Interval("master-3", UNREACHABLE, at, at + 0.5) for at in missed]
    quiet += [
        Interval("master-3", State.UP, start, end)
        for start, end in zip([0.0, *(at + 0.5 for at in missed)], [*missed, before], strict=True)
    ]
    events = (
        Event(0.0, event.component, event.text, event.kind)
        for event in timeline.events
        if event.kind == "leader"
    )
    return replace(shifted, intervals=(*shifted.intervals, *quiet), events=tuple(events))


@pytest.mark.long
def test_recording_length_does_not_change_result(cluster, simulation_cache):
    (truth,) = get_candidates(cluster, "master-2 lost")
    timeline = simulate_recording(cluster, truth, seed=4, horizon=75.0)
    short = explain(cluster, timeline, cache=simulation_cache).best
    for horizon in (2 * HOUR_S, 24 * HOUR_S):
        long = explain(cluster, prepend_healthy_period(timeline, horizon), cache=simulation_cache).best
        assert (long.name, long.alike) == (short.name, short.alike)
        assert long.probability == pytest.approx(short.probability, abs=0.02)
        assert long.fault.at - (horizon - 75.0) == pytest.approx(short.fault.at, abs=0.6)


@pytest.mark.parametrize(
    ("two", "site", "followed"),
    [
        (("worker-1", "worker-2"), "dc-1", {"solana": UNREACHABLE, "ethereum": UNREACHABLE}),
        (
            ("master-2", "master-3"),
            "us-east-1",
            {"etcd": State.NO_QUORUM, "vault": State.NO_QUORUM, "kubernetes-api": State.DOWN},
        ),
    ],
)
def test_site_with_a_responding_machine_is_not_lost(cluster, simulation_cache, two, site, followed):
    outages = {**dict.fromkeys(two, UNREACHABLE), **followed}
    timeline = make_timeline(cluster, 120.0, *((name, state, 30.0, 120.0) for name, state in outages.items()))
    result = explain(cluster, timeline, among=list_failure_candidates(cluster), cache=simulation_cache)
    assert f"{site} lost" not in (result.best.name, *result.best.alike)
    assert {*result.best.components} == {*two}
    assert result.known


def test_simultaneous_faults_form_a_compound_cause(cluster, simulation_cache):
    pair = get_candidates(cluster, "master-2 lost", "omni down")
    result = explain(
        cluster,
        simulate_recording(cluster, pair, seed=3),
        among=list_failure_candidates(cluster),
        cache=simulation_cache,
    )
    assert result.best.name == "master-2 lost and omni down"
    assert [part.name for part in result.best.parts] == ["master-2 lost", "omni down"]
    assert [fault.targets for fault in result.best.scenario.faults] == [("master-2",), ("omni",)]
    first = serialize_explanation(result, simulate_recording(cluster, pair, seed=3), cluster)["causes"][0]
    assert first["kinds"] == ["machine-lost", "provider-away"]
    assert first["components"] == ["master-2", "omni"]
    assert [part["caused_by"] for part in first["chain"][:2]] == [None, None]
    caused_by = {part["components"][0]: part["caused_by"] for part in first["chain"][2:]}
    assert (caused_by["etcd"], caused_by["management"]) == ("machine-lost", "provider-away")


def make_two_node_outage(cluster):
    """Return a loss of two control-plane nodes, where the survivor shows more symptoms than the second one."""
    timeline = make_timeline(
        cluster,
        48.0,
        ("master-1", UNREACHABLE, 7.0, 48.0),
        ("master-3", UNREACHABLE, 13.0, 48.0),
        ("master-2", State.DEGRADED, 24.0, 48.0),
        ("etcd", State.DEGRADED, 8.0, 13.0),
        ("etcd", State.NO_QUORUM, 13.0, 48.0),
        ("kubernetes-api", State.DOWN, 13.0, 48.0),
        ("vault", State.NO_LEADER, 7.0, 13.0),
    )
    parts = (
        Interval(f"{name} on master-2", *period)
        for name, state in (("etcd", State.NO_LEADER), ("kubernetes-api", State.DEGRADED))
        for period in ((State.UP, 0.0, 14.0), (state, 14.0, 48.0))
    )
    probed = tuple(
        interval for interval in timeline.intervals if interval.component != "vault" or interval.start < 13.0
    )
    return replace(timeline, intervals=probed, parts=tuple(parts))


def test_two_lost_nodes_are_not_blamed_on_survivor(cluster, simulation_cache):
    among = get_candidates(
        cluster, "master-1 lost", "master-3 lost", "master-2 disconnected", "etcd on master-2 exited"
    )
    result = explain(cluster, make_two_node_outage(cluster), among=among, cache=simulation_cache)
    assert result.known and result.best.name == "master-1 lost and master-3 lost"


def test_unreadiness_does_not_explain_unreachable_machine(cluster, simulation_cache):
    among = get_candidates(cluster, "master-1 lost", "master-2 disconnected", "etcd on master-2 exited")
    assert (
        explain(cluster, make_two_node_outage(cluster), among=among, cache=simulation_cache).none_of_these
        > 0.9
    )


def test_brief_simultaneous_pod_timeouts_are_ignored(cluster):
    pods = (Interval(name, UNREACHABLE, 30.0, 34.0) for name in ("vault on master-2", "ethereum"))
    result = explain(cluster, replace(make_timeline(cluster, 70.0), parts=tuple(pods)))
    assert result.known and result.best.fault is None


@pytest.mark.long
def test_second_fault_is_dated_by_its_own_symptoms(cluster, simulation_cache):
    """Fitted in isolation, it would be placed at the onset of the first fault."""
    pair = get_candidates(cluster, "us-east-1a lost", "master-3 restarted")
    among = [*pair, *get_candidates(cluster, "master-1 lost", "master-3 lost", "etcd on master-3 exited")]
    result = explain(cluster, simulate_recording(cluster, pair, seed=9), among=among, cache=simulation_cache)
    assert "us-east-1a lost and master-3 restarted" in (result.best.name, *result.best.alike)


def test_second_fault_on_same_machine_is_a_consequence(cluster):
    single_causes = []
    for fault in (Fault.lose_disk("worker-1", 20.0), Fault.fail("worker-1", 30.0)):
        scenario = Scenario("found", 90.0, (fault,))
        reasons = Reasons((), (), ())
        single_causes.append(
            Cause("found", fault, scenario, 0.5, 0.0, 1.0, "", reasons, components=("worker-1",))
        )
    both = Scenario("found", 90.0, tuple(part.fault for part in single_causes))
    cause = replace(single_causes[0], scenario=both, parts=tuple(single_causes))
    result = Explanation((cause,), (), 20.0, 2, 0, 0.0)
    (entry,) = serialize_explanation(result, make_timeline(cluster, 90.0), cluster)["causes"]
    assert [(part["kind"], part["caused_by"]) for part in entry["chain"]] == [
        ("disk-lost", None),
        ("machine-lost", "disk-lost"),
    ]


def test_new_boot_id_rules_out_hang(cluster, simulation_cache):
    """An outage of 40 s is short for a reboot, but the boot id is decisive."""
    among = get_candidates(cluster, "master-2 hangs", "master-2 restarted", "master-2 disconnected")
    timeline = make_timeline(cluster, 200.0, ("master-2", UNREACHABLE, 30.0, 70.0)).only(
        ["master-1", "master-2"]
    )
    for boot_state, name in ((State.UP, "master-2 hangs"), (State.BOOTING, "master-2 restarted")):
        boots = (
            Interval("boot of master-2", State.UP, 0.0, 30.0),
            Interval("boot of master-2", boot_state, 70.0, 200.0),
        )
        assert (
            explain(cluster, replace(timeline, parts=boots), among=among, cache=simulation_cache).best.name
            == name
        )


@pytest.mark.parametrize(
    ("truth", "rival"),
    [
        ("data disk of worker-2 lost", "ethereum's process crashed"),
        (
            "large packets lost between us-east-1 and dc-1",
            "large packets lost between us-east-1 and worker-1",
        ),
        (
            "large packets lost between us-east-1 and worker-1",
            "large packets lost between us-east-1 and dc-1",
        ),
    ],
)
def test_disk_and_mtu_probes_separate_similar_causes(cluster, simulation_cache, truth, rival):
    among = get_candidates(cluster, truth, rival)
    result = explain(
        cluster, simulate_recording(cluster, among[0], seed=1), among=among, cache=simulation_cache
    )
    assert (result.known, result.best.name, result.best.alike) == (True, truth, ())


def test_empty_recording_is_rejected(cluster):
    for empty in (Timeline("observed", 60.0), make_timeline(cluster, 0.0)):
        with pytest.raises(InputError, match="is empty"):
            explain(cluster, empty)


def test_recording_of_another_cluster_is_rejected(cluster):
    timeline = make_timeline(cluster, 60.0, ("master-1", UNREACHABLE, 30.0, 60.0))
    renamed = tuple(
        replace(interval, component=interval.component.replace("master-", "cp-"))
        for interval in timeline.intervals
    )
    with pytest.raises(InputError, match="cp-1, cp-2, cp-3"):
        explain(cluster, replace(timeline, intervals=renamed))
