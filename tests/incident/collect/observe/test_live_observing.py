"""Test live probes on emulated Talos machines with real etcd when the leader fails."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import pytest

from fakes.talos_site import call, start_talos_site, until
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.processes.processes import ProcessTable
from meshlab.emulate.processes.tasks import cancel_and_wait, repeat_forever
from meshlab.emulate.talos.machine import Machine
from meshlab.incident.collect.collection import collect
from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.incident.collect.observe.connections import ObserverConnections
from meshlab.incident.collect.observe.observer import Observer
from meshlab.incident.collect.observe.timeline_builder import find_initial_leaders, samples_to_timeline
from meshlab.incident.detect.observations import detect_recorded_findings
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.model import State, Timeline, Topology
from support.clock import WAIT_TIMEOUT_S


def keep_control_plane(topology: Topology, addresses: dict[str, str]) -> Topology:
    """Reduce the reference topology to its control-plane nodes, at the given addresses."""
    reduced = topology.without("dc-1")
    for name, address in addresses.items():
        reduced = reduced.with_component(replace(reduced.machine(name), address=address))
    return reduced


@dataclass(frozen=True)
class WatchedCluster:
    """Three running control-plane nodes and their observer."""

    masters: list[Machine]
    processes: ProcessTable
    topology: Topology
    observer: Observer
    talos: Callable[[str], TalosClient]

    @property
    def timeline(self) -> Timeline:
        return samples_to_timeline(self.observer.samples(), self.topology)

    async def until(self, condition: Callable[[], bool]) -> None:
        await asyncio.to_thread(self.observer.watch, WAIT_TIMEOUT_S, None, condition)

    def etcd_is(self, state: State) -> bool:
        timeline = self.timeline
        return timeline.state_at("etcd", timeline.horizon - 0.3) is state


@contextlib.asynccontextmanager
async def watch_cluster(
    folder: Path, cluster: Topology, subnet: int, *, timeout_s: float = 3.0
) -> AsyncIterator[WatchedCluster]:
    """Start three control-plane nodes and an observer, and yield once etcd is healthy.

    A machine that does not respond within `timeout_s` counts as unreachable.
    """
    bundle = SecretsBundle.generate()
    async with start_talos_site(folder / "site", bundle, subnet) as site:
        masters = await site.control_planes(3)
        await until(lambda: all(m.services.get("etcd") for m in masters), "etcd prepares everywhere")
        await until(lambda: masters[0].services.get("apid").state == "Running", "the Talos API of master-1")
        await call(site.client(11).bootstrap)
        for master in masters:
            await master.wait_for("running", WAIT_TIMEOUT_S)
        names = {f"master-{n}": site.address(10 + n) for n in (1, 2, 3)}
        topology = keep_control_plane(cluster, names)

        def talos(machine: str) -> TalosClient:
            return TalosClient(names[machine], site.talosconfig, timeout_s=timeout_s, dial=loopback)

        with ObserverConnections(topology, talos) as connections:
            observer = Observer(connections.build_probes(), folder / "samples.jsonl", interval_s=0.2)
            observer.start()
            watch = WatchedCluster(masters, site.hooks.processes, topology, observer, talos)
            await watch.until(lambda: _count_voters(observer.samples().group_by_component("etcd")) == 3)
            await watch.until(lambda: watch.etcd_is(State.UP))
            assert watch.etcd_is(State.UP)
            yield watch


@pytest.mark.long
def test_leader_power_loss_is_detected_and_timed(tmp_path: Path, cluster: Topology) -> None:
    async def run_scenario() -> None:
        async with watch_cluster(tmp_path, cluster, 117) as watch:
            observer = watch.observer
            leader = find_latest_leader(watch.timeline)
            injected_at = observer.now
            await next(m for m in watch.masters if m.name == leader).power_off()
            powered_off_at = observer.now
            await watch.until(
                lambda: any(e.kind == "election" and e.time > injected_at for e in watch.timeline.events)
            )
            await watch.until(lambda: watch.etcd_is(State.DEGRADED))
            observer.stop()
            sources = LiveSources(
                watch.topology, unresponsive_machines=frozenset({leader}), talos=watch.talos
            )
            collected = await asyncio.to_thread(collect, sources, tmp_path / "logs")
        timeline = watch.timeline
        lost = next(
            i for i in timeline.get_intervals(leader) if i.state is State.UNREACHABLE and i.end > injected_at
        )
        history = observer.samples().group_by_component("machine")[leader]
        last = max(s.sent_at for s in history if s.answered)
        first = min(s.received_at for s in history if not s.answered and s.sent_at > last)
        assert last <= lost.start <= first and last <= powered_off_at
        assert any(i.state is State.NO_LEADER and i.end > last for i in timeline.get_intervals("etcd"))
        assert any(i.state is State.DEGRADED for i in timeline.get_intervals("etcd") if i.start > injected_at)
        assert any(leader in description for description in collected.missing)

    asyncio.run(run_scenario())


@pytest.mark.long
@pytest.mark.nightly
def test_etcd_crash_loop_is_ranked_first(tmp_path: Path, cluster: Topology) -> None:
    """Talos restarts etcd every five seconds while the machine itself keeps responding."""

    async def run_scenario() -> None:
        # No machine goes down here, so a long timeout avoids false outages on a busy host.
        async with watch_cluster(tmp_path, cluster, 118, timeout_s=WAIT_TIMEOUT_S) as watch:
            leader = find_latest_leader(watch.timeline)
            injected_at = watch.observer.now
            kill_task = asyncio.create_task(repeat_forever(partial(watch.processes.kill, f"etcd-{leader}")))
            await watch.until(lambda: watch.observer.now > injected_at + 15 and not watch.etcd_is(State.UP))
            await cancel_and_wait(kill_task)
            await watch.until(lambda: watch.etcd_is(State.UP))
            watch.observer.stop()
        timeline = watch.timeline
        assert all(
            i.state is not State.UNREACHABLE for i in timeline.get_intervals(leader) if i.start > injected_at
        )
        findings = detect_recorded_findings(timeline, watch.topology)
        assert ("ended", leader) in {(finding.fault, finding.component) for finding in findings}

    asyncio.run(run_scenario())


def find_latest_leader(timeline: Timeline) -> str:
    elected = [e.text.split()[0] for e in timeline.events if e.kind == "election" and e.component == "etcd"]
    return elected[-1] if elected else find_initial_leaders(timeline)["etcd"]


def _count_voters(history: dict) -> int:
    """Count the members whose latest sample shows a voter with a leader."""
    last = [samples[-1] for samples in history.values()]
    return sum(s.answered and s.answer["leader"] != "0" and not s.answer["learner"] for s in last)
