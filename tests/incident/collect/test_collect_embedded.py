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
from meshlab.incident.collect.collection import Collected, Outcome
from meshlab.incident.collect.collectors import machines
from meshlab.incident.collect.collectors.interface import Sources
from meshlab.incident.collect.files.places import about
from meshlab.incident.store.ingest import ingest
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import data_file, load
from support.addresses import network
from support.clock import PATIENCE_S, until

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]

_MOVED = {f"10.{old}.": f"{network(new)}." for old, new in ((20, 6), (40, 7), (244, 8))}


@pytest.fixture(scope="module")
def moved(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    text = data_file("reference.yaml").read_text()
    for old, new in _MOVED.items():
        text = text.replace(old, new)
    path = tmp_path_factory.mktemp("spec") / "moved.yaml"
    path.write_text(text)
    return load(path)


@pytest.fixture(scope="module")
def embedded(moved: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    state = tmp_path_factory.mktemp("embedded") / "state"
    target = lifecycle.up(Path(moved.origin), state=state)
    try:
        bring_up(Path(moved.origin), target)
        yield target
    finally:
        lifecycle.down(state)


def member_and_leader(sources: Sources, machine: str) -> tuple[int, int]:
    """Return the IDs of a machine's etcd member and its leader."""
    assert sources.talos is not None
    with sources.talos(machine) as client:
        status = client.etcd_status()
    return status.member_id, status.leader


@pytest.fixture(scope="module")
def collected(
    moved: Topology, embedded: Target, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Collected]:
    """Evidence collected while etcd on master-1 is paused. Timeouts are raised for busy test hosts."""
    processes = lifecycle.status(embedded.directory)["processes"]
    (etcd,) = [
        process["pid"]
        for process in processes
        if process["name"].startswith("etcd") and process["machine"] == "master-1"
    ]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(collecting, "ANSWER_S", PATIENCE_S)
        patch.setattr(reaching, "CALL_S", PATIENCE_S / 5)
        patch.setattr(machines, "PATIENCE_S", PATIENCE_S / 5)
        patch.setattr(machines, "EVENTS_S", (2.0, PATIENCE_S / 5))
        with reaching.reached(moved, embedded, time.time() - 3600) as sources:
            hung, _ = member_and_leader(sources, "master-1")
            os.kill(etcd, signal.SIGSTOP)
            try:
                until(lambda: member_and_leader(sources, "master-2")[1] not in (0, hung), "another leader")
                folder = tmp_path_factory.mktemp("evidence") / "bundle"
                yield collecting.collect(sources, folder, within_s=4 * PATIENCE_S)
            finally:
                os.kill(etcd, signal.SIGCONT)


def test_a_member_of_etcd_that_hangs_keeps_only_its_own_evidence_back(collected: Collected) -> None:
    missing = {
        result.what
        for result in collected.results
        if result.outcome not in (Outcome.GOT, Outcome.EMPTY) and result.holder != "Omni"
    }
    assert missing == {
        "etcd's members by master-1",
        "etcd's status by master-1",
        "etcd's alarms by master-1",
        "etcd's metrics on master-1",
    }
    assert {result.holder for result in collected.results} >= {
        "worker-3",
        "Kubernetes",
        "vault-2",
        "AWS",
        "meshlab",
    }


def test_what_is_collected_is_read_to_the_last_line_and_known_by_its_machine(
    collected: Collected, moved: Topology, tmp_path: Path
) -> None:
    ingested = ingest([collected.folder], tmp_path / "incident", topology=moved)
    assert len(ingested.tallies) > 100
    poorly_parsed = {
        name: tally.listed[:3]
        for name, tally in ingested.tallies.items()
        if tally.not_understood > 0.01 * (tally.lines - tally.blank)
    }
    assert poorly_parsed == {}
    source_names = {result.holder for result in collected.results}
    assert {
        result.why.partition(" as ")[0] for result in ingested.not_read if result.name not in source_names
    } <= {"is the same"}
    for machine in moved.machines:
        files = [name for name in ingested.tallies if machine.name in name]
        assert len(files) > 10
        assert {about(name)[0].get("machine", machine.name) for name in files} == {machine.name}
