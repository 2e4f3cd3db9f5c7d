"""`status` compares the images that are running, not the spec's, with the forks of each pod's network."""

from __future__ import annotations

from dataclasses import replace

import pytest

import meshlab
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.records import kubernetes_record
from meshlab.provision.manifests.chains import NETWORK_LABEL, build_labels

HARDENED = meshlab.load("hardened").topology
DECEMBER_26, DECEMBER_27 = "1798243200", "1798329600"
"""31 and 30 days before Amsterdam."""


def read_status(*tags, labels=None, topology=HARDENED, repository="ethereum/client-go"):
    """Return the status of Ethereum pods with these tags of the execution client."""
    pods = [
        {
            "metadata": {
                "name": f"ethereum-{number}-0",
                "namespace": "chains",
                "labels": build_labels("ethereum") | (labels or {}),
            },
            "spec": {
                "nodeName": machine,
                "containers": [
                    {"name": "ethereum", "image": f"{repository}:{tag}"},
                    {"name": "consensus", "image": "sigp/lighthouse:v9.0.0"},
                ],
            },
        }
        for number, (tag, machine) in enumerate(
            zip(tags, topology.workload("ethereum").machines, strict=False)
        )
    ]
    return ClusterStatus(topology, Snapshot(kubernetes_record("Pod", pod, "test") for pod in pods))


def list_verdicts(status):
    clients = status.to_dict()["forks"]["clients"]
    return {client["image"].partition(":")[2]: (client["verdict"], client["pods"]) for client in clients}


def test_replica_that_a_rollout_has_not_reached_is_named(monkeypatch):
    monkeypatch.setenv("SOURCE_DATE_EPOCH", DECEMBER_26)
    status = read_status("v1.17.12", "v1.17.11")
    assert list_verdicts(status) == {
        "v1.17.12": ("ready", ["ethereum-0-0"]),
        "v1.17.11": ("lacks", ["ethereum-1-0"]),
        "v9.0.0": ("ready", ["ethereum-0-0", "ethereum-1-0"]),
    }
    (warning,) = status.forks.warnings
    assert "ethereum-1-0" in warning and "ethereum/client-go:v1.17.12" in warning
    assert {warning, *status.forks.reminders} <= set(status.notes)


@pytest.mark.parametrize(("now", "count"), [(DECEMBER_26, 0), (DECEMBER_27, 1)])
def test_the_latest_release_becomes_a_warning_near_the_fork(monkeypatch, now, count):
    monkeypatch.setenv("SOURCE_DATE_EPOCH", now)
    assert len(read_status("v2.12.1", repository="paradigmxyz/reth").forks.warnings) == count


def test_a_reminder_has_the_date_of_the_table(monkeypatch):
    monkeypatch.setenv("SOURCE_DATE_EPOCH", DECEMBER_26)
    status = read_status("v2.12.1", repository="paradigmxyz/reth")
    assert status.to_dict()["forks"]["table_date"] in status.forks.reminders[-1]


@pytest.mark.parametrize(
    ("network", "tag", "verdict"),
    [
        ("hoodi", "v1.17.11", "ready"),
        ("private-0a1b2c3d", "v1.17.12", "unknown"),
        ("mainnet", "latest", "unknown"),
    ],
)
def test_pods_own_network_counts(network, tag, verdict):
    assert list_verdicts(read_status(tag, labels={NETWORK_LABEL: network}))[tag][0] == verdict


def test_unreadable_table_is_a_warning(tmp_path):
    topology = replace(HARDENED, tables=replace(HARDENED.tables, forks=str(tmp_path / "missing.csv")))
    status = read_status("v1.17.12", topology=topology)
    assert "missing.csv" in status.to_dict()["forks"]["problem"]
    assert len(status.forks.warnings) == 1


def test_an_unknown_network_is_reported_once_for_both_clients():
    reminders = read_status("v1.17.12", "v1.17.12", labels={NETWORK_LABEL: "private-1"}).forks.reminders
    assert len(reminders) == 1
