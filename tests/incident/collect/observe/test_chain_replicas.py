"""Every replica of a chain is observed, under whatever name it runs."""

from __future__ import annotations

import time
from types import SimpleNamespace
from typing import Any

import pytest

import meshlab
from fakes.probe_samples import REFUSED, merge_samples, sample_probe
from meshlab.incident.collect.observe.connections import ObserverConnections
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.incident.report.probed_states import _observe
from meshlab.model import Interval, State, Timeline
from meshlab.provision.manifests.chains import build_labels
from meshlab.simulate.run.parts import ClusterPart

HARDENED = meshlab.load("hardened").topology
SYNCED = ("answered", {"healthy": True, "syncing": False, "lag": 0.0}, 0.02)
BEHIND = ("answered", {"healthy": False, "syncing": True, "lag": 90.0}, 0.02)
UNKNOWN = ("no-path", {}, 0.02)


def test_replicas_are_probed_under_their_live_names() -> None:
    heights = {"tron-0": 5, "tron-worker-6-0": 7}
    pods = [
        {"metadata": {"name": name, "labels": build_labels("tron")}, "spec": {"nodeName": machine}}
        for name, machine in zip(heights, ("worker-3", "worker-6"), strict=True)
    ]

    def request(method: str, path: str, *_: object, **__: object) -> Any:
        height = heights.get(path.partition("/pods/")[2].partition(":")[0])
        block = {"block_header": {"raw_data": {"number": height, "timestamp": time.time() * 1000}}}
        return SimpleNamespace(status=200, is_api_status=False, data=block if height else {"items": pods})

    api: Any = SimpleNamespace(request=request, servers=())
    probes = {
        probe.component: probe for probe in ObserverConnections(HARDENED, api_client=api).build_probes()
    }
    assert [probes[name].ask()["height"] for name in ("tron@worker-3", "tron@worker-6")] == [5, 7]


@pytest.mark.parametrize(
    ("first", "second", "states", "lags"),
    [
        (SYNCED, SYNCED, [State.UP], [0.0]),
        (SYNCED, BEHIND, [State.DEGRADED], [0.0]),
        (REFUSED, BEHIND, [State.SYNCING], [90.0]),
        (REFUSED, REFUSED, [State.DOWN], []),
        (REFUSED, UNKNOWN, [], []),
    ],
)
def test_chain_state_combines_its_replicas(
    first: Any, second: Any, states: list[State], lags: list[float]
) -> None:
    samples = merge_samples(
        sample_probe("chain", "tron@worker-3", 10.0, lambda _: first),
        sample_probe("chain", "tron@worker-6", 10.0, lambda _: second),
        end=10.0,
    )
    timeline = samples_to_timeline(samples, HARDENED)
    assert [(item.component, item.state) for item in timeline.intervals] == [
        ("tron", state) for state in states
    ]
    assert [series.values[-1] for series in timeline.series] == lags


@pytest.mark.parametrize(
    ("cut_off", "state"),
    [
        (["worker-3"], State.DEGRADED),
        (["worker-6"], State.DEGRADED),
        (["worker-3", "worker-6"], State.UNREACHABLE),
    ],
)
def test_replay_expects_a_chain_to_answer_while_any_replica_is_reachable(
    cut_off: list[str], state: State
) -> None:
    paths = (ClusterPart.create("way", machine).name for machine in cut_off)
    history = Timeline(
        origin="simulated", horizon=10.0, parts=tuple(Interval(path, State.DOWN, 0.0, 10.0) for path in paths)
    )
    assert _observe(history, HARDENED).state_at("tron", 5.0) is state
