"""Test which states and events are derived from probe samples."""

from __future__ import annotations

from dataclasses import replace

import pytest

from fakes.watching import SILENT, UP, Answer, asked, master_1_dies, member, written
from meshlab.incident.collect.observe.observed import initial_leaders, observed
from meshlab.incident.collect.observe.samples import Sample
from meshlab.model import Interval, State, Topology
from meshlab.parameters.calibration.timeline_file import parse_history


def states(timeline, component):
    return [str(interval.state) for interval in timeline.of(component)]


def test_a_silent_machine_is_unreachable_from_midway_between_the_last_answer_and_the_first_silence(cluster):
    timeline = observed(master_1_dies(at=10.0), cluster)
    up, outage = timeline.of("master-1")
    assert outage.state is State.UNREACHABLE
    assert abs(outage.start - 10.0) <= outage.uncertainty + 1e-9
    assert outage.uncertainty <= 0.26
    assert up.start == 0.0 and outage.end == 30.0


def test_a_leader_lost_shows_as_no_leader_until_the_next_one_answers(cluster):
    timeline = observed(master_1_dies(at=10.0, election=1.5), cluster)
    assert states(timeline, "etcd") == ["up", "degraded", "no-leader", "degraded"] or states(
        timeline, "etcd"
    ) == [
        "up",
        "no-leader",
        "degraded",
    ]
    gap = next(interval for interval in timeline.of("etcd") if interval.state is State.NO_LEADER)
    assert 0.9 <= gap.length <= 2.1


@pytest.mark.parametrize("at", [10.0, 10.04, 10.1, 10.2, 10.3, 10.4, 10.5, 10.59])
def test_a_group_without_a_leader_is_dated_within_the_uncertainty_that_is_stated(cluster, at):
    """A higher Raft index shows progress since the previous sample, not at the time of this one."""
    timeline = observed(master_1_dies(at=at, election=0.9), cluster)
    first, gap, *_ = timeline.of("etcd")
    assert (first.state, gap.state) == (State.UP, State.NO_LEADER)
    after = next(interval for interval in timeline.of("etcd") if interval.start == gap.end)
    assert abs(gap.start - at) <= gap.uncertainty + 0.011  # the last answer took 10 ms
    assert abs(after.start - at - 0.9) <= after.uncertainty + 0.011


def late(timeline) -> list[Interval]:
    return [interval for interval in timeline.of("kubernetes-api") if interval.state is State.DEGRADED]


def test_a_write_that_outlasts_the_next_question_was_late_though_shorter_than_a_second(cluster):
    (slow_period,) = late(observed(master_1_dies(at=10.0, election=0.9), cluster))
    assert slow_period.length == pytest.approx(0.9, abs=0.6)


def test_the_first_leaders_and_the_election_are_events(cluster):
    timeline = observed(master_1_dies(), cluster)
    assert initial_leaders(timeline) == {"etcd": "master-1", "vault": "master-1"}
    elections = [event for event in timeline.events if event.kind == "election"]
    assert [event.text for event in elections if event.component == "etcd"] == ["master-2 leads in term 3"]
    assert [event.text for event in elections if event.component == "vault"] == ["master-3 is active"]


def test_a_write_that_was_answered_late_is_no_outage(cluster):
    timeline = observed(master_1_dies(at=10.0, election=1.5), cluster)
    assert timeline.downtime("kubernetes-api") == 0
    (slow_period,) = late(timeline)
    assert slow_period.length == pytest.approx(1.5, abs=0.6)
    assert "a write waited" in slow_period.cause


def test_a_write_that_fails_is_an_outage(cluster):
    def write(t: float) -> Answer:
        return ("refused", {"code": 500}, 0.02) if 10 <= t < 13 else ("answered", {}, 0.02)

    timeline = observed(written(asked("kubernetes-api", "kubernetes-api", 30, write), end=30.0), cluster)
    assert timeline.downtime("kubernetes-api") == pytest.approx(3.0, abs=0.6)


