"""What an explanation never does, whatever was seen: each held against watches that are written down by hand."""

from __future__ import annotations

from dataclasses import replace

import pytest
from staged import incident_of

from meshlab.incident.advise.watched import document
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.explain import Cause, Explanation, explain
from meshlab.incident.rank.simulation.reasons import Reasons
from meshlab.incident.report.formatting import ALL_SILENT, answer_line
from meshlab.model import Event, InputError, Interval, State, Timeline
from meshlab.simulate import Fault, Scenario

pytestmark = pytest.mark.usefixtures("shared_simulations")

HOUR_S = 3600.0
SILENT = State.UNREACHABLE


@pytest.fixture(scope="module")
def memory():
    return {}


def seen(cluster, horizon, *away):
    """A watch in which all was up but for (component, state, from, until)."""
    names = [*cluster.service_names, *(machine.name for machine in cluster.machines)]
    found = []
    for name in names:
        now = 0.0
        for _, state, start, end in (one for one in away if one[0] == name):
            found += [Interval(name, State.UP, now, start), Interval(name, state, start, end)]
            now = end
        found += [Interval(name, State.UP, now, horizon)] if now < horizon else []
    return Timeline("observed", horizon, tuple(found))


def named(cluster, *names):
    known = {one.name: one for one in candidates(cluster)}
    return [known[name] for name in names]


def failures(cluster):
    """All that can fail as a whole: machines, places, processes, providers."""
    return [one for one in candidates(cluster) if one.fault and one.fault.kind == "fail"]


@pytest.mark.parametrize("lasted", [31.0, HOUR_S])
def test_an_outage_of_more_than_half_a_minute_is_never_nothing(cluster, memory, lasted):
    """One part at a time is away, and nothing that follows from it is seen: the least that an outage can show.

    The candidates are those that leave no trace, which is the same as nothing.
    """
    few = named(cluster, "slow path us-east-1 to dc-1", "discovery down")
    for name in ("master-1", "worker-1", *cluster.service_names):
        state = SILENT if name in ("master-1", "worker-1") else State.DOWN
        watch = seen(cluster, lasted + 60, (name, state, 30.0, 30.0 + lasted))
        found = explain(cluster, watch, among=few, memory=memory)
        nothing = sum(one.probability for one in found.causes if one.fault is None)
        assert nothing < max(found.none_of_these, found.best.probability if found.best.fault else 0), name


@pytest.mark.parametrize(
    ("lasted", "answers", "doubted"), [(60.0, (), True), (60.0, ("worker-3",), False), (4.0, (), False)]
)
def test_where_no_machine_answers_the_observers_own_way_is_doubted_first(
    cluster, memory, lasted, answers, doubted
):
    away = [(one.name, SILENT, 10.0, 10.0 + lasted) for one in cluster.machines if one.name not in answers]
    found = explain(
        cluster, seen(cluster, 70.0, *away), among=named(cluster, "us-east-1 lost"), memory=memory
    )
    assert found.to_dict()["all_silent"] is doubted
    assert answer_line(found).startswith(ALL_SILENT) is doubted


def test_machines_that_are_silent_together_for_a_moment_are_no_fault(cluster):
    away = [(name, SILENT, 30.0, 35.0) for name in ("master-1", "master-2", "worker-1")]
    found = explain(cluster, seen(cluster, 70.0, *away, ("kubernetes-api", State.DOWN, 30.0, 36.0)))
    assert found.known and found.best.fault is None


@pytest.mark.parametrize(
    ("lasted", "api", "doubted"),
    [(15.0, State.DEGRADED, True), (15.0, State.DOWN, False), (31.0, State.DEGRADED, False)],
)
def test_masters_that_take_writes_live_though_they_are_silent_for_a_while(
    cluster, memory, lasted, api, doubted
):
    away = [(one.name, SILENT, 20.0, 20.0 + lasted) for one in cluster.machines]
    watch = seen(cluster, 70.0, *away, ("kubernetes-api", api, 19.0, 21.0 + lasted))
    found = explain(cluster, watch, among=named(cluster, "us-east-1 lost"), memory=memory)
    assert (found.known and found.best.fault is None) is doubted
    assert any(note.startswith("ignored") for note in found.notes) is doubted


