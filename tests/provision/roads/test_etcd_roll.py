"""Upgrades of Talos that bring another etcd each, with real programs, while the API is asked and written to.

``MESHLAB_ETCDS`` names the programs, the oldest first, as ``PATH`` names folders. How long clients waited is printed
and not judged (``-s`` shows it): that depends on the machine.
"""

from __future__ import annotations

import json
import os
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from itertools import pairwise
from pathlib import Path
from statistics import median, quantiles

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.processes import binaries
from meshlab.incident.evidence.collectors.etcd import etcd
from meshlab.incident.evidence.reached import reached
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, Timeouts, connect
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import load
from meshlab.parameters import Parameters
from meshlab.parameters.calibration.calibrate import calibrate, calibrated
from meshlab.parameters.calibration.scrape import Scrape, parse_scrape
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.cluster.connections import KUBECONFIG
from meshlab.provision.cluster.records import Kind, Outcome
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.session import opened
from meshlab.simulate import parse_scenario, simulate
from needs import lacking
from own_time import until
from whole_road import moved_reference, start

PROGRAMS = [Path(one) for one in os.environ.get("MESHLAB_ETCDS", "").split(os.pathsep) if one]
pytestmark = [
    pytest.mark.embedded,
    pytest.mark.long,
    pytest.mark.vendor,
    pytest.mark.skipif(len(PROGRAMS) < 2, reason=lacking("etcd in several versions")),
]
PAUSE_S = 0.05
HAND_OVERS, SERIES_S = 40, 120.0
"""At least. That is enough to calibrate disks by, not links: etcd measures a round trip only every few seconds."""
LAST_PATCH = 9
SNAPSHOT_COUNT = 10_000
"""Entries between two snapshots, since etcd 3.6."""


def written(api: KubernetesApi, name: str) -> bool:
    mark = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "default"}}
    return bool(api.apply(mark | {"data": {"at": str(time.time())}}))


@contextmanager
def asked(
    context: Context, masters: Sequence[str], pause_s: float = PAUSE_S
) -> Iterator[dict[str, list[float]]]:
    """Asks each API server again and again; gives when any of them was ready, and when any had written."""
    times: dict[str, list[float]] = {"ready": [], "written": []}
    over, ways = threading.Event(), context.connections.reach

    def again(ask: Callable[[], bool], when: list[float]) -> None:
        while not over.wait(pause_s):
            with suppress(KubernetesError):
                when += [time.time()] if ask() else []

    with ExitStack() as running:
        for number, url in enumerate(ways.api_servers(masters)):
            kubeconfig, limits = context.strongbox.need(KUBECONFIG), Timeouts(connect_s=1.0, answer_s=1.0)
            api = running.enter_context(connect(kubeconfig, dial=ways.dial, timeouts=limits, endpoints=[url]))
            for ask, when in (
                (api.ready, times["ready"]),
                (partial(written, api, f"m{number}"), times["written"]),
            ):
                thread = threading.Thread(target=again, args=(ask, when))
                thread.start()
                running.callback(thread.join)
        running.callback(over.set)
        yield times


def lived_in(context: Context, master: str) -> None:
    """Writes until every member has a snapshot of raft of its present version.

    etcd 3.7.1 panics on entries that 3.5 wrote, as long as its log has them after the last snapshot.
    """
    api, client = context.connections.kubernetes, context.connections.talos(master)
    with client as talos, ThreadPoolExecutor(8) as pool:
        enough = talos.etcd_status().raft_applied_index + SNAPSHOT_COUNT
        while talos.etcd_status().raft_applied_index <= enough:
            list(pool.map(partial(written, api), (f"n{number}" for number in range(200))))


def longest(times: Sequence[float], begin: float, end: float) -> float:
    """Gives the longest time without a success that reaches into a span."""
    return max(after - before for before, after in pairwise(sorted(times)) if after > begin and before < end)


def without_a_leader(target: Target, since: float) -> list[float]:
    """Gives how long each hand-over took from its beginning to the election, by the members' own logs."""
    stamps: dict[str, list[float]] = {"starts to transfer leadership": [], "became leader at term": []}
    for log in target.directory.glob("machines/*/EPHEMERAL/log/etcd.log"):
        for line in log.read_text().splitlines():
            for words, found in stamps.items():
                found += [datetime.fromisoformat(json.loads(line)["ts"]).timestamp()] if words in line else []
    begun, elected = (sorted(at for at in found if at > since) for found in stamps.values())
    return [min(at for at in elected if at >= begin) - begin for begin in begun]


