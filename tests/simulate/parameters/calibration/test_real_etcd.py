"""Compare a fit to a real etcd's fsync histogram with its raw counts and with client latency."""

from __future__ import annotations

import base64
import json
import math
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from statistics import median

import pytest

from meshlab.emulate.network.ports import free_port
from meshlab.emulate.processes import binaries
from meshlab.model.spec import reference
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.calibration.etcd import WAL_FSYNC, fit_etcd_metrics
from meshlab.simulate.parameters.calibration.scrape import Scrape, parse_scrape
from meshlab.simulate.parameters.calibration_file import ParameterFit
from support import needs
from support.clock import WAIT_TIMEOUT_S

ADDRESS = "127.155.0.1"


def request(url: str, body: bytes | None = None) -> str:
    with urllib.request.urlopen(urllib.request.Request(url, body), timeout=WAIT_TIMEOUT_S) as response:
        return str(response.read().decode())


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The client URL of a single-member etcd."""
    folder = tmp_path_factory.mktemp("etcd")
    client, peer = (f"http://{ADDRESS}:{free_port(ADDRESS)}" for _ in range(2))
    command = [
        str(binaries.find("etcd")), "--name", "m", "--data-dir", str(folder / "data"), "--log-level", "error",
        "--listen-client-urls", client, "--advertise-client-urls", client,
        "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", f"m={peer}",
    ]  # fmt: skip
    with (folder / "log").open("wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + WAIT_TIMEOUT_S
        while True:
            try:
                if "true" in request(f"{client}/health"):
                    break
            except urllib.error.URLError, OSError:
                assert time.monotonic() < deadline, (folder / "log").read_text()
                time.sleep(0.05)
        yield client
    finally:
        process.kill()
        process.wait()


def scrape(url: str, name: str) -> Scrape:
    return parse_scrape(request(f"{url}/metrics"), name, time.time(), "master-1")


def put(url: str, number: int) -> float:
    """Write one key and return the latency in seconds."""
    key, value = (base64.b64encode(text).decode() for text in (b"k%d" % number, b"v" * 200))
    start = time.perf_counter()
    request(f"{url}/v3/kv/put", json.dumps({"key": key, "value": value}).encode())
    return time.perf_counter() - start


def test_fsync_fit_matches_counts_and_client_latency(etcd: str) -> None:
    """Each sequential write waits for one fsync, so client latency bounds fsync latency."""
    before = scrape(etcd, "master-1.prom")
    latencies = [put(etcd, number) for number in range(400)]
    difference = scrape(etcd, "master-1-later.prom").subtract(before)
    (histogram,) = difference.extract_histograms(WAL_FSYNC).values()
    assert histogram.count >= 300  # One per write, unless etcd batched them.
    if sum(1 for count in histogram.counts if count) < 2:
        needs.skip("a disk that takes time", "every fsync falls into etcd's first bucket")
    cluster = reference()
    fits = {f.name: f for f in fit_etcd_metrics([difference], cluster, Parameters.for_topology(cluster))}
    fit = fits["machine.master-1.fsync"]
    assert isinstance(fit, ParameterFit) and fit.goodness is not None
    assert fit.count == histogram.count and fit.evidence[0].line > 0
    assert fit.interval.low < fit.value.quantile(0.5) < fit.interval.high
    tolerance = max(0.15, fit.goodness.distance + 0.01)  # A busy disk mixes several distributions.
    edges = histogram.edges
    cumulative = [0]
    for count in histogram.counts:
        cumulative.append(cumulative[-1] + count)
    for p in (0.5, 0.9):  # The fitted quantile must be in or near the bucket of the empirical one.
        quantile = fit.value.quantile(p)
        cdf = [c / histogram.count for c in cumulative]
        bucket = next(i for i, edge in enumerate(edges[1:], 1) if quantile <= edge)
        assert cdf[bucket - 1] - tolerance <= p <= cdf[bucket] + tolerance
    client_median = median(latencies)
    assert fit.value.quantile(0.5) < client_median * 1.25
    assert math.isclose(histogram.total / histogram.count, fit.value.mean, rel_tol=1.0)
