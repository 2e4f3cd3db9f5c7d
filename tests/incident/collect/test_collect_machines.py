"""Test collection from emulated Talos machines that run real etcd."""

from __future__ import annotations

import asyncio
import json
import time
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.talos_site import shared_bundle, start_talos_site
from meshlab.emulate.network.addresses import loopback
from meshlab.incident.collect.collection import collect
from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.incident.collect.files.layouts import infer_origin
from meshlab.incident.pipeline import analyse_files
from meshlab.incident.store.ingest import ingest
from meshlab.live.talos.client import TalosClient
from meshlab.model import Topology
from support.addresses import network
from support.bootstrapped_machines import MASTERS, bootstrap_cluster, wait_for_leader
from support.clock import WAIT_TIMEOUT_S


@pytest.mark.long
def test_collected_logs_show_election_after_leader_loss(tmp_path: Path, cluster: Topology) -> None:
    async def run_scenario() -> None:
        started_at = time.time()
        async with start_talos_site(tmp_path / "site", shared_bundle(), 21, network=network(2)) as site:
            await bootstrap_cluster(site)
            old, old_term, ids = await wait_for_leader(site, set(MASTERS))
            await site.site.machines[old].power_off()
            survivors = set(MASTERS) - {old}
            new, term, _ = await wait_for_leader(site, survivors, after=old_term)
            topology = cluster.without("dc-1")
            for name in MASTERS:
                address = site.site.machines[name].hardware.address
                topology = topology.with_component(replace(topology.machine(name), address=address))

            def talos(machine: str) -> TalosClient:
                address = topology.machine(machine).address
                return TalosClient(address, site.talosconfig, timeout_s=60.0, dial=loopback)

            folder = tmp_path / "logs"
            sources = LiveSources(
                topology,
                unresponsive_machines=frozenset({old}),
                talos=talos,
                etcd=(lambda: shared_bundle().etcd, loopback),
            )
            collection = await asyncio.to_thread(collect, sources, folder)
        assert collection.missing == (f"all of {old}: the machine is unresponsive",)
        files = {path.relative_to(folder).as_posix() for path in collection.files}
        for name in survivors:
            assert {infer_origin(file)[0]["machine"] for file in files if name in file} == {name}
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

        rows = analyse_files([folder], tmp_path / "read", aliases=ids).incident.rows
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


def test_maintenance_stage_is_collected(tmp_path: Path, cluster: Topology) -> None:
    async def run_scenario() -> None:
        async with start_talos_site(tmp_path / "site", shared_bundle(), 22, network=network(2)) as site:
            machine = site.machine("master-1", 11)
            await machine.power_on()
            await machine.wait_for("maintenance", WAIT_TIMEOUT_S)
            sources = LiveSources(
                cluster.without("dc-1"),
                unresponsive_machines=frozenset(MASTERS[1:]),
                talos=lambda _: site.client(11),
                maintenance=lambda _: site.insecure(11),
            )
            await asyncio.to_thread(collect, sources, tmp_path / "logs")

    asyncio.run(run_scenario())
    assert "stage: maintenance" in (tmp_path / "logs/master-1/resources/MachineStatuses.yaml").read_text()
