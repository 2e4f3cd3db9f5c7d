"""Test clock correction on real etcd logs after artificially skewing one member's timestamps.

The emulated machines share a clock, so each line's true time is known. `make test-long` runs one incident. Use
MESHLAB_INCIDENTS=30 and ``-s`` to print the scores.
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

from fakes.talos_site import call, shared_bundle, start_talos_site
from meshlab.emulate.network.addresses import loopback
from meshlab.incident.collect.collection import collect
from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.incident.store.ingest import ingest
from meshlab.incident.store.store import ENTRIES_FILE, RESOLUTIONS_FILE, read_columns
from meshlab.live.talos.client import TalosClient
from meshlab.model import Topology
from support.addresses import network
from support.bootstrapped_machines import MASTERS, bootstrap_cluster, wait_for_leader
from support.clock import WAIT_TIMEOUT_S

INCIDENTS = int(os.environ.get("MESHLAB_INCIDENTS", "1"))
MAX_SKEW_S = 12 * 3600.0
FAULTS = 6
_TIMESTAMP_PATTERN = re.compile(r'(?<="ts":")[^"]+')
Clock = Callable[[float], float]


async def record_incident(folder: Path, cluster: Topology, rng: Random) -> Topology:
    """Repeatedly power off the leader or transfer leadership, then collect the logs."""
    async with start_talos_site(folder / "site", shared_bundle(), 22, network=network(2)) as site:
        await bootstrap_cluster(site)
        for _ in range(FAULTS):
            leader, term, _ = await wait_for_leader(site, set(MASTERS))
            machine = site.site.machines[leader]
            if rng.random() < 0.5:
                await call(site.client(11 + MASTERS.index(leader)).etcd_forfeit_leadership)
                await wait_for_leader(site, set(MASTERS), after=term)
            else:
                await machine.power_off()
                await wait_for_leader(site, set(MASTERS) - {leader}, after=term)
                await machine.power_on()
                await machine.wait_for("running", WAIT_TIMEOUT_S)
        topology = cluster.without("dc-1")
        for name in MASTERS:
            address = site.site.machines[name].hardware.address
            topology = topology.with_component(replace(topology.machine(name), address=address))

        def talos(name: str) -> TalosClient:
            return TalosClient(
                topology.machine(name).address, site.talosconfig, timeout_s=60.0, dial=loopback
            )

        await asyncio.to_thread(collect, LiveSources(topology, talos=talos), folder / "true")
    return topology


def parse_timestamps(text: str) -> list[float]:
    return [datetime.fromisoformat(match).timestamp() for match in _TIMESTAMP_PATTERN.findall(text)]


def rewrite_timestamps(clock: Clock, text: str) -> str:
    """Return the log as if `clock` had written its timestamps."""

    def replace_timestamp(match: re.Match[str]) -> str:
        at = clock(datetime.fromisoformat(match[0]).timestamp())
        return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%dT%H:%M:%S.%f}Z"

    return _TIMESTAMP_PATTERN.sub(replace_timestamp, text)


def draw_skew(rng: Random) -> float:
    """Draw a log-uniform offset between 2 seconds and 12 hours, with a random sign."""
    return rng.choice((-1, 1)) * 2.0 * (MAX_SKEW_S / 2.0) ** rng.random()


@dataclass
class SkewScore:
    """The number of skewed lines whose corrected interval contains the true time, and all interval widths."""

    correct: int = 0
    widths: list[float] = field(default_factory=list)

    def add(self, folder: Path, topology: Topology, name: str, clock: Clock, output: Path) -> None:
        logs = {f"etcd-{member}.log": (folder / f"etcd-{member}.log").read_text() for member in MASTERS}
        (output / "logs").mkdir(parents=True)
        skewed_file = f"etcd-{name}.log"
        for file, text in logs.items():
            (output / "logs" / file).write_text(
                rewrite_timestamps(clock, text) if file == skewed_file else text
            )
        ingest([output / "logs"], output / "read", topology=topology)
        locations = read_columns(output / "read" / ENTRIES_FILE, ["file", "line", "took"]).to_pylist()
        intervals = read_columns(output / "read" / RESOLUTIONS_FILE, ["earliest", "latest"]).to_pylist()
        lines = logs[skewed_file].split("\n")
        for location, interval in zip(locations, intervals, strict=True):
            for truth in (
                parse_timestamps(lines[location["line"] - 1])
                if location["file"].endswith(skewed_file)
                else ()
            ):
                self.correct += (
                    interval["earliest"] - 1e-5 <= truth - location["took"] <= interval["latest"] + 1e-5
                )
                self.widths.append(interval["latest"] - interval["earliest"])


def score_incident(folder: Path, topology: Topology, rng: Random, scores: dict[str, SkewScore]) -> None:
    """Skew each member's clock in turn, once with a constant offset and once with a step."""
    for name in MASTERS:
        timestamps = parse_timestamps((folder / "true" / f"etcd-{name}.log").read_text())
        off = draw_skew(rng)
        step = draw_skew(rng)
        at = rng.uniform(timestamps[0], timestamps[-1])
        clocks: dict[str, Clock] = {
            "off": lambda now, off=off: now + off,  # type: ignore[misc]
            "set": lambda now, step=step, at=at: now + step * (now >= at),  # type: ignore[misc]
        }
        for mode, clock in clocks.items():
            scores[mode].add(folder / "true", topology, name, clock, folder / f"{name}-{mode}")


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.timeout(3600)
def test_true_times_are_recovered_from_skewed_logs(tmp_path: Path, cluster: Topology) -> None:
    scores = {"off": SkewScore(), "set": SkewScore()}
    for seed in range(200, 200 + INCIDENTS):
        rng = Random(seed)
        folder = tmp_path / str(seed)
        score_incident(folder, asyncio.run(record_incident(folder, cluster, rng)), rng, scores)
    for mode, score in scores.items():
        print(
            f"{mode}: {score.correct} of {len(score.widths)} lines; median width {median(score.widths):.3f} s"
        )
    assert scores["off"].correct >= 0.99 * len(scores["off"].widths) > 0
    if INCIDENTS >= 30:  # one undetectable step can affect a tenth of an incident's lines
        assert scores["set"].correct >= 0.99 * len(scores["set"].widths)
