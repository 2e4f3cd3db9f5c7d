"""Roll real etcd binaries through minor versions with Talos upgrades, while clients use the Kubernetes API.

``MESHLAB_ETCDS`` lists the binaries, oldest first, in ``PATH`` syntax. Client wait times depend on the host, so
they are printed (use ``-s``) but not asserted.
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
from meshlab.incident.collect.collectors.etcd import find_etcd_sources
from meshlab.incident.collect.systems import open_live_sources
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, Timeouts, connect
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.maintenance.upgrade import plan_upgrade
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.records import Outcome, RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.session import open_context
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.calibration.calibrate import calibrate
from meshlab.simulate.parameters.calibration.scrape import Scrape, parse_scrape
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import parse_scenario
from support.clock import until
from support.e2e_cluster import load_isolated_reference, start
from support.needs import format_skip_reason

PROGRAMS = [Path(entry) for entry in os.environ.get("MESHLAB_ETCDS", "").split(os.pathsep) if entry]
pytestmark = [
    pytest.mark.embedded,
    pytest.mark.long,
    pytest.mark.vendor,
    pytest.mark.skipif(len(PROGRAMS) < 2, reason=format_skip_reason("etcd in several versions")),
]
PAUSE_S = 0.05
WRITERS = 4
"""Per API server. Together they start a write every 20 ms, even while some are blocked."""
TRANSFER_COUNT = 40
FAR_LATENCY = "20ms"
"""One-way latency as between nearby regions, at which a leadership transfer takes much longer than a probe."""
LAST_PATCH = 9
SNAPSHOT_COUNT = 10_000
"""Entries between two snapshots, since etcd 3.6."""

Span = tuple[float, float]


def write_object(api: KubernetesApi) -> bool:
    """Create an object, which is one etcd write with no preceding read."""
    metadata = {"name": f"probe-{uuid4().hex}", "namespace": "default"}
    return bool(api.replace({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}))


@contextmanager
def generate_load(
    context: OperationContext, addresses: Sequence[str], *, ready: bool = True
) -> Iterator[dict[str, list[Span]]]:
    """Keep calling every API server. Yield the start and end times of the successful readiness checks and writes."""
    times: dict[str, list[Span]] = {"ready": [], "written": []}
    stop = threading.Event()
    routes = context.connections.reach
    rng = Random(0)

    def repeat(request: Callable[[], bool], spans: list[Span], pause_s: float) -> None:
        while not stop.wait(rng.uniform(0.5, 1.5) * pause_s):
            begin = time.time()
            with suppress(KubernetesError):
                if request():
                    spans.append((begin, time.time()))

    with ExitStack() as stack:
        for url in routes.api_servers(addresses):
            kubeconfig = context.secret_store.require(KUBECONFIG)
            limits = Timeouts(connect_s=1.0, answer_s=1.0)
            api = stack.enter_context(connect(kubeconfig, dial=routes.dial, timeouts=limits, endpoints=[url]))
            clients = [(partial(write_object, api), times["written"], WRITERS * PAUSE_S)] * WRITERS
            for arguments in clients + [(api.ready, times["ready"], PAUSE_S)] * ready:
                thread = threading.Thread(target=repeat, args=arguments)
                thread.start()
                stack.callback(thread.join)
        stack.callback(stop.set)
        yield times


def force_raft_snapshot(context: OperationContext, address: str) -> None:
    """Write until every member has taken a Raft snapshot with its current version.

    etcd 3.7.1 panics if its log has entries from 3.5 after the last snapshot.
    """
    api = context.connections.kubernetes
    client = context.connections.talos(address)
    with client as talos, ThreadPoolExecutor(16) as pool:
        target_index = talos.etcd_status().raft_applied_index + SNAPSHOT_COUNT
        while talos.etcd_status().raft_applied_index <= target_index:
            list(pool.map(write_object, [api] * 200))


def find_longest_gap_s(spans: Sequence[Span]) -> float:
    """Return the longest time between two responses."""
    return max(after - before for before, after in pairwise(sorted(end for _, end in spans)))


def measure_outages(target: Target, since: float, writes: Sequence[Span]) -> dict[str, list[float]]:
    """Return the duration in seconds of each leadership transfer in the members' logs.

    For etcd it ends at the election. For the API it ends with the first successful write that started after the
    transfer did.
    """
    times_by_message: dict[str, list[float]] = {
        "starts to transfer leadership": [],
        "became leader at term": [],
    }
    for log in target.directory.glob("machines/*/EPHEMERAL/log/etcd.log"):
        for line in log.read_text().splitlines():
            for message, timestamps in times_by_message.items():
                if message in line:
                    timestamps.append(datetime.fromisoformat(json.loads(line)["ts"]).timestamp())
    started, elected = (
        sorted(timestamp for timestamp in timestamps if timestamp > since)
        for timestamps in times_by_message.values()
    )
    return {
        "etcd": [min(timestamp for timestamp in elected if timestamp >= begin) - begin for begin in started],
        "API": [min(end for timestamp, end in writes if timestamp >= begin) - begin for begin in started],
    }


def measure_transfers_under_load(
    context: OperationContext, addresses: Sequence[str], target: Target
) -> dict[str, list[float]]:
    """Transfer etcd leadership repeatedly, and return the outages."""
    since = time.time()
    transfers = 0
    with generate_load(context, addresses, ready=False) as times:
        for address in cycle(addresses):
            until(lambda n=len(times["written"]): len(times["written"]) > n + 30, "writes")  # type: ignore[misc]
            if transfers == TRANSFER_COUNT:
                break
            with context.connections.talos(address) as client:
                transfers += bool(client.etcd_forfeit_leadership())
    return measure_outages(target, since, times["written"])


def measure_idle_transfers(
    context: OperationContext, addresses: Sequence[str], target: Target
) -> dict[str, list[float]]:
    """Return the outages with no background load, as in the simulator, and one write after each transfer."""
    since = time.time()
    writes = []
    api = context.connections.kubernetes
    for address in cycle(addresses):
        if len(writes) == TRANSFER_COUNT:
            break
        with context.connections.talos(address) as client:
            if client.etcd_forfeit_leadership():
                begin = time.time()
                until(partial(write_object, api), "a write")
                writes.append((begin, time.time()))
                until(lambda: time.time() > writes[-1][1] + PAUSE_S * 4, "all members to have it")
    return measure_outages(target, since, writes)


def scrape_metrics(spec: Topology, target: Target) -> list[Scrape]:
    """Return each member's metrics, using the incident collector."""
    with open_live_sources(spec, target, 0.0) as sources:
        texts = [
            b"".join(artifact.fetch()).decode()
            for source in find_etcd_sources(sources)
            for artifact in source.list_artifacts()
        ]
    return [
        parse_scrape(text, machine.name, time.time(), machine.name)
        for text, machine in zip(texts, spec.control_plane, strict=True)
    ]


