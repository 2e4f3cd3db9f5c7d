"""Every main call through Python and through the command line, on generated designs of 6, 60 and 600 workers.

The design has three chains in three sites, with proxies, retries and a daily cycle; `--seed` draws a random one.
A Python call includes printing its result. It runs in a fork of a process that has made the calls on another design,
so it imports little and finds no result in a cache. A command includes its start. Simulations have 10 replicates.
Two measurements use no generated design: the start-up, and the post-mortem report of the bundled `lost-site` evidence.

Targets in CPU seconds for Python: 1 with 6 workers; with 60, 2 for `availability`, `check` and `compare`, and 4 for
`report`. The first `chains()` of a new process should take 1.5 with 6 workers.
`--small`: 3 workers, one command, and one second for each Python call.
"""

from __future__ import annotations

import argparse
import os
import resource
import signal
import sys
import tempfile
import traceback
import warnings
from collections.abc import Callable
from contextlib import chdir
from functools import partial
from pathlib import Path
from typing import NamedTuple

from common import Document, Row, parse_options, print_results

import meshlab

sys.path.insert(0, str(Path(__file__).parents[1] / "tests"))
from support.generated_designs import generate_design, three_site_design

SPEC, CHANGED_SPEC = "cluster.yaml", "changed.yaml"
SITE = "site-1"
FAILED = "failed with exit code"
CRASH = f"horizon: 1h\nfaults: [{{at: 10m, fail: {SITE}, for: 20m}}]\n"
FIRST_CHAINS = f"import meshlab; print(meshlab.load({SPEC!r}).chains())"
EVIDENCE = Path(__file__).parents[1] / "data" / "examples" / "lost-site"


class Designs(NamedTuple):
    """A design, and the same with another timeout for one chain."""

    cluster: meshlab.Cluster
    changed: meshlab.Cluster


class Call(NamedTuple):
    """A question in Python, the arguments of the `command` that asks it, and its target with 60 workers."""

    ask: Callable[[Designs], object]
    command: str = ""
    target_s: float | None = None


CALLS = {
    "load": Call(lambda _: meshlab.load(SPEC), f"show {SPEC}"),
    "chains": Call(lambda d: d.cluster.chains()),
    "fail": Call(lambda d: d.cluster.fail(SITE), f"fail {SPEC} {SITE}"),
    "simulate": Call(
        lambda d: d.cluster.simulate("crash.yaml", replicates=10),
        f"simulate {SPEC} --scenario crash.yaml --replicates 10",
    ),
    "latency": Call(lambda d: d.cluster.latency(), f"latency {SPEC}"),
    "availability": Call(lambda d: d.cluster.availability(), f"availability {SPEC}", target_s=2),
    "size_workers": Call(lambda d: d.cluster.size_workers(), f"capacity {SPEC}"),
    "cost": Call(lambda d: d.cluster.cost(), f"cost {SPEC}"),
    "compare": Call(lambda d: meshlab.compare(d._asdict()), target_s=2),
    "check": Call(lambda d: d.changed.check(d.cluster), f"check {CHANGED_SPEC} --against {SPEC}", target_s=2),
    "advise": Call(lambda d: d.cluster.advise(SITE), f"advise {SPEC} --down {SITE}"),
    "report": Call(lambda d: d.cluster.report("python.html"), f"report {SPEC} -o command.html", target_s=4),
    "explore": Call(lambda d: d.cluster.explore(), f"explore {SPEC}"),
}


def write_designs(cluster: meshlab.Cluster) -> Designs:
    """Write the files that the calls read to the working directory."""
    chain = next(workload for workload in cluster.workloads if workload.is_blockchain)
    designs = Designs(cluster, cluster.update(chain.name, request_timeout="20s"))
    designs.cluster.save(SPEC)
    designs.changed.save(CHANGED_SPEC)
    Path("crash.yaml").write_text(CRASH, encoding="utf-8")
    return designs


def time_in_fork(work: Callable[[], object], limit_s: int) -> tuple[float, int]:
    """Return the CPU seconds and the exit code of some work in a child process, which is killed at the limit."""
    # The other threads are the idle workers of numerical libraries, which handle a fork.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        child = os.fork()
    if not child:
        try:
            # At equal limits the kernel sends SIGKILL, which leaves no core file.
            resource.setrlimit(resource.RLIMIT_CPU, (limit_s, limit_s))
            os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
            repr(work())
            os._exit(0)
        except BaseException:
            traceback.print_exc()
            os._exit(2)
    _, status, usage = os.wait4(child, 0)
    return usage.ru_utime + usage.ru_stime, os.waitstatus_to_exitcode(status)