def test_what_the_observing_machine_was_late_itself_is_not_held_against_the_cluster(cluster):
    def write(t: float) -> Answer:
        return ("answered", {}, 0.7 if 10 <= t < 10.5 else 0.02)

    writes = asked("kubernetes-api", "kubernetes-api", 30, write)
    assert late(observed(written(writes, end=30.0), cluster))
    overload = [
        Sample("observer", "observer", 10.1, 10.5, "answered", {"late_s": 0.4, "load": 9.5, "cores": 2})
    ]
    timeline = observed(written(writes, overload, end=30.0), cluster)
    assert not late(timeline)
    (note,) = [note for note in timeline.notes if "busy" in note]
    assert all(value in note for value in ("9.5", "2 CPUs", "0.4 s"))


def test_no_interval_ends_after_the_watch(cluster):
    """`calibrate` rejects intervals that extend past the end of the watch."""
    last = [Sample("machine", "master-1", 14.5, 15.2, "answered", {"stage": "running", "ready": True})]
    timeline = observed(written(last, end=15.0), cluster)
    assert all(interval.end <= timeline.horizon for interval in timeline.intervals)


def test_every_bad_interval_names_the_lines_that_show_it(cluster):
    samples = master_1_dies()
    lines = {s.line: s for s in samples.items}
    for interval in observed(samples, cluster).intervals:
        if interval.state is not State.UP:
            assert interval.evidence, interval
            for citation in interval.evidence:
                source, line = citation.split(":")
                assert source == "samples.jsonl"
                assert lines[int(line)].sent <= interval.end + 0.5


def test_vault_without_an_active_pod_has_no_leader(cluster):
    timeline = observed(master_1_dies(at=10.0), cluster)
    assert states(timeline, "vault") == ["up", "no-leader", "degraded"]


def test_vault_behind_an_api_that_is_away_is_not_known_rather_than_down(cluster):
    no_path: Answer = ("no-path", {}, 0.01)
    active: Answer = ("answered", {"initialized": True, "sealed": False, "standby": False}, 0.01)
    standby: Answer = ("answered", {"initialized": True, "sealed": False, "standby": True}, 0.01)
    runs = [
        asked("vault", name, 20.0, lambda t, a=a: no_path if 8 <= t < 14 else a)
        for name, a in (("master-1", active), ("master-2", standby), ("master-3", standby))
    ]
    timeline = observed(written(*runs, end=20.0), cluster)
    assert states(timeline, "vault") == ["up", "up"]
    assert timeline.state_at("vault", 11.0) is None
    assert timeline.downtime("vault") == 0.0


def test_two_members_silent_and_the_third_without_leader_is_no_quorum(cluster):
    def make_responder(name):
        if name != "master-3":
            return lambda t: SILENT if t >= 5 else member(name, "id-master-1", 2, int(t * 10))
        return lambda t: member(name, "id-master-1" if t < 6.5 else "0", 2, int(min(t, 5) * 10))

    runs = [asked("etcd", name, 20.0, make_responder(name)) for name in ("master-1", "master-2", "master-3")]
    timeline = observed(written(*runs, end=20.0), cluster)
    assert timeline.state_at("etcd", 12.0) is State.NO_QUORUM
    assert timeline.state_at("etcd", 3.0) is State.UP


def test_a_leader_silent_to_us_alone_still_leads_when_its_followers_still_commit(cluster):
    def make_responder(name):
        if name == "master-1":
            return lambda t: SILENT if t >= 5 else member(name, "id-master-1", 2, int(t * 10))
        return lambda t: member(name, "id-master-1", 2, int(t * 10))

    runs = [asked("etcd", name, 20.0, make_responder(name)) for name in ("master-1", "master-2", "master-3")]
    timeline = observed(written(*runs, end=20.0), cluster)
    assert states(timeline, "etcd") == ["up", "degraded"]


