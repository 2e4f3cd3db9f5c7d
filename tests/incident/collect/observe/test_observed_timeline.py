"""Test which states and events are derived from probe samples."""

from __future__ import annotations

from dataclasses import replace

import pytest

from fakes.probe_samples import (
    TIMED_OUT,
    UP,
    ProbeResponse,
    make_etcd_response,
    merge_samples,
    record_leader_failure,
    sample_probe,
)
from meshlab.incident.collect.observe.samples import ProbeSample
from meshlab.incident.collect.observe.timeline_builder import find_initial_leaders, samples_to_timeline
from meshlab.model import Interval, State, Topology
from meshlab.simulate.parameters.calibration.timeline_file import parse_history


def list_states(timeline, component):
    return [str(interval.state) for interval in timeline.get_intervals(component)]


def test_outage_starts_midway_between_samples(cluster):
    timeline = samples_to_timeline(record_leader_failure(at=10.0), cluster)
    up, outage = timeline.get_intervals("master-1")
    assert outage.state is State.UNREACHABLE
    assert abs(outage.start - 10.0) <= outage.uncertainty + 1e-9
    assert outage.uncertainty <= 0.26
    assert up.start == 0.0 and outage.end == 30.0


def test_leader_loss_shows_no_leader_until_election(cluster):
    timeline = samples_to_timeline(record_leader_failure(at=10.0, election=1.5), cluster)
    assert list_states(timeline, "etcd") == ["up", "degraded", "no-leader", "degraded"] or list_states(
        timeline, "etcd"
    ) == [
        "up",
        "no-leader",
        "degraded",
    ]
    gap = next(interval for interval in timeline.get_intervals("etcd") if interval.state is State.NO_LEADER)
    assert 0.9 <= gap.length <= 2.1


@pytest.mark.parametrize("at", [10.0, 10.04, 10.1, 10.2, 10.3, 10.4, 10.5, 10.59])
def test_leaderless_period_is_within_stated_uncertainty(cluster, at):
    """A higher Raft index shows progress since the previous sample, not at the time of this one."""
    timeline = samples_to_timeline(record_leader_failure(at=at, election=0.9), cluster)
    first, gap, *_ = timeline.get_intervals("etcd")
    assert (first.state, gap.state) == (State.UP, State.NO_LEADER)
    after = next(interval for interval in timeline.get_intervals("etcd") if interval.start == gap.end)
    assert abs(gap.start - at) <= gap.uncertainty + 0.011  # the last answer took 10 ms
    assert abs(after.start - at - 0.9) <= after.uncertainty + 0.011


def find_slow_writes(timeline) -> list[Interval]:
    return [
        interval for interval in timeline.get_intervals("kubernetes-api") if interval.state is State.DEGRADED
    ]


def test_write_longer_than_probe_interval_is_slow(cluster):
    (slow_period,) = find_slow_writes(
        samples_to_timeline(record_leader_failure(at=10.0, election=0.9), cluster)
    )
    assert slow_period.length == pytest.approx(0.9, abs=0.6)


def test_initial_leaders_and_elections_are_events(cluster):
    timeline = samples_to_timeline(record_leader_failure(), cluster)
    assert find_initial_leaders(timeline) == {"etcd": "master-1", "vault": "master-1"}
    elections = [event for event in timeline.events if event.kind == "election"]
    assert [event.text for event in elections if event.component == "etcd"] == ["master-2 leads in term 3"]
    assert [event.text for event in elections if event.component == "vault"] == ["master-3 is active"]


def test_slow_write_is_not_an_outage(cluster):
    timeline = samples_to_timeline(record_leader_failure(at=10.0, election=1.5), cluster)
    assert timeline.downtime("kubernetes-api") == 0
    (slow_period,) = find_slow_writes(timeline)
    assert slow_period.length == pytest.approx(1.5, abs=0.6)
    assert "a write waited" in slow_period.cause