def within(watch, horizon):
    """The same incident at the end of a longer watch, in which a question a minute went unanswered before it."""
    before = horizon - watch.horizon
    found = watch.shifted(before)
    quiet = [Interval(name, State.UP, 0.0, before) for name in watch.components if name != "master-3"]
    missed = [60.0 * n for n in range(1, int(before / 60))]
    quiet += [Interval("master-3", SILENT, at, at + 0.5) for at in missed]
    quiet += [
        Interval("master-3", State.UP, a, b)
        for a, b in zip([0.0, *(at + 0.5 for at in missed)], [*missed, before], strict=True)
    ]
    events = (Event(0.0, one.component, one.text, one.kind) for one in watch.events if one.kind == "leader")
    return replace(found, intervals=(*found.intervals, *quiet), events=tuple(events))


@pytest.mark.long
def test_how_long_was_watched_does_not_change_the_answer(cluster, memory):
    (truth,) = named(cluster, "master-2 lost")
    watch = incident_of(cluster, truth, seed=4, horizon=75.0)
    short = explain(cluster, watch, memory=memory).best
    for horizon in (2 * HOUR_S, 24 * HOUR_S):
        long = explain(cluster, within(watch, horizon), memory=memory).best
        assert (long.name, long.alike) == (short.name, short.alike)
        assert long.probability == pytest.approx(short.probability, abs=0.02)
        assert long.fault.at - (horizon - 75.0) == pytest.approx(short.fault.at, abs=0.6)


@pytest.mark.parametrize(
    ("two", "site", "followed"),
    [
        (("worker-1", "worker-2"), "dc-1", {"solana": SILENT, "ethereum": SILENT}),
        (
            ("master-2", "master-3"),
            "us-east-1",
            {"etcd": State.NO_QUORUM, "vault": State.NO_QUORUM, "kubernetes-api": State.DOWN},
        ),
    ],
)
def test_a_site_of_which_one_machine_answers_is_not_lost(cluster, memory, two, site, followed):
    away = {**dict.fromkeys(two, SILENT), **followed}
    watch = seen(cluster, 120.0, *((name, state, 30.0, 120.0) for name, state in away.items()))
    found = explain(cluster, watch, among=failures(cluster), memory=memory)
    assert f"{site} lost" not in (found.best.name, *found.best.alike)
    assert {*found.best.components} == {*two}
    assert found.known


def test_two_faults_at_once_are_one_cause_with_two_parts(cluster, memory):
    pair = named(cluster, "master-2 lost", "omni down")
    found = explain(cluster, incident_of(cluster, pair, seed=3), among=failures(cluster), memory=memory)
    assert found.best.name == "master-2 lost and omni down"
    assert [one.name for one in found.best.parts] == ["master-2 lost", "omni down"]
    assert [fault.targets for fault in found.best.scenario.faults] == [("master-2",), ("omni",)]
    first = document(found, incident_of(cluster, pair, seed=3), cluster)["causes"][0]
    assert first["kinds"] == ["machine-lost", "provider-away"]
    assert first["components"] == ["master-2", "omni"]
    assert [one["caused_by"] for one in first["chain"][:2]] == [None, None]
    by = {one["components"][0]: one["caused_by"] for one in first["chain"][2:]}
    assert (by["etcd"], by["management"]) == ("machine-lost", "provider-away")


def two_masters_lost(cluster):
    """The one that is left shows more trouble than the second that went."""
    whole = seen(
        cluster,
        48.0,
        ("master-1", SILENT, 7.0, 48.0),
        ("master-3", SILENT, 13.0, 48.0),
        ("master-2", State.DEGRADED, 24.0, 48.0),
        ("etcd", State.DEGRADED, 8.0, 13.0),
        ("etcd", State.NO_QUORUM, 13.0, 48.0),
        ("kubernetes-api", State.DOWN, 13.0, 48.0),
        ("vault", State.NO_LEADER, 7.0, 13.0),
    )
    parts = (
        Interval(f"{name} on master-2", *stretch)
        for name, state in (("etcd", State.NO_LEADER), ("kubernetes-api", State.DEGRADED))
        for stretch in ((State.UP, 0.0, 14.0), (state, 14.0, 48.0))
    )
    asked = tuple(one for one in whole.intervals if one.component != "vault" or one.start < 13.0)
    return replace(whole, intervals=asked, parts=tuple(parts))


