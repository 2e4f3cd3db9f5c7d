"""Benchmark Monte Carlo sampling of a mesh and of a rare event. The output calls samples "worlds".

`sampling-mesh` has 28 machines at 4 sites and 378 links, too many for a BDD. It is available while one
partition has 3 of 4 control-plane nodes, a Vault server and 60 % of the workers. The baseline draws with numpy
and builds a networkx graph per sample. Both report the unavailability with a 95 % interval. meshlab runs on one
and two threads; `nothing_fails` is its speed with no failures to draw.

`sampling-rare` samples a circuit with an exact unavailability of 1.2e-9 to a relative half-width of 10 %. The
baseline is plain sampling, extrapolated from its measured speed because it would need 3.1e11 samples.

Reports the best of three runs after a warm-up. `--small` uses far fewer samples.
"""

from __future__ import annotations

import time
from dataclasses import replace
from typing import Any

import networkx as nx
import numpy as np
from common import Document, Row, parse_options, print_results, time_best_of

from meshlab.availability.diagrams.compiler import compile_circuit
from meshlab.availability.exact.evaluate import evaluate_probabilities
from meshlab.availability.sampling import (
    CircuitProgram,
    HalfWidth,
    MeshModel,
    QuorumRequirement,
    sample,
    sample_mesh,
)
from meshlab.availability.sampling.intervals import Z95, wilson_interval
from meshlab.availability.trees.formula import Works, all_of, any_of, at_least, to_failure_circuit

RUNS = 3
MESH_SAMPLES = 200_000_000
NETWORKX_SAMPLES = 3_000
HALF_WIDTH = 0.1
PLAIN_SAMPLES = 1 << 28
SMALL_MESH_SAMPLES = 100_000
SMALL_NETWORKX_SAMPLES = 50
SMALL_HALF_WIDTH = 0.5
SMALL_PLAIN_SAMPLES = 1 << 20
# Estimated unavailabilities. Only their order of magnitude affects the speed.
MACHINE_DOWN = 2e-3
LINK_DOWN = 1e-3
INTERSITE_DOWN = 5e-3
SITE_DOWN = 1e-2


def build_mesh() -> MeshModel:
    sites = "abcd"
    site_by_machine = {f"control-{i}": sites[i] for i in range(4)} | {
        f"vault-{i}": sites[i] for i in range(3)
    }
    site_by_machine |= {f"worker-{i}": sites[i % 4] for i in range(21)}
    groups = [
        tuple(m for m in site_by_machine if m.startswith(kind)) for kind in ("control", "vault", "worker")
    ]
    requirements = tuple(QuorumRequirement(k, group) for k, group in zip((3, 1, 13), groups, strict=True))
    return MeshModel.full(
        site_by_machine,
        machine_down=MACHINE_DOWN,
        link_down=LINK_DOWN,
        across_down=INTERSITE_DOWN,
        site_down=SITE_DOWN,
        needs=requirements,
    )


def sample_with_networkx(model: MeshModel, samples: int, seed: int) -> int:
    """Count failed samples by building a graph for each."""
    causes = list(model.down)
    index_by_cause = {cause: i for i, cause in enumerate(causes)}
    failure_probabilities = np.array([model.down[cause] for cause in causes])
    machines = [(m, [index_by_cause[c] for c in cause_list]) for m, cause_list in model.machines.items()]
    links = [(a, b, [index_by_cause[c] for c in cause_list]) for (a, b), cause_list in model.links.items()]
    groups = [(requirement.k, set(requirement.members)) for requirement in model.needs]
    rng = np.random.default_rng(seed)
    failure_count = 0
    for _ in range(samples):
        has_failed = (rng.random(failure_probabilities.size) < failure_probabilities).tolist()
        graph = nx.Graph()
        graph.add_nodes_from(m for m, cause_list in machines if not any(has_failed[c] for c in cause_list))
        graph.add_edges_from(
            (a, b)
            for a, b, cause_list in links
            if a in graph and b in graph and not any(has_failed[c] for c in cause_list)
        )
        failure_count += not any(
            all(len(partition & group) >= k for k, group in groups)
            for partition in nx.connected_components(graph)
        )
    return failure_count