def run_python(*arguments: str) -> None:
    os.execv(sys.executable, [sys.executable, *arguments])


def measure_row(name: str, work: Callable[[], object], limit_s: int, target_s: float | None = None) -> Row:
    seconds, exit_code = time_in_fork(work, limit_s)
    note = f"target: {target_s:g} s" if target_s else "no target"
    if exit_code in (0, 1):  # A command exits with 1 for bad news.
        return Row(name, seconds, None, "CPU s", note=note)
    problem = f"over {limit_s} s" if exit_code == -signal.SIGKILL else f"{FAILED} {exit_code}"
    return Row(name, None, None, "CPU s", note=f"{problem}; {note}")


def measure_design(
    cluster: meshlab.Cluster, names: list[str], commands: list[str], limit_s: int
) -> list[Row]:
    workers = len(cluster.workers)
    rows = []
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        designs = write_designs(cluster)
        for name in names:
            call = CALLS[name]
            target_s = {6: 1, 60: call.target_s}.get(workers)
            rows.append(
                measure_row(f"{name}(), {workers} workers", partial(call.ask, designs), limit_s, target_s)
            )
        for name in commands:
            arguments = CALLS[name].command.split()
            command = partial(run_python, "-m", "meshlab", *arguments)
            if arguments:
                rows.append(measure_row(f"meshlab {arguments[0]}, {workers} workers", command, limit_s))
        if "chains" in commands:
            first_chains = partial(run_python, "-c", FIRST_CHAINS)
            target_s = 1.5 if workers == 6 else None
            rows.append(measure_row(f"first chains(), {workers} workers", first_chains, limit_s, target_s))
    return rows


def write_post_mortem(path: str, evidence: str = "lost-site") -> Path:
    return meshlab.load_incident(evidence, cluster="hardened").report(path)


def measure_start_up(limit_s: int) -> list[Row]:
    return [
        measure_row("import meshlab", partial(run_python, "-c", "import meshlab"), limit_s),
        measure_row("meshlab --help", partial(run_python, "-m", "meshlab", "--help"), limit_s),
    ]


def measure_post_mortem(limit_s: int) -> list[Row]:
    """Time the report from the raw evidence on. The command line first imports that into a folder."""
    meshlab_incident = partial(run_python, "-m", "meshlab", "incident")
    ingest = partial(meshlab_incident, "ingest", str(EVIDENCE), "--spec", "hardened", "-o", "night")
    report = partial(meshlab_incident, "night", "--report", "command.html")
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        write_post_mortem("warm-up.html", "lost-replica")
        return [
            measure_row("load_incident().report()", partial(write_post_mortem, "python.html"), limit_s),
            measure_row("meshlab incident ingest", ingest, limit_s),
            measure_row("meshlab incident --report", report, limit_s),
        ]


def warm_up(names: list[str]) -> None:
    """Import what the calls need, with a design whose chain has other rates than the measured ones."""
    cluster = three_site_design(2, seed=1).remove("solana").update("ethereum", requests_per_second=100)
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        designs = write_designs(cluster)
        for name in names:
            repr(CALLS[name].ask(designs))


def measure(options: argparse.Namespace) -> list[Document]:
    if options.small:
        warm_up(["chains"])
        rows = measure_design(three_site_design(3), list(CALLS), [], limit_s=1)
        rows += measure_design(three_site_design(3), [], ["fail"], options.limit)
        return [{"benchmark": "main_calls", "rows": rows}]
    warm_up([name for name in options.calls if name != "explore"])  # No limit could stop a long search here.
    build = three_site_design if options.seed is None else partial(generate_design, options.seed)
    commands = [] if options.no_commands else options.calls
    rows = [
        row
        for workers in options.workers
        for row in measure_design(build(workers), options.calls, commands, options.limit)
    ]
    if options.calls == list(CALLS):
        rows += measure_start_up(options.limit) + measure_post_mortem(options.limit)
    return [{"benchmark": "main_calls", "rows": rows}]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, nargs="+", default=[6, 60, 600])
    parser.add_argument("--calls", nargs="+", choices=CALLS, default=list(CALLS))
    parser.add_argument("--no-commands", action="store_true", help="time only the Python calls")
    parser.add_argument("--seed", type=int, help="seed of a random design")
    parser.add_argument("--limit", type=int, default=60, help="CPU seconds after which a call is stopped")
    documents = measure(parse_options(parser))
    print_results(documents, "numpy", "numba")
    sys.exit(any(row.note.startswith(FAILED) for row in documents[0]["rows"]))
