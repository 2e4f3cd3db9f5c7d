"""Benchmark fault tree solving against SCRAM and dd/CUDD, and time the reference cluster's availability.

The models are the Aralia set of industrial fault trees. All solvers use binary decision diagrams (BDDs).

Reports wall time, CPU time and the result for each model and solver. meshlab computes the probability, the
number of minimal cut sets and all importance measures. SCRAM (`--bdd --probability 1 -l 1`) and dd.cudd
(depth-first order with dynamic reordering) compute only the probability.

The table compares CPU seconds over the models that both solvers finished. It excludes kernel compilation for
meshlab, and Python start-up and imports for dd.cudd.

Positional arguments select models; the default is all of them. Options:

    --timeout S   time limit per model for meshlab
    --other S     time limit per model for the baselines
    --no-cudd     skip dd.cudd
    --processes   compare whole commands, including start-up, imports and kernel loading
    --small       use two easy models
"""

from __future__ import annotations

import argparse
import json
import os
import re
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from common import Document, Row, parse_options, print_results

from meshlab.availability import availability
from meshlab.availability.diagrams.compiler import compile_circuit
from meshlab.availability.diagrams.cut_sets import minimal_cut_sets
from meshlab.availability.diagrams.ordering import order_depth_first
from meshlab.availability.exact.solve import solve
from meshlab.availability.exact.solver_venv import find_solver_python
from meshlab.availability.trees.circuit import CircuitBuilder
from meshlab.availability.trees.open_psa.read import read_open_psa
from meshlab.model.spec import reference

DATA = Path(os.environ.get("MESHLAB_TEST_DATA") or Path(__file__).parents[2] / "shared" / "data") / "aralia"
ERRATA = {"das9204": 2.16942e-11}  # three engines agree on this; the published value differs
REFERENCE_RUNS = 7
PROCESS_RUNS = 3
SMALL_MODELS = ("chinese", "isp9606")
ARALIA_ROW_NAME = "Aralia fault trees"


def read_published_results() -> dict[str, tuple[int | None, float | None]]:
    """Return each model's cut set count and probability from the data set's README."""
    rows: dict[str, tuple[int | None, float | None]] = {}
    for line in (DATA.parent / "README.md").read_text().splitlines():
        cells = [cell.strip() for cell in line.strip("|").split("|")]
        if len(cells) == 3 and (DATA / f"{cells[0]}.xml").is_file():
            count_is_known = cells[1] != "unknown"
            count = int(float(cells[1].replace(",", ""))) if count_is_known else None
            probability = float(cells[2]) if cells[2] != "unknown" else None
            rows[cells[0]] = (count, ERRATA.get(cells[0], probability))
    return rows


def time_call(work: Callable[[], Any]) -> tuple[Any, float, float]:
    wall_s = time.perf_counter()
    cpu_s = time.process_time()
    result = work()
    return result, time.perf_counter() - wall_s, time.process_time() - cpu_s


def run_meshlab(model: str, timeout: float) -> dict[str, Any]:
    file = DATA / f"{model}.xml"
    result, wall_s, cpu_s = time_call(lambda: solve(read_open_psa(file), file, timeout=timeout))
    return {
        "s": round(wall_s, 3),
        "cpu_s": round(cpu_s, 3),
        "status": result.status,
        "p": result.probability,
        "bounds": list(result.bounds),
        "cut_sets": result.cut_set_count,
        "importances": len(result.importance),
    }


def run_subprocess(command: list[str], timeout: float) -> tuple[str | None, float, float]:
    """Return a command's output (None on failure or timeout), wall seconds and CPU seconds."""
    usage_before = resource.getrusage(resource.RUSAGE_CHILDREN)
    start = time.perf_counter()
    try:
        process = subprocess.run(command, capture_output=True, text=True, timeout=timeout)
        output: str | None = process.stdout if process.returncode == 0 else None
    except subprocess.TimeoutExpired:
        output = None
    usage_after = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu_s = usage_after.ru_utime + usage_after.ru_stime - usage_before.ru_utime - usage_before.ru_stime
    return output, time.perf_counter() - start, cpu_s


