"""Upgrades of Talos that bring another etcd each, with real programs, while the API is asked and written to.

``MESHLAB_ETCDS`` names the programs, the oldest first, as ``PATH`` names folders. How long clients waited is printed
and not judged (``-s`` shows it): that depends on the machine.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from itertools import cycle, pairwise
from pathlib import Path
from random import Random
from statistics import quantiles
from uuid import uuid4

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.processes import binaries
from meshlab.incident.collect.collectors.etcd import etcd
from meshlab.incident.collect.systems import reached
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, Timeouts, connect
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import load
from meshlab.parameters import Parameters
from meshlab.parameters.calibration.calibrate import calibrate
from meshlab.parameters.calibration.scrape import Scrape, parse_scrape
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.records import Kind, Outcome
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.session import opened
from meshlab.simulate import parse_scenario, simulate
from support.clock import until
from support.e2e_cluster import moved_reference, start
from support.needs import lacking

PROGRAMS = [Path(one) for one in os.environ.get("MESHLAB_ETCDS", "").split(os.pathsep) if one]
pytestmark = [
    pytest.mark.embedded,
    pytest.mark.long,
    pytest.mark.vendor,
    pytest.mark.skipif(len(PROGRAMS) < 2, reason=lacking("etcd in several versions")),
]
PAUSE_S = 0.05
WRITERS = 4
"""At each server; together they begin a write every 20 ms, also while some of them wait."""
HAND_OVERS = 40
FAR = "20ms"
"""One way between masters at which a hand-over takes long beside a probe's own time, as between near regions."""
LAST_PATCH = 9
SNAPSHOT_COUNT = 10_000
"""Entries between two snapshots, since etcd 3.6."""

Span = tuple[float, float]


def written(api: KubernetesApi) -> bool:
    """Makes an object: that is one write of etcd, without a read before it."""
    metadata = {"name": f"probe-{uuid4().hex}", "namespace": "default"}
    return bool(api.replace({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}))


@contextmanager
def asked(context: Context, masters: Sequence[str], *, ready: bool = True) -> Iterator[dict[str, list[Span]]]:
    """Asks each API server again and again; gives begin and end of each answer: that it is ready, or has written."""
    times: dict[str, list[Span]] = {"ready": [], "written": []}
    over = threading.Event()
    ways = context.connections.reach
    dice = Random(0)

    def again(ask: Callable[[], bool], when: list[Span], pause_s: float) -> None:
        while not over.wait(dice.uniform(0.5, 1.5) * pause_s):
            begin = time.time()
            with suppress(KubernetesError):
                when += [(begin, time.time())] if ask() else []

    with ExitStack() as running:
        for url in ways.api_servers(masters):
            kubeconfig = context.strongbox.need(KUBECONFIG)
            limits = Timeouts(connect_s=1.0, answer_s=1.0)
            api = running.enter_context(connect(kubeconfig, dial=ways.dial, timeouts=limits, endpoints=[url]))
            askers = [(partial(written, api), times["written"], WRITERS * PAUSE_S)] * WRITERS
            for one in askers + [(api.ready, times["ready"], PAUSE_S)] * ready:
                thread = threading.Thread(target=again, args=one)
                thread.start()
                running.callback(thread.join)
        running.callback(over.set)
        yield times


def lived_in(context: Context, master: str) -> None:
    """Writes until every member has a snapshot of raft of its present version.

    etcd 3.7.1 panics on entries that 3.5 wrote, as long as its log has them after the last snapshot.
    """
    api = context.connections.kubernetes
    client = context.connections.talos(master)
    with client as talos, ThreadPoolExecutor(16) as pool:
        enough = talos.etcd_status().raft_applied_index + SNAPSHOT_COUNT
        while talos.etcd_status().raft_applied_index <= enough:
            list(pool.map(written, [api] * 200))


def longest(answers: Sequence[Span]) -> float:
    """Gives the longest time without an answer."""
    return max(after - before for before, after in pairwise(sorted(end for _, end in answers)))


def outages(target: Target, since: float, writes: Sequence[Span]) -> dict[str, list[float]]:
    """Gives the seconds from the beginning of each hand-over, by the members' own logs, to its end.

    For etcd that is the election; for the API, that a write gets through which was begun after the beginning.
    """
    stamps: dict[str, list[float]] = {"starts to transfer leadership": [], "became leader at term": []}
    for log in target.directory.glob("machines/*/EPHEMERAL/log/etcd.log"):
        for line in log.read_text().splitlines():
            for words, found in stamps.items():
                found += [datetime.fromisoformat(json.loads(line)["ts"]).timestamp()] if words in line else []
    begun, elected = (sorted(at for at in found if at > since) for found in stamps.values())
    return {
        "etcd": [min(at for at in elected if at >= begin) - begin for begin in begun],
        "API": [min(end for at, end in writes if at >= begin) - begin for begin in begun],
    }


def handed_over(context: Context, masters: Sequence[str], target: Target) -> dict[str, list[float]]:
    """Hands etcd's leadership on again and again; gives the `outages`."""
    since = time.time()
    handed = 0
    with asked(context, masters, ready=False) as times:
        for address in cycle(masters):
            until(lambda n=len(times["written"]): len(times["written"]) > n + 30, "writes")  # type: ignore[misc]
            if handed == HAND_OVERS:
                break
            with context.connections.talos(address) as client:
                handed += bool(client.etcd_forfeit_leadership())
    return outages(target, since, times["written"])


