"""Incidents of real etcd on emulated machines, read after a clock was put off in what was collected.

All of them ran by one clock, so each line's true time is known. `make test-long` has one; MESHLAB_INCIDENTS=30 and
``-s`` give the table of docs/accuracy.md.
"""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from statistics import median

import pytest

from fakes.talos_site import call, shared_bundle
from fakes.talos_site import cluster as machines
from meshlab.emulate.network.addresses import loopback
from meshlab.incident.collect.collection import collect
from meshlab.incident.collect.collectors.interface import Sources
from meshlab.incident.store.ingest import ingest
from meshlab.incident.store.store import CONCLUDED, FILE, table
from meshlab.live.talos.client import TalosClient
from meshlab.model import Topology
from support.addresses import network
from support.bootstrapped_machines import MASTERS, founded, led
from support.clock import PATIENCE_S

INCIDENTS = int(os.environ.get("MESHLAB_INCIDENTS", "1"))
MOST_S = 12 * 3600.0
FAULTS = 6
_STAMP = re.compile(r'(?<="ts":")[^"]+')
Clock = Callable[[float], float]


async def incident(folder: Path, cluster: Topology, dice: Random) -> Topology:
    """Lets leaders lose their power or hand over, and collects what is there afterwards."""
    async with machines(folder / "site", shared_bundle(), 22, network=network(2)) as site:
        await founded(site)
        for _ in range(FAULTS):
            leader, term, _ = await led(site, set(MASTERS))
            machine = site.site.machines[leader]
            if dice.random() < 0.5:
                await call(site.client(11 + MASTERS.index(leader)).etcd_forfeit_leadership)
                await led(site, set(MASTERS), after=term)
            else:
                await machine.power_off()
                await led(site, set(MASTERS) - {leader}, after=term)
                await machine.power_on()
                await machine.wait_for("running", PATIENCE_S)
        topology = cluster.without("dc-1")
        for name in MASTERS:
            address = site.site.machines[name].hardware.address
            topology = topology.with_component(replace(topology.machine(name), address=address))

        def talos(name: str) -> TalosClient:
            return TalosClient(
                topology.machine(name).address, site.talosconfig, timeout_s=60.0, dial=loopback
            )

        await asyncio.to_thread(collect, Sources(topology, talos=talos), folder / "true")
    return topology


def stamps(text: str) -> list[float]:
    return [datetime.fromisoformat(found).timestamp() for found in _STAMP.findall(text)]


def by(clock: Clock, text: str) -> str:
    """Gives a log as it is written by another clock."""

    def shown(found: re.Match[str]) -> str:
        at = clock(datetime.fromisoformat(found[0]).timestamp())
        return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%dT%H:%M:%S.%f}Z"

    return _STAMP.sub(shown, text)


def far(dice: Random) -> float:
    """Gives seconds from two to twelve hours' worth, each power of ten as often, either way."""
    return dice.choice((-1, 1)) * 2.0 * (MOST_S / 2.0) ** dice.random()


@dataclass
class Score:
    """Of the lines of the clock that is off: how many have their true time in their interval, and its widths."""

    true: int = 0
    widths: list[float] = field(default_factory=list)

    def add(self, folder: Path, topology: Topology, name: str, clock: Clock, into: Path) -> None:
        logs = {f"etcd-{one}.log": (folder / f"etcd-{one}.log").read_text() for one in MASTERS}
        (into / "logs").mkdir(parents=True)
        off = f"etcd-{name}.log"
        for file, text in logs.items():
            (into / "logs" / file).write_text(by(clock, text) if file == off else text)
        ingest([into / "logs"], into / "read", topology=topology)
        where = table(into / "read" / FILE, ["file", "line", "took"]).to_pylist()
        when = table(into / "read" / CONCLUDED, ["earliest", "latest"]).to_pylist()
        lines = logs[off].split("\n")
        for place, said in zip(where, when, strict=True):
            for truth in stamps(lines[place["line"] - 1]) if place["file"].endswith(off) else ():
                self.true += said["earliest"] - 1e-5 <= truth - place["took"] <= said["latest"] + 1e-5
                self.widths.append(said["latest"] - said["earliest"])


def judged(folder: Path, topology: Topology, dice: Random, scores: dict[str, Score]) -> None:
    """Puts each member's clock off in turn: all the time, and from a moment on."""
    for name in MASTERS:
        written = stamps((folder / "true" / f"etcd-{name}.log").read_text())
        off = far(dice)
        step = far(dice)
        at = dice.uniform(written[0], written[-1])
        clocks: dict[str, Clock] = {
            "off": lambda now, off=off: now + off,  # type: ignore[misc]
            "set": lambda now, step=step, at=at: now + step * (now >= at),  # type: ignore[misc]
        }
        for how, clock in clocks.items():
            scores[how].add(folder / "true", topology, name, clock, folder / f"{name}-{how}")


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.timeout(3600)
def test_the_true_time_of_what_real_members_wrote_is_found_although_a_clock_is_off(
    tmp_path: Path, cluster: Topology
) -> None:
    scores = {"off": Score(), "set": Score()}
    for seed in range(200, 200 + INCIDENTS):
        dice = Random(seed)
        folder = tmp_path / str(seed)
        judged(folder, asyncio.run(incident(folder, cluster, dice)), dice, scores)
    for how, score in scores.items():
        print(f"{how}: {score.true} of {len(score.widths)} lines; median width {median(score.widths):.3f} s")
    assert scores["off"].true >= 0.99 * len(scores["off"].widths) > 0
    if INCIDENTS >= 30:  # one step that nothing shows is a tenth of a single incident
        assert scores["set"].true >= 0.99 * len(scores["set"].widths)
