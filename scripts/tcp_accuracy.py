"""Compare `Cluster.latency` with real TCP between two network namespaces, with 0, 1, 3 and 10 % packet loss.

Targets: p50 within 10 % or 1 ms, and p99 within 25 %. The model's only measured input is the round trip of one small
packet without loss. Needs root on Linux, iproute2, nftables and an idle machine. Prints a Markdown table in about eight
minutes; a value that misses its target is bold. Name links (`veth`, `20ms`, `20Mbps`) to run only those.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "tests"))

from support.real_tcp import TcpCase, TcpExperiment, find_obstacle, measure_tcp
from support.tcp_comparison import (
    LOSS_RATES,
    ONE_SEGMENT_BYTES,
    compute_tolerance_s,
    find_percentile,
    predict,
)

_VETH = TcpExperiment(connections=100, duration_s=30.0, timeout_s=10.0, pause_s=0.1)
_DELAYED = TcpExperiment(connections=120, duration_s=45.0, timeout_s=15.0, pause_s=0.6, delay_s=0.01)
_SLOW = TcpExperiment(connections=1, duration_s=20.0, timeout_s=10.0, bandwidth_bps=20e6)
RUNS = (
    ("veth", ONE_SEGMENT_BYTES, _VETH),
    ("veth", 4_000, _VETH),
    ("veth", 14_000, _VETH),
    ("veth", 64_000, replace(_VETH, connections=50)),
    ("20ms", ONE_SEGMENT_BYTES, _DELAYED),
    ("20ms", 4_000, _DELAYED),
    ("20ms", 14_000, replace(_DELAYED, connections=60)),
    ("20ms", 64_000, replace(_DELAYED, connections=20)),
    ("20Mbps", 100_000, _SLOW),
)
"""The link, the payload in each direction, and the settings."""
COLUMNS = ("Link", "Bytes", "Loss", "Requests", "p50 real", "p50 model", "p99 real", "p99 model")


def iter_rows(link: str, payload_bytes: int, experiment: TcpExperiment) -> Iterator[list[str]]:
    """Yield the cells for each loss rate. A link with a bandwidth runs only one, so that nothing else uses it."""
    ping = TcpCase(ONE_SEGMENT_BYTES, 0.0)
    ping_experiment = replace(experiment, connections=5, duration_s=1.0, pause_s=0.02)
    round_trip_s = find_percentile(measure_tcp([ping], ping_experiment)[ping], 0.5)
    cases = [TcpCase(payload_bytes, loss) for loss in ((0.0,) if experiment.bandwidth_bps else LOSS_RATES)]
    for case, seconds in measure_tcp(cases, experiment).items():
        answer = predict(case, experiment, round_trip_s)
        cells = [link, f"{payload_bytes:,}", f"{100 * case.loss:g} %", f"{len(seconds):,}"]
        for probability, predicted in ((0.5, answer.p50), (0.99, answer.p99)):
            measured_s = find_percentile(seconds, probability)
            is_within_target = abs(predicted.value - measured_s) <= compute_tolerance_s(
                probability, measured_s
            )
            emphasis = "" if is_within_target else "**"
            cells += [format_ms(measured_s), f"{emphasis}{format_ms(predicted.value)}{emphasis}"]
        yield cells


def format_ms(seconds: float) -> str:
    return f"{1000 * seconds:,.{0 if seconds >= 0.1 else 1 if seconds >= 0.001 else 2}f}"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("links", nargs="*", metavar="LINK")
    links = parser.parse_args().links
    if unknown := set(links) - {link for link, _, _ in RUNS}:
        parser.error(f"unknown link {min(unknown)}")
    if obstacle := find_obstacle():
        raise SystemExit(f"cannot create the network namespaces: {obstacle}")
    print(f"| {' | '.join(COLUMNS)} |\n|{'---|' * len(COLUMNS)}")
    for link, payload_bytes, experiment in RUNS:
        if not links or link in links:
            for cells in iter_rows(link, payload_bytes, experiment):
                print(f"| {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
