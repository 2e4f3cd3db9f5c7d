"""Test collection from emulated Talos machines that run real etcd."""

from __future__ import annotations

import asyncio
import json
import time
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.talos_site import cluster as machines
from fakes.talos_site import shared_bundle
from meshlab.emulate.network.addresses import loopback
from meshlab.incident.collect.collection import collect
from meshlab.incident.collect.collectors.interface import Sources
from meshlab.incident.collect.files.places import about
from meshlab.incident.pipeline import gather
from meshlab.incident.store.ingest import ingest
from meshlab.live.talos.client import TalosClient
from meshlab.model import Topology
from support.addresses import network
from support.bootstrapped_machines import MASTERS, founded, led
from support.clock import PATIENCE_S


@pytest.mark.long
def test_collected_evidence_tells_the_election_after_a_lost_leader_and_is_read_to_the_last_line(
    tmp_path: Path, cluster: Topology
) -> None:
    async def run_scenario() -> None:
        started_at = time.time()
        async with machines(tmp_path / "site", shared_bundle(), 21, network=network(2)) as site:
            await founded(site)
            old, old_term, ids = await led(site, set(MASTERS))
            await site.site.machines[old].power_off()
            survivors = set(MASTERS) - {old}
            new, term, _ = await led(site, survivors, after=old_term)
            topology = cluster.without("dc-1")
            for name in MASTERS:
                address = site.site.machines[name].hardware.address
                topology = topology.with_component(replace(topology.machine(name), address=address))

            def talos(machine: str) -> TalosClient:
                address = topology.machine(machine).address
                return TalosClient(address, site.talosconfig, timeout_s=60.0, dial=loopback)

            folder = tmp_path / "logs"
            sources = Sources(
                topology, quiet=frozenset({old}), talos=talos, etcd=(lambda: shared_bundle().etcd, loopback)
            )
            collection = await asyncio.to_thread(collect, sources, folder)
        assert collection.missing == (f"all of {old}: the machine is unresponsive",)
        files = {path.relative_to(folder).as_posix() for path in collection.files}
        for name in survivors:
            assert {about(file)[0]["machine"] for file in files if name in file} == {name}
            assert files >= {
                f"etcd-{name}.log",
                f"machined-{name}.json",
                f"metrics/etcd-{name}.txt",
                f"members/etcd-{name}.txt",
                f"status/etcd-{name}.txt",
                f"clocks/talos-{name}.txt",
                f"{name}/dmesg.log",
                f"{name}/resources/Services.yaml",
                f"{name}/service-logs/kubelet.log",
            }

        ingested = ingest([folder], tmp_path / "incident", topology=topology)
        assert ingested.tallies.keys() == files
        assert {name: tally.listed for name, tally in ingested.tallies.items() if tally.not_understood} == {}

        rows = gather([folder], tmp_path / "read", given=ids).incident.rows
        (election,) = [row for row in rows if row.kind == "election" and row.keys["term"] == term]
        assert election.component == new
        assert election.text == f"{new} became leader at term {term}"
        file, number = election.evidence.rsplit(":", 1)
        line = json.loads((folder / file).read_text().splitlines()[int(number) - 1])
        assert line["msg"].endswith(f"became leader at term {term}")
        assert started_at - 1 < election.t_lo <= election.t_hi < time.time() + 1

        known = {
            row.component: row for row in rows if row.kind == "leader-known" and row.keys["term"] == term
        }
        assert set(known) == survivors
        assert all(ids[row.keys["leader"]] == new for row in known.values())
        lost = [row for row in rows if row.kind == "leader-lost" and row.t_lo > started_at]
        assert {row.component for row in lost if ids[row.keys["old"]] == old} == survivors
        campaigns = [row for row in rows if row.kind == "campaign" and row.component == new]
        assert any(row.keys["term"] == term for row in campaigns)

        for name in survivors:
            events = [row for row in rows if row.source == f"machined-{name}.json"]
            assert {row.component for row in events} == {name}
            assert all(started_at - 2 < row.t_lo < row.t_hi < time.time() + 3 for row in events)

    asyncio.run(run_scenario())


def test_the_stage_of_a_machine_in_maintenance_mode_is_collected(tmp_path: Path, cluster: Topology) -> None:
    async def run_scenario() -> None:
        async with machines(tmp_path / "site", shared_bundle(), 22, network=network(2)) as site:
            machine = site.machine("master-1", 11)
            await machine.power_on()
            await machine.wait_for("maintenance", PATIENCE_S)
            sources = Sources(
                cluster.without("dc-1"),
                quiet=frozenset(MASTERS[1:]),
                talos=lambda _: site.client(11),
                maintenance=lambda _: site.insecure(11),
            )
            await asyncio.to_thread(collect, sources, tmp_path / "logs")

    asyncio.run(run_scenario())
    assert "stage: maintenance" in (tmp_path / "logs/master-1/resources/MachineStatuses.yaml").read_text()
