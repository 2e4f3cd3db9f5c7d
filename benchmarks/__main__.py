"""Run each benchmark in a separate process, then print a table comparing meshlab with the baselines.

python benchmarks                 # all benchmarks; takes minutes
python benchmarks mesh raft       # only these
python benchmarks --small         # quick smoke test; the timings are meaningless
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from common import Document, Row, describe_environment

FOLDER = Path(__file__).parent
NAMES = sorted(path.stem for path in FOLDER.glob("*.py") if path.stem not in ("__main__", "common"))
PACKAGES = ("numpy", "numba", "scipy", "networkx", "simpy")
BUSY_LOAD_PER_CPU = 0.5
"""Wall times are unreliable above this load."""


def run_benchmark(name: str, *, small: bool) -> list[Document]:
    """Run one benchmark, echo its output, and return its JSON documents. Raise SystemExit if it fails."""
    print(f"== {name}", flush=True)
    command = [sys.executable, str(FOLDER / f"{name}.py"), *(["--small"] if small else [])]
    results = []
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        for line in process.stdout:
            print(line, end="", flush=True)
            results.append(json.loads(line))
    if process.returncode:
        raise SystemExit(f"{name} ended with exit code {process.returncode}")
    return results


def format_table(rows: Sequence[Row]) -> str:
    cells = [("what", "ours", "theirs", "ratio", "unit", "threads", "note")]
    cells += [
        (
            row.name,
            _format_number(row.ours),
            _format_number(row.theirs),
            f"{row.ratio:.3g}" if row.ratio else "-",
            row.unit,
            str(row.threads),
            row.note,
        )
        for row in rows
    ]
    widths = [max(len(line[column]) for line in cells) for column in range(len(cells[0]))]
    left_aligned = (0, 4, 6)
    lines = []
    for line in cells:
        padded = [
            cell.ljust(width) if column in left_aligned else cell.rjust(width)
            for column, (cell, width) in enumerate(zip(line, widths, strict=True))
        ]
        lines.append("  ".join(padded).rstrip())
    return "\n".join(lines)


def _format_number(value: float | None) -> str:
    if value is None:
        return "-"
    return f"{value:,.0f}" if abs(value) >= 1000 else f"{value:.4g}"


def format_footer(load_before: Sequence[float], load_after: Sequence[float]) -> str:
    """Describe the machine, package versions, date and load."""
    env = describe_environment(*PACKAGES)
    versions = ", ".join(f"{name} {number}" for name, number in env["versions"].items())
    busy = max(load_before[0], load_after[0]) > BUSY_LOAD_PER_CPU * (os.cpu_count() or 1)
    lines = [
        f"{env['date']}: {_read_cpu_model()}, {env['cpus']} CPUs, {platform.system()} {platform.release()}; {versions}",
        f"load before {load_before[0]:.1f}, after {load_after[0]:.1f}"
        + ("; busy: only CPU times are meaningful" if busy else ""),
        "single-threaded comparisons use CPU seconds; best of several runs, excluding warm-up",
    ]
    return "\n".join(lines)


def _read_cpu_model() -> str:
    cpuinfo = Path("/proc/cpuinfo")
    if cpuinfo.exists():
        for line in cpuinfo.read_text().splitlines():
            if line.startswith("model name"):
                return line.partition(":")[2].strip()
    return platform.processor() or platform.machine()


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"any of {', '.join(NAMES)}; default: all")
    parser.add_argument("--small", action="store_true", help="quick smoke test; timings are not meaningful")
    args = parser.parse_args()
    unknown_names = set(args.names) - set(NAMES)
    if unknown_names:
        parser.error(f"no benchmark {', '.join(sorted(unknown_names))}; known: {', '.join(NAMES)}")
    load_before = os.getloadavg()
    results = [doc for name in args.names or NAMES for doc in run_benchmark(name, small=args.small)]
    rows = [Row(**row) for document in results for row in document["rows"]]
    print(f"\n{format_table(rows)}\n\n{format_footer(load_before, os.getloadavg())}")


if __name__ == "__main__":
    main()