def test_a_boot_between_two_answers_is_an_event_although_no_question_failed(cluster):
    def respond(t: float) -> Answer:
        return UP if t < 5 else ("answered", {"stage": "running", "ready": True, "boot_id": "b2"}, 0.01)

    timeline = observed(written(asked("machine", "master-2", 10.0, respond), end=10.0), cluster)
    assert [event.text for event in timeline.events] == ["master-2 rebooted"]
    assert states(timeline, "master-2") == ["up"]


def test_a_tunnel_to_a_dead_machine_does_not_degrade_the_mesh_but_one_between_living_ones_does(
    cluster: Topology,
):
    def make_responder(name: str, down: dict[str, float]):
        peers = [machine.name for machine in cluster.machines if machine.name != name]
        return lambda t: (
            "answered",
            {"peers": {p: "down" if p in down and t >= down[p] else "up" for p in peers}},
            0.01,
        )

    end = 20.0
    runs = [
        asked(
            "machine",
            machine.name,
            end,
            lambda t, n=machine.name: SILENT if n == "master-1" and t >= 5 else UP,
        )
        for machine in cluster.machines
    ]
    dead = [
        *runs,
        *(
            asked("mesh", machine.name, end, make_responder(machine.name, {"master-1": 8.0}))
            for machine in cluster.machines[1:]
        ),
    ]
    assert states(observed(written(*dead, end=end), cluster), "mesh") == ["up"]
    broken = [*runs, asked("mesh", "worker-1", end, make_responder("worker-1", {"worker-2": 8.0}))]
    assert states(observed(written(*broken, end=end), cluster), "mesh") == ["up", "degraded"]


def test_a_cut_between_two_sites_brings_the_mesh_down(cluster: Topology):
    def make_responder(name: str):
        site = cluster.machine(name).site
        return lambda t: (
            "answered",
            {
                "peers": {
                    machine.name: "down" if t >= 8 and machine.site != site else "up"
                    for machine in cluster.machines
                    if machine.name != name
                }
            },
            0.01,
        )

    runs = [asked("machine", machine.name, 20.0, lambda _: UP) for machine in cluster.machines]
    runs += [asked("mesh", machine.name, 20.0, make_responder(machine.name)) for machine in cluster.machines]
    assert states(observed(written(*runs, end=20.0), cluster), "mesh") == ["up", "down"]


def test_nobody_looking_for_a_while_is_a_gap_not_a_state(cluster):
    run = [s for s in asked("machine", "worker-1", 60.0, lambda _: UP) if not 20 < s.sent < 40]
    timeline = observed(written(run, end=60.0), cluster)
    assert states(timeline, "worker-1") == ["up", "up"]
    assert timeline.state_at("worker-1", 30.0) is None


def test_vault_whose_pods_do_not_exist_is_down_and_one_that_is_only_silent_is_unreachable(cluster):
    for outcome, state in (("refused", State.DOWN), ("silent", State.UNREACHABLE)):
        answer: Answer = (outcome, {}, 0.1)
        runs = [
            asked("vault", name, 10.0, lambda _, a=answer: a) for name in ("master-1", "master-2", "master-3")
        ]
        assert observed(written(*runs, end=10.0), cluster).state_at("vault", 5.0) is state


def test_answers_that_come_when_the_watch_is_over_do_not_make_it_longer(cluster):
    """`calibrate` reads the output of `observe` and rejects states outside the watch."""
    samples = master_1_dies(at=10.0)
    timeline = observed(replace(samples, ended=samples.items[-1].got - 0.3), cluster)
    assert timeline.intervals
    assert all(0 <= interval.start < interval.end <= timeline.horizon for interval in timeline.intervals)
    assert all(event.time <= timeline.horizon for event in timeline.events)
    assert parse_history(timeline.to_json(), "timeline.json").timeline == timeline