def test_two_lost_masters_are_not_blamed_on_the_one_that_is_left(cluster, memory):
    among = named(
        cluster, "master-1 lost", "master-3 lost", "master-2 disconnected", "etcd on master-2 exited"
    )
    found = explain(cluster, two_masters_lost(cluster), among=among, memory=memory)
    assert found.known and found.best.name == "master-1 lost and master-3 lost"


def test_a_silent_machine_is_not_explained_by_what_would_only_have_left_it_unready(cluster, memory):
    among = named(cluster, "master-1 lost", "master-2 disconnected", "etcd on master-2 exited")
    assert explain(cluster, two_masters_lost(cluster), among=among, memory=memory).none_of_these > 0.9


def test_pods_of_two_machines_that_are_silent_together_for_a_moment_are_no_fault(cluster):
    pods = (Interval(name, SILENT, 30.0, 34.0) for name in ("vault on master-2", "ethereum"))
    found = explain(cluster, replace(seen(cluster, 70.0), parts=tuple(pods)))
    assert found.known and found.best.fault is None


@pytest.mark.long
def test_the_second_of_two_faults_came_when_its_own_trouble_began(cluster, memory):
    """Alone it would fit best where the first one's trouble began."""
    pair = named(cluster, "us-east-1a lost", "master-3 restarted")
    among = [*pair, *named(cluster, "master-1 lost", "master-3 lost", "etcd on master-3 exited")]
    found = explain(cluster, incident_of(cluster, pair, seed=9), among=among, memory=memory)
    assert "us-east-1a lost and master-3 restarted" in (found.best.name, *found.best.alike)


def test_a_second_fault_on_the_same_machine_follows_from_the_first(cluster):
    alone = []
    for fault in (Fault.lose_disk("worker-1", 20.0), Fault.fail("worker-1", 30.0)):
        scenario = Scenario("found", 90.0, (fault,))
        why = Reasons((), (), ())
        alone.append(Cause("found", fault, scenario, 0.5, 0.0, 1.0, "", why, components=("worker-1",)))
    both = Scenario("found", 90.0, tuple(one.fault for one in alone))
    cause = replace(alone[0], scenario=both, parts=tuple(alone))
    found = Explanation((cause,), (), 20.0, 2, 0, 0.0)
    (told,) = document(found, seen(cluster, 90.0), cluster)["causes"]
    assert [(one["kind"], one["caused_by"]) for one in told["chain"]] == [
        ("disk-lost", None),
        ("machine-lost", "disk-lost"),
    ]


def test_a_machine_with_another_boot_id_did_not_hang(cluster, memory):
    """It was silent for 40 s, which is short for a restart; the boot id decides all the same."""
    among = named(cluster, "master-2 hangs", "master-2 restarted", "master-2 disconnected")
    watch = seen(cluster, 200.0, ("master-2", SILENT, 30.0, 70.0)).only(["master-1", "master-2"])
    for then, name in ((State.UP, "master-2 hangs"), (State.BOOTING, "master-2 restarted")):
        boots = (
            Interval("boot of master-2", State.UP, 0.0, 30.0),
            Interval("boot of master-2", then, 70.0, 200.0),
        )
        assert explain(cluster, replace(watch, parts=boots), among=among, memory=memory).best.name == name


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
def test_which_disks_are_listed_and_where_large_questions_are_lost_decides(cluster, memory, truth, rival):
    among = named(cluster, truth, rival)
    found = explain(cluster, incident_of(cluster, among[0], seed=1), among=among, memory=memory)
    assert (found.known, found.best.name, found.best.alike) == (True, truth, ())


def test_a_watch_of_nothing_is_refused(cluster):
    for nothing in (Timeline("observed", 60.0), seen(cluster, 0.0)):
        with pytest.raises(InputError, match="is empty"):
            explain(cluster, nothing)


def test_a_watch_of_another_cluster_is_refused_and_says_what_is_foreign(cluster):
    watch = seen(cluster, 60.0, ("master-1", SILENT, 30.0, 60.0))
    renamed = tuple(
        replace(one, component=one.component.replace("master-", "cp-")) for one in watch.intervals
    )
    with pytest.raises(InputError, match="cp-1, cp-2, cp-3"):
        explain(cluster, replace(watch, intervals=renamed))
