"""Sustained client failures count as impact, and a replay without them says so."""

from __future__ import annotations

from pathlib import Path

import pytest

import meshlab
from fakes.failing_clients import API_ERROR, write_api_outage, write_kubelet_log
from meshlab.incident.pipeline import analyse_files


def find_failures(folder: Path, error: str, count: int, interval_s: float = 30.0) -> list[dict]:
    log = write_kubelet_log(folder / "logs", error, count, interval_s)
    return analyse_files([log], folder / "incident").to_dict()["client_failures"]


@pytest.mark.parametrize(
    ("error", "service"),
    [
        (API_ERROR, "kubernetes-api"),
        ("etcdserver: request timed out", "kubernetes-api"),
        ("dial tcp: lookup registry.example.org on 10.96.0.10:53: read udp: i/o timeout", "dns"),
    ],
)
def test_repeated_errors_name_the_service(tmp_path: Path, error: str, service: str) -> None:
    (failure,) = find_failures(tmp_path, error, 11)
    assert (failure["service"], failure["errors"], failure["duration_s"]) == (service, 11, 300.0)
    assert [location.rpartition(":")[2] for location in failure["proof"]] == ["1", "11"]


@pytest.mark.parametrize(
    ("error", "count", "interval_s"),
    [
        (API_ERROR, 20, 1.0),
        (API_ERROR, 20, 600.0),
        (API_ERROR, 3, 60.0),
        ('Get "https://127.0.0.1:7445/api/v1/nodes": nodes is forbidden', 20, 30.0),
        ("Readiness probe failed: dial tcp 10.0.0.5:6443: connect: connection refused", 20, 30.0),
    ],
    ids=["brief", "occasional", "few", "answered", "probe"],
)
def test_other_errors_are_no_client_failure(
    tmp_path: Path, error: str, count: int, interval_s: float
) -> None:
    assert find_failures(tmp_path, error, count, interval_s) == []


def test_client_failures_are_impact(tmp_path: Path) -> None:
    outages = meshlab.load_incident(write_api_outage(tmp_path / "logs")).outages().to_frame()
    assert outages.loc["kubernetes-api", ["observed_at_least_s", "ongoing"]].tolist() == [600.0, True]


@pytest.mark.parametrize(
    ("fault", "reproduces"), [("slow-disk=master-3", False), ("machine-lost=master-1", True)]
)
def test_replay_is_compared_with_client_failures(tmp_path: Path, fault: str, reproduces: bool) -> None:
    incident = meshlab.load_incident(write_api_outage(tmp_path / "logs"), meshlab.reference()).with_cause(
        fault
    )
    assert incident._simulation.to_dict()["reproduces_symptoms"] is reproduces
    assert ("does not match" not in incident.widget("replay").note) is reproduces
