"""Benchmark the import time of meshlab and of comparable libraries.

Target: 0.3 s. `--small` imports two modules twice.
"""

from __future__ import annotations

import statistics
import subprocess
import sys

from common import Document, Row, parse_options, print_results

MODULES = ("meshlab", "meshlab.model", "networkx", "pandas", "kubernetes", "boto3")
RUNS = 7


def time_import(module: str) -> float:
    code = f"import time; t = time.perf_counter(); import {module}; print(time.perf_counter() - t)"
    process = subprocess.run([sys.executable, "-c", code], check=True, capture_output=True, text=True)
    return float(process.stdout)


def measure(small: bool) -> list[Document]:
    modules, runs = (MODULES[:2], 2) if small else (MODULES, RUNS)
    for module in modules:  # warm the file cache
        time_import(module)
    rounds = [{module: time_import(module) for module in modules} for _ in range(runs)]
    median = {module: round(statistics.median(r[module] for r in rounds), 4) for module in modules}
    spread = {
        module: [round(min(r[module] for r in rounds), 4), round(max(r[module] for r in rounds), 4)]
        for module in modules
    }
    return [
        {
            "benchmark": "startup",
            "unit": "s",
            "median": median,
            "range": spread,
            "runs": runs,
            "rows": [Row("import meshlab", spread["meshlab"][0], None, "s", note="wall; budget 0.3 s")],
        }
    ]


if __name__ == "__main__":
    print_results(measure(parse_options().small))