def run_scram(model: str, timeout: float) -> dict[str, Any]:
    command = ["scram", "--bdd", "--probability", "1", "-l", "1", str(DATA / f"{model}.xml")]
    output, wall_s, cpu_s = run_subprocess(command, timeout)
    match = re.search(r'<sum-of-products [^>]*probability="([^"]+)"', output or "")
    return {"s": round(wall_s, 3), "cpu_s": round(cpu_s, 3), "p": float(match[1]) if match else None}


def run_cudd(model: str, timeout: float) -> dict[str, Any]:
    """Solve a model with CUDD. Its CPU time includes reading the file, as that of the other solvers does."""
    start = time.process_time()
    tree = read_open_psa(DATA / f"{model}.xml")
    circuit = tree.circuit()
    order = [circuit.events[node - 2] for node in order_depth_first(circuit)]
    reading_cpu_s = time.process_time() - start
    gates = [(gate.op, gate.args, gate.k) for gate in circuit.gates]
    request = {
        "events": circuit.events,
        "order": order,
        "gates": gates,
        "top": circuit.top,
        "cases": [dict(tree.events)],
    }
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(request, file)
        file.flush()
        command = [str(find_solver_python("dd")), str(Path(__file__).parent / "cudd" / "solve.py"), file.name]
        output, wall_s, cpu_s = run_subprocess(command, timeout)
    probability = None
    if output:
        result = json.loads(output)
        [probability] = result["probabilities"]
        cpu_s = result["cpu_s"]
    return {"s": round(wall_s, 3), "cpu_s": round(reading_cpu_s + cpu_s, 3), "p": probability}


def compare_with_published(
    model: dict[str, Any], count: int | None, probability: float | None
) -> dict[str, Any]:
    """Add whether the probability (to six digits) and the cut set count match the published values."""
    result = model["ours"]
    matches = (
        probability is not None and result["p"] is not None and abs(result["p"] / probability - 1) < 5e-6
    )
    return {**model, "p_as_published": matches, "cut_sets_as_published": result["cut_sets"] == count}


def time_reference_cluster() -> dict[str, float]:
    """Time all services of the reference cluster with a cold and a warm BDD cache."""
    topology = reference()
    from meshlab.availability.exact.compiling import compile_service

    compile_service.cache_clear()
    _, cold_s, cold_cpu_s = time_call(lambda: availability(topology))
    warm_runs = [time_call(lambda: availability(topology))[1:] for _ in range(REFERENCE_RUNS)]
    return {
        "first_s": round(cold_s, 4),
        "first_cpu_s": round(cold_cpu_s, 4),
        "again_s": round(min(wall_s for wall_s, _ in warm_runs), 4),
        "again_cpu_s": round(min(cpu_s for _, cpu_s in warm_runs), 4),
        "target_s": 0.05,
    }


def find_baselines(no_cudd: bool) -> tuple[dict[str, Callable[[str, float], Document]], list[str]]:
    """Return the available baseline solvers, and the reason for each missing one."""
    baselines: dict[str, Callable[[str, float], Document]] = {}
    missing = []
    if shutil.which("scram"):
        baselines["scram"] = run_scram
    else:
        missing.append("SCRAM: not on PATH")
    if no_cudd:
        missing.append("dd.cudd: skipped (--no-cudd)")
    elif find_solver_python("dd") is None:
        missing.append("dd.cudd: not installed (make installs it on x86-64 Linux with Python 3.11 to 3.13)")
    else:
        baselines["cudd"] = run_cudd
    return baselines, missing


def time_whole_processes(models: Sequence[str], timeout: float) -> Row:
    """Compare one meshlab process for all models with one SCRAM process per model, best of three."""
    files = [str(DATA / f"{model}.xml") for model in models]
    command = [sys.executable, "-m", "meshlab", "availability", "--json", "--open-psa", *files]
    meshlab_s = []
    baseline_s = []
    for _ in range(PROCESS_RUNS):
        output, _, cpu_s = run_subprocess(command, timeout)
        if output is None:
            raise SystemExit(f"failed or timed out after {timeout:g} s: {' '.join(command)}")
        meshlab_s.append(cpu_s)
        if shutil.which("scram"):
            baseline_s.append(sum(run_scram(model, timeout)["cpu_s"] for model in models))
    name = f"{len(models)} fault trees, whole processes"
    return Row(name, min(meshlab_s), min(baseline_s, default=None), "s", note="SCRAM, where it is on PATH")