def test_failed_write_is_an_outage(cluster):
    def write(t: float) -> ProbeResponse:
        return ("refused", {"code": 500}, 0.02) if 10 <= t < 13 else ("answered", {}, 0.02)

    timeline = samples_to_timeline(
        merge_samples(sample_probe("kubernetes-api", "kubernetes-api", 30, write), end=30.0), cluster
    )
    assert timeline.downtime("kubernetes-api") == pytest.approx(3.0, abs=0.6)


@pytest.mark.parametrize(("late_s", "load"), [(0.4, 1.0), (0.0, 9.5)])
def test_observer_delay_is_discounted(cluster, late_s, load):
    def write(t: float) -> ProbeResponse:
        return ("answered", {}, 0.7 if 10 <= t < 10.5 else 0.02)

    writes = sample_probe("kubernetes-api", "kubernetes-api", 30, write)
    assert find_slow_writes(samples_to_timeline(merge_samples(writes, end=30.0), cluster))
    overload = [
        ProbeSample(
            "observer", "observer", 10.1, 10.5, "answered", {"late_s": late_s, "load": load, "cores": 2}
        )
    ]
    timeline = samples_to_timeline(merge_samples(writes, overload, end=30.0), cluster)
    assert not find_slow_writes(timeline)
    (note,) = [note for note in timeline.notes if "busy" in note]
    assert all(value in note for value in (f"{load:g}", "2 CPUs", "400 ms" if late_s else "busy"))


def test_no_interval_ends_after_the_watch(cluster):
    """`calibrate` rejects intervals that extend past the end of the watch."""
    last = [ProbeSample("machine", "master-1", 14.5, 15.2, "answered", {"stage": "running", "ready": True})]
    timeline = samples_to_timeline(merge_samples(last, end=15.0), cluster)
    assert all(interval.end <= timeline.horizon for interval in timeline.intervals)


def test_unhealthy_intervals_cite_samples(cluster):
    samples = record_leader_failure()
    lines = {s.line: s for s in samples.items}
    for interval in samples_to_timeline(samples, cluster).intervals:
        if interval.state is not State.UP:
            assert interval.evidence, interval
            for citation in interval.evidence:
                source, line = citation.split(":")
                assert source == "samples.jsonl"
                assert lines[int(line)].sent_at <= interval.end + 0.5


def test_vault_without_an_active_pod_has_no_leader(cluster):
    timeline = samples_to_timeline(record_leader_failure(at=10.0), cluster)
    assert list_states(timeline, "vault") == ["up", "no-leader", "degraded"]


def test_vault_is_unknown_while_api_is_down(cluster):
    no_path: ProbeResponse = ("no-path", {}, 0.01)
    active: ProbeResponse = ("answered", {"initialized": True, "sealed": False, "standby": False}, 0.01)
    standby: ProbeResponse = ("answered", {"initialized": True, "sealed": False, "standby": True}, 0.01)
    runs = [
        sample_probe("vault", name, 20.0, lambda t, a=a: no_path if 8 <= t < 14 else a)
        for name, a in (("master-1", active), ("master-2", standby), ("master-3", standby))
    ]
    timeline = samples_to_timeline(merge_samples(*runs, end=20.0), cluster)
    assert list_states(timeline, "vault") == ["up", "up"]
    assert timeline.state_at("vault", 11.0) is None
    assert timeline.downtime("vault") == 0.0


def test_lone_leaderless_member_means_no_quorum(cluster):
    def make_responder(name):
        if name != "master-3":
            return lambda t: TIMED_OUT if t >= 5 else make_etcd_response(name, "id-master-1", 2, int(t * 10))
        return lambda t: make_etcd_response(name, "id-master-1" if t < 6.5 else "0", 2, int(min(t, 5) * 10))

    runs = [
        sample_probe("etcd", name, 20.0, make_responder(name))
        for name in ("master-1", "master-2", "master-3")
    ]
    timeline = samples_to_timeline(merge_samples(*runs, end=20.0), cluster)
    assert timeline.state_at("etcd", 12.0) is State.NO_QUORUM
    assert timeline.state_at("etcd", 3.0) is State.UP


