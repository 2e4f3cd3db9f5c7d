"""Play the plans between random designs of one chain on plain objects, and watch the Services after every step.

This covers renames and exposures, for which the random edits on the emulator have no time.
"""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace
from random import Random

import pytest

import meshlab
from fakes.chain_objects import list_objects, own, plan_chains
from meshlab.model.components.workload import Exposure

KINDS = {
    1: ("", "full"),
    2: ("", "full"),
    3: ("", "full"),
    4: ("", "archive"),
    5: ("", "archive"),
    6: ("hoodi", "full"),
}
"""The network and mode of the replica that each worker can have, so that no change needs a resync."""
EXPOSURE = Exposure("LoadBalancer", ("192.0.2.0/24",))


def draw_design(base, rng):
    names = rng.sample(["ethereum", "a", "b", "c", "d", "e"], 6)
    groups = {}
    for number in sorted(rng.sample(sorted(KINDS), rng.randint(2, 6))):
        groups.setdefault((*KINDS[number], rng.random() < 0.3), []).append(f"worker-{number}")
    design = base.without("ethereum").without("solana").without("tron")
    for name, ((network, mode, _), machines) in zip(names, groups.items(), strict=False):
        fields = {
            "machines": tuple(machines),
            "replicas": len(machines),
            "min_ready": rng.randint(1, len(machines)),
        }
        fields |= {"chain_network": network, "mode": mode, "expose": EXPOSURE if rng.random() < 0.2 else None}
        design = design.with_component(replace(base["ethereum"], name=name, replica_names=(), **fields))
    return design


def play(step, objects):
    settings = step.settings
    pod_key = ("Pod", f"{settings.get('replica')}-0")
    if step.operation == "chains.label":
        objects[pod_key]["metadata"]["labels"] |= settings["labels"]
    elif step.operation == "chains.scale":
        del objects[pod_key]
    elif manifest := deepcopy(settings.get("manifest")):
        key = manifest["kind"], manifest["metadata"]["name"]
        old, objects[key] = objects.get(key), manifest
        if step.intent == "remove":
            del objects[key]
        elif key[0] == "StatefulSet" and (not old or old["spec"]["template"] != manifest["spec"]["template"]):
            assert not old or "outage" in settings, "a restart that the plan does not know"
            objects[pod_key] = {
                "kind": "Pod",
                "metadata": {
                    "name": pod_key[1],
                    "labels": dict(manifest["spec"]["template"]["metadata"]["labels"]),
                },
                "spec": {"nodeName": settings["machine"]},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]},
            }


def list_service_labels(objects):
    return {
        int(item["spec"]["nodeName"][-1]): item["metadata"]["labels"]["meshlab/service"]
        for item in objects.values()
        if item["kind"] == "Pod" and "meshlab/service" in item["metadata"]["labels"]
    }


def list_members(objects):
    pods = [item for item in objects.values() if item["kind"] == "Pod"]
    return {
        name: {
            int(pod["spec"]["nodeName"][-1])
            for pod in pods
            if item["spec"]["selector"].items() <= pod["metadata"]["labels"].items()
        }
        for (kind, name), item in objects.items()
        if kind == "Service"
    }


@pytest.mark.parametrize("seed", range(15))
def test_a_service_keeps_its_members_and_never_gets_other_data(seed, base):
    rng = Random(seed)
    objects = {
        (item["kind"], item["metadata"]["name"]): item for item in list_objects(draw_design(base, rng))
    }
    for _ in range(3):
        design = draw_design(base, rng)
        labels = list_service_labels(objects)
        history = {"start": list_members(objects)}
        for step in plan_chains(design, own(deepcopy(list(objects.values())))):
            play(step, objects)
            history[step.id] = list_members(objects)
        before, after = history["start"], list_members(objects)
        groups = {}
        for item in (item for item in design.workloads if item.is_blockchain):
            groups.setdefault((item.chain_network, item.mode, item.expose), []).extend(
                int(name[-1]) for name in item.machines
            )
        assert set(map(frozenset, after.values())) == set(map(frozenset, groups.values()))
        departed = set().union(*before.values()).difference(*after.values())
        # A pod whose label gets another value moves between two Services of the same data.
        moved = {number for number, _ in labels.items() - list_service_labels(objects).items()}
        for step, services in history.items():
            for name, members in services.items():
                old, new = before.get(name, set()), after.get(name, set())
                assert (old & new) - moved <= members, (step, name)
                assert {KINDS[number] for number in members} <= {
                    KINDS[number] for number in old | new | departed
                }
                assert len({KINDS[number][0] for number in members}) <= 1, (step, name)
        settled = deepcopy(objects)
        for step in plan_chains(design, own(deepcopy(list(objects.values())))):
            assert "outage" not in step.settings and not step.caution
            play(step, settled)
        assert list_members(settled) == after


@pytest.fixture(scope="module")
def base():
    return meshlab.load("hardened").topology
