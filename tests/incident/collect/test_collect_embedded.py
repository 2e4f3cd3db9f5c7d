"""Test collection from a full emulated cluster while one etcd member hangs."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshlab.commands.bringup.plans import bring_up
from meshlab.emulate import lifecycle
from meshlab.incident.collect import collection as collecting
from meshlab.incident.collect import systems as reaching
from meshlab.incident.collect.collection import CollectedEvidence, FetchOutcome
from meshlab.incident.collect.collectors import machines
from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.incident.collect.files.layouts import infer_origin
from meshlab.incident.store.ingest import ingest
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import data_file, load
from support.addresses import network
from support.clock import WAIT_TIMEOUT_S, until

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]

_ADDRESS_REMAPPING = {f"10.{old}.": f"{network(new)}." for old, new in ((20, 6), (40, 7), (244, 8))}


@pytest.fixture(scope="module")
def remapped_topology(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    text = data_file("reference.yaml").read_text()
    for old, new in _ADDRESS_REMAPPING.items():
        text = text.replace(old, new)
    path = tmp_path_factory.mktemp("spec") / "moved.yaml"
    path.write_text(text)
    return load(path)


@pytest.fixture(scope="module")
def embedded(remapped_topology: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    state = tmp_path_factory.mktemp("embedded") / "state"
    target = lifecycle.up(Path(remapped_topology.origin), state=state)
    try:
        bring_up(Path(remapped_topology.origin), target)
        yield target
    finally:
        lifecycle.down(state)


def get_member_and_leader(sources: LiveSources, machine: str) -> tuple[int, int]:
    """Return the IDs of a machine's etcd member and its leader."""
    assert sources.talos is not None
    with sources.talos(machine) as client:
        status = client.etcd_status()
    return status.member_id, status.leader


@pytest.fixture(scope="module")
def evidence(
    remapped_topology: Topology, embedded: Target, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[CollectedEvidence]:
    """Evidence collected while etcd on master-1 is paused. Timeouts are raised for busy test hosts."""
    processes = lifecycle.status(embedded.directory)["processes"]
    (etcd,) = [
        process["pid"]
        for process in processes
        if process["name"].startswith("etcd") and process["machine"] == "master-1"
    ]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(collecting, "REQUEST_TIMEOUT_S", WAIT_TIMEOUT_S)
        patch.setattr(reaching, "CALL_TIMEOUT_S", WAIT_TIMEOUT_S / 5)
        patch.setattr(machines, "CALL_TIMEOUT_S", WAIT_TIMEOUT_S / 5)
        patch.setattr(machines, "EVENT_TIMEOUTS_S", (2.0, WAIT_TIMEOUT_S / 5))
        with reaching.open_live_sources(remapped_topology, embedded, time.time() - 3600) as sources:
            hung, _ = get_member_and_leader(sources, "master-1")
            os.kill(etcd, signal.SIGSTOP)
            try:
                until(
                    lambda: get_member_and_leader(sources, "master-2")[1] not in (0, hung), "another leader"
                )
                folder = tmp_path_factory.mktemp("evidence") / "bundle"
                yield collecting.collect(sources, folder, within_s=4 * WAIT_TIMEOUT_S)
            finally:
                os.kill(etcd, signal.SIGCONT)


def test_hung_etcd_member_loses_only_its_own_evidence(evidence: CollectedEvidence) -> None:
    missing = {
        result.what
        for result in evidence.results
        if result.outcome not in (FetchOutcome.GOT, FetchOutcome.EMPTY) and result.holder != "Omni"
    }
    assert missing == {
        "etcd's members by master-1",
        "etcd's status by master-1",
        "etcd's alarms by master-1",
        "etcd's metrics on master-1",
    }
    assert {result.holder for result in evidence.results} >= {
        "worker-3",
        "Kubernetes",
        "vault-2",
        "AWS",
        "meshlab",
    }


def test_collected_files_are_parsed_and_attributed(
    evidence: CollectedEvidence, remapped_topology: Topology, tmp_path: Path
) -> None:
    ingested = ingest([evidence.folder], tmp_path / "incident", topology=remapped_topology)
    assert len(ingested.tallies) > 100
    poorly_parsed = {
        name: tally.listed[:3]
        for name, tally in ingested.tallies.items()
        if tally.not_understood > 0.01 * (tally.lines - tally.blank)
    }
    assert poorly_parsed == {}
    source_names = {result.holder for result in evidence.results}
    assert {
        result.reason.partition(" to ")[0] for result in ingested.not_read if result.name not in source_names
    } <= {"is identical"}
    for machine in remapped_topology.machines:
        files = [name for name in ingested.tallies if machine.name in name]
        assert len(files) > 10
        assert {infer_origin(name)[0].get("machine", machine.name) for name in files} == {machine.name}