def handed_over_at_rest(context: Context, masters: Sequence[str], target: Target) -> dict[str, list[float]]:
    """Gives the same where nothing else is written, as in the simulator, and one client writes right after each."""
    since = time.time()
    writes = []
    api = context.connections.kubernetes
    for address in cycle(masters):
        if len(writes) == HAND_OVERS:
            break
        with context.connections.talos(address) as client:
            if client.etcd_forfeit_leadership():
                begin = time.time()
                until(partial(written, api), "a write")
                writes.append((begin, time.time()))
                until(lambda: time.time() > writes[-1][1] + PAUSE_S * 4, "all members to have it")
    return outages(target, since, writes)


def scraped(spec: Topology, target: Target) -> list[Scrape]:
    """Gives each member's metrics, as a collection has them."""
    with reached(spec, target, 0.0) as sources:
        texts = [b"".join(piece.fetch()).decode() for holder in etcd(sources) for piece in holder.pieces()]
    return [
        parse_scrape(text, master.name, time.time(), master.name)
        for text, master in zip(texts, spec.control_plane, strict=True)
    ]


def predicted(spec: Topology, scrapes: Sequence[Scrape]) -> dict[str, list[float]]:
    """Gives the same of the simulator: links as the spec says, disks as etcd has measured them."""
    learnt = calibrate(spec, scrapes=scrapes)
    disks = [row for row in learnt.rows() if row.name.startswith("machine.")]
    parameters = Parameters.for_topology(spec).with_rows(disks)
    text = "name: roll\nhorizon: 1h\nleaders: {etcd: master-1}\nfaults: [{at: 10m, restart: master-1}]"
    runs = simulate(spec, parse_scenario(text, spec), replicates=200, parameters=parameters).timelines
    return {
        "etcd": [
            e.time - 600.0
            for run in runs
            for e in run.events
            if (e.component, e.kind) == ("etcd", "leader") and e.time > 0
        ],
        "API": [i.end - i.start for run in runs for i in run.of("kubernetes-api") if not i.state.serving],
    }


def in_ms(times: Sequence[float]) -> str:
    return "{1:.1f} ms ({0:.1f} to {2:.1f})".format(*(1000 * one for one in quantiles(times, n=4)))


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("apart", ["zones", "far"])
def test_etcd_goes_from_minor_to_minor_under_a_cluster_that_serves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, apart: str
) -> None:
    # A machine starts the newest etcd on PATH: each upgrade finds one more there.
    folders = [tmp_path / f"etcd-{number}" for number in range(len(PROGRAMS))]
    monkeypatch.setenv("PATH", os.pathsep.join([*map(str, folders), os.defpath]))
    talos = [f"v1.13.{patch}" for patch in range(LAST_PATCH + 1 - len(PROGRAMS), LAST_PATCH + 1)]
    path = Path(moved_reference(tmp_path).origin)
    path.write_text(path.read_text().replace(f"v1.13.{LAST_PATCH}", talos[0]))
    if apart == "far":
        path.write_text(
            re.sub(r"median: 0\.\d+ms, sigma: 0.35", f"median: {FAR}, sigma: 0.05", path.read_text())
        )
    spec = load(path)
    masters = [machine.address for machine in spec.control_plane]

    def offered(number: int) -> None:
        folders[number].mkdir()
        shutil.copy(PROGRAMS[number], folders[number] / "etcd")

    offered(0)
    target = lifecycle.up(path, state=tmp_path / "state")
    try:
        run = start(plan_bringup(spec, target), spec, target)
        assert run.wait() is Outcome.DONE, run.text
        for number in range(1, len(PROGRAMS)):
            if number > 1:
                with opened(target, spec.name) as context:
                    lived_in(context, masters[0])
            offered(number)
            version = ".".join(map(str, binaries.version(folders[number] / "etcd")))
            spec = replace(spec, versions=replace(spec.versions, talos=talos[number]))
            plan = plan_upgrade(spec, target, "talos")
            with opened(target, spec.name) as context:
                since = time.time()
                with asked(context, masters) as times:
                    run = start(plan, spec, target)
                    assert run.wait() is Outcome.DONE, run.text
                for address in masters:
                    with context.connections.talos(address) as client:
                        assert client.etcd_status().protocol_version == version
            handed = {
                row.step for row in run.records() if "/forfeit-" in row.step and row.kind is Kind.RESULT
            }
            assert len(handed) == 1, "only who leads hands anything over, and goes last"
            whole = {what: round(longest(when), 3) for what, when in times.items()}
            own = {
                what: [round(one, 4) for one in each]
                for what, each in outages(target, since, times["written"]).items()
            }
            print(f"to etcd {version}: longest seconds without {whole}; of the hand-over {own}")
        before = scraped(spec, target)
        with opened(target, spec.name) as context:
            seen = handed_over(context, masters, target)
            at_rest = handed_over_at_rest(context, masters, target)
        meanwhile = [after.minus(then) for then, after in zip(before, scraped(spec, target), strict=True)]
        assert len(seen["etcd"]) >= HAND_OVERS
        for what, foreseen in predicted(spec, meanwhile).items():
            print(
                f"a hand-over, {what}: seen {in_ms(seen[what])}, at rest {in_ms(at_rest[what])},"
                f" predicted {in_ms(foreseen)}; median and quartiles"
            )
    finally:
        lifecycle.down(tmp_path / "state")
