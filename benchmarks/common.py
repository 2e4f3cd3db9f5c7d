"""Shared benchmark helpers: timing, table rows, machine details and the `--small` flag.

Each benchmark is a script whose `measure` function returns result documents. `print_results` prints each as one
JSON line. `python benchmarks` builds its table from their `rows`.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import time
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from typing import Any

Document = dict[str, Any]
RATE_SUFFIX = "/s"
"""Higher is better for units with this suffix, and lower is better for all others."""


@dataclass(frozen=True)
class Row:
    """One table row, with meshlab's result (`ours`) and the baseline's (`theirs`) in the same unit.

    `note` names the baseline. If `theirs` is None, it states the budget or the missing dependency instead.
    """

    name: str
    ours: float | None
    theirs: float | None
    unit: str
    threads: int = 1
    note: str = ""

    @property
    def ratio(self) -> float | None:
        """meshlab's speedup over the baseline. Below 1, the baseline is faster."""
        if not self.ours or not self.theirs:
            return None
        return self.ours / self.theirs if self.unit.endswith(RATE_SUFFIX) else self.theirs / self.ours


def time_best_of(work: Callable[[], Any], runs: int) -> tuple[float, float, Any]:
    """Return the minimum CPU and wall seconds over several runs, and the last result."""
    cpu = []
    wall = []
    result = None
    for _ in range(runs):
        cpu_start = time.process_time()
        wall_start = time.perf_counter()
        result = work()
        cpu.append(time.process_time() - cpu_start)
        wall.append(time.perf_counter() - wall_start)
    return min(cpu), min(wall), result


def describe_environment(*packages: str) -> Document:
    """Return the machine type, load, date, and the versions of Python and `packages`."""
    return {
        "versions": {"python": platform.python_version()} | {name: _get_version(name) for name in packages},
        "machine": platform.machine(),
        "cpus": os.cpu_count(),
        "load": [round(load, 1) for load in os.getloadavg()],
        "date": datetime.now(UTC).date().isoformat(),
    }


def _get_version(package: str) -> str:
    try:
        return version(package)
    except PackageNotFoundError:
        return "not installed"


def print_results(documents: Iterable[Document], *packages: str) -> None:
    """Print each document as one JSON line, with a description of the environment."""
    for document in documents:
        rows = [asdict(row) for row in document.get("rows", ())]
        print(json.dumps({**document, "rows": rows, "about": describe_environment(*packages)}), flush=True)


def parse_options(parser: argparse.ArgumentParser | None = None) -> argparse.Namespace:
    """Parse the command line, adding the `--small` flag that every benchmark has."""
    parser = parser or argparse.ArgumentParser()
    parser.add_argument("--small", action="store_true", help="quick smoke test; timings are not meaningful")
    return parser.parse_args()
