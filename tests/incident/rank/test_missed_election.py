"""An election that slow probes miss is not reported as an outage of exactly zero seconds."""

from __future__ import annotations

import pytest

from fakes.probe_samples import (
    MASTERS,
    TIMED_OUT,
    ProbeResponse,
    make_etcd_response,
    merge_samples,
    sample_probe,
)
from meshlab import reference
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.rank.simulation.replay import replay
from meshlab.simulate.scenario.scenario import Fault, Scenario

FAULT_S = 10.0
ELECTION_S = 1.2
END_S = 20.0


@pytest.mark.parametrize(("latency_s", "missed"), [(0.01, False), (1.3, True)])
def test_observed_range_contains_the_election(latency_s: float, missed: bool) -> None:
    """Around the fault, followers take `latency_s` to respond, and report their state at the end of that time."""

    def respond(name: str, sent_at: float) -> ProbeResponse:
        if name == "master-1" and sent_at >= FAULT_S:
            return TIMED_OUT
        delay_s = latency_s if FAULT_S <= sent_at < FAULT_S + ELECTION_S else 0.01
        now = sent_at + delay_s
        if now < FAULT_S + ELECTION_S:
            outcome, answer, _ = make_etcd_response(name, "id-master-1", 2, int(10 * min(now, FAULT_S)))
        else:
            outcome, answer, _ = make_etcd_response(name, "id-master-2", 3, int(10 * now))
        return outcome, answer, delay_s

    runs = [
        sample_probe("etcd", name, END_S, lambda time, name=name: respond(name, time)) for name in MASTERS
    ]
    observed = samples_to_timeline(merge_samples(*runs, end=END_S), reference())
    scenario = Scenario("power loss", END_S, (Fault.fail("master-1", at=FAULT_S),))
    outages = replay(reference(), observed, scenario, replicates=10).outages
    [etcd] = [outage for outage in outages if outage.service == "etcd"]

    shortest, longest = etcd.measured_range
    assert (etcd.measured == 0, bool(etcd.note)) == (missed, missed)
    assert shortest <= ELECTION_S <= longest < 5
    assert etcd.inside
