"""Test clock correction on real etcd logs after artificially skewing one member's timestamps.

The emulated machines share a clock, so each line's true time is known. `make test-long` runs one incident. Use
MESHLAB_INCIDENTS=30 and ``-s`` to reproduce the table in docs/accuracy.md.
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
    """Repeatedly power off the leader or transfer leadership, then collect the logs."""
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
    return [datetime.fromisoformat(match).timestamp() for match in _STAMP.findall(text)]


def by(clock: Clock, text: str) -> str:
    """Return the log as if `clock` had written its timestamps."""

    def replace_timestamp(found: re.Match[str]) -> str:
        at = clock(datetime.fromisoformat(found[0]).timestamp())
        return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%dT%H:%M:%S.%f}Z"

    return _STAMP.sub(replace_timestamp, text)


def far(dice: Random) -> float:
    """Draw a log-uniform offset between 2 seconds and 12 hours, with a random sign."""
    return dice.choice((-1, 1)) * 2.0 * (MOST_S / 2.0) ** dice.random()


@dataclass
class Score:
    """The number of skewed lines whose corrected interval contains the true time, and all interval widths."""

    true: int = 0
    widths: list[float] = field(default_factory=list)

    def add(self, folder: Path, topology: Topology, name: str, clock: Clock, into: Path) -> None:
        logs = {f"etcd-{member}.log": (folder / f"etcd-{member}.log").read_text() for member in MASTERS}
        (into / "logs").mkdir(parents=True)
        skewed_file = f"etcd-{name}.log"
        for file, text in logs.items():
            (into / "logs" / file).write_text(by(clock, text) if file == skewed_file else text)
        ingest([into / "logs"], into / "read", topology=topology)
        locations = table(into / "read" / FILE, ["file", "line", "took"]).to_pylist()
        intervals = table(into / "read" / CONCLUDED, ["earliest", "latest"]).to_pylist()
        lines = logs[skewed_file].split("\n")
        for location, interval in zip(locations, intervals, strict=True):
            for truth in (
                stamps(lines[location["line"] - 1]) if location["file"].endswith(skewed_file) else ()
            ):
                self.true += (
                    interval["earliest"] - 1e-5 <= truth - location["took"] <= interval["latest"] + 1e-5
                )
                self.widths.append(interval["latest"] - interval["earliest"])


def judged(folder: Path, topology: Topology, dice: Random, scores: dict[str, Score]) -> None:
    """Skew each member's clock in turn, once with a constant offset and once with a step."""
    for name in MASTERS:
        timestamps = stamps((folder / "true" / f"etcd-{name}.log").read_text())
        off = far(dice)
        step = far(dice)
        at = dice.uniform(timestamps[0], timestamps[-1])
        clocks: dict[str, Clock] = {
            "off": lambda now, off=off: now + off,  # type: ignore[misc]
            "set": lambda now, step=step, at=at: now + step * (now >= at),  # type: ignore[misc]
        }
        for mode, clock in clocks.items():
            scores[mode].add(folder / "true", topology, name, clock, folder / f"{name}-{mode}")


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.timeout(3600)
def test_the_true_time_of_what_real_members_wrote_is_found_although_a_clock_is_off(
    tmp_path: Path, cluster: Topology
) -> None:
    scores = {"off": Score(), "set": Score()}
    for seed in range(200, 200 + INCIDENTS):
        rng = Random(seed)
        folder = tmp_path / str(seed)
        judged(folder, asyncio.run(incident(folder, cluster, rng)), rng, scores)
    for mode, score in scores.items():
        print(f"{mode}: {score.true} of {len(score.widths)} lines; median width {median(score.widths):.3f} s")
    assert scores["off"].true >= 0.99 * len(scores["off"].widths) > 0
    if INCIDENTS >= 30:  # one undetectable step can affect a tenth of an incident's lines
        assert scores["set"].true >= 0.99 * len(scores["set"].widths)