def test_unreachable_leader_counts_if_followers_commit(cluster):
    def make_responder(name):
        if name == "master-1":
            return lambda t: TIMED_OUT if t >= 5 else make_etcd_response(name, "id-master-1", 2, int(t * 10))
        return lambda t: make_etcd_response(name, "id-master-1", 2, int(t * 10))

    runs = [
        sample_probe("etcd", name, 20.0, make_responder(name))
        for name in ("master-1", "master-2", "master-3")
    ]
    timeline = samples_to_timeline(merge_samples(*runs, end=20.0), cluster)
    assert list_states(timeline, "etcd") == ["up", "degraded"]


def test_reboot_between_samples_is_detected(cluster):
    def respond(t: float) -> ProbeResponse:
        return UP if t < 5 else ("answered", {"stage": "running", "ready": True, "boot_id": "b2"}, 0.01)

    timeline = samples_to_timeline(
        merge_samples(sample_probe("machine", "master-2", 10.0, respond), end=10.0), cluster
    )
    assert [event.text for event in timeline.events] == ["master-2 rebooted"]
    assert list_states(timeline, "master-2") == ["up"]


def test_mesh_ignores_tunnels_to_dead_machines(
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
        sample_probe(
            "machine",
            machine.name,
            end,
            lambda t, n=machine.name: TIMED_OUT if n == "master-1" and t >= 5 else UP,
        )
        for machine in cluster.machines
    ]
    dead = [
        *runs,
        *(
            sample_probe("mesh", machine.name, end, make_responder(machine.name, {"master-1": 8.0}))
            for machine in cluster.machines[1:]
        ),
    ]
    assert list_states(samples_to_timeline(merge_samples(*dead, end=end), cluster), "mesh") == ["up"]
    broken = [*runs, sample_probe("mesh", "worker-1", end, make_responder("worker-1", {"worker-2": 8.0}))]
    assert list_states(samples_to_timeline(merge_samples(*broken, end=end), cluster), "mesh") == [
        "up",
        "degraded",
    ]


def test_site_partition_marks_mesh_down(cluster: Topology):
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

    runs = [sample_probe("machine", machine.name, 20.0, lambda _: UP) for machine in cluster.machines]
    runs += [
        sample_probe("mesh", machine.name, 20.0, make_responder(machine.name)) for machine in cluster.machines
    ]
    assert list_states(samples_to_timeline(merge_samples(*runs, end=20.0), cluster), "mesh") == ["up", "down"]


def test_gap_in_samples_has_no_state(cluster):
    run = [s for s in sample_probe("machine", "worker-1", 60.0, lambda _: UP) if not 20 < s.sent_at < 40]
    timeline = samples_to_timeline(merge_samples(run, end=60.0), cluster)
    assert list_states(timeline, "worker-1") == ["up", "up"]
    assert timeline.state_at("worker-1", 30.0) is None


def test_vault_down_differs_from_unreachable(cluster):
    for outcome, state in (("refused", State.DOWN), ("silent", State.UNREACHABLE)):
        answer: ProbeResponse = (outcome, {}, 0.1)
        runs = [
            sample_probe("vault", name, 10.0, lambda _, a=answer: a)
            for name in ("master-1", "master-2", "master-3")
        ]
        assert samples_to_timeline(merge_samples(*runs, end=10.0), cluster).state_at("vault", 5.0) is state


def test_late_responses_do_not_extend_timeline(cluster):
    """`calibrate` reads the output of `observe` and rejects states outside the watch."""
    samples = record_leader_failure(at=10.0)
    timeline = samples_to_timeline(replace(samples, ended=samples.items[-1].received_at - 0.3), cluster)
    assert timeline.intervals
    assert all(0 <= interval.start < interval.end <= timeline.horizon for interval in timeline.intervals)
    assert all(event.time <= timeline.horizon for event in timeline.events)
    assert parse_history(timeline.to_json(), "timeline.json").timeline == timeline