def measure_mesh(small: bool) -> Document:
    samples, baseline_samples = (
        (SMALL_MESH_SAMPLES, SMALL_NETWORKX_SAMPLES) if small else (MESH_SAMPLES, NETWORKX_SAMPLES)
    )
    model = build_mesh()
    first_use_s = time.perf_counter()
    sample_mesh(model, samples=1)
    first_use_s = time.perf_counter() - first_use_s
    results: dict[str, Any] = {}
    for workers in (1, 2):
        cpu_s, wall, result = time_best_of(
            lambda n=workers: sample_mesh(model, samples=samples, workers=n), RUNS
        )
        results[f"threads_{workers}"] = {
            "worlds_per_s": round(samples / wall),
            "worlds_per_cpu_s": round(samples / cpu_s),
            "unavailability": result.unavailability,
            "interval": result.interval,
        }
    reliable_model = replace(model, down=dict.fromkeys(model.down, 1e-12))
    results["nothing_fails"] = {
        "worlds_per_cpu_s": round(
            samples / time_best_of(lambda: sample_mesh(reliable_model, samples=samples), RUNS)[0]
        )
    }
    cpu_s, wall, failure_count = time_best_of(lambda: sample_with_networkx(model, baseline_samples, 1), RUNS)
    extra_failures = sample_with_networkx(model, 3 * baseline_samples, 2)
    rates = (results["threads_1"]["worlds_per_cpu_s"], baseline_samples / cpu_s)
    return {
        "benchmark": "sampling-mesh",
        "machines": len(model.machines),
        "links": len(model.links),
        "worlds": samples,
        "ours": results,
        "same_bits": results["threads_1"]["unavailability"] == results["threads_2"]["unavailability"],
        "networkx": {
            "worlds_per_s": round(baseline_samples / wall),
            "worlds_per_cpu_s": round(rates[1]),
            "unavailability": (failure_count + extra_failures) / (4 * baseline_samples),
            "interval": wilson_interval(failure_count + extra_failures, 4 * baseline_samples),
        },
        "first_use_s": round(first_use_s, 2),
        "rows": [
            Row("Monte Carlo samples of a mesh", *rates, "worlds/s", note="networkx, one graph per sample")
        ],
    }


def measure_rare_event(small: bool) -> Document:
    width, plain_samples = (SMALL_HALF_WIDTH, SMALL_PLAIN_SAMPLES) if small else (HALF_WIDTH, PLAIN_SAMPLES)
    voters = at_least(3, [all_of([Works(f"m{i}"), Works(f"z{i}")]) for i in range(5)])
    circuit = to_failure_circuit(all_of([voters, any_of([Works("a"), Works("b")]), Works("c")]))
    unavailabilities = {f"m{i}": 3e-4 for i in range(5)} | {f"z{i}": 1e-4 for i in range(5)}
    unavailabilities |= {"a": 1e-5, "b": 3e-5, "c": 3e-10}
    program = CircuitProgram.from_circuit(circuit, unavailabilities)
    diagrams = compile_circuit(circuit)
    exact = float(
        evaluate_probabilities(diagrams, np.array([[unavailabilities[e]] for e in diagrams.events]))[0]
    )
    first_use_s = time.perf_counter()
    sample(program, samples=1, method="importance")
    first_use_s = time.perf_counter() - first_use_s
    cpu_s, wall, result = time_best_of(
        lambda: sample(program, half_width=HalfWidth(width, relative=True)), RUNS
    )
    plain_cpu, plain_wall, _ = time_best_of(
        lambda: sample(program, samples=plain_samples, method="plain"), RUNS
    )
    required_samples = Z95**2 / (width**2 * exact)
    return {
        "benchmark": "sampling-rare",
        "exact": exact,
        "half_width": f"{width:.0%}",
        "importance": {
            "s": round(wall, 3),
            "cpu_s": round(cpu_s, 3),
            "worlds": result.samples,
            "unavailability": result.unavailability,
            "interval": result.interval,
            "error": result.unavailability / exact - 1,
        },
        "plain": {
            "worlds_per_s": round(plain_samples / plain_wall),
            "worlds_needed": required_samples,
            "s_computed": round(required_samples * plain_wall / plain_samples),
        },
        "first_use_s": round(first_use_s, 2),
        "rows": [
            Row(
                f"1.2e-9 to {width:.0%}",
                cpu_s,
                required_samples * plain_cpu / plain_samples,
                "s",
                note="plain sampling at its measured speed; computed, not run",
            )
        ],
    }


def measure(small: bool) -> list[Document]:
    return [measure_mesh(small), measure_rare_event(small)]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "networkx", "numba", "numpy")
