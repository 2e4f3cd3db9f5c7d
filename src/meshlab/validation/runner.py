"""Run one validation experiment on real processes and in the simulator, and compare them in a JSON document.

A "trial" is one injected fault. The real and the simulated samples are the document's two "sides". It also
stores the host's measured latencies, so that :func:`with_simulation` can recompute the simulated side after a
model change without running the processes again.
"""

import datetime
import math
import os
import tempfile
from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Any

import numpy as np

from meshlab.emulate.processes import binaries
from meshlab.validation.api import trials as api_trials
from meshlab.validation.api.model import ApiModel
from meshlab.validation.etcd import commit
from meshlab.validation.etcd import trials as etcd_trials
from meshlab.validation.etcd.host_measurements import (
    HostMeasurements,
    describe_host,
    measure_host,
)
from meshlab.validation.etcd.model import DEFAULT_REPLICATES, EtcdModel
from meshlab.validation.experiment import Experiment
from meshlab.validation.mesh import trials as mesh_trials
from meshlab.validation.mesh.model import MeshModel
from meshlab.validation.mesh.wireguard_binary import read_wireguard_version
from meshlab.validation.statistics import compare, estimate_proportion, estimate_quantiles
from meshlab.validation.vault import trials as vault_trials
from meshlab.validation.vault.model import VaultModel

SCHEMA_VERSION = 1
NO_MEASUREMENTS = HostMeasurements([], [], [])
STORED_QUANTILES = 200
"""The number of quantiles stored for each host measurement. The model samples from them."""

SAMPLE_FIELDS = {
    "leader_after_ms": "leader_after",
    "serving_after_ms": "serving_after",
    "stepped_down_ms": "stepped_down_after",
    "outage_ms": "outages",
    "latency_ms": "latencies",
    "read_outage_ms": "read_outages",
    "back_ms": "back_after",
    "black_hole_ms": "black_hole",
    "carried_on_ms": "carried_on",
    "marked_down_ms": "marked_down",
    "key_age_ms": "key_age",
    "noticed_ms": "noticed",
    "renewal_ms": "renewals",
}
"""Maps each sample key of a document to the trial field that it comes from."""

REQUIRED_SAMPLES = ("leader_after_ms", "serving_after_ms", "stepped_down_ms", "outage_ms", "latency_ms")
"""Samples that a document holds even when they are empty."""

Document = dict[str, Any]


async def measure_real_system(experiment: Experiment, *, progress: bool = True) -> Document:
    """Measure the host, run the real trials, and return a document without the simulated side.

    Raises
    ------
    CannotValidate, MissingBinary
        The fault cannot be injected on this host, or a program is missing.
    """
    if experiment.system == "etcd":
        etcd_trials.check_fault_supported(experiment)
    with tempfile.TemporaryDirectory(prefix="meshlab-validate-") as temporary:
        folder = Path(temporary)
        load_before = os.getloadavg()[0]
        if experiment.measure == "commit":
            host, latencies = await commit.measure_commit_latency(experiment, folder)
            trials: list[Any] = [latencies]
        else:
            host = NO_MEASUREMENTS if experiment.system == "mesh" else await measure_host(experiment, folder)
            trials = [trial async for trial in _run_real_trials(experiment, folder, progress)]
    host = reduce_to_quantiles(host)
    return {
        "schema": SCHEMA_VERSION,
        "setting": experiment.as_json(),
        "when": datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%d"),
        "versions": collect_versions(experiment),
        "machine": describe_host() | {"load": [round(load_before, 1), round(os.getloadavg()[0], 1)]},
        # "inputs" holds the host's latencies in milliseconds.
        "inputs": {name: [round(v * 1000, 3) for v in values] for name, values in asdict(host).items()},
        "real": _collect_samples(trials),
    }


def _run_real_trials(experiment: Experiment, folder: Path, progress: bool) -> AsyncIterator[Any]:
    if experiment.system == "mesh":
        return mesh_trials.run_trials(experiment, folder, progress=progress)
    runners = {"api": api_trials.run_trials, "vault": vault_trials.run_trials, "etcd": etcd_trials.run_trials}
    return _show_progress(runners[experiment.system](experiment, folder), experiment, progress)


def _simulate_trials(
    experiment: Experiment, host: HostMeasurements, count: int, programs: dict[str, str]
) -> Iterator[Any]:
    if experiment.measure == "commit":
        return iter([commit.simulate_commit_latency(experiment, host, count, programs["etcd"])])
    if experiment.system == "vault":
        return VaultModel(experiment, host).simulate_trials(count)
    if experiment.system == "mesh":
        return MeshModel(experiment).simulate_trials(count)
    if experiment.system == "api":
        return ApiModel(experiment, host).simulate_trials(count)
    return EtcdModel(experiment, host).simulate_trials(count)


async def _show_progress(
    stream: AsyncIterator[Any], experiment: Experiment, progress: bool
) -> AsyncIterator[Any]:
    from tqdm import tqdm

    with tqdm(total=experiment.repeats, desc=experiment.slug, unit="fault", disable=not progress) as bar:
        async for trial in stream:
            bar.update()
            yield trial