def predict_outages(spec: Topology, scrapes: Sequence[Scrape]) -> dict[str, list[float]]:
    """Simulate the outages, with link latencies from the spec and disk latencies from etcd's metrics."""
    calibration = calibrate(spec, scrapes=scrapes)
    disks = [row for row in calibration.rows() if row.name.startswith("machine.")]
    parameters = Parameters.for_topology(spec).with_rows(disks)
    text = "name: roll\nhorizon: 1h\nleaders: {etcd: master-1}\nfaults: [{at: 10m, restart: master-1}]"
    runs = simulate(spec, parse_scenario(text, spec), replicates=200, parameters=parameters).timelines
    return {
        "etcd": [
            event.time - 600.0
            for run in runs
            for event in run.events
            if (event.component, event.kind) == ("etcd", "leader") and event.time > 0
        ],
        "API": [
            interval.end - interval.start
            for run in runs
            for interval in run.get_intervals("kubernetes-api")
            if not interval.state.serving
        ],
    }


def format_quartiles_ms(times: Sequence[float]) -> str:
    return "{1:.1f} ms ({0:.1f} to {2:.1f})".format(*(1000 * value for value in quantiles(times, n=4)))


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("apart", ["zones", "far"])
def test_etcd_minor_upgrades_under_load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, apart: str) -> None:
    # A machine starts the newest etcd on PATH, so one binary is added before each upgrade.
    folders = [tmp_path / f"etcd-{number}" for number in range(len(PROGRAMS))]
    monkeypatch.setenv("PATH", os.pathsep.join([*map(str, folders), os.defpath]))
    talos = [f"v1.13.{patch}" for patch in range(LAST_PATCH + 1 - len(PROGRAMS), LAST_PATCH + 1)]
    path = Path(load_isolated_reference(tmp_path).origin)
    path.write_text(path.read_text().replace(f"v1.13.{LAST_PATCH}", talos[0]))
    if apart == "far":
        path.write_text(
            re.sub(r"median: 0\.\d+ms, sigma: 0.35", f"median: {FAR_LATENCY}, sigma: 0.05", path.read_text())
        )
    spec = load(path)
    addresses = [machine.address for machine in spec.control_plane]

    def install_binary(number: int) -> None:
        folders[number].mkdir()
        shutil.copy(PROGRAMS[number], folders[number] / "etcd")

    install_binary(0)
    target = lifecycle.up(path, state=tmp_path / "state")
    try:
        run = start(plan_bringup(spec, target), spec, target)
        assert run.wait() is Outcome.DONE, run.text
        for number in range(1, len(PROGRAMS)):
            if number > 1:
                with open_context(target, spec.name) as context:
                    force_raft_snapshot(context, addresses[0])
            install_binary(number)
            version = ".".join(map(str, binaries.version(folders[number] / "etcd")))
            spec = replace(spec, versions=replace(spec.versions, talos=talos[number]))
            plan = plan_upgrade(spec, target, "talos")
            with open_context(target, spec.name) as context:
                since = time.time()
                with generate_load(context, addresses) as times:
                    run = start(plan, spec, target)
                    assert run.wait() is Outcome.DONE, run.text
                for address in addresses:
                    with context.connections.talos(address) as client:
                        assert client.etcd_status().protocol_version == version
            transfers = {
                row.step for row in run.records() if "/forfeit-" in row.step and row.kind is RecordKind.RESULT
            }
            assert len(transfers) == 1, "only who leads hands anything over, and goes last"
            longest_gaps = {name: round(find_longest_gap_s(spans), 3) for name, spans in times.items()}
            transfer_outages = {
                name: [round(value, 4) for value in durations]
                for name, durations in measure_outages(target, since, times["written"]).items()
            }
            print(
                f"to etcd {version}: longest seconds without {longest_gaps}; of the hand-over {transfer_outages}"
            )
        before = scrape_metrics(spec, target)
        with open_context(target, spec.name) as context:
            under_load = measure_transfers_under_load(context, addresses, target)
            at_rest = measure_idle_transfers(context, addresses, target)
        deltas = [
            after.subtract(then) for then, after in zip(before, scrape_metrics(spec, target), strict=True)
        ]
        assert len(under_load["etcd"]) >= TRANSFER_COUNT
        for name, prediction in predict_outages(spec, deltas).items():
            print(
                f"a hand-over, {name}: seen {format_quartiles_ms(under_load[name])},"
                f" at rest {format_quartiles_ms(at_rest[name])},"
                f" predicted {format_quartiles_ms(prediction)}; median and quartiles"
            )
    finally:
        lifecycle.down(tmp_path / "state")