def warm_up() -> None:
    """Compile or load all kernels, including those used only for non-coherent trees."""
    solve(read_open_psa(DATA / "baobab2.xml"), timeout=30)
    builder = CircuitBuilder("ab")
    minimal_cut_sets(compile_circuit(builder.build(builder.xor(*map(builder.event, "ab"))))).count()


def measure_aralia(args: argparse.Namespace) -> Document:
    """Run the selected models on every available solver."""
    if not DATA.is_dir():
        return {"skipped": "no Aralia fault trees in $MESHLAB_TEST_DATA/aralia"}
    expected = read_published_results()
    baselines, missing = find_baselines(args.no_cudd)
    warm_up()
    models = []
    for name in args.models or (SMALL_MODELS if args.small else sorted(expected)):
        row: Document = {"model": name, "ours": run_meshlab(name, args.timeout)}
        row |= {solver: run(name, args.other) for solver, run in baselines.items()}
        models.append(compare_with_published(row, *expected[name]))
        print(json.dumps(models[-1]), file=sys.stderr, flush=True)
    solvable_models = [m for m in models if expected[m["model"]][1] is not None]
    totals = {
        solver: {
            "solved": sum(m[solver]["p"] is not None for m in solvable_models),
            "s": round(sum(m[solver]["s"] for m in solvable_models), 2),
            "cpu_s": round(sum(m[solver]["cpu_s"] for m in solvable_models), 2),
        }
        for solver in ("ours", *baselines)
    }
    return {
        "models": models,
        "missing": missing,
        "of": len(solvable_models),
        "totals": totals,
        "p_as_published": sum(m["p_as_published"] for m in solvable_models),
        "cut_sets_as_published": sum(m["cut_sets_as_published"] for m in solvable_models),
        "target_total_s": 4,
    }


def build_rows(trees: Document, reference_cluster: Document) -> list[Row]:
    """Return a row for each baseline, available or missing, and one for the reference cluster."""
    table = []
    for solver in trees.get("totals", ()):
        if solver != "ours":
            table.append(build_comparison_row(solver, trees))
    if not table and "totals" in trees:
        table = [Row(ARALIA_ROW_NAME, trees["totals"]["ours"]["cpu_s"], None, "s", note="budget 4 s")]
    missing = [trees["skipped"]] if "skipped" in trees else trees["missing"]
    table += [Row(ARALIA_ROW_NAME, None, None, "s", note=f"missing: {reason}") for reason in missing]
    warm_cpu_s = reference_cluster["again_cpu_s"]
    return [
        *table,
        Row("availability of the reference", warm_cpu_s, None, "s", note="warm cache; budget 0.05 s"),
    ]


def build_comparison_row(solver: str, trees: Document) -> Row:
    """Compare meshlab with one baseline over the models that both solved."""
    solved_by_both = [m for m in trees["models"] if m["ours"]["p"] is not None and m[solver]["p"] is not None]
    meshlab_s, baseline_s = (sum(m[name]["cpu_s"] for m in solved_by_both) for name in ("ours", solver))
    ours_solved, theirs_solved = (trees["totals"][name]["solved"] for name in ("ours", solver))
    note = f"{solver}, {len(solved_by_both)} models: of {trees['of']} it solved {theirs_solved}, ours {ours_solved}"
    return Row(ARALIA_ROW_NAME, meshlab_s, baseline_s, "s", note=note)


def measure(args: argparse.Namespace) -> list[Document]:
    if args.processes:
        row = time_whole_processes(args.models or SMALL_MODELS, args.timeout)
        return [{"benchmark": "availability-processes", "rows": [row]}]
    availability(reference())
    trees = measure_aralia(args)
    cluster_times = time_reference_cluster()
    document = {"benchmark": "availability", **trees, "reference_cluster": cluster_times}
    return [document | {"rows": build_rows(trees, cluster_times)}]


def build_parser() -> argparse.ArgumentParser:
    arg_parser = argparse.ArgumentParser()
    arg_parser.add_argument("models", nargs="*")
    arg_parser.add_argument("--timeout", type=float, default=30.0)
    arg_parser.add_argument("--other", type=float, default=30.0)
    arg_parser.add_argument("--no-cudd", action="store_true")
    arg_parser.add_argument("--processes", action="store_true")
    return arg_parser


if __name__ == "__main__":
    print_results(measure(parse_options(build_parser())), "numba")