def collect_versions(experiment: Experiment) -> dict[str, str]:
    """Return the versions of meshlab and of the programs that the experiment runs."""
    from importlib.metadata import version

    program_versions = {"meshlab": version("meshlab")}
    if experiment.system == "mesh":
        return program_versions | {"wireguard-go": read_wireguard_version()}
    if experiment.system == "api":
        from meshlab.emulate.kubernetes.upstream.server import describe_program, find_api_server_binary

        program_versions["API server"] = describe_program(
            find_api_server_binary() if experiment.server == "kube-apiserver" else None
        )
    name = (experiment.server or "bao") if experiment.system == "vault" else "etcd"
    return program_versions | {name: ".".join(map(str, binaries.version(binaries.find(name))))}


def reduce_to_quantiles(host: HostMeasurements) -> HostMeasurements:
    """Reduce each host sample to evenly spaced quantiles, rounded to a microsecond."""
    grid = (np.arange(STORED_QUANTILES) + 0.5) / STORED_QUANTILES
    # Mesh experiments measure nothing on the host, so they have no status call latencies (`ask`).
    if not host.ask:
        return host
    samples = {name: np.quantile(sample, grid) for name, sample in asdict(host).items() if sample}
    rounded = {name: [round(float(v), 6) for v in sample] for name, sample in samples.items()}
    return HostMeasurements(**rounded)


def _to_milliseconds(value: Any, digits: int | None) -> list[float]:
    """Convert a trial field to rounded milliseconds, dropping missing and infinite values."""
    values = value if isinstance(value, list) else [value]
    return [round(1000 * v, digits) for v in values if v is not None and math.isfinite(v)]


def _collect_samples(results: Iterable[Any]) -> Document:
    """Gather the samples of real or simulated trials, in milliseconds."""
    trials = list(results)
    side: Document = {"n": len(trials), "terms": [trial.terms for trial in trials if hasattr(trial, "terms")]}
    for name, attribute in SAMPLE_FIELDS.items():
        digits = 2 if name == "latency_ms" else None
        samples = [
            value for trial in trials for value in _to_milliseconds(getattr(trial, attribute, None), digits)
        ]
        if samples or name in REQUIRED_SAMPLES:
            side[name] = samples
    return side


def simulate_samples(document: Document, trial_count: int = DEFAULT_REPLICATES) -> Document:
    """Simulate a document's experiment with its stored host measurements."""
    experiment = Experiment(**document["setting"])
    host = HostMeasurements(
        **{name: [v / 1000 for v in values] for name, values in document["inputs"].items()}
    )
    return _collect_samples(_simulate_trials(experiment, host, trial_count, document["versions"]))


def with_simulation(document: Document, trial_count: int = DEFAULT_REPLICATES) -> Document:
    """Return the document with the simulated side and the comparison recomputed."""
    experiment = Experiment(**document["setting"])
    simulated_samples = simulate_samples(document, trial_count)
    return document | {
        "simulated": _summarize_simulation(simulated_samples),
        "comparison": _compare_sides(experiment, document["real"], simulated_samples),
    }


def _summarize_simulation(side: Document) -> Document:
    """Keep only the quantiles, because simulated samples can be regenerated."""
    return {"n": side["n"]} | {
        name: [asdict(q) for q in estimate_quantiles(side[name])] for name in SAMPLE_FIELDS if side.get(name)
    }


def _compare_sides(experiment: Experiment, real: Document, simulated: Document) -> Document:
    comparison: Document = {}
    for name in SAMPLE_FIELDS:
        if real.get(name) and simulated.get(name):
            comparison[name] = compare(real[name], simulated[name]).as_json()
    if experiment.measure == "commit" or experiment.system == "api":
        return comparison
    if experiment.system == "mesh":
        return comparison | _compare_mesh_outcomes(experiment, real, simulated)
    if experiment.fault == "kill-follower":
        comparison["leader_changed"] = _compare_term_increases(real["terms"], simulated["terms"], 1)
        return comparison
    if real["terms"]:
        # An election that raises the term by two or more had a split vote.
        comparison["split_vote"] = _compare_term_increases(real["terms"], simulated["terms"], 2)
    recovery_key = "leader_after_ms" if experiment.system == "etcd" else "serving_after_ms"
    unrecovered = [side["n"] - len(side[recovery_key]) for side in (real, simulated)]
    comparison["no_leader"] = _compare_proportion(unrecovered[0], real["n"], unrecovered[1] / simulated["n"])
    return comparison


def _compare_mesh_outcomes(experiment: Experiment, real: Document, simulated: Document) -> Document:
    """Compare the proportions of pairs that did not recover and that Talos marked down."""
    sides = real, simulated
    unrecovered = [side["n"] - len(side.get("back_ms", [])) for side in sides]
    comparison = {"not_back": _compare_proportion(unrecovered[0], real["n"], unrecovered[1] / simulated["n"])}
    if experiment.fault != "restart":
        marked_down_counts = [len(side.get("marked_down_ms", [])) for side in sides]
        comparison["marked_down"] = _compare_proportion(
            marked_down_counts[0], real["n"], marked_down_counts[1] / simulated["n"]
        )
    return comparison


def _compare_term_increases(real: list[int], simulated: list[int], min_terms: int) -> Document:
    simulated_share = sum(terms >= min_terms for terms in simulated) / len(simulated)
    return _compare_proportion(sum(terms >= min_terms for terms in real), len(real), simulated_share)


def _compare_proportion(count: int, total: int, simulated: float) -> Document:
    observed = estimate_proportion(count, total)
    return {"real": asdict(observed), "simulated": simulated, "inside": observed.contains(simulated)}
