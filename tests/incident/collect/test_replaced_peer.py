"""A replaced machine stays a KubeSpan peer for a while, under the name of its successor."""

from types import SimpleNamespace

import meshlab
from meshlab.incident.collect.observe.groups import evaluate_mesh
from meshlab.incident.collect.observe.live_probes import probe_peers
from meshlab.incident.collect.observe.segments import ObservedSegment
from meshlab.model.states import State


def report(*peers):
    resources = [SimpleNamespace(data={"label": name, "state": state}) for name, state in peers]
    answer = probe_peers(SimpleNamespace(call=lambda request: resources))
    return ObservedSegment(0.0, 1.0, tuple(answer["peers"].items()), 0.0, ())


def test_the_tunnel_of_a_replaced_machine_does_not_degrade_the_mesh():
    reports = {
        "worker-5": report(("worker-6", "up"), ("worker-6", "down")),
        "worker-6": report(("worker-5", "up"), ("worker-6", "down")),
    }
    state, _ = evaluate_mesh(meshlab.load("hardened").topology, reports, frozenset())
    assert state is State.UP
