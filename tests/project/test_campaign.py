"""The fault campaign draws reproducibly, and its scoring can fail."""

from __future__ import annotations

import importlib
import random
import re
from pathlib import Path

import pytest

from support.real_cluster.cluster import RealCluster

ANSWER = {"cause": "a container exits", "object": "Pod shop/db-0", "quote": "disk full", "ongoing": True}


@pytest.fixture
def load(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    return lambda name: importlib.import_module(f"campaign.{name}")


def test_seed_determines_the_application_and_its_faults(load, tmp_path):
    def draw(seed):
        rng = random.Random(seed)
        application = load("application").draw_application(rng, ["w-1", "w-2"])
        source = load("faults").FaultSource(RealCluster(tmp_path, 2), application, rng)
        faults = [*source.draw_failures(), *source.draw_disruptions(), *source.draw_histories(lambda: None)]
        return application.build_manifests(), [
            (fault.kind, fault.component, fault.scenario) for fault in faults
        ]

    assert draw(1) == draw(1) != draw(2)


@pytest.mark.parametrize(
    ("difference", "is_right"),
    [
        ({}, True),
        ({"object": "Pod shop/api-0", "cause": "api cannot reach db"}, False),
        ({"object": "Pod shop/mongodb-0"}, False),
        ({"quote": "CrashLoopBackOff"}, False),
        ({"ongoing": False}, False),
    ],
)
def test_diagnosis_needs_the_component_and_the_reason(load, difference, is_right):
    case = {"component": "db", "reason": "disk", "during": ANSWER | difference}
    assert load("scoring").is_diagnosis_right(case) is is_right


@pytest.mark.parametrize(("db", "web", "is_right"), [(60, 0, True), (0, 0, False), (90, 90, False)])
def test_prediction_needs_exactly_the_stopped_services(load, db, web, is_right):
    case = {"downtime_s": {"db": 90, "web": 5}, "predicted_s": {"db": db, "web": web}}
    assert load("scoring").is_prediction_right(case) is is_right


def test_undo_is_harmful_only_to_what_served_before(load):
    undo = {"before_s": {"db": 0, "api": 10, "web": 0}, "after_s": {"db": 4, "api": 10, "web": 0}}
    assert load("scoring").list_harmed(undo) == ["db"]


@pytest.mark.long
def test_store_uses_exactly_its_config_maps(load):
    manifests = load("store.manifests")
    used = set()
    for name in manifests.SERVERS:
        pod = manifests.build_server(name)["spec"]["template"]["spec"]
        for source in (*pod["volumes"], *pod["containers"][0]["envFrom"]):
            used |= {source[key]["name"] for key in ("configMap", "configMapRef") if key in source}
    assert used == set(manifests.CONFIG)


def test_bare_symptom_is_never_the_reason_of_a_store_fault(load):
    for kind, case in load("store.faults").CASES.items():
        assert kind.startswith("control-") == (not case.component)
        symptom = f"{case.component} is not Ready: CrashLoopBackOff, connection refused, status 502"
        assert not case.component or not re.search(case.reason, symptom, re.IGNORECASE), kind


@pytest.mark.parametrize(
    ("component", "before", "during", "is_valid"),
    [
        ("db", {"200": 9}, {"200": 5, "502": 5}, True),
        ("db", {"200": 9}, {"200": 9, "502": 1}, False),
        ("db", {"200": 9}, {}, False),
        ("db", {"200": 8, "502": 1}, {"502": 9}, False),
        ("", {"200": 9}, {"200": 9}, True),
        ("", {"200": 9}, {"200": 9, "502": 1}, False),
    ],
)
def test_requests_must_confirm_a_case(load, component, before, during, is_valid):
    case = {"component": component, "requests": {"before": {"/": before}, "during": {"/": during}}}
    assert load("scoring").is_valid(case) is is_valid


@pytest.mark.parametrize(
    ("ongoing", "kind", "errors"),
    [(True, "crash", 1), (None, "crash", 1), (None, "no-fault", 0), (False, "crash", 0)],
)
def test_alarm_on_a_control_is_an_error(load, ongoing, kind, errors):
    case = {"component": "", "scenario": None, "during": ANSWER | {"ongoing": ongoing, "kind": kind}}
    assert len(load("scoring").list_errors(case)) == errors
