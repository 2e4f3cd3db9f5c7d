"""Compare measured TCP requests with `Cluster.latency` for a spec that describes the same link."""

from __future__ import annotations

import math
import tempfile
from pathlib import Path

import meshlab
from meshlab.simulate.latency import Latency
from support.real_tcp import TcpCase, TcpExperiment

LOSS_RATES = (0.0, 0.01, 0.03, 0.1)
ONE_SEGMENT_BYTES = 100
_SPEC = """
meshlab: v1
name: wire
sites: [{{name: lab}}]
machines: [{{name: client, role: worker, site: lab}}, {{name: server, role: control-plane, site: lab}}]
links: [{{between: [lab, lab], latency: {delay_s:.9f}s, loss: {loss}{bandwidth}}}]
"""


def predict(case: TcpCase, experiment: TcpExperiment, round_trip_s: float) -> Latency:
    """Return the estimate for a case. `round_trip_s` is that of one small packet without loss, as ping measures it."""
    bandwidth = f", bandwidth: {experiment.bandwidth_bps:.0f}bps" if experiment.bandwidth_bps else ""
    spec = _SPEC.format(delay_s=round_trip_s / 2, loss=case.loss, bandwidth=bandwidth)
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "wire.yaml"
        file.write_text(spec)
        cluster = meshlab.load(file)
    payload, timeout = f"{case.payload_bytes}B", f"{experiment.timeout_s}s"
    [answer] = cluster.latency("client", "server", payload=payload, timeout=timeout, samples=200_000).requests
    return answer


def find_percentile(seconds: list[float], probability: float, standard_errors: float = 0.0) -> float:
    """Return a measured percentile, or the order statistic some standard errors of its rank away."""
    rank = len(seconds) * probability
    rank += standard_errors * math.sqrt(rank * (1 - probability))
    return sorted(seconds)[max(0, min(len(seconds) - 1, int(rank)))]


def compute_tolerance_s(probability: float, measured_s: float) -> float:
    """Return the accepted error: 10 % or 1 ms for the median, and 25 % for p99."""
    return max(0.1 * measured_s, 0.001) if probability == 0.5 else 0.25 * measured_s