def handed_over(context: Context, masters: Sequence[str], target: Target) -> dict[str, list[float]]:
    """Hands etcd's leadership on again and again; gives the seconds without a leader, and without a write.

    Of the latter is taken off what the probe itself leaves open: as long a span just before, without a hand-over.
    """
    since, spans = time.time(), []
    with asked(context, masters, PAUSE_S / 10) as times:
        while len(spans) < HAND_OVERS or time.time() < since + SERIES_S:
            for address in masters:
                written = len(times["written"])
                until(lambda n=written: len(times["written"]) > n + 30, "writes")  # type: ignore[misc]
                with context.connections.talos(address) as client:
                    begin = time.time()
                    spans += [(begin, time.time())] if client.etcd_forfeit_leadership() else []
        written = len(times["written"])
        until(lambda: len(times["written"]) > written + 30, "writes")
    usual = median(longest(times["written"], 2 * begin - end, begin) for begin, end in spans)
    return {
        "etcd": without_a_leader(target, since),
        "API": [longest(times["written"], *span) - usual for span in spans],
    }


def scraped(spec: Topology, target: Target) -> list[Scrape]:
    """Gives each member's metrics, as a collection has them."""
    with reached(spec, target, 0.0) as sources:
        texts = [b"".join(piece.fetch()).decode() for holder in etcd(sources) for piece in holder.pieces()]
    return [
        parse_scrape(text, master.name, time.time(), master.name)
        for text, master in zip(texts, spec.control_plane, strict=True)
    ]


def predicted(spec: Topology, scrapes: Sequence[Scrape]) -> dict[str, list[float]]:
    """Gives the same of the simulator, calibrated by what etcd measured meanwhile of its disks."""
    learnt = calibrate(spec, scrapes=scrapes)
    print("calibrated:", {fit.name: f"{1000 * fit.interval.mid:.2f} ms" for fit in learnt.fits})
    spec = calibrated(spec, learnt)
    parameters = Parameters.for_topology(spec).with_rows(learnt.rows())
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
def test_etcd_goes_from_minor_to_minor_under_a_cluster_that_serves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A machine starts the newest etcd on PATH: each upgrade finds one more there.
    folders = [tmp_path / f"etcd-{number}" for number in range(len(PROGRAMS))]
    monkeypatch.setenv("PATH", os.pathsep.join([*map(str, folders), os.defpath]))
    talos = [f"v1.13.{patch}" for patch in range(LAST_PATCH + 1 - len(PROGRAMS), LAST_PATCH + 1)]
    path = Path(moved_reference(tmp_path).origin)
    path.write_text(path.read_text().replace(f"v1.13.{LAST_PATCH}", talos[0]))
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
                with asked(context, masters) as times:
                    run = start(plan, spec, target)
                    assert run.wait() is Outcome.DONE, run.text
                for address in masters:
                    with context.connections.talos(address) as client:
                        assert client.etcd_status().protocol_version == version
            at = {(row.step, row.kind): row.time for row in run.records()}
            handed = [step for step, kind in at if "/forfeit-" in step and kind is Kind.RESULT]
            assert len(handed) == 1, "only who leads hands anything over, and goes last"
            around = longest(times["written"], at[handed[0], Kind.INTENT], at[handed[0], Kind.RESULT])
            whole = {what: round(longest(when, 0.0, time.time()), 3) for what, when in times.items()}
            print(f"to etcd {version}: longest seconds without {whole}; around the hand-over {around:.3f}")
            _, begin, end = max((b - a, a, b) for a, b in pairwise(sorted(times["written"])))
            begun = [(when, step) for (step, kind), when in at.items() if kind is Kind.INTENT and when < end]
            print(f"  the longest began {begin - max(begun)[0]:.1f} s into {max(begun)[1]}")
        before = scraped(spec, target)
        with opened(target, spec.name) as context:
            seen = handed_over(context, masters, target)
        meanwhile = [after.minus(then) for then, after in zip(before, scraped(spec, target), strict=True)]
        assert len(seen["etcd"]) >= HAND_OVERS
        for what, foreseen in predicted(spec, meanwhile).items():
            print(
                f"a hand-over, {what}: seen {in_ms(seen[what])}, predicted {in_ms(foreseen)}; median and quartiles"
            )
    finally:
        lifecycle.down(tmp_path / "state")
