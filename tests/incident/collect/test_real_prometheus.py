"""Test collection and analysis with a real Prometheus that scrapes real etcd members or written metrics."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from threading import Thread

import pytest

from meshlab.api.live.triage import fetch_metrics
from meshlab.emulate.network.ports import free_port
from meshlab.importers.snapshot import Snapshot
from meshlab.incident.collect.collection import CollectedEvidence, FetchOutcome, collect
from meshlab.incident.collect.collectors import prometheus
from meshlab.incident.collect.collectors.interface import LiveSources
from meshlab.incident.pipeline import analyse_files
from meshlab.model import Topology
from meshlab.prometheus.client import Prometheus
from meshlab.prometheus.transport import PrometheusError
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.experiment import Experiment
from support import needs
from support.clock import until

pytestmark = pytest.mark.vendor
PAUSE_S = 15.0


@contextmanager
def run_prometheus(
    program: str, targets: dict[str, tuple[str, int]], folder: Path
) -> Iterator[tuple[str, int]]:
    """Yield the URL and PID of a Prometheus that scrapes the named targets every second."""
    static = [
        {"targets": [f"{endpoint[0]}:{endpoint[1]}"], "labels": {"instance": name}}
        for name, endpoint in targets.items()
    ]
    job = {"job_name": "etcd", "scrape_interval": "1s", "static_configs": static}
    (folder / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    address = f"127.0.0.1:{free_port()}"
    # Debian's build does not default to the working directory.
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--query.lookback-delta=3s"]
    argv = [program, f"--web.listen-address={address}", *options]
    with subprocess.Popen(argv, cwd=folder, stderr=subprocess.DEVNULL) as process:
        try:
            yield f"http://{address}", process.pid
        finally:
            process.kill()


def has_series(url: str, query: str) -> bool:
    try:
        return bool(Prometheus(url).query_range(query, time.time(), time.time(), 1.0).series)
    except PrometheusError:
        return False


async def collect_after_kill(program: str, cluster: Topology, folder: Path) -> tuple[str, CollectedEvidence]:
    """Kill an etcd follower and return its machine name and the collected evidence."""
    masters = cluster.control_plane
    group = EtcdProcesses(Experiment(), folder)
    since = time.time()
    try:
        await group.start()
        targets = {f"{master.address}:2381": group.client_address(i) for i, master in enumerate(masters)}
        with run_prometheus(program, targets, folder) as (url, _):
            all_scraped = "count(min_over_time(up[4s]) and up offset 4s == 1) == 3"
            await asyncio.to_thread(until, lambda: has_series(url, all_scraped), "all three", pause_s=0.2)
            follower = ((await group.wait_until_settled())[0] + 1) % len(masters)
            await group.kill(follower)
            peer_lost = (
                "count(etcd_network_disconnected_peers_total offset 3s) >= 2 and on() up offset 3s == 0"
            )
            await asyncio.to_thread(until, lambda: has_series(url, peer_lost), "the others", pause_s=0.2)
            sources = LiveSources(cluster, since, time.time(), prometheus=url)
            return masters[follower].name, await asyncio.to_thread(collect, sources, folder / "bundle")
    finally:
        await group.close()


def test_real_prometheus_identifies_killed_member(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = needs.find_program("prometheus") or needs.skip("Prometheus")
    monkeypatch.setattr(prometheus, "MIN_STEP_S", 1.0)
    killed, collected = asyncio.run(collect_after_kill(program, cluster, tmp_path))
    assert len(collected.results) == len(prometheus.QUERIES)
    assert {entry.outcome for entry in collected.results} == {FetchOutcome.GOT, FetchOutcome.EMPTY}
    analysis = analyse_files([collected.folder], tmp_path / "incident", topology=cluster)
    assert [(entry.kind, entry.component) for entry in analysis.findings] == [("peer-lost", killed)]


async def collect_after_pause(program: str, cluster: Topology, folder: Path) -> CollectedEvidence:
    """Pause Prometheus for `PAUSE_S` while etcd stays healthy, then collect evidence."""
    group = EtcdProcesses(Experiment(), folder)
    since = time.time()
    try:
        await group.start()
        targets = {
            f"{entry.address}:2381": group.client_address(i) for i, entry in enumerate(cluster.control_plane)
        }
        with run_prometheus(program, targets, folder) as (url, pid):
            all_scraped = "count(up == 1 and up offset 4s == 1) == 3"
            await asyncio.to_thread(until, lambda: has_series(url, all_scraped), "all three", pause_s=0.2)
            os.kill(pid, signal.SIGSTOP)
            await asyncio.sleep(PAUSE_S)  # the fault itself
            os.kill(pid, signal.SIGCONT)
            await asyncio.to_thread(
                until, lambda: has_series(url, all_scraped), "all three again", pause_s=0.2
            )
            sources = LiveSources(cluster, since, time.time(), prometheus=url)
            return await asyncio.to_thread(collect, sources, folder / "bundle")
    finally:
        await group.close()


def test_paused_prometheus_is_a_gap_not_an_outage(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = needs.find_program("prometheus") or needs.skip("Prometheus")
    monkeypatch.setattr(prometheus, "MIN_STEP_S", 1.0)
    collected = asyncio.run(collect_after_pause(program, cluster, tmp_path))
    analysis = analyse_files([collected.folder], tmp_path / "incident", topology=cluster)
    assert [(entry.kind, entry.component, entry.state) for entry in analysis.findings] == [
        ("observation-gap", "etcd", None)
    ]


class MetricsHandler(SimpleHTTPRequestHandler):
    def guess_type(self, path):
        return "text/plain; version=0.0.4"


def write_history(file: Path, start: int) -> None:
    """Write half an hour of samples with timestamps. Every series changes after 15 minutes."""
    lines = []
    for second in range(0, 1800, 2):
        late = max(second - 900, 0)
        values = {
            'container_memory_working_set_bytes{pod="ledger",container="app"}': 2e8 + 3e6 * late,
            'container_cpu_usage_seconds_total{pod="indexer",container="app"}': 0.1 * second + late,
            'http_request_duration_seconds_count{pod="api"}': 10 * second,
            'http_request_duration_seconds_sum{pod="api"}': 0.2 * second + 10 * late,
            "chain_head_block": 1000 + (second - 0.6 * late) // 12,
            'tron:peers{type="total"}': 0 if late else 30,
        }
        lines += [f"{series} {value} {1000 * (start + second)}\n" for series, value in values.items()]
    file.write_text("".join(lines))


def test_queries_show_resource_use_latency_and_chain_faults(cluster: Topology, tmp_path: Path) -> None:
    program = needs.find_program("prometheus") or needs.skip("Prometheus")
    start = int(time.time()) - 1800
    write_history(tmp_path / "metrics", start)
    with HTTPServer(("127.0.0.1", 0), partial(MetricsHandler, directory=tmp_path)) as exporter:
        Thread(target=exporter.serve_forever, daemon=True).start()
        try:
            with run_prometheus(program, {"worker-1": exporter.server_address}, tmp_path) as (url, _):
                until(
                    lambda: has_series(url, "count_over_time(chain_head_block[1h]) == 900"),
                    "a scrape",
                    pause_s=0.2,
                )
                collect(LiveSources(cluster, start, start + 1790, prometheus=url), tmp_path / "collected")
                live = dict(fetch_metrics(Snapshot(), None, Prometheus(url), 60.0))
        finally:
            exporter.shutdown()
    (tmp_path / "live").write_bytes(b"".join(live.values()))
    for source in ("collected", "live"):
        findings = analyse_files([tmp_path / source], tmp_path / f"{source}-incident").findings
        assert {(finding.fault, finding.component) for finding in findings} == {
            ("resource-use-grows", "ledger"),
            ("resource-use-grows", "indexer"),
            ("service-degrades", "api"),
            ("chain-lags", "ethereum"),
            ("chain-no-peers", "tron"),
        }
